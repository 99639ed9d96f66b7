"""Log file: the output of the query log at a path, which may also be a pipe or a device.

A regular file is reopened for each batch, so external rotation needs no signal. A pipe stays open,
because its reader would take a close for the end.
"""

import errno
import logging
import os
import stat
from contextlib import suppress
from functools import partial
from io import FileIO
from pathlib import Path
from typing import Final, NamedTuple

from cluster_core.storage.reserve import free_bytes, reserve_size
from kotoba_server.query_log.rotation import Rotation
from kotoba_server.query_log.writer import LogWriter, write_to_stream

__all__ = ["LogFile", "StoreDisk"]

log = logging.getLogger("kotoba.query_log")

_ALLOWANCE_DIVISOR: Final = 8
"""Logs may always take the store's reserve divided by this. If the store itself has filled the
disk, moving the logs away thus lets clients read and delete data again."""


class StoreDisk(NamedTuple):
    """The store's folder, and its configured reserve."""

    folder: Path
    reserve_bytes: int

    def is_threatened_by(self, path: Path) -> bool:
        """True if the log shares the disk, and less is free than the size of the reserve.

        The store refuses writes at half of that, and then releases its reserve to any writer.
        """
        with suppress(OSError):  # a file was just rotated, or the store's own disk has failed
            reserve = reserve_size(str(self.folder), self.reserve_bytes)
            is_shared = path.stat().st_dev == self.folder.stat().st_dev
            if is_shared and free_bytes(str(self.folder)) < reserve:
                files = filter(Path.is_file, path.parent.glob(f"*{path.suffix}*"))
                return sum(file.stat().st_size for file in files) > reserve // _ALLOWANCE_DIVISOR
        return False


class LogFile(LogWriter):
    """Creates the file and its folder, or raises OSError.

    Without a ``mode``, a new file is private, and an existing one keeps its permissions.
    """

    def __init__(
        self,
        path: Path,
        *,
        rotation: Rotation | None = None,
        mode: int | None = None,
        store: StoreDisk | None = None,
    ) -> None:
        self.path: Final = path
        self._rotation = rotation
        self._can_rotate = True
        self._mode = mode
        self._store = store
        self._stream: int | None = None
        _create_folder(path.parent, mode)
        if rotation is not None:
            with suppress(PermissionError):  # only the file may be open to this user
                rotation.begin(path)
        if not path.is_fifo() and self._open_stream() is None:  # a pipe's reader may start later
            self._open_file().close()
        super().__init__(str(path))

    def _write(self, lines: bytearray) -> int:
        if (stream := self._open_stream()) is not None:
            return write_to_stream(stream, lines)
        with self._open_file() as file:
            if self._rotation is None or self.path.is_symlink():
                length = len(lines)
            elif not (length := self._rotation.fitting_bytes(lines, file.tell())):
                if self._try_rotate(self._rotation):
                    return 0
                length = len(lines)
            _append_whole(file, lines[:length])
        return length

    def _try_rotate(self, rotation: Rotation) -> bool:
        """A file that cannot be renamed, such as a mounted or append-only one, keeps growing."""
        try:
            rotation.rotate(self.path)
        except OSError as error:
            if self._can_rotate:
                log.warning("cannot rotate %s, so it grows: %s", self.path, error.strerror)
            self._can_rotate = False
        else:
            self._can_rotate = True
        return self._can_rotate

    def _check(self) -> None:
        if self._open_stream() is None:
            self._open_file().close()
            if self._store is not None and self._store.is_threatened_by(self.path):
                raise OSError(errno.ENOSPC, "the store needs the remaining disk space")

    def _release(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            os.close(stream)

    def _open_stream(self) -> int | None:
        """Return the descriptor of the pipe or device that is now at the path, if there is one."""
        if not (self.path.is_fifo() or self.path.is_char_device()):
            self._release()
        elif self._stream is None or not os.path.samestat(os.fstat(self._stream), self.path.stat()):
            self._release()
            try:
                self._stream = os.open(self.path, os.O_WRONLY | os.O_NONBLOCK | os.O_NOCTTY)
            except OSError as error:
                if error.errno == errno.ENXIO:
                    raise OSError(error.errno, "it has no reader") from None
                raise
        return self._stream

    def _open_file(self) -> FileIO:
        return FileIO(self.path, "a+", opener=partial(_open_with_mode, mode=self._mode))


def _open_with_mode(path: str, flags: int, mode: int | None) -> int:
    """The server's umask would remove the permissions of group and others."""
    descriptor = os.open(path, flags, 0o600)
    try:
        if mode is not None and stat.S_IMODE(os.fstat(descriptor).st_mode) != mode:
            os.fchmod(descriptor, mode)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def _create_folder(folder: Path, file_mode: int | None) -> None:
    """Create the missing folders, so that every reader of the file can reach it."""
    missing = [path for path in (folder, *folder.parents) if not path.exists()]
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    if readers := (file_mode or 0) & (stat.S_IRGRP | stat.S_IROTH):
        for path in missing:
            path.chmod(path.stat().st_mode | readers | readers >> 2)


def _append_whole(file: FileIO, lines: bytearray) -> None:
    """Append all of ``lines`` or none, so that a full disk neither tears nor repeats a line."""
    size = file.tell()
    is_torn = size > 0 and os.pread(file.fileno(), 1, size - 1) not in (b"\n", b"")  # by a crash
    rest = memoryview(b"\n" + lines if is_torn else lines)
    try:
        while rest:
            rest = rest[os.write(file.fileno(), rest) :]
    except OSError:
        if file.tell() > size:
            file.truncate(size)
        raise
