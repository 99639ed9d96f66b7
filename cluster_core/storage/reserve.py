"""Disk space reserve: keeps room for the database's own writes when the disk fills up.

The reserve is allocated, so that other processes cannot take it, and released one slice at a time
as needed. A completely full disk thus still has room for the next internal write. A server reports
itself full before it releases any of the reserve, and until it holds all of it again.

Opening a store flushes its write-ahead log, and gets half of the reserve for that. A longer log has
the rest of its size allocated in the same file, so a full disk never keeps the store from opening.

:class:`Reserve` is the pure policy, and :class:`ReserveFile` applies it to a real disk.
"""

import logging
import os
from contextlib import suppress
from typing import Final

__all__ = ["Reserve", "ReserveFile", "capacity_bytes", "free_bytes", "reserve_size"]

log = logging.getLogger("kotoba.storage")

SLICES: Final = 4
_RESERVE: Final = "RESERVE"
"""The name of the reserve file in the data folder."""
_RESERVE_SHARE: Final = 16
"""The reserve takes at most the disk size divided by this."""


class Reserve:
    """The reserve policy. ``held`` of ``size`` bytes are allocated: ``0 <= held <= size``."""

    __slots__ = ("has_room", "held", "size")

    def __init__(self, size: int, held: int) -> None:
        assert 0 <= held <= size
        self.size = size
        self.held = held
        self.has_room = True
        """True if clients may write, as of the last :meth:`look`."""

    @property
    def slice_bytes(self) -> int:
        return -(-self.size // SLICES)

    def look(self, free: int, flush_bytes: int = 0) -> int:
        """Update ``has_room`` and return the bytes to hold. ``free`` excludes the reserve.

        Clients must leave ``flush_bytes`` of the free space to the store.
        """
        size, held = self.size, self.held
        missing = size - held
        if self.has_room:
            # After a restart, space that was released from the reserve does not count as free.
            self.has_room = 2 * (free - flush_bytes - missing) >= size
        else:
            self.has_room = held == size and free - flush_bytes >= size
        if free < self.slice_bytes:
            return max(0, held - self.slice_bytes)
        return size if missing and free >= size + missing else held

    def before_opening(self, free: int) -> int:
        """The bytes to hold so that half of ``size`` is free for opening the store, if possible."""
        missing = max(0, self.size - 2 * free + 1) // 2
        return max(0, self.held - missing)


class ReserveFile:
    """A file whose length is the space that a :class:`Reserve` holds, and that for the log.

    The reserve has ``wanted`` bytes, or less on a small disk.
    """

    def __init__(self, folder: str, wanted: int) -> None:
        self._folder = folder
        self._path = os.path.join(folder, _RESERVE)
        size = reserve_size(folder, wanted)
        self.reserve = Reserve(size, min(size, self._length()))
        self._for_log = 0
        self._hold(self.reserve.held)  # opening needs the space that was held for the log
        self._hold(self.reserve.before_opening(free_bytes(folder)))

    def look(self, log_bytes: int = 0) -> bool:
        """Resize the file for the current free space, and return ``Engine.has_room``."""
        had_room, free = self.reserve.has_room, free_bytes(self._folder)
        wanted = max(0, log_bytes - self.reserve.size // 2) if self.reserve.size else 0
        available = free + self._for_log
        for_log = min(wanted, available)
        self._hold(self.reserve.look(available - for_log, wanted), for_log)
        if had_room and not self.reserve.has_room:
            log.warning("the disk has only %d MiB free, so this server refuses writes", free >> 20)
        elif self.reserve.has_room and not had_room:
            log.info("the disk has room for writes again")
        return self.reserve.has_room

    def shrink_to(self, log_bytes: int) -> None:
        """Release the space that a log of this size no longer needs."""
        self._hold(self.reserve.held, min(self._for_log, log_bytes))

    def room_bytes(self) -> int:
        return free_bytes(self._folder) + self.reserve.held

    def _length(self) -> int:
        try:
            return os.stat(self._path).st_size
        except OSError:
            return 0

    def _hold(self, held: int, for_log: int = 0) -> None:
        length, before = held + for_log, self._length()
        try:
            if length > before:
                _occupy(self._path, before, length)
            elif length < before:
                _release(self._path, length)
            self.reserve.held, self._for_log = held, for_log
        except OSError:  # there was less room than it seemed
            length = min(before, self._length())
            with suppress(OSError):
                _release(self._path, length)
            self.reserve.held = min(self.reserve.held, length)
            self._for_log = length - self.reserve.held


def _occupy(path: str, start: int, end: int) -> None:
    """Extend a file of ``start`` bytes with allocated blocks, not with a hole."""
    with open(path, "ab") as file:
        if hasattr(os, "posix_fallocate"):
            os.posix_fallocate(file.fileno(), start, end - start)
        else:  # not every platform has it
            file.writelines(bytes(min(1 << 20, end - at)) for at in range(start, end, 1 << 20))


def _release(path: str, length: int) -> None:
    if length:
        os.truncate(path, length)
    else:
        os.unlink(path)


def reserve_size(folder: str, wanted: int) -> int:
    return min(wanted, capacity_bytes(folder) // _RESERVE_SHARE)


def capacity_bytes(path: str) -> int:
    disk = os.statvfs(path)
    return disk.f_blocks * disk.f_frsize


def free_bytes(path: str) -> int:
    disk = os.statvfs(path)
    return disk.f_bavail * disk.f_frsize
