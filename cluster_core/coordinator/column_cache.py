"""Column cache lifecycle: builds generations, advances them, and keeps them within their budget.

The cache holds the whole graph, including partitions that this server does not replicate. It is
filled by pulling (``coordinator/read/version_source.py``), under these rules:

1. A generation serves a timestamp only once every partition has been read up to it, after waiting
   for its log and its intents. A partition whose log has not grown since it was found quiet needs
   no read, so an unchanged cluster costs a statement one comparison per partition.
2. It serves no timestamp below its base, and no read that skips intents.
3. It is dropped when history may have changed outside the change log: when a mode has changed
   (restore, standby), a local replica has been replaced, or any replica has diverged.

The cache is an optimization. Whenever it cannot serve a statement, in time or at all, the statement
reads the store. It uses only memory that the server's budget has free. When work needs that, the
cache gives up what it has derived, then its tables, and then a running build.
"""

from __future__ import annotations

import asyncio
import logging
import weakref
from collections.abc import Callable, Coroutine, Iterable
from contextlib import aclosing, closing, suppress
from itertools import chain, compress, starmap
from operator import attrgetter
from typing import Final, NamedTuple

import numpy as np

from cluster_core.columns.arrays import Array
from cluster_core.columns.builder import Builder
from cluster_core.columns.generation import Generation, Version, WantedIndex
from cluster_core.columns.table import TAIL_ROW_BYTES
from cluster_core.columns.view import GraphView
from cluster_core.common.config import LimitConfig
from cluster_core.common.deadlines import within
from cluster_core.common.memory import MemoryBudget
from cluster_core.common.metrics import ColumnCacheMetrics
from cluster_core.common.supervision import spawn
from cluster_core.common.time_slice import in_slices
from cluster_core.common.types import META_GROUP, NodeId, Partition, Timestamp
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.coordinator.read.queries import Queries
from cluster_core.coordinator.read.version_source import (
    ChangeCursor,
    PartitionState,
    VersionPage,
    VersionSource,
)
from cluster_core.errors import HistoryCollected, KotobaError, OutcomeUnknown
from cluster_core.graph.model.records import VERTEX, record_kind
from cluster_core.query.cached_scans import CachedGather
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica
from cluster_core.scan.host import QueryHost, ReadPoint
from cluster_core.scan.scatter_gather import together
from cluster_core.storage import keys

__all__ = ["ColumnCache"]

log = logging.getLogger("kotoba.columns")

RETRY_S: Final = 1.0
"""The least pause after a failed build."""
FAILED_PAUSE: Final = 2
"""The pause grows by this many times the duration of the failed build."""
CRAMPED_PAUSE: Final = 10
"""After the cache has run out of memory, builds are this many times their duration apart."""
TOO_LARGE_PAUSE: Final = 100
"""After a build that did not fit, the pause is this many times its duration."""
SMALL_BUILD_S: Final = 0.1
"""A statement waits this long for a build that has just begun, however cheap the statement is."""
FOLLOWER_S_MAX: Final = 1.0
"""The timeout of an advance that reads remote followers, which may lag far behind."""
LEADERS_ONLY_S: Final = 30.0
"""After such an advance has failed, remote partitions are read from their leaders for this long."""
REST_SHARE: Final = 0.5
REST_S_MAX: Final = 0.005
REST_TURNS: Final = 24
_KEY: Final = np.dtype(
    [("group", f">u{keys.GROUP_BYTES}"), ("table", "u1"), ("id", ">u8"), ("time", ">u8")]
)
"""A versioned ENTITY key. An id is unique only together with its group."""
_CHANGES_PER_TURN: Final = 200
_KEPT_SINCE: Final = attrgetter("horizon", "mode.begins")

_Read = Callable[[NodeId, list[Partition]], Coroutine[None, None, None]]


class _Overflow(Exception):
    """The versions do not fit the budget."""


class _Starved(Exception):
    """A build would fit the budget, but running work holds the memory."""


class _Superseded(Exception):
    """A generation cannot be advanced, because its tail is full or a mode has changed."""


class _Current(NamedTuple):
    """A generation, how far it has read, and the local replicas that it has seen."""

    generation: Generation
    cursor: ChangeCursor
    replicas: dict[int, weakref.ref[Replica]]


