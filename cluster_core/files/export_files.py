"""Export files: writes the output of a statement into the folder that the operator allows.

The content goes to a temporary file, which replaces the named one only when it is complete. No
symbolic link is followed after the path has been checked.
"""

import os
import stat
from contextlib import ExitStack, suppress
from pathlib import Path, PurePosixPath
from typing import BinaryIO, Final
from urllib.parse import unquote

from cluster_core.files.errors import Unwritable
from cluster_core.files.export_folder import ExportFolder
from cluster_core.files.locations import open_below

__all__ = ["ExportFile"]

_OUTSIDE: Final = "the path leads outside the export folder (--export-dir)"


class ExportFile:
    """One file that is being written. Its methods block, and raise Unwritable or OSError."""

    def __init__(self, folder: ExportFolder | None, name: str, nonce: str) -> None:
        """``name`` is a path or a file URL. ``nonce`` makes the temporary name unique."""
        if folder is None:
            raise Unwritable(
                "writing files is off: start the server with --export-dir, or pass null as the "
                "file and {stream: true}"
            )
        if name.lower().startswith("file:"):
            name = unquote(name[len("file:") :])
        elif "://" in name:
            raise Unwritable("it must be a path or a URL that begins with file:///")
        self._path = PurePosixPath(name.lstrip("/"))
        if ".." in self._path.parts or "\0" in name:
            raise Unwritable(_OUTSIDE)
        if not self._path.name:
            raise Unwritable("the path has no file name")
        self._folder = folder
        self._temporary = f".export-{nonce}.tmp"
        self._cleanup = ExitStack()
        self._opened: tuple[int, BinaryIO] | None = None

    def open(self) -> None:
        folder = self._folder.own()
        parent = Path(os.path.realpath(folder / self._path.parent))
        if not parent.is_relative_to(folder):
            raise Unwritable(_OUTSIDE)
        self._folder.check(parent.relative_to(folder) / self._path.name)
        try:
            self._folder.create()
            directory = open_below(folder, parent.relative_to(folder).parts)
        except FileNotFoundError:
            raise Unwritable(f"the folder {parent} does not exist") from None
        self._cleanup.callback(os.close, directory)
        with suppress(FileNotFoundError):
            if not stat.S_ISREG(os.lstat(self._path.name, dir_fd=directory).st_mode):
                raise Unwritable("it exists, and is not a regular file")
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
        descriptor = os.open(self._temporary, flags, 0o640, dir_fd=directory)
        self._cleanup.callback(os.unlink, self._temporary, dir_fd=directory)
        self._opened = directory, self._cleanup.enter_context(os.fdopen(descriptor, "wb"))

    def write(self, text: str) -> None:
        assert self._opened is not None
        self._opened[1].write(text.encode(errors="replace"))

    def publish(self) -> None:
        assert self._opened is not None
        directory, file = self._opened
        file.flush()
        os.fsync(file.fileno())
        os.replace(self._temporary, self._path.name, src_dir_fd=directory, dst_dir_fd=directory)
        os.fsync(directory)

    def close(self) -> None:
        """Remove the temporary file, unless it has been published."""
        with suppress(OSError):
            self._cleanup.close()
