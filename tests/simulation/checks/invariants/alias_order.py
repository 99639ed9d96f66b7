"""Invariant: the switch of an alias is linearizable.

A lookup never returns an earlier target than one that a command or lookup had returned before it
began. The alias moves through its targets in alphabetical order.
"""

from collections.abc import Awaitable

__all__ = ["AliasOrder"]


class AliasOrder:
    def __init__(self) -> None:
        self.seen: set[str] = set()

    async def check(self, lookup: Awaitable[str]) -> None:
        newest = max(self.seen, default="")
        target = await lookup
        assert target >= newest, f"an alias leads to {target} after its switch to {newest}"
        self.seen.add(target)