class ColumnCache:
    """The column cache of one server. ``epoch`` is that of :class:`ChangeCursor`."""

    def __init__(
        self,
        source: VersionSource,
        host: ReplicationHost,
        epoch: Callable[[], int],
        metrics: ColumnCacheMetrics,
        bytes_max: int,
        memory: MemoryBudget,
    ) -> None:
        self._source = source
        self._host = host
        self._epoch = epoch
        self._metrics = metrics
        self._bytes_max = bytes_max
        self._memory = memory
        self._reservation = memory.register("column_cache", self._shrink)
        self._unfinished_bytes = 0
        """The size of the running build."""
        self._current: _Current | None = None
        self._retired: weakref.WeakSet[Generation] = weakref.WeakSet()
        """Replaced generations. They count toward the budget while statements read them."""
        self._building: asyncio.Task[None] | None = None
        self._build_began = 0.0
        self._build_ends = 0.0
        """When the running build is expected to have read all partitions."""
        self._build_s = 0.0
        """The duration of the last build."""
        self._paused_until = 0.0
        self._advancing: asyncio.Task[bool] | None = None
        self._advance_began = 0.0
        self._leaders_until = 0.0
        self._deriving: asyncio.Task[None] | None = None
        self._is_closed = False

    @property
    def is_enabled(self) -> bool:
        """False if the cache is turned off, or the graph was recently found too large for it."""
        is_paused = asyncio.get_running_loop().time() < self._paused_until
        return self._bytes_max > 0 and not (self._metrics.is_too_large and is_paused)

    @property
    def latest(self) -> Generation | None:
        """The current generation, whatever its watermark, for estimates."""
        return None if self._current is None else self._current.generation

    @property
    def advancing_s(self) -> float:
        """The age of the running advance, or 0."""
        now = asyncio.get_running_loop().time()
        return 0.0 if self._advancing is None else now - self._advance_began

    async def close(self) -> None:
        self._is_closed = True
        tasks = [task for task in (self._building, self._advancing, self._deriving) if task]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        self._current = None
        self._reservation.release()

    async def at(self, point: ReadPoint, patience_s: float) -> Generation | None:
        """Return a generation that serves ``point``, or None if there is none in time."""
        generation = None if point.skip_intents else await self._reach(point, patience_s)
        self._metrics.hits += generation is not None
        self._metrics.misses += generation is None
        self.trim()
        if generation is not None and generation.wanted:
            self._start_deriving(generation)
        return generation

    def peek(self, point: ReadPoint) -> Generation | None:
        """Return the generation as it is. It serves ``point`` only where :meth:`is_complete`."""
        current = None if point.skip_intents else self._valid()
        if current is None or not self._has_history(current.generation, point):
            return None
        if current.generation.wanted:
            self._start_deriving(current.generation)
        return current.generation

    def is_complete(self, partition: Partition, point: ReadPoint) -> bool:
        """Apply rule 1 to one partition, in the turn of a :meth:`peek` that has succeeded."""
        assert self._current is not None
        generation, cursor, _ = self._current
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

    @property
    def _room_bytes(self) -> int:
        """The size that the cache may have now."""
        return min(self._bytes_max, self._reservation.room_bytes)

    def trim(self) -> None:
        """Evict what statements have derived beyond the budget, from old generations first."""
        self._trim_to(min(self._bytes_max, self._reservation.room_bytes - self._unfinished_bytes))

    def _trim_to(self, size_bytes: int) -> None:
        generations = self._still_read() if self._retired else []
        generations += [] if self._current is None else [self._current.generation]
        size = 0
        for done, generation in enumerate(generations, 1):
            newer = sum(map(attrgetter("size_bytes"), generations[done:]))
            size += generation.shrink(size_bytes - size - newer)
        self._metrics.size_bytes = size
        self._reservation.record(size + self._unfinished_bytes)

    def _shrink(self, size_bytes: int) -> None:
        """Give memory back to the budget. Tables that statements read are freed when those end."""
        self._trim_to(size_bytes - self._unfinished_bytes)
        if self._reservation.size_bytes > size_bytes and self._current is not None:
            resume = asyncio.get_running_loop().time() + RETRY_S + CRAMPED_PAUSE * self._build_s
            self._paused_until = max(self._paused_until, resume)
            self._replace(None)
        if self._reservation.size_bytes > size_bytes and self._unfinished_bytes:
            assert self._building is not None
            self._building.cancel()
            self._unfinished_bytes = 0
            self._trim_to(size_bytes)

    def _still_read(self) -> list[Generation]:
        return sorted((it for it in self._retired if it.readers), key=lambda it: it.floor)

    async def _reach(self, point: ReadPoint, patience_s: float) -> Generation | None:
        loop = asyncio.get_running_loop()
        deadline, has_built = loop.time() + patience_s, False
        while not self._is_closed:
            current = self._valid()
            if current is None:
                if has_built or (building := self.build(point)) is None:
                    return None
                until = max(deadline, self._build_began + SMALL_BUILD_S)
                if self._build_ends > until:
                    return None
                await asyncio.wait([building], timeout=max(until - loop.time(), 0))
                has_built = True
                continue
            generation = current.generation
            if point.timestamp <= generation.watermark:
                return generation if self._has_history(generation, point) else None
            if self._advancing is None and not current.cursor.stale(point):
                generation.watermark = point.timestamp
                return generation
            if self._advancing is None:
                self._advance_began = loop.time()
                self._advancing = spawn(self._advance(current, point), name="column cache update")
            advancing = self._advancing
            await asyncio.wait([advancing], timeout=max(deadline - loop.time(), 0))
            if not advancing.done() or advancing.cancelled() or advancing.exception():
                return None
            if not advancing.result() and self._current is current:
                return None
        return None

    def _valid(self) -> _Current | None:
        """Return the current generation, unless rule 3 drops it."""
        current = self._current
        if current is not None and (self._is_replaced(current) or not current.cursor.is_valid()):
            self._replace(None)
        return self._current

    def _is_replaced(self, current: _Current) -> bool:
        """Return True if a local replica has been replaced. Records those that have joined."""
        for group, replica in self._host.replicas.items():
            known = current.replicas.get(group)
            if known is None and replica.has_joined:
                current.replicas[group] = weakref.ref(replica)
            elif known is not None and known() is not replica and group != META_GROUP:
                return True
        return False

    def _has_history(self, generation: Generation, point: ReadPoint) -> bool:
        """A read below the GC threshold is left to the store, which refuses it."""
        if point.timestamp == generation.watermark > generation.floor:
            return True
        replicas = self._host.replicas.values()  # ``kept_since`` would take a call for each
        kept_since: Iterable[Timestamp] = chain.from_iterable(map(_KEPT_SINCE, replicas))
        return point.timestamp >= max(generation.floor, *kept_since, 0)

    def _replace(self, current: _Current | None) -> None:
        if self._current is not None:
            self._retired.add(self._current.generation)
        if self._deriving is not None:
            self._deriving.cancel()
        self._current = current
        self.trim()

    # Advancing. It runs in a task of its own, so that a statement's timeout cannot tear it.

    async def _advance(self, current: _Current, point: ReadPoint) -> bool:
        """Append the versions up to ``point``, and return True if that succeeded."""
        generation, states = current.generation, dict(current.cursor.states)
        is_usable = False  # an unexpected error may leave a part of the versions in the tail
        try:
            try:
                vertices, edges = await self._changes(current, point, states)
            except KotobaError as error:
                is_usable = not isinstance(error, HistoryCollected)
                return False
            await _apply(generation.change_vertex, vertices)
            await _apply(generation.change_edge, edges)
            is_usable = True
        except _Superseded:
            return False
        except _Overflow:
            resume = self._build_began + CRAMPED_PAUSE * self._build_s
            self._paused_until = max(self._paused_until, resume)
            return False
        finally:
            self._advancing = None
            if not is_usable and self._current is current:
                self._replace(None)
        generation.watermark, current.cursor.states = point.timestamp, states
        if 2 * generation.tail_rows > generation.tail_capacity and self._current is current:
            self.build(point)
        return True

    async def _changes(
        self, current: _Current, point: ReadPoint, states: dict[Partition, PartitionState]
    ) -> tuple[list[Version], list[Version]]:
        """Return the new versions of vertices and those of edges, and update ``states``."""
        generation, vertices, edges = current.generation, list[Version](), list[Version]()
        rows_left = generation.tail_capacity - generation.tail_rows
        bytes_left = self._room_bytes - generation.table_bytes

        async def read(server: NodeId, partitions: list[Partition]) -> None:
            nonlocal bytes_left
            pages = self._source.pages(server, partitions, point, generation.watermark, states)
            async with aclosing(pages):
                async for page in pages:
                    for version in _versions_of(page):
                        is_vertex = record_kind(version.record) == VERTEX
                        (vertices if is_vertex else edges).append(version)
                    bytes_left -= TAIL_ROW_BYTES * len(page.records) + sum(map(len, page.records))
                    if len(vertices) + len(edges) > rows_left:
                        raise _Superseded
                    if bytes_left < 0:
                        raise _Overflow

        servers = self._source.by_server(current.cursor.stale(point), point)
        await self._read_all(servers, read)
        if not current.cursor.is_continued_by(states):
            raise _Superseded
        return vertices, edges

    async def _read_all(self, servers: dict[NodeId, list[Partition]], read: _Read) -> None:
        """Read from as few peers as possible, unless a follower has recently failed or lagged."""
        now = asyncio.get_running_loop().time()
        if now < self._leaders_until or not (fewer := self._source.with_fewer_peers(servers)):
            await together(list(starmap(read, servers.items())))
            return
        self._leaders_until = now + LEADERS_ONLY_S  # unless this succeeds
        try:
            async with asyncio.timeout(FOLLOWER_S_MAX):
                await together(list(starmap(read, fewer.items())))
        except TimeoutError:
            raise OutcomeUnknown("a follower did not reach the snapshot in time") from None
        self._leaders_until = 0.0

    # Building.

    async def warm_up(self, queries: Queries) -> None:
        """Build the cache of a large graph ahead of its first read, until cancelled.

        This happens at the start and in each new epoch, such as after a bulk load or a restore.
        """
        while True:
            epoch = self._epoch()
            if self._source.has_large_graph():
                await self._build_when_readable(queries)
            while self._epoch() == epoch:  # noqa: ASYNC110 (an epoch has several sources)
                await asyncio.sleep(RETRY_S)

    async def _build_when_readable(self, queries: Queries) -> None:
        while self._valid() is None and self.is_enabled:
            with suppress(KotobaError):
                snapshot, _ = await queries.lasting(Freshness(), None, within(RETRY_S))
                if self._valid() is None and (building := self.build(snapshot.point)):
                    await asyncio.wait([building])
            await asyncio.sleep(RETRY_S / 4)

    def build(self, point: ReadPoint) -> asyncio.Task[None] | None:
        """Return the running build, starting one at ``point`` unless builds are paused.

        They also pause while running statements hold old generations that exceed the budget.
        """
        now = asyncio.get_running_loop().time()
        is_allowed = self._bytes_max and not self._is_closed and now >= self._paused_until
        has_room = sum(it.table_bytes for it in self._still_read()) <= self._room_bytes
        if self._building is None and is_allowed and has_room:
            self._build_began = self._build_ends = now
            self._building = spawn(self._build(point), name="column cache build")
        return self._building

    async def _build(self, point: ReadPoint) -> None:
        loop, metrics = asyncio.get_running_loop(), self._metrics
        pause_s = RETRY_S
        try:
            self._replace(await self._built(point))
            metrics.builds += 1
            metrics.is_too_large, pause_s = False, 0.0
            self._build_s = loop.time() - self._build_began
            log.debug("built the column cache in %.2f s", self._build_s)
        except _Overflow:
            if not metrics.is_too_large:
                log.warning("the graph does not fit the column cache; Cypher reads the store")
            metrics.is_too_large = True
            pause_s += TOO_LARGE_PAUSE * (loop.time() - self._build_began)
        except _Starved:
            log.info("the column cache was not built, because running work needs the memory")
            pause_s += CRAMPED_PAUSE * (loop.time() - self._build_began)
        except KotobaError as error:
            log.debug("the column cache was not built: %s", error.detail)
            pause_s += FAILED_PAUSE * (loop.time() - self._build_began)
        finally:
            self._building, self._paused_until = None, loop.time() + pause_s
            self._unfinished_bytes = 0
            self.trim()

    async def _built(self, point: ReadPoint) -> _Current:
        builder, cursor = Builder(point.timestamp), ChangeCursor(self._host, self._epoch)
        began = asyncio.get_running_loop().time()
        local = self._host.replicas.items()
        replicas = {group: weakref.ref(it) for group, it in local if it.has_joined}
        for server, partitions in self._source.by_server(sorted(point.applied), point).items():
            async with aclosing(
                self._source.pages(server, partitions, point, None, cursor.states)
            ) as pages:
                async for page in pages:
                    builder.add(*_visible(page, point.timestamp))
                    self._make_room(builder.size_bytes)
                    if len(page.finished) < len(partitions):
                        began = await _rest(began)
                        share = (len(cursor.states) + 1) / len(point.applied)
                        self._build_ends = self._build_began + (began - self._build_began) / share
        generation = await builder.finish()
        self._unfinished_bytes = 0
        return _Current(generation, cursor, replicas)

    async def _derive_wanted(self, generation: Generation) -> None:
        """Build the value indexes and decode the columns that short statements keep missing."""
        began = asyncio.get_running_loop().time()

        async def spend(work: int) -> None:
            nonlocal began
            began = await _rest(began)

        while generation.wanted and generation is self.latest:
            wanted = generation.wanted.pop()
            view = GraphView(generation, generation.watermark, wanted.also_decoded, spend, None)
            with closing(view):
                if isinstance(wanted, WantedIndex):
                    await view.index(wanted.labels, wanted.key)
                else:
                    await view.decode_kind(wanted.table, wanted.kind, wanted.key)
            self.trim()

    def _make_room(self, size_bytes: int) -> None:
        """Shrink or drop the current generation for a new one. Raises _Overflow or _Starved."""
        room = self._room_bytes
        if (generation := self.latest) is not None:
            generation.shrink(room - size_bytes)
            if generation.table_bytes + size_bytes > room:
                self._replace(None)
        if size_bytes > min(self._bytes_max, self._memory.attainable_bytes):
            raise _Overflow
        if size_bytes > room:
            raise _Starved
        self._unfinished_bytes = size_bytes
        self.trim()


