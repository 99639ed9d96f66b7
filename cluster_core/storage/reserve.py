"""Disk space reserve: keeps room for the database's own writes when the disk fills up.

The reserve is allocated, so that other processes cannot take it, and released one slice at a time
as needed. A completely full disk thus still has room for the next internal write. A server reports
itself full before it releases any of the reserve, and until it holds all of it again.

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

    def look(self, free: int) -> int:
        """Update ``has_room`` and return the bytes to hold. ``free`` excludes the reserve."""
        size, held = self.size, self.held
        missing = size - held
        if self.has_room:
            # After a restart, space that was released from the reserve does not count as free.
            self.has_room = 2 * (free - missing) >= size
        else:
            self.has_room = held == size and free >= size
        if free < self.slice_bytes:
            return max(0, held - self.slice_bytes)
        return size if missing and free >= size + missing else held

    def before_opening(self, free: int) -> int:
        """The bytes to hold so that half of ``size`` is free for opening the store, if possible."""
        missing = max(0, self.size - 2 * free + 1) // 2
        return max(0, self.held - missing)


class ReserveFile:
    """A file whose length is the space that a :class:`Reserve` holds.

    The reserve has ``wanted`` bytes, or less on a small disk.
    """

    def __init__(self, folder: str, wanted: int) -> None:
        self._folder = folder
        self._path = os.path.join(folder, _RESERVE)
        size = reserve_size(folder, wanted)
        self.reserve = Reserve(size, min(size, self._length()))
        self._hold(self.reserve.before_opening(free_bytes(folder)))

    def look(self) -> bool:
        """Resize the file for the current free space, and return ``Engine.has_room``."""
        had_room, free = self.reserve.has_room, free_bytes(self._folder)
        self._hold(self.reserve.look(free))
        if had_room and not self.reserve.has_room:
            log.warning("the disk has only %d MiB free, so this server refuses writes", free >> 20)
        elif self.reserve.has_room and not had_room:
            log.info("the disk has room for writes again")
        return self.reserve.has_room

    def room_bytes(self) -> int:
        return free_bytes(self._folder) + self.reserve.held

    def _length(self) -> int:
        try:
            return os.stat(self._path).st_size
        except OSError:
            return 0

    def _hold(self, length: int) -> None:
        if length == self._length():
            self.reserve.held = length
            return
        try:
            if length > self.reserve.held:
                _occupy(self._path, length)
            elif length:
                os.truncate(self._path, length)
            else:
                os.unlink(self._path)
            self.reserve.held = length
        except OSError:  # there was less room than it seemed
            with suppress(OSError):
                os.unlink(self._path)
            self.reserve.held = 0


def _occupy(path: str, size: int) -> None:
    """Create a file with ``size`` bytes of allocated blocks, not a sparse one."""
    with open(path, "wb") as file:
        if hasattr(os, "posix_fallocate"):
            os.posix_fallocate(file.fileno(), 0, size)
        else:  # not every platform has it
            file.writelines(bytes(1 << 20) for _ in range(0, size, 1 << 20))
            file.truncate(size)


def reserve_size(folder: str, wanted: int) -> int:
    return min(wanted, capacity_bytes(folder) // _RESERVE_SHARE)


def capacity_bytes(path: str) -> int:
    disk = os.statvfs(path)
    return disk.f_blocks * disk.f_frsize


def free_bytes(path: str) -> int:
    disk = os.statvfs(path)
    return disk.f_bavail * disk.f_frsize
