"""The search indexes of one database on one server, and the background work that keeps them ready.

Each index of the local catalog gets a task for its upkeep (``upkeep.py``).
"""

import asyncio
from contextlib import suppress
from functools import partial
from math import inf
from typing import Final, NamedTuple

from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.common.ports import Random
from cluster_core.common.reports.metrics import SearchMetrics
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.coordinator.derived.search.feed import VersionFeed
from cluster_core.coordinator.derived.search.local_index import (
    LocalIndex,
    Resources,
)
from cluster_core.coordinator.derived.search.memory import SearchMemory
from cluster_core.coordinator.derived.search.upkeep import Upkeep
from cluster_core.coordinator.derived.sharding import Sharding
from cluster_core.errors import KotobaError, Unavailable
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.replication.router import Router
from cluster_core.search.saved import SavedCopies
from cluster_core.search.workers import Workers
from cluster_core.storage.save_marks import SaveMarks

__all__ = ["Population", "SearchIndexes"]

LOOK_EVERY_S: Final = 0.5
"""The interval at which the catalog is checked for news."""
IDLE_S: Final = 30.0
IDLE_SLOWDOWN: Final = 10
"""A database that is unused for that long looks so many times less often, unless it stays warm."""


class Population(NamedTuple):
    """The state of an index on this server: building, ready or failed."""

    state: str
    percent: float
    failure: str = ""


