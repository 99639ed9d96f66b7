"""Exclusive lock on a data folder, for work that precedes or outlasts RocksDB's own lock."""

import fcntl
import os
import weakref
from contextlib import ExitStack, suppress

from cluster_core.common.liveness_file import UNSHARED_LOCKS, LivenessFile, clear_unless_live
from cluster_core.errors import FolderInUse, StorageFailed

__all__ = ["FolderLock"]


class FolderLock:
    """Holds the lock until :meth:`release`. Raises StorageFailed if the folder is in use.

    The files of a running store change all the time. Without this lock, a second process that
    verified them could take them for damaged. A liveness file covers mounts that share no locks.
    """

    def __init__(self, folder: str | os.PathLike[str]) -> None:
        try:
            descriptor = os.open(folder, os.O_RDONLY)
        except OSError as error:
            why = f"{folder}: {error.strerror}"
            raise StorageFailed("the store cannot be opened", private=why) from error
        held = ExitStack()
        held.callback(os.close, descriptor)
        self._close = weakref.finalize(self, held.close)
        if not (_try_lock(descriptor) and _is_rocksdb_unlocked(folder)):
            self.release()
            raise FolderInUse("another process uses the data folder", private=os.fspath(folder))
        if (liveness := _liveness_file(folder, descriptor)) is None:
            self.release()
            why = f"another server uses the data folder, and {UNSHARED_LOCKS}"
            raise FolderInUse(why, private=os.fspath(folder))
        held.callback(liveness.close)
        self._liveness = liveness

    @property
    def is_lost(self) -> bool:
        """True if another server has opened the folder nevertheless."""
        return self._liveness.is_lost

    def release(self) -> None:
        """Idempotent."""
        self._close()


def _liveness_file(folder: str | os.PathLike[str], descriptor: int) -> LivenessFile | None:
    with suppress(FileExistsError):  # another server was quicker
        return LivenessFile(descriptor) if clear_unless_live(folder) else None
    return None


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
        except BlockingIOError, PermissionError:
            return False
    return True
