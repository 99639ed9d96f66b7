"""Column cache lifecycle: serves, advances, builds and drops generations.

The cache holds the whole graph, including partitions that this server does not replicate. If that
exceeds its budget, it keeps only their topology (``sharding.py``). It is filled by pulling
(``coordinator/derived/version_source.py``), under these rules:

1. A generation serves a timestamp only once every partition has been read up to it, after waiting
   for its log and its intents. A partition whose log has not grown since it was found quiet needs
   no read, so an unchanged cluster costs a statement one comparison per partition.
2. It serves no timestamp below its base, and no read that skips intents.
3. It is dropped, and its files are deleted, when history may have changed outside the change log:
   when a mode has changed (restore, standby), or any replica has diverged.
4. A generation that is opened from its files first reads every partition from its watermark on.

The cache is an optimization. Whenever it cannot serve a statement, in time or at all, the statement
reads the store. When work needs its memory, the cache evicts what it can, then closes a generation
that no statement reads, and then ends a running build.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from typing import Final, NamedTuple

from cluster_core.columns.files.data_file import CacheFailed, DiskFull, TooManyRows
from cluster_core.columns.generation import Generation, WantedGather, WantedIndex
from cluster_core.columns.lifecycle.budget import CacheBudget
from cluster_core.columns.lifecycle.saved import SavedGenerations
from cluster_core.columns.pool import CachePool
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import LimitConfig
from cluster_core.common.reports.metrics import ColumnCacheMetrics
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.pacer import SHARE
from cluster_core.common.scheduling.scheduler import Request, give_way, lose_priority, scheduler
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Partition
from cluster_core.coordinator.derived.backlog import Backlog
from cluster_core.coordinator.derived.build_pin import BuildPin
from cluster_core.coordinator.derived.cache_advance import SLICE_US, Advancer, Current, Superseded
from cluster_core.coordinator.derived.cache_builds import ESTIMATED_S_MIN, REPORT_S, Builds
from cluster_core.coordinator.derived.gathers import GatherClient, GatherServer
from cluster_core.coordinator.derived.sharding import Sharding
from cluster_core.coordinator.derived.version_source import (
    ChangeCursor,
    VersionSource,
)
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.coordinator.read.queries import Queries
from cluster_core.errors import HistoryCollected, KotobaError, NoLeader
from cluster_core.query.cached_scans import CachedGather
from cluster_core.replication.router import Router
from cluster_core.scan.host import QueryHost, ReadPoint

__all__ = ["ColumnCache", "History"]

log = logging.getLogger("kotoba.columns")

RETRY_S: Final = 1.0
"""The least pause after a failed build."""
FAILED_PAUSE: Final = 2
"""The pause grows by this many times the duration of the builds that have failed in a row."""
PAUSE_S_MAX: Final = 600.0
PAUSE_SHARE: Final = 0.2
"""A statement waits for the end of a pause that takes at most this share of its patience."""
REFUSED_PAUSE_S: Final = 86_400.0
"""The pause after a build that found too many rows."""
SAVE_DERIVED_S: Final = 5.0
"""It is saved this often while its file grows."""
RECENT_S: Final = 10.0
"""A cache that was read so recently is advanced in the background once it is far behind."""
SHORT_ADVANCE_S: Final = 0.005
"""An advance that is expected to take longer is long work, and so is waiting for it."""
DISK_RESERVES: Final = 2
"""The files are written while so many times the disk reserve is free, and deleted at half that."""
SMALL_BUILD_S: Final = 0.1
"""A statement waits this long for a build that has just begun, however cheap the statement is."""
WANTED_FLOOR: Final = 0.4
GATHER_PATIENCE_S: Final = 0.2
"""A peer's gather waits this long for the cache, and is then answered from the store."""
_BUILT: Final = "built the column cache of database %s in %.2f s"