class SearchIndexes:
    """Keeps a :class:`LocalIndex` for each search index in the catalog, within one budget."""

    def __init__(
        self,
        table: IndexTable,
        feed: VersionFeed,
        workers: Workers,
        saved: SavedCopies | None,
        marks: SaveMarks,
        metrics: SearchMetrics,
        bytes_max: int,
        budget: MemoryBudget,
        peers: list[SearchMemory],
        sharding: Sharding,
        router: Router,
        random: Random,
    ) -> None:
        self.workers: Final = workers
        self.metrics: Final = metrics
        self.local: Final[dict[int, LocalIndex]] = {}
        self.sharding: Final = sharding
        self.router: Final = router
        self._unseen_bytes: float | None = 0.0
        """The size by which an overflow has proven the extrapolation too low, once known."""
        self._table = table
        self._memory = SearchMemory(
            budget, bytes_max, self._used_bytes, self._drop_historic, self._evict, peers
        )
        self._reported = 0, 0
        """This database's share of the backlog and of the indexes that are too large."""
        self._resources = Resources(
            feed,
            workers,
            saved,
            marks,
            metrics,
            self._memory,
            sharding.held,
            self._demand_sharding,
            self._drop_outdated,
            random,
            router.host.pacer,
        )
        self._upkeep: dict[int, Upkeep] = {}
        self._has_read_catalog = False
        self._is_closed = False

    def _used_bytes(self, with_historic: bool) -> int:
        return sum(index.size_bytes(with_historic) for index in self.local.values())

    def _drop_historic(self) -> None:
        for index in self.local.values():
            index.historic = None

    def _evict(self) -> None:
        for index in self.local.values():
            index.evict()

    def _drop_outdated(self) -> None:
        for index in self.local.values():
            index.drop_outdated()

    def _resume_failed(self) -> None:
        """Retry an index that has gained room, unless a running build may need that room."""
        indexes = self.local.values()
        if all(index.current or index.is_paused or index.is_evicted for index in indexes):
            for index in indexes:
                if index.is_paused and index.has_gained_room:
                    index.resume()
                    return

    def _demand_sharding(self, has_overflowed: bool) -> None:
        self.sharding.weigh("search", inf, 0)
        if has_overflowed:
            self._unseen_bytes = None

    def _weigh(self) -> None:
        """Report the size that whole indexes would have, once it can be extrapolated.

        Partitions may differ in size. Uncorrected, a server with small ones would overflow forever.
        """
        whole_bytes, count, is_exact = 0.0, self.router.partitions.count, True
        for index in self.local.values():
            content = index.current
            if content is None or not content.cursor.states or content.structure.backlog:
                return
            whole_bytes += content.size_bytes * count / len(content.cursor.states)
            is_exact &= content.held is None
        share_bytes = max(self._memory.share_bytes, 0)
        if is_exact or self._unseen_bytes is None:
            self._unseen_bytes = 0 if is_exact else max(share_bytes - whole_bytes, 0)
        self.sharding.weigh("search", whole_bytes + self._unseen_bytes, share_bytes)

    def _slowdown(self) -> int:
        is_idle = asyncio.get_running_loop().time() > self._memory.used_at + IDLE_S
        return IDLE_SLOWDOWN if is_idle and not self.router.stays_warm else 1

    def of(self, definition: IndexDefinition) -> LocalIndex:
        """Return an index of the local catalog for a client, which counts as a use."""
        self._memory.used_at = asyncio.get_running_loop().time()
        index = self._started(definition)
        index.is_evicted = False
        if index.is_too_large and self._memory.evictable():
            index.resume()
        return index

    def by_id(self, index: int) -> LocalIndex:
        """Like :meth:`of` for a peer, whose catalog may be ahead. Raises Unavailable."""
        for definition in self._table.cache().searches.values():
            if definition.id == index:
                return self.of(definition)
        raise Unavailable("a replica does not know the search index")

    def _started(self, definition: IndexDefinition) -> LocalIndex:
        """Return the index for a definition of the local catalog, and start it if it is new."""
        if (index := self.local.get(definition.id)) is None:
            index = LocalIndex(definition, self._resources)
            if self._is_closed:
                index.close()
                return index
            self.local[definition.id] = index
            self._upkeep[definition.id] = Upkeep(index, self._resources, self._slowdown)
        return index

    def population(self, definition: IndexDefinition) -> Population:
        if definition.id not in self._table.cache().by_id:
            return Population("building", 0.0)
        if (index := self.of(definition)).valid() is not None:
            return Population("ready", 100.0)
        if index.is_too_large and index.is_paused:
            return Population("failed", 0.0, index.too_large().detail)
        return Population("building", min(round(100 * index.progress, 1), 99.9))

    def build_percent(self, *, is_awaited: bool) -> float | None:
        """Return the mean progress of all indexes, or None if none is being built.

        A build that ``is_awaited`` stops yielding to clients, as it does for a waiting search.
        """
        percents = []
        for definition in self._table.cache().searches.values():
            state, percent, _ = self.population(definition)
            percents.append(percent if state == "building" else 100.0)
            if state == "building" and is_awaited:
                self.of(definition).pacing.note_delayed_search()
        if min(percents, default=100.0) == 100.0:
            return None
        return min(round(sum(percents) / len(percents), 1), 99.0)

    async def run(self) -> None:
        """Follow the catalog, until cancelled."""
        kept: set[int] | None = None
        while True:
            if self._table.has_replica:
                declared = {
                    it.id: self._started(it) for it in self._table.cache().searches.values()
                }
                self._has_read_catalog = True
                for dropped in sorted(self.local.keys() - declared.keys()):
                    await self._drop(dropped)
                    self._resources.marks.forget(dropped)
                if kept != declared.keys() and (saved := self._resources.saved) is not None:
                    kept = set(declared)
                    await self.workers.background(partial(saved.keep_only, kept))
            if not self._memory.has_room(for_historic=True):
                self._drop_historic()
            self._resume_failed()
            self._weigh()
            self._report()
            await asyncio.sleep(LOOK_EVERY_S * self._slowdown())

    def _report(self) -> None:
        """Bring this database's share of the server's metrics up to date."""
        indexes, metrics = self.local.values(), self.metrics
        backlog = sum(index.current.structure.backlog for index in indexes if index.current)
        too_large = sum(index.is_too_large for index in indexes)
        metrics.size_bytes = self._memory.record()
        metrics.backlog += backlog - self._reported[0]
        metrics.too_large += too_large - self._reported[1]
        self._reported = backlog, too_large

    async def _drop(self, dropped: int) -> None:
        tasks = [self._upkeep.pop(dropped).task, *self.local.pop(dropped).close()]
        tasks[0].cancel()
        self._memory.record()
        self._unseen_bytes = 0
        for index in self.local.values():
            index.resume()
        await asyncio.gather(*tasks, return_exceptions=True)

    @property
    def awaits_saved_copies(self) -> bool:
        indexes = self.local.values()
        return not self._has_read_catalog or any(index.awaits_saved_copy for index in indexes)

    async def save(self, deadline: float) -> None:
        """Bring the saved copies up to date for a stop, as far as the time allows."""
        if self._resources.saved is None or not self._upkeep:
            return
        point = None
        with suppress(KotobaError):  # the other servers may have stopped
            point = await self._resources.feed.now()
        for upkeep in list(self._upkeep.values()):
            await upkeep.save_for_stop(point, deadline)

    async def close(self) -> None:
        self._is_closed = True
        for index in list(self.local):
            await self._drop(index)
        self._report()
        self._memory.close()
