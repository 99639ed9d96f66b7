"""Index usage: how often and when each index of a database was last read, for ``SHOW INDEXES``.

A server counts the lookups that it coordinates, in memory and since its start.
"""

import asyncio
from collections.abc import Sequence
from itertools import chain
from typing import Annotated, Final

import msgspec

from cluster_core.common.hlc import HybridClock, wall_of
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.messaging.rpc import Rpc

__all__ = ["IndexReads", "IndexUsage"]

RESPONSE_S_MAX: Final = 0.5
"""Programs poll ``SHOW INDEXES``, so it does not wait long for the counts of a silent server."""

_WallMs = Annotated[int, msgspec.Meta(ge=0, lt=1 << 47)]


class IndexUsage(msgspec.Struct, array_like=True, frozen=True):
    since_ms: _WallMs
    """The time from which all servers that answered have counted."""
    reads: dict[int, tuple[int, _WallMs]]
    """For each index id, the number of reads and the time of the last."""


_USAGE: Final = Method("index.reads", EMPTY, IndexUsage)


class IndexReads:
    def __init__(self, rpc: Rpc, clock: HybridClock) -> None:
        self._rpc = rpc
        self._clock = clock
        self._local = IndexUsage(clock.time_of_day_ms(), {})
        rpc.serve(_USAGE, self._serve)

    def count(self, index: int) -> None:
        reads = self._local.reads
        reads[index] = reads[index][0] + 1 if index in reads else 1, wall_of(self._clock.latest)

    async def merged(self, peers: Sequence[NodeId]) -> tuple[IndexUsage, list[NodeId]]:
        """Return the usage on this server and its ``peers``, and those that did not answer."""
        deadline = within(RESPONSE_S_MAX)
        calls = (self._rpc.call_each([peer], _USAGE, None, deadline) for peer in peers)
        responses = await asyncio.gather(*calls)
        usages = [self._local, *chain(*responses)]
        reads: dict[int, tuple[int, int]] = {}
        for usage in usages:
            for index, (count, last_ms) in usage.reads.items():
                total, latest_ms = reads.get(index, (0, 0))
                reads[index] = total + count, max(latest_ms, last_ms)
        silent = [peer for peer, response in zip(peers, responses, strict=True) if not response]
        return IndexUsage(max(usage.since_ms for usage in usages), reads), silent

    async def _serve(self, peer: NodeId, request: None) -> IndexUsage:
        return self._local