class History(NamedTuple):
    """Counters of the changes to history that bypass the change log, such as a restore, and the
    pin that retains history for a build.
    """

    epoch: Callable[[], int]
    """That of :class:`ChangeCursor`."""
    quarantine_changes: Callable[[], int]
    """The part of the epoch that starts at 0 again after a restart."""
    pin: BuildPin


class ColumnCache:
    """The column cache of one database on one server."""

    def __init__(
        self,
        source: VersionSource,
        queries: Queries,
        router: Router,
        history: History,
        files: SavedGenerations,
        metrics: ColumnCacheMetrics,
        bytes_max: int,
        memory: MemoryBudget,
        disk_reserve_bytes: int,
        pool: CachePool,
        sharding: Sharding,
        database: str,
    ) -> None:
        self.sharding: Final = sharding
        self.gathers: Final = GatherServer(source, self._for_gather, metrics)
        self.backlog: Final = Backlog(router)
        self._database = database
        self._source = source
        self._queries = queries
        self._router = router
        self._epoch, self._quarantine_changes, self._pin = history
        self._files = files
        self._files_quarantines = 0
        """The quarantine changes that had happened before the saved generation was built."""
        self._metrics = metrics
        reserved = DISK_RESERVES * disk_reserve_bytes
        self.budget = CacheBudget(memory, bytes_max, reserved, metrics, self._give_up, pool)
        self._advancer = Advancer(source, self.budget)
        self._builds = Builds(
            source,
            self._advancer,
            files,
            self.budget,
            sharding,
            metrics,
            partitions=router.partitions,
            database=database,
            new_cursor=lambda: ChangeCursor(router, self._epoch),
            now=self.read_point,
            rest=self._rest,
        )
        self.read_at = 0.0
        self._current: Current | None = None
        self._building: asyncio.Task[None] | None = None
        self._build_waiters = 0
        self._attempted_epoch: int | None = None
        """The epoch of the last build that ended, unless it found the store unreadable, or the one
        in which :meth:`warm_up` found a small graph.
        """
        self._failed_s = 0.0
        """The duration of the builds since the last one that succeeded."""
        self.built_s = 0.0
        """The duration of that one."""
        self.is_outdated = False
        """True from the loss of a generation that fell too far behind until the next build."""
        self._paused_until = 0.0
        self._advancing: asyncio.Task[bool] | None = None
        self._advance_began = 0.0
        self._deriving: asyncio.Task[None] | None = None
        self.saved_at = 0.0
        self.refreshed_at = 0.0
        self._is_closed = False

    @property
    def metrics(self) -> ColumnCacheMetrics:
        return self._metrics

    @property
    def is_enabled(self) -> bool:
        return self.budget.bytes_max > 0

    @property
    def latest(self) -> Generation | None:
        """The current generation, whatever its watermark, for estimates."""
        return None if self._current is None else self._current.generation

    @property
    def is_in_use(self) -> bool:
        """True while it holds, builds or has to replace a generation, and so needs upkeep."""
        return self.is_outdated or bool(self._current or self._building or self.budget.cached_bytes)

    @property
    def build_status(self) -> str | None:
        """The progress of the running build, if no generation serves meanwhile."""
        return self._builds.status() if self._building and self._current is None else None

    @property
    def is_build_long(self) -> bool:
        """True if a build from the store has run long enough for an estimate of its end."""
        elapsed_s = asyncio.get_running_loop().time() - self._builds.began
        return self._builds.progress > 0 and elapsed_s >= ESTIMATED_S_MIN

    @property
    def advancing_s(self) -> float:
        """The age of the running advance, or 0."""
        now = asyncio.get_running_loop().time()
        return 0.0 if self._advancing is None else now - self._advance_began

    @property
    def slack_s(self) -> float:
        return self._source.slack_s

    async def close(self) -> None:
        self._is_closed = True
        tasks = [task for task in (self._building, self._advancing, self._deriving) if task]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await self._files.abandon_draft()
        if (current := self.valid()) is not None:
            await self.save(current)
        await self.sweep()
        await self._files.folder.close()
        self.budget.others.clear()
        self._count(self.latest, -1)
        self.budget.build_bytes, self.budget.current, self._current = 0, None, None
        self.budget.trim()
        self.budget.pool.remove(self.budget)

    async def at(
        self, point: ReadPoint, patience_s: float, limit_s: float = 0.0
    ) -> Generation | None:
        """Return a generation that serves ``point``, or None if there is none in time.

        The patience is renewed while an advance progresses, up to ``limit_s`` in all.
        """
        self._note_read()
        generation = None if point.skip_intents else await self._reach(point, patience_s, limit_s)
        self._metrics.hits += generation is not None
        self._metrics.misses += generation is None
        return self._in_use(generation)

    def _in_use(self, generation: Generation | None) -> Generation | None:
        """Start the background work that a read makes worthwhile."""
        self.budget.trim()
        if generation is not None and generation.wanted:
            self._start_deriving(generation)
        if (current := self._current) is not None and current.is_full:
            self.build(current.point)  # only a cache that is read is worth compacting
        return generation

    def gatherer(self, point: ReadPoint, names: Iterable[str] = ()) -> GatherClient:
        """Return the source of foreign properties for one view at ``point``."""
        return GatherClient(self._router, self.sharding, point, names, self._source.timeout_ms)

    async def _for_gather(self, point: ReadPoint) -> Generation | None:
        if point.skip_intents or point.applied.keys() != set(self._router.partitions):
            return None
        self._note_read()
        return self._in_use(await self._reach(point, GATHER_PATIENCE_S + self.slack_s))

    def peek(self, point: ReadPoint) -> Generation | None:
        """Return the generation as it is. It serves ``point`` only where :meth:`is_complete`."""
        current = None if point.skip_intents else self.valid()
        if current is None or not self._has_history(current.generation, point):
            return None
        self._note_read()
        if current.generation.wanted:
            self._start_deriving(current.generation)
        return current.generation

    def _note_read(self) -> None:
        self.read_at = asyncio.get_running_loop().time()
        self.budget.pool.touch(self.budget)

    def is_complete(self, partition: Partition, point: ReadPoint) -> bool:
        """Apply rule 1 to one partition, in the turn of a :meth:`peek` that has succeeded."""
        assert self._current is not None
        generation, cursor = self._current.generation, self._current.cursor
        if point.timestamp <= generation.watermark:
            return True
        index = point.applied.get(partition)
        return index is not None and index <= cursor.states[partition].quiet_index

    def _start_deriving(self, generation: Generation) -> None:
        if self._deriving is None or self._deriving.done():
            self._deriving = spawn(self._derive_wanted(generation), name="column cache warm-up")

    def gather(
        self, host: QueryHost, point: ReadPoint, limits: LimitConfig, deadline: float
    ) -> CachedGather:
        """Return the scatter-gather of a JSON query, whose long scans read this cache."""
        return CachedGather(host, point, limits, deadline, self)

    def _give_up(self, size_bytes: int) -> None:
        """Free the memory that eviction cannot. The generation can be opened again later."""
        if (generation := self.latest) is not None and not generation.readers:
            self._paused_until = asyncio.get_running_loop().time() + RETRY_S
            self._replace(None)
        if self.budget.size_bytes > size_bytes and self.budget.build_bytes:
            assert self._building is not None
            self._building.cancel()
            self.budget.build_bytes = 0
            self.budget.trim()

    async def _reach(
        self, point: ReadPoint, patience_s: float, limit_s: float = 0.0
    ) -> Generation | None:
        loop = asyncio.get_running_loop()
        deadline, limit, has_built = loop.time() + patience_s, loop.time() + limit_s, False
        has_waited = False
        while not self._is_closed:
            current = self.valid()
            if current is None:
                if has_built or not await self._wait_for_build(point, deadline):
                    return None
                has_built = has_waited = True
                continue
            generation = current.generation
            is_behind = point.timestamp > generation.watermark
            if is_behind and self._advancing is None and not current.cursor.stale(point):
                generation.watermark, current.point = point.timestamp, point
                self.backlog.cached = self.backlog.applied()
            if point.timestamp <= generation.watermark:
                if not has_waited:
                    return generation if self._has_history(generation, point) else None
                await scheduler().turnstile.enter()
                has_waited = False
                continue  # the generation may have been dropped meanwhile
            has_waited = True
            advancing = self._advancing or self._start_advancing(current, point)
            deadline = await self._wait_for(advancing, point, deadline, patience_s, limit)
            if not advancing.done() or advancing.cancelled() or advancing.exception():
                return None
            if not advancing.result() and self._current is current:
                return None
        return None

    async def _wait_for_build(self, point: ReadPoint, deadline: float) -> bool:
        """Return False as soon as no build is expected to end in time."""
        now = asyncio.get_running_loop().time
        if 0 < (pause_s := self._paused_until - now()) < PAUSE_SHARE * (deadline - now()):
            await asyncio.sleep(pause_s)
        if self._current is not None or (building := self.build(point)) is None:
            return self._current is not None
        until = max(deadline, self._builds.began + SMALL_BUILD_S)
        self._build_waiters += 1
        try:
            while not building.done() and self._builds.ends <= until and now() < until:
                lose_priority()
                await asyncio.wait([building], timeout=min(until - now(), RETRY_S))
        finally:
            self._build_waiters -= 1
        return building.done()

    async def _wait_for(
        self,
        advancing: asyncio.Task[bool],
        point: ReadPoint,
        deadline: float,
        patience_s: float,
        limit: float,
    ) -> float:
        """Wait until ``deadline``, which progress extends up to ``limit``. Return the last one."""
        now = asyncio.get_running_loop().time
        if patience_s and self.backlog.expected_s(point) > SHORT_ADVANCE_S:
            lose_priority()
        while True:
            progress = self._advancer.progress
            await asyncio.wait([advancing], timeout=max(deadline - now(), 0))
            if progress == self._advancer.progress or deadline >= limit:
                return deadline
            deadline = min(now() + patience_s, limit)
            if advancing.done():
                return deadline

    def valid(self) -> Current | None:
        """Return the current generation, unless it is damaged or rule 3 drops it."""
        if (current := self._current) is None:
            return None
        if current.generation.file.is_damaged:
            log.warning("a file of the column cache is damaged; the cache is built again")
            self._discard()
        elif not current.cursor.is_valid():
            self._discard()
        return self._current

    def _has_history(self, generation: Generation, point: ReadPoint) -> bool:
        """A read below the GC threshold is left to the store, which refuses it."""
        if point.timestamp == generation.watermark > generation.floor:
            return True
        return point.timestamp >= max(generation.floor, self._router.kept_since())

    def _replace(self, current: Current | None) -> None:
        if self._current is not None:
            self.budget.others.add(self._current.generation)
        if self._deriving is not None:
            self._deriving.cancel()
            self._deriving = None
        self._count(self.latest, -1)
        self._current = current
        self._count(self.latest, 1)
        self.budget.current = self.latest
        self.budget.trim()

    def _count(self, generation: Generation | None, sign: int) -> None:
        """Add a generation to the gauges, which all databases share, or subtract it."""
        if generation is not None:
            self._metrics.property_bytes += sign * generation.property_bytes
            self._metrics.sharded += sign * (generation.held is not None)

    def _discard(self) -> None:
        self._files.condemn()
        self._replace(None)

    # Advancing. It runs in a task of its own, so that a statement's timeout cannot tear it.

    def _start_advancing(self, current: Current, point: ReadPoint) -> asyncio.Task[bool]:
        self._advance_began = asyncio.get_running_loop().time()
        self._advancing = spawn(self._advanced(current, point), name="column cache update")
        return self._advancing

    async def _advanced(self, current: Current, point: ReadPoint) -> bool:
        """Return True if the generation has reached ``point``."""
        applied = self.backlog.applied()
        try:
            with Request(self._database):  # its slices must not demote the statement that began it
                if self.backlog.expected_s(point) > SHORT_ADVANCE_S:
                    lose_priority()
                    await give_way()
                await self._advancer.advance(current, point)
            self.backlog.cached = applied
        except BaseException as error:
            is_stale = isinstance(error, Superseded | HistoryCollected)
            if self._current is current and is_stale:
                self.is_outdated = True
                self._discard()
            elif self._current is current and current.generation.is_torn:
                self._replace(None)
            if not isinstance(error, Superseded | KotobaError):
                raise
            return False
        finally:
            self._advancing = None
        return True

    # For the upkeep (``cache_upkeep.py``).

    @property
    def is_building(self) -> bool:
        return self._building is not None

    @property
    def is_paused(self) -> bool:
        """True during the pause after a failed build."""
        return asyncio.get_running_loop().time() < self._paused_until

    def release(self, current: Current) -> None:
        """Free a generation, unless it has been replaced. Its saved files stay."""
        if self._current is current:
            self._replace(None)

    async def read_point(self) -> ReadPoint:
        snapshot, _ = await self._queries.lasting(Freshness(), None, within(RETRY_S))
        return snapshot.point

    async def catch_up(self, current: Current) -> None:
        with suppress(KotobaError):
            point = await self.read_point()
            is_behind = point.timestamp > current.generation.watermark
            if is_behind and self.valid() is current and self._advancing is None:
                await asyncio.wait([self._start_advancing(current, point)])

    async def sweep(self) -> None:
        """Delete the files if rule 3 demands it, or if the store needs the disk space."""
        self.valid()
        self._note_divergence()
        if await self._files.is_disk_short(self.budget):
            if self._current is not None:
                log.warning("the disk is nearly full; the files of the column cache are deleted")
                self.budget.report_shortage(of_disk=True)
            self._discard()
        await self._files.sweep()

    def _note_divergence(self) -> None:
        if self._files_quarantines != (changes := self._quarantine_changes()):
            self._files_quarantines = changes
            self._files.condemn()

    async def save(self, current: Current) -> None:
        turns = {partition: state.turn for partition, state in current.cursor.states.items()}
        generation, self.saved_at = current.generation, asyncio.get_running_loop().time()
        await self._files.save(
            generation,
            current.owner,
            turns,
            current.point.applied,
            lambda: self.valid() is current,
        )
        current.saved_end = generation.file.end

    # Building.

    def build(self, point: ReadPoint) -> asyncio.Task[None] | None:
        """Return the running build, starting one unless the last has just failed.

        It compacts the current generation. Without one it opens the saved one. It reads the store
        if that fails, or if other partitions are to be held.
        """
        now = asyncio.get_running_loop().time()
        is_allowed = self.is_enabled and not self._is_closed and now >= self._paused_until
        if self._building is None and is_allowed:
            self._builds.began = self._builds.ends = now
            self.is_outdated = False
            self._building = spawn(self._build(point), name="column cache build")
        return self._building

    async def warm_up(self, *, is_awaited: bool) -> float | None:
        """Start this epoch's first build of a large graph, and return its progress from 0 to 1.

        Returns None if no such build is due, or once it has ended, even by a failure. Only an
        awaited build gets a reader's share of the time.
        """
        epoch = self._epoch()
        if self._attempted_epoch == epoch or self.valid() is not None or not self.is_enabled:
            return None
        if not self._source.has_large_graph():
            self._attempted_epoch = epoch  # that test reads thousands of keys
            return None
        if is_awaited:
            self._note_read()
        if self._building is None:
            with suppress(KotobaError):
                point = await self.read_point()
                if self.valid() is None:
                    self.build(point)
        return self._builds.progress

    async def _rest(self, worked_s: float) -> None:
        """A build gets more time once statements ask for the cache, and all while one waits."""
        is_wanted = self.read_at + RECENT_S > self._builds.began
        floor = 1.0 if self._build_waiters else WANTED_FLOOR if is_wanted else SHARE / 2
        await self._router.host.pacer.rest("cache_builds", worked_s, floor=floor)

    async def _build(self, point: ReadPoint) -> None:
        loop, current, retry_s = asyncio.get_running_loop(), None, RETRY_S
        epoch: int | None = self._epoch()
        try:
            await self.sweep()
            applied = self.backlog.applied()
            if self._current is None:
                self._note_divergence()  # the cursor of a reopened generation sees only later ones
            with self._pin.holding(point.timestamp):
                current = await self._builds.next(point, lambda: self._current)
            self.backlog.cached = applied
            self._files.adopt_draft()
            self.budget.build_bytes = 0
            self._replace(current)
            self._builds.note_adopted(current.generation)
            self._metrics.builds += 1
            self.refreshed_at, self.saved_at = loop.time(), -SAVE_DERIVED_S
            self.built_s, self.is_outdated = loop.time() - self._builds.began, False
            level = logging.INFO if self.built_s >= REPORT_S else logging.DEBUG
            log.log(level, _BUILT, self._database, self.built_s)
            self._start_deriving(current.generation)
        except DiskFull as error:
            if not self._metrics.is_too_large:
                log.warning("%s; free disk space, or Cypher has to read the store", error)
            self.budget.report_shortage(of_disk=True)
        except TooManyRows as error:
            log.warning("%s, so statements read the store", error.detail)
            self.budget.report_shortage()
            retry_s = REFUSED_PAUSE_S
        except KotobaError as error:
            level = logging.INFO if loop.time() >= self._builds.began + REPORT_S else logging.DEBUG
            log.log(level, "the column cache was not built: %s", error.detail)
            if not (self._builds.progress or isinstance(error, CacheFailed)):
                epoch = None
            modes = {replica.mode.name for replica in self._router.replicas.values()}
            if isinstance(error, NoLeader) and "following" in modes:
                retry_s = 0.0  # a standby's servers learn of each new window moments apart
        finally:
            self._attempted_epoch = epoch
            self._builds.note_ended()
            self._failed_s = 0 if current else self._failed_s + loop.time() - self._builds.began
            pause_s = 0 if current else retry_s + min(FAILED_PAUSE * self._failed_s, PAUSE_S_MAX)
            self._paused_until, self.budget.build_bytes = loop.time() + pause_s, 0
            self.budget.trim()
            try:
                await self._files.abandon_draft()
            finally:
                self._building = None

    async def _derive_wanted(self, generation: Generation) -> None:
        """Load a base that fits, and derive what short statements keep missing."""
        with suppress(CacheFailed):
            await generation.preload()
            while generation.wanted and generation is self.latest:
                if isinstance(wanted := generation.wanted.pop(), WantedGather):
                    await self._gather_kind(wanted)
                    continue
                names = wanted.also_decoded
                with closing(
                    GraphView(
                        generation, generation.watermark, names, TimeSlice(SLICE_US).spend, None
                    )
                ) as view:
                    if isinstance(wanted, WantedIndex):
                        await view.index(wanted.table, wanted.labels, wanted.key, generation.held)
                    else:
                        await view.decode_kind(wanted.table, wanted.kind, wanted.key)
        self.budget.trim()

    async def _gather_kind(self, wanted: WantedGather) -> None:
        assert self._current is not None
        generation, point = self._current.generation, self._current.point
        view = GraphView(
            generation, point.timestamp, (), TimeSlice(SLICE_US).spend, None, self.gatherer(point)
        )
        with closing(view), suppress(KotobaError):  # statements gather what is still missing
            await view.gather_kind(*wanted)
