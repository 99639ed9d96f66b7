"""Invariant: a read through an alias sees no graph that the alias never named.

Whatever its consistency level, it has every write to the target that was acknowledged before the
switch began. Each switch follows a write of a higher edition to the new target.
"""

from collections.abc import Awaitable

__all__ = ["AliasContents"]


class AliasContents:
    def __init__(self) -> None:
        self.switched = 0
        """The edition of the latest switch that has returned."""

    async def check(self, read: Awaitable[int]) -> None:
        switched = self.switched
        edition = await read
        assert edition >= switched, f"a read sees edition {edition} after the switch to {switched}"
