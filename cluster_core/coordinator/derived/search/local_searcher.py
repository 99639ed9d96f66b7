"""A search of this server's content at one snapshot, for its own statement or for a peer's."""

from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.common.partitions import Partitions
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.types import Partition, Timestamp
from cluster_core.coordinator.derived.search.local_index import Content
from cluster_core.search.structure import NO_COUNTS, Counts, Hits, mask_of
from cluster_core.search.workers import Workers

__all__ = ["EXTRA_US", "LocalSearcher"]

_HIT_BYTES: Final = 32
_CHOSEN_BYTES: Final = 32
_ROWS_PER_TURN: Final = 5_000
_MASKED_ROWS_PER_US: Final = 500
_SCATTER_COST: Final = 5
"""Marking a row takes so many times as long as passing over one."""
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
        self._among: Array | None = None

    def begin(self, hidden: Collection[bytes]) -> int:
        """Select the snapshot's rows, except those of some entities. Return the most hits."""
        self._is_visible = self._rows.visible_without(self._timestamp, hidden)
        return len(self._is_visible)

    def restrict(self, chosen: list[Partition], partitions: Partitions) -> None:
        self._is_visible = self._rows.within(self._is_visible, chosen, partitions)

    async def choose(self, identities: Collection[bytes]) -> None:
        """Let only the selected rows of these entities be hits."""
        rows, is_visible = self._rows, self._is_visible
        self._keep(_CHOSEN_BYTES * len(identities))
        found = [rows.live_rows(some) async for some in in_slices(identities, _ROWS_PER_TURN)]
        # These come last, because a row may end during the look-ups.
        async for ended in in_slices(rows.ended(is_visible).data, _ROWS_PER_TURN):
            older = [row for row in ended if rows.identity(row) in identities]
            found.append(np.array(older, np.int64))

        def visible_rows() -> Array:
            chosen = np.concatenate([EMPTY, *found])
            is_chosen = mask_of(chosen[chosen < len(is_visible)], len(is_visible))
            return np.flatnonzero(is_chosen & is_visible)

        cost_us = (len(is_visible) + _SCATTER_COST * len(identities)) / _MASKED_ROWS_PER_US
        self._among = await self._workers.foreground(visible_rows, cost_us)

    async def counts(self, query: Any) -> Counts:
        count = partial(self.structure.counts, query, self._is_visible, ())
        return await self._workers.search(count, self.structure.cost(query, 1))

    async def best(
        self, query: Any, limit: int, extra: Sequence[Any], totals: Counts = NO_COUNTS
    ) -> Hits:
        structure = self.structure
        cost_us = structure.cost(query, limit) + EXTRA_US * len(extra)
        if (among := self._among) is not None:
            cost_us += len(self._is_visible) // _MASKED_ROWS_PER_US
        search = partial(
            structure.search, query, limit, self._is_visible, extra, totals=totals, among=among
        )
        self._keep(working_bytes := structure.working_bytes(query, limit))
        hits = await self._workers.search(search, cost_us)
        self._keep(_HIT_BYTES * len(hits.rows) - working_bytes)
        return hits
