"""A search of this server's content at one snapshot, for its own statement or for a peer's."""

from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any, Final

from cluster_core.columns.primitives.arrays import EMPTY
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Partition, Timestamp
from cluster_core.coordinator.derived.search.local_index import Content
from cluster_core.search.structure import NO_COUNTS, Counts, Hits
from cluster_core.search.workers import Workers

__all__ = ["EXTRA_US", "LocalSearcher"]

_HIT_BYTES: Final = 32
EXTRA_US: Final = 50
"""The time that one extra entry adds to a search."""


class LocalSearcher:
    """Searches rows that the caller has pinned. ``keep`` charges memory, or releases it."""

    def __init__(
        self, content: Content, timestamp: Timestamp, workers: Workers, keep: Callable[[int], None]
    ) -> None:
        self.structure: Final = content.structure
        self.identity: Final = content.rows.identity
        self._rows = content.rows
        self._timestamp = timestamp
        self._workers = workers
        self._keep = keep
        self._is_visible = EMPTY

    def begin(self, hidden: Collection[bytes]) -> int:
        """Select the snapshot's rows, except those of some entities. Return the most hits."""
        self._is_visible = self._rows.visible_without(self._timestamp, hidden)
        return len(self._is_visible)

    def restrict(self, chosen: list[Partition], partitions: Partitions) -> None:
        self._is_visible = self._rows.within(self._is_visible, chosen, partitions)

    async def counts(self, query: Any) -> Counts:
        count = partial(self.structure.counts, query, self._is_visible, ())
        return await self._workers.search(count, self.structure.cost(query, 1))

    async def best(
        self, query: Any, limit: int, extra: Sequence[Any], totals: Counts = NO_COUNTS
    ) -> Hits:
        structure = self.structure
        cost_us = structure.cost(query, limit) + EXTRA_US * len(extra)
        search = partial(structure.search, query, limit, self._is_visible, extra, totals=totals)
        self._keep(working_bytes := structure.working_bytes(query, limit))
        hits = await self._workers.search(search, cost_us)
        self._keep(_HIT_BYTES * len(hits.rows) - working_bytes)
        return hits
