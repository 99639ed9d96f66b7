"""Disk space reserve: keeps room for the database's own writes when the disk fills up.

The reserve is allocated, so that other processes cannot take it, and released one slice at a time
as needed. A completely full disk thus still has room for the next internal write. A server reports
itself full before it releases any of the reserve, and until it holds all of it again.

:class:`Reserve` is the pure policy, and :class:`ReserveFile` applies it to a real disk.
"""

from __future__ import annotations

from typing import Final

__all__ = ["Reserve"]

SLICES: Final = 4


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
        if self.has_room:
            self.has_room = 2 * free >= size
        else:
            self.has_room = held == size and free >= size
        if free < self.slice_bytes:
            return max(0, held - self.slice_bytes)
        missing = size - held
        return size if missing and free >= size + missing else held

    def before_opening(self, free: int) -> int:
        """The bytes to hold so that half of ``size`` is free for opening the store, if possible."""
        missing = max(0, self.size - 2 * free + 1) // 2
        return max(0, self.held - missing)
