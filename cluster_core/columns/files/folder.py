"""Port to the files of the column cache: a folder on disk, or one in memory.

A folder has data files, and one manifest that is replaced as a whole. Its plain methods and those
of its files block, and raise OSError. :meth:`Folder.reading` and :meth:`Folder.writing` run them
off the event loop. Each database other than the default has a subfolder, and shares the threads.
"""

import asyncio
import ctypes
import os
import re
import weakref
from _thread import start_new_thread
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from copy import copy
from pathlib import Path
from typing import Final, Protocol

from cluster_core.common.scheduling.shielding import shielded
from cluster_core.storage.database_folders import database_folder, databases_in
from cluster_core.storage.reserve import free_bytes
from cluster_core.storage.sidecar import read_sidecar, write_sidecar

__all__ = ["DiskFolder", "File", "Folder", "MemoryFolder"]


_MANIFEST: Final = "manifest"
_OWN_NAME: Final = re.compile(r"manifest(\.new)?|scratch|[0-9]+\.data")
"""Nothing else is deleted: an operator may have linked the folder to one that has other files."""
_READERS: Final = 4
_UNSYNCED_BYTES_MAX: Final = 32 << 20
"""More dirty pages would delay the syncs of the Raft log, which is on the same disk."""
_PUNCH_HOLE: Final = 0x03
"""``FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE`` of Linux, for which ``os`` has no function."""
_FALLOCATE: Final = getattr(ctypes.CDLL(None), "fallocate64", None)


class File(Protocol):
    """An open file. It stays usable when its name is removed, and is closed when it is dropped."""

    def read(self, offset: int, size: int) -> bytes:
        """Return fewer bytes if the file ends early."""

    def write(self, offset: int, data: bytes) -> None: ...

    def discard(self, offset: int, size: int) -> None:
        """Free the disk space of a range that is never read again, if the system can."""

    def sync(self) -> None: ...

    def is_removed(self) -> bool:
        """Return True if the file has lost its name."""


class Folder(ABC):
    @abstractmethod
    def for_database(self, database: int) -> Folder:
        """Return the folder of a database, which for the default is this one. It does not block."""

    @abstractmethod
    def databases(self) -> list[int]:
        """Return the databases that may have files in a subfolder."""

    @abstractmethod
    async def reading[T](self, work: Callable[[], T]) -> T: ...

    @abstractmethod
    async def writing[T](self, work: Callable[[], T]) -> T:
        """Calls run one at a time and in order, even if their callers are cancelled."""

    @abstractmethod
    def create(self, name: str) -> File:
        """Return a new, empty file. One that had the name before is not changed."""

    @abstractmethod
    def open(self, name: str) -> File: ...

    @abstractmethod
    def manifest(self) -> bytes | None:
        """Return None if it is missing, and no bytes if it is damaged."""

    @abstractmethod
    def publish(self, manifest: bytes, files: Collection[str]) -> None:
        """Replace the manifest, and remove all data files but ``files``."""

    @abstractmethod
    def remove(self, name: str) -> None:
        """Remove a data file, if it exists."""

    @abstractmethod
    def clear(self, *, but: Collection[str] = ()) -> None:
        """Remove the manifest and all data files but some."""

    @abstractmethod
    def free_bytes(self) -> int: ...

    @abstractmethod
    async def close(self) -> None:
        """Wait for running writes, so that the folder can be opened again."""


class _DiskFile:
    def __init__(self, path: Path, flags: int) -> None:
        self._descriptor = os.open(path, os.O_RDWR | os.O_NOFOLLOW | flags, 0o600)
        self._unsynced_bytes = 0
        weakref.finalize(self, _close, self._descriptor)

    def read(self, offset: int, size: int) -> bytes:
        return os.pread(self._descriptor, size, offset)

    def write(self, offset: int, data: bytes) -> None:
        done = 0
        while done < len(data):
            done += os.pwrite(self._descriptor, memoryview(data)[done:], offset + done)
        self._unsynced_bytes += done
        if self._unsynced_bytes > _UNSYNCED_BYTES_MAX:
            self.sync()

    def discard(self, offset: int, size: int) -> None:
        if _FALLOCATE is not None:
            _FALLOCATE(self._descriptor, _PUNCH_HOLE, ctypes.c_int64(offset), ctypes.c_int64(size))

    def sync(self) -> None:
        if self._unsynced_bytes:
            self._unsynced_bytes = 0
            os.fsync(self._descriptor)

    def is_removed(self) -> bool:
        try:
            return os.fstat(self._descriptor).st_nlink == 0
        except OSError:
            return True