def _columns_of(joined_keys: bytes) -> tuple[Array, Array]:
    """Return the ids and the timestamps of versions."""
    found = np.frombuffer(joined_keys, _KEY)
    return found["id"].astype(np.uint64), (~found["time"]).astype(np.int64)


def _visible(page: VersionPage, timestamp: Timestamp) -> tuple[Array, Array, list[bytes]]:
    """Return the id, timestamp and record of each entity's version at ``timestamp``, if live."""
    ids, timestamps = _columns_of(joined := b"".join(page.keys))
    is_visible = timestamps <= timestamp
    groups = np.frombuffer(joined, _KEY)["group"]
    is_older = (ids[1:] == ids[:-1]) & (groups[1:] == groups[:-1])  # the newest is first
    is_visible[1:] &= ~(is_visible[:-1] & is_older)
    if not all(page.records):
        is_visible &= np.frombuffer(bytes(map(bool, page.records)), np.bool_)
    if is_visible.all():
        return ids, timestamps, page.records
    return (
        ids[is_visible],
        timestamps[is_visible],
        list(compress(page.records, is_visible.tobytes())),
    )


async def _rest(began: float) -> float:
    """Let other tasks run for up to a share of the time since ``began``. Return the time then.

    A request needs a dozen turns of the event loop, and would otherwise wait for a page in each.
    On an idle server the turns take almost no time.
    """
    loop = asyncio.get_running_loop()
    await asyncio.sleep(0)  # the loop's clock advances only between turns
    until = loop.time() + min(REST_SHARE * (loop.time() - began), REST_S_MAX)
    for _ in range(REST_TURNS):
        await asyncio.sleep(0)
        if loop.time() >= until:
            break
    return loop.time()


def _versions_of(page: VersionPage) -> list[Version]:
    ids, timestamps = _columns_of(b"".join(page.keys))
    deletions = map(set(page.deletions).__contains__, range(len(ids)))
    return list(map(Version, ids.tolist(), timestamps.tolist(), page.records, deletions))


async def _apply(change: Callable[[Version], None], versions: list[Version]) -> None:
    """Append versions. Readers ignore them until the watermark moves, so this may yield."""
    async for some in in_slices(versions, _CHANGES_PER_TURN):
        for version in some:
            change(version)
