"""Cache pool: the column caches of a server's databases share one limit.

A cache that needs memory takes it from those that were read less recently, the oldest first.
"""

from typing import Protocol

__all__ = ["CachePool"]


class Member(Protocol):
    """The budget of one cache."""

    cached_bytes: int
    """The resident size, apart from a running build."""

    def give_way(self, size_bytes: int) -> None:
        """Free this much, as far as that is possible at once."""


class CachePool:
    """The caches that are in use, from the least to the most recently read."""

    def __init__(self) -> None:
        self.size_bytes = 0
        self.shortage_ends = 0.0
        """Until then, a lack of memory or disk space is reported."""
        self._members: dict[Member, None] = {}

    def touch(self, member: Member) -> None:
        self._members.pop(member, None)
        self._members[member] = None

    def remove(self, member: Member) -> None:
        self._members.pop(member, None)

    def reclaim(self, size_bytes: int, member: Member) -> None:
        """Free ``size_bytes`` for ``member``, as far as less recently read caches hold them."""
        if size_bytes <= 0 or member not in self._members:
            return
        target = self.size_bytes - size_bytes
        for other in list(self._members):
            if other is member or self.size_bytes <= target:
                break
            if other.cached_bytes:
                other.give_way(self.size_bytes - target)
