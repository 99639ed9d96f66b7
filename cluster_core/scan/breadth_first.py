"""Bidirectional breadth-first search, shared by the JSON shortest-path query and Cypher.

This module decides which side reads next and where the two sides meet. The caller supplies the
function that expands a frontier, and records there whatever it needs to rebuild the paths.

**Invariant.** If the sides have completed a and b levels and share no vertex, the distance exceeds
a + b. The vertices at which a completed level first meets the other side are therefore on shortest
paths, and every shortest path passes through exactly one of them.

The invariant also holds between a new side and one that earlier searches have advanced, unless the
latter has already reached the new side's start. One side can thus serve the searches from its start
to any number of other ends.
"""

from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import EntityId

__all__ = ["Expand", "ReadBatch", "Side", "meet"]

SLICE: Final = 20_000
"""Vertices handled between yields when each costs one dict operation."""

ReadBatch = Callable[[], Awaitable[bool]]
"""Passes one batch of a level to :meth:`Side.reach`. Returns True if more batches remain."""
Expand = Callable[[list[EntityId]], ReadBatch]
"""Starts reading the edges of a frontier."""


class Side:
    """A breadth-first search from one vertex, which advances level by level in batches."""

    def __init__(
        self, start: EntityId, expand: Expand, spend: Callable[[int], Awaitable[None]]
    ) -> None:
        """``spend`` counts work, and yields to the event loop when a time slice is used up."""
        self.start: Final = start
        self.depths = {start: 0}
        """The distance of each vertex in a completed level."""
        self.frontier = [start]
        self.depth = 0
        self.cost = 1
        """Work on the current level: frontier vertices plus edges read so far."""
        self.credit = 0
        """Work that this side may do beyond the other's, because later searches will reuse it."""
        self._reached: dict[EntityId, int] = {}
        self._expand = expand
        self._spend = spend
        self._read: ReadBatch | None = None

    @property
    def visited(self) -> int:
        """The number of vertices reached, including those of the current level."""
        return len(self.depths) + len(self._reached)

    def reach(self, fars: Iterable[EntityId], edges: int) -> None:
        """Add vertices to the current level. ``edges`` were read to find them."""
        self.cost += edges
        new = dict.fromkeys(fars, self.depth + 1)
        for known in new.keys() & self.depths.keys():
            del new[known]
        self._reached.update(new)

    async def advance(self) -> bool:
        """Read one batch of the next level. Return True if the level is complete."""
        self._read = self._read or self._expand(self.frontier)
        if await self._read():
            return False
        self._read = None
        for chunk in in_chunks(self._reached.items(), SLICE):
            self.depths.update(chunk)
            await self._spend(len(chunk))
        self.frontier, self._reached = list(self._reached), {}
        self.credit = max(0, self.credit - self.cost)
        self.cost = len(self.frontier)
        self.depth += 1
        return True

    async def frontier_within(self, other: Side) -> list[EntityId]:
        """Return the frontier vertices that are in a completed level of ``other``."""
        common: list[EntityId] = []
        for chunk in in_chunks(self.frontier, SLICE):
            common += filter(other.depths.__contains__, chunk)
            await self._spend(len(chunk))
        return common


async def meet(
    first: Side, second: Side, depth_max: int | None, check: Callable[[], None] | None = None
) -> list[EntityId]:
    """Return the vertices at which the shortest paths cross from one side to the other.

    The list is empty if there is no path of at most ``depth_max`` edges. ``second`` must be new;
    ``first`` may come from earlier searches with the same ``depth_max``. ``check`` runs after each
    batch, and may raise to enforce a bound.

    The side that has read less goes next, so a supernode's edges are not read to the end while the
    other side is cheap.
    """
    if second.start in first.depths:
        return [second.start]
    while first.frontier and second.frontier and first.depth + second.depth != depth_max:
        is_first = first.cost - first.credit <= second.cost
        side, other = (first, second) if is_first else (second, first)
        is_complete = await side.advance()
        if check is not None:
            check()
        if is_complete and (middles := await side.frontier_within(other)):
            return middles
    return []