def _close(descriptor: int) -> None:
    """Close a file in a thread, because that frees its blocks if it has been removed.

    The garbage collector may call this anywhere, so it must not take the locks of an executor.
    """
    try:
        start_new_thread(os.close, (descriptor,))
    except RuntimeError:  # the interpreter is shutting down
        os.close(descriptor)


class DiskFolder(Folder):
    """The folder ``path``, which exists only while it has files."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._readers = ThreadPoolExecutor(_READERS, "column reads")
        self._writer = ThreadPoolExecutor(1, "column writes")
        self._root = path

    def for_database(self, database: int) -> Folder:
        folder = copy(self)
        folder._path = database_folder(self._root, database)
        return folder if database else self

    def databases(self) -> list[int]:
        return databases_in(self._root)

    async def reading[T](self, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._readers, work)

    async def writing[T](self, work: Callable[[], T]) -> T:
        return await shielded(asyncio.get_running_loop().run_in_executor(self._writer, work))

    def create(self, name: str) -> File:
        self._root.mkdir(0o700, exist_ok=True)
        self._path.mkdir(0o700, exist_ok=True)
        self.remove(name)
        return _DiskFile(self._path / name, os.O_CREAT | os.O_EXCL)

    def open(self, name: str) -> File:
        return _DiskFile(self._path / name, 0)

    def manifest(self) -> bytes | None:
        path = self._path / _MANIFEST
        return (read_sidecar(path, bytes) or b"") if path.exists() else None

    def publish(self, manifest: bytes, files: Collection[str]) -> None:
        if not write_sidecar(self._path / _MANIFEST, manifest):
            raise OSError("the manifest cannot be written")
        for name in self._own_names() - {_MANIFEST, *files}:
            self.remove(name)

    def _own_names(self) -> set[str]:
        return set(filter(_OWN_NAME.fullmatch, os.listdir(self._path)))

    def remove(self, name: str) -> None:
        with suppress(OSError):
            (self._path / name).unlink()

    def clear(self, *, but: Collection[str] = ()) -> None:
        with suppress(OSError):
            for name in [_MANIFEST, *self._own_names()]:
                if name not in but:
                    self.remove(name)
            self._path.rmdir()
            if self._path != self._root:
                self._root.rmdir()

    def free_bytes(self) -> int:
        try:
            return free_bytes(str(self._root))  # it may be a file system of its own
        except FileNotFoundError:
            return free_bytes(str(self._root.parent))

    async def close(self) -> None:
        await self.writing(lambda: None)


class MemoryFile:
    def __init__(self, content: bytes | bytearray = b"") -> None:
        self.content = bytearray(content)

    def read(self, offset: int, size: int) -> bytes:
        return bytes(self.content[offset : offset + size])

    def write(self, offset: int, data: bytes) -> None:
        self.content += bytes(max(offset - len(self.content), 0))
        self.content[offset : offset + len(data)] = data

    def discard(self, offset: int, size: int) -> None:
        self.write(offset, bytes(size))

    def sync(self) -> None:
        """Memory has no cache to flush."""

    def is_removed(self) -> bool:
        return False


class MemoryFolder(Folder):
    """The folder of a server without a data folder, and of the simulator. It needs no threads."""

    def __init__(self) -> None:
        self.files: dict[str, MemoryFile] = {}
        self.published: bytes | None = None
        self.capacity_bytes = 1 << 62
        self._subfolders: dict[int, MemoryFolder] = {}

    def for_database(self, database: int) -> MemoryFolder:
        return self._subfolders.setdefault(database, MemoryFolder()) if database else self

    def databases(self) -> list[int]:
        used = self._subfolders.items()
        return sorted(database for database, folder in used if folder.files or folder.published)

    async def reading[T](self, work: Callable[[], T]) -> T:
        return work()

    async def writing[T](self, work: Callable[[], T]) -> T:
        return work()

    def create(self, name: str) -> File:
        file = self.files[name] = MemoryFile()
        return file

    def open(self, name: str) -> File:
        if name not in self.files:
            raise FileNotFoundError(name)
        file = self.files[name] = MemoryFile(self.files[name].content)  # as in a new process
        return file

    def manifest(self) -> bytes | None:
        return self.published

    def publish(self, manifest: bytes, files: Collection[str]) -> None:
        self.published = manifest
        self.files = {name: file for name, file in self.files.items() if name in files}

    def remove(self, name: str) -> None:
        self.files.pop(name, None)

    def clear(self, *, but: Collection[str] = ()) -> None:
        self.published = None
        self.files = {name: file for name, file in self.files.items() if name in but}

    def free_bytes(self) -> int:
        return self.capacity_bytes - sum(len(file.content) for file in self.files.values())

    async def close(self) -> None:
        """No write outlasts its call."""
