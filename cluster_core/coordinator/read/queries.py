"""Query coordination: chooses a query's snapshot, retries, and reports consistency and staleness.

The query engine runs against one read point (``query/execute.py``). This module picks that point
from the client's consistency level, and picks a new one if the first proves invalid.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

import msgspec

from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.catalog.schema.key_resolver import KeyResolver
from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import HybridClock, first_of_ms, wall_of
from cluster_core.common.resources.tenants import OWNER, Slots
from cluster_core.common.scheduling.deadlines import now
from cluster_core.common.scheduling.scheduler import REQUEST
from cluster_core.common.types import Consistency, Digest, Timestamp, group_of
from cluster_core.coordinator.read.alias_floor import AliasFloor
from cluster_core.coordinator.read.follower_reads import FollowerReads, Freshness
from cluster_core.coordinator.read.point_reads import ReadCallback
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.read.snapshot_rounds import Snapshot
from cluster_core.coordinator.read.staleness import StalenessBound
from cluster_core.errors import (
    HistoryCollected,
    KotobaError,
    NoLeader,
    NotFound,
    OutcomeUnknown,
    Unavailable,
)
from cluster_core.graph.model.entities import Edge
from cluster_core.query.by_key import KeyedQuery, KeyLookup
from cluster_core.query.execute import NO_KEY_LOOKUPS, GatherFactory, execute
from cluster_core.replication.mode import Mode
from cluster_core.replication.router import RETRY_DELAY_S, Router
from cluster_core.scan.access_path import Explanation, explain, explain_seek, labels_of
from cluster_core.scan.cursor import cursor_timestamp
from cluster_core.scan.host import ReadAgain, ReadPoint
from cluster_core.scan.plan import Get, History, Query, check_query
from cluster_core.scan.results import QueryResult, ServedConsistency, Statistics, VersionRow
from cluster_core.scan.unique_seeks import Seek, choose_seek

__all__ = ["Queries"]

SPECULATIVE_AGE_MS_MAX: Final = 1_000


class Queries:
    """Runs the JSON queries that this server receives, with admission control."""

    def __init__(
        self,
        reads: Reads,
        follower_reads: FollowerReads,
        staleness_bound: StalenessBound,
        router: Router,
        clock: HybridClock,
        limits: LimitConfig,
        indexes: IndexTable,
        *,
        has_peers: Callable[[], bool],
        require_kept: Callable[[Timestamp, str, bool], None],
        alias_epoch: Callable[[], int],
        mode: Callable[[], Mode],
        catch_up: Callable[[float], Awaitable[None]],
        gather_of: GatherFactory,
        in_flight: Slots,
    ) -> None:
        self._reads = reads
        self._pacer = reads.pacer
        self._follower_reads = follower_reads
        self._staleness_bound = staleness_bound
        self._router = router
        self._clock = clock
        self._limits = limits
        self._indexes = indexes
        self._has_peers = has_peers
        self._require_kept = require_kept
        self._alias_floor = AliasFloor(reads, alias_epoch)
        self._mode = mode
        self._catch_up = catch_up
        self._gather_of = gather_of
        self._in_flight = in_flight

    async def run(
        self,
        asked: Query | KeyedQuery,
        *,
        consistency: Consistency,
        as_of: Timestamp | None,
        deadline: float,
        session: Timestamp | None = None,
        max_staleness_ms: int | None = None,
        through_alias: bool = False,
    ) -> QueryResult:
        """Run a query on a snapshot with the requested :class:`Freshness`."""
        self._pacer.requests += 1
        self._router.value_gate.check(asked)
        query, sought = (
            await self._resolve_keys(asked, deadline)
            if isinstance(asked, KeyedQuery)
            else (asked, NO_KEY_LOOKUPS)
        )
        check_query(query, self._limits)
        freshness = Freshness(consistency, session, max_staleness_ms, through_alias=through_alias)
        if session is not None and consistency != "strong":
            self._require_kept(session, "this session", through_alias)
        if through_alias and as_of is None and cursor_timestamp(query) is None:
            freshness = await self._after_switch(freshness, deadline)
        is_plain = as_of is None and not sought and self._mode().name != "following"
        if isinstance(query, Get) and len(query.cids) == 1 and is_plain and not query.exact:
            found = await self._get_vertex(query.cids[0], freshness, deadline)
            if found is not None:
                return found
        self._in_flight.acquire(tenant := OWNER.get().tenant)
        began = now()
        try:
            result = await self._run(query, freshness, as_of, deadline, sought)
        finally:
            self._in_flight.release(tenant)
        self._pacer.note_duration(now() - began)
        return result

    def promptly(self, digest: Digest, deadline: float, tell: ReadCallback) -> bool:
        """Try the point-read fast path (``point_reads.py``)."""
        self._pacer.requests += 1
        return self._mode().name == "open" and self._reads.prompt.read(digest, deadline, tell)

    async def _resolve_keys(
        self, asked: KeyedQuery, deadline: float
    ) -> tuple[Query, Mapping[Digest, KeyLookup]]:
        """The query, and the unique keys that its placeholder digests stand for."""
        sought, finder = {}, KeyResolver(self._indexes)
        for digest, named in asked.keys.items():
            key, index = await finder.find(named, deadline)
            sought[digest] = KeyLookup(named, key, index.since)
        return asked.query, sought

    async def _run(
        self,
        query: Query,
        freshness: Freshness,
        as_of: Timestamp | None,
        deadline: float,
        sought: Mapping[Digest, KeyLookup] = NO_KEY_LOOKUPS,
    ) -> QueryResult:
        pinned = cursor_timestamp(query) if as_of is None else as_of
        if as_of is not None:
            pinned = self._mode().kept(as_of, "as_of")
        elif pinned is not None:
            self._require_kept(pinned, "the page before", False)
        while True:
            snapshot, given = await self._snapshot(freshness, pinned, deadline)
            point = snapshot.point
            complete = self._complete(point)
            seek = None if point.skip_intents else self._seek(query, point.timestamp)
            try:
                result = await execute(
                    query, self._reads, point, self._limits, deadline, sought, self._gather_of, seek
                )
            except ReadAgain as again:
                # A transaction committed above this snapshot, and its client may have been
                # acknowledged before this read began.
                self._clock.merge(again.timestamp)
            except NoLeader:
                # A replica moved or its server is unreachable, so try the others.
                if not self._router.may_try_again(deadline):
                    raise
                await asyncio.sleep(RETRY_DELAY_S)
            except HistoryCollected:
                # The read outlasted the retention period, or the closed timestamp is older than
                # that. Retry at the present, unless the client chose the timestamp.
                if pinned is not None or asyncio.get_running_loop().time() >= deadline:
                    raise
                freshness = msgspec.structs.replace(freshness, consistency="strong")
            except KotobaError:
                if await self._reads.stands(snapshot, deadline):
                    raise
            else:
                if await self._reads.stands(snapshot, deadline):
                    if not (point.skip_intents and result.cursor and self._has_snapshot()):
                        return self._with_consistency(result, point, complete, given, freshness)
                    freshness = self._in_pages(freshness)

    async def explain(
        self, asked: Query | KeyedQuery, as_of: Timestamp | None, deadline: float
    ) -> Explanation:
        """The plan of a query at ``as_of``, or at the present."""
        query = (
            (await self._resolve_keys(asked, deadline))[0]
            if isinstance(asked, KeyedQuery)
            else asked
        )
        check_query(query, self._limits)
        pinned = cursor_timestamp(query) if as_of is None else as_of
        if (seek := self._seek(query, pinned)) is not None:
            return explain_seek(seek)
        known = self._reads.indexes(labels_of(query))
        usable = [one for one in known if pinned is None or one.since <= pinned]
        return explain(query, usable, self._reads.partitions.count)

    def _seek(self, query: Query, timestamp: Timestamp | None) -> Seek | None:
        """The seek in a unique index that was ready at ``timestamp``, or is ready now."""
        if not (labels := labels_of(query)):
            return None
        ready = self._indexes.ready_on(labels)
        usable = [index for index in ready if timestamp is None or index.since <= timestamp]
        return choose_seek(query, usable, self._limits.query_scanned_max)

    async def lasting(
        self, freshness: Freshness, as_of: Timestamp | None, deadline: float
    ) -> tuple[Snapshot, ServedConsistency]:
        """A snapshot for a multi-step read. Even ``eventual`` gets a real one if available."""
        self._pacer.requests += REQUEST.get() is not None
        if freshness.session is not None and freshness.consistency != "strong":
            self._require_kept(freshness.session, "this session", freshness.through_alias)
        if freshness.through_alias and as_of is None:
            freshness = await self._after_switch(freshness, deadline)
        is_unbounded = (
            freshness.max_staleness_ms is None and freshness.oldest(self._staleness_bound) == 0
        )
        if as_of is not None:
            as_of = self._mode().kept(as_of, "as_of")
        elif is_unbounded and self._has_snapshot():
            freshness = self._in_pages(freshness)
        return await self._snapshot(freshness, as_of, deadline)

    async def _after_switch(self, freshness: Freshness, deadline: float) -> Freshness:
        """Raise the session of a stale read to the alias floor. A standby has no such floor."""
        if freshness.is_strong or self._mode().name == "following":
            return freshness
        floor = await self._alias_floor.timestamp(deadline)
        is_unbounded = freshness.session is None and freshness.max_staleness_ms is None
        if is_unbounded and self._follower_reads.complete_here() >= floor:
            return freshness  # the latest local state will do, and is newer than a closed one
        return msgspec.structs.replace(freshness, session=max(freshness.session or 0, floor))

    def speculative(self) -> Snapshot | None:
        """A recent closed snapshot, if there is one. It takes no message."""
        point = self._follower_reads.newest(self._now() - first_of_ms(SPECULATIVE_AGE_MS_MAX))
        if point is None or self._mode().name != "open":
            return None
        return Snapshot(point, is_speculative=True)

    async def _snapshot(
        self, freshness: Freshness, pinned: Timestamp | None, deadline: float
    ) -> tuple[Snapshot, ServedConsistency]:
        """A snapshot and its consistency: a follower read if possible, otherwise a strong one."""
        if self._mode().name == "following" and freshness.consistency == "strong" and not pinned:
            await self._confirm_mode(deadline)
        while self._mode().name == "following":
            if (followed := self._standby_point(freshness, pinned)) is not None:
                return Snapshot(followed), "follower" if pinned is None else "as_of"
            if not self._router.may_try_again(deadline):
                raise Unavailable(
                    "this standby cluster has not yet reached the time that the read needs; "
                    "kotoba standby status shows its lag"
                )
            await asyncio.sleep(RETRY_DELAY_S)
        if pinned is not None:
            closed = self._follower_reads.at(pinned)
            return Snapshot(closed or await self._reads.at(pinned, deadline)), "as_of"
        oldest = freshness.oldest(self._staleness_bound)
        if oldest == 0:
            return Snapshot(self._reads.eventual()), "eventual"
        if oldest is not None:
            closed = self._follower_reads.newest(oldest)
            if closed is not None:
                return Snapshot(closed), freshness.consistency
            if oldest == freshness.session and freshness.max_staleness_ms is not None:
                return await self._at_session(oldest, freshness.consistency, deadline)
        return await self._reads.snapshot(deadline), "strong"

    async def _confirm_mode(self, deadline: float) -> None:
        """Catch up with the meta leader, so that the local mode is as recent as this call.

        A server that has missed a promotion would otherwise read below acknowledged writes.
        """
        try:
            await self._catch_up(deadline)
        except OutcomeUnknown as error:
            why = f"cannot confirm that this cluster is still a standby: {error.detail}"
            raise Unavailable(why) from None

    async def _at_session(
        self, session: Timestamp, consistency: Consistency, deadline: float
    ) -> tuple[Snapshot, ServedConsistency]:
        """A snapshot at a session that is recent enough, but not closed yet.

        A strong snapshot proves every earlier time complete too. Reading at its own timestamp would
        advance the session, so that a client that keeps reading would never see it closed.
        """
        strong = await self._reads.snapshot(deadline)
        if session >= strong.point.timestamp or self._follower_reads.newest(0) is None:
            return strong, "strong"  # without a closed time, the session may have been collected
        return strong._replace(point=ReadPoint(session, strong.point.applied)), consistency

    def _standby_point(self, freshness: Freshness, pinned: Timestamp | None) -> ReadPoint | None:
        """The read point on a standby, where only closed times are complete; None if too old."""
        if pinned is not None:
            return self._follower_reads.at(pinned)
        oldest = max(freshness.session or 0, self._mode().begins)
        if freshness.max_staleness_ms is not None:
            oldest = max(oldest, self._now() - first_of_ms(freshness.max_staleness_ms))
        return self._follower_reads.newest(oldest)

    def _now(self) -> Timestamp:
        """The current time. Staleness on a standby is only as accurate as both clusters' clocks."""
        return self._clock.beyond(margin=0, lead=0)

    def _in_pages(self, freshness: Freshness) -> Freshness:
        """Require a real snapshot. A server without peers gets a strong one at no cost."""
        if not self._has_peers():
            return msgspec.structs.replace(freshness, consistency="strong")
        return msgspec.structs.replace(freshness, in_pages=True)

    def _has_snapshot(self) -> bool:
        """True if a closed snapshot exists or all leaders are known."""
        return self._follower_reads.newest(0) is not None or all(
            map(self._router.leader, self._reads.partitions.groups)
        )

    def _complete(self, point: ReadPoint) -> Timestamp:
        """The timestamp up to which a read at ``point`` is complete if it starts now.

        Returns 0 if that is unknown, as for a remote replica that is not the leader.
        """
        if not point.skip_intents:
            return point.timestamp
        for partition in self._reads.partitions:
            leader = self._router.leader(group_of(partition))
            server = self._reads.serving_nodes([partition], point)[partition]
            if server not in (self._reads.node_id, leader):
                return 0
        return self._follower_reads.complete_here()

    def _with_consistency(
        self,
        result: QueryResult,
        point: ReadPoint,
        complete: Timestamp,
        given: ServedConsistency,
        freshness: Freshness,
    ) -> QueryResult:
        staleness: float | None
        if given == "strong":
            staleness = 0.0
        elif given == "follower":
            staleness = max(0, wall_of(self._now()) - wall_of(point.timestamp))
        elif given == "as_of" or not complete:
            staleness = None
        else:
            staleness = self._staleness_bound.of(complete)
        if point.skip_intents and result.cursor is not None:
            result = msgspec.structs.replace(
                result, cursor=None, truncated=True, bound=result.bound or "limit"
            )
        statistics = msgspec.structs.replace(
            result.statistics, consistency=given, staleness_ms=staleness
        )
        return msgspec.structs.replace(
            result, statistics=statistics, asked_session=freshness.session or 0
        )

    async def _get_vertex(
        self, digest: Digest, freshness: Freshness, deadline: float
    ) -> QueryResult | None:
        """Read one vertex, confirming only its own partition. This is the most frequent read.

        Returns None if it is not there: the digest may name an edge or a version in any partition.
        """
        begin_s = self._reads.steady_s()
        given: ServedConsistency = freshness.consistency
        oldest = freshness.oldest(self._staleness_bound)
        timestamp = None if oldest is None else self._follower_reads.time_for(digest, oldest)
        if timestamp is None:
            if oldest is not None and not self._reads.has_home_of(digest):
                return None  # any replica will do, not only the leader
            given = "strong"
            found = await self._reads.entity(digest, deadline)
        else:
            found = self._follower_reads.entity(digest, timestamp)
        if found is None:
            return None
        entity, timestamp = found
        staleness = 0.0 if given == "strong" else self._staleness_bound.of(timestamp)
        elapsed_ms = (self._reads.steady_s() - begin_s) * 1000
        return QueryResult(
            rows=[entity],
            timestamp=timestamp,
            statistics=Statistics(
                partitions=1,
                cluster_nodes=1,
                scanned=1,
                elapsed_ms=elapsed_ms,
                consistency=given,
                staleness_ms=staleness,
            ),
            found={digest: 0},
            asked_session=freshness.session or 0,
        )

    async def locate_edges(self, edges: list[Digest], deadline: float) -> dict[Digest, Digest]:
        """The source vertex of each of ``edges``, including deleted ones.

        A retried deletion must find its idempotency record in the edge's former partition.
        """
        result = await self._run(Get(cids=tuple(edges)), Freshness(), None, deadline)
        sources = {row.digest: row.source for row in result.rows if isinstance(row, Edge)}
        for edge in edges:
            if edge not in sources and edge not in result.found:
                sources.update(await self._locate_deleted(edge, deadline))
        return sources

    async def _locate_deleted(self, edge: Digest, deadline: float) -> dict[Digest, Digest]:
        try:
            history = await self._run(History(digest=edge), Freshness(), None, deadline)
        except NotFound:
            return {}
        entities = [row.entity for row in history.rows if isinstance(row, VersionRow)]
        source = next((one.source for one in entities if isinstance(one, Edge)), None)
        return {} if source is None else {edge: source}
