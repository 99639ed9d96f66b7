"""Exclusive lock on a data folder, for work that precedes or outlasts RocksDB's own lock."""

from __future__ import annotations

import fcntl
import os
import weakref
from contextlib import suppress

from cluster_core.errors import FolderInUse, StorageFailed

__all__ = ["FolderLock"]


class FolderLock:
    """Holds the lock until :meth:`release`. Raises StorageFailed if the folder is in use.

    The files of a running store change all the time. Without this lock, a second process that
    verified them could take them for damaged.
    """

    def __init__(self, folder: str | os.PathLike[str]) -> None:
        try:
            descriptor = os.open(folder, os.O_RDONLY)
        except OSError as error:
            why = f"{folder}: {error.strerror}"
            raise StorageFailed("the store cannot be opened", private=why) from error
        self._close = weakref.finalize(self, os.close, descriptor)
        if not (_try_lock(descriptor) and _is_rocksdb_unlocked(folder)):
            self.release()
            raise FolderInUse("another process uses the data folder", private=os.fspath(folder))

    def release(self) -> None:
        """Idempotent."""
        self._close()


def _try_lock(descriptor: int) -> bool:
    with suppress(OSError):  # some network file systems cannot lock a folder
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
    return True


def _is_rocksdb_unlocked(folder: str | os.PathLike[str]) -> bool:
    """Older releases hold only RocksDB's lock."""
    with suppress(OSError), open(os.path.join(folder, "LOCK"), "rb+") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except (BlockingIOError, PermissionError):
            return False
    return True
