"""Alias floor: the oldest snapshot that a stale read through an alias may see.

A client fills a database, and then switches an alias to it. A follower read could still see the
target from before it was filled, which is a graph that the alias never named.

The timestamp of the switch is no safe bound, because the target's leaders may have faster clocks
than the meta leader. So each server takes one strong snapshot of the target after it has learned of
a switch, or has started. That covers every write acknowledged before the switch, depends on no
clock, and needs nothing stored.
"""

from collections.abc import Callable

from cluster_core.common.types import Timestamp
from cluster_core.coordinator.read.read_points import Reads

__all__ = ["AliasFloor"]


class AliasFloor:
    """The floor of one database. ``epoch`` grows whenever an alias may have been switched."""

    def __init__(self, reads: Reads, epoch: Callable[[], int]) -> None:
        self._reads = reads
        self._epoch = epoch
        self._taken_in = -1
        self._timestamp: Timestamp = 0

    async def timestamp(self, deadline: float) -> Timestamp:
        """Return the floor for a read whose alias this server has already resolved."""
        epoch = self._epoch()
        while self._taken_in < epoch:
            snapshot = await self._reads.snapshot(deadline)
            if await self._reads.stands(snapshot, deadline) and self._taken_in < epoch:
                self._taken_in, self._timestamp = epoch, snapshot.point.timestamp
        return self._timestamp
