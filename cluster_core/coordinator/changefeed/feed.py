"""Changefeed: every committed change of the graph, once, in timestamp order.

Each partition stores its changes by timestamp, back to the GC threshold. A server's changefeed
reads them up to the lowest closed timestamp of all partitions. No more changes can appear at or
below it, so the output is complete and each timestamp is published whole, even for a
multi-partition transaction. A partition without a leader closes nothing. That stalls the feed
visibly: no :class:`~cluster_core.graph.model.events.Resolved` arrives.

A subscriber that starts in the past catches up through the same reads, at its own pace, and then
joins the live stream. A consumer that resumes from its last Resolved thus misses nothing, on any
server.

One timestamp may have any number of changes, as when a vertex is deleted with all its edges. A
batch that would fill half of a subscriber's queue is not published live. All subscribers fall
behind instead, and fetch it piece by piece. No step blocks the event loop for long, or holds all
changes of such a timestamp in memory.

``versions.py`` reads the entity records for subscribers that want them. A record that cannot be
read yet holds back the changes.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from heapq import merge
from itertools import islice, takewhile
from typing import Annotated, Final

import msgspec

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import TIMESTAMP_MAX, HybridClock, format_timestamp
from cluster_core.common.ports import DATA, Engine
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import EntityId, GroupId, NodeId, Timestamp, id_of
from cluster_core.coordinator.changefeed.bus import EventBus, Subscription
from cluster_core.coordinator.changefeed.sources import Sources
from cluster_core.coordinator.changefeed.versions import Versions
from cluster_core.errors import (
    ClockCeiling,
    HistoryCollected,
    HistoryLost,
    KotobaError,
    NoLeader,
    RetryError,
)
from cluster_core.graph.evaluation.parts import decode_change
from cluster_core.graph.model.cid import cid_text, parse_cid
from cluster_core.graph.model.events import Change, Resolved
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.mode import Mode
from cluster_core.replication.router import Router
from cluster_core.storage import keys

__all__ = ["Feed", "read_piece", "read_portion"]

log = logging.getLogger("kotoba.feed")

GATHER_S: Final = 0.02
"""The delay between the first closed timestamp and a read; other partitions follow closely."""

PACE_S: Final = 0.01
"""The pause between consecutive reads, in which subscribers drain their queues."""

UNIT_CHANGES: Final = 2_048
"""Changes per read, across all partitions. A read may take more to finish a timestamp."""

TIMESTAMP_CHANGES: Final = 256
"""The extra changes per partition that a read may take to finish a timestamp. A larger timestamp is
read separately, in pieces.
"""

SLICE_CHANGES: Final = 500
"""Changes decoded or delivered between two yields to the event loop: about 3 ms."""

SUBSCRIBE_S: Final = 5.0
"""One wait for the first closed timestamps of a subscription, which usually take a few ticks."""

RESOLVED_EVERY_S: Final = 1.0
"""The interval between Resolved events while nothing changes."""

RETRY_S: Final = 0.2


_Limit = Annotated[int, msgspec.Meta(ge=1, lt=1 << 31)]

_Stored = tuple[Timestamp, GroupId, bytes, bytes]
"""Timestamp, group, entity id and description. These tuples sort in publication order."""


class Portion(msgspec.Struct, array_like=True, frozen=True):
    """The ordered changes of one partition, complete up to ``reached``."""

    changes: list[_Stored]
    reached: Timestamp


class _PieceRequest(msgspec.Struct, array_like=True, frozen=True):
    """A request for the changes of ``group`` at ``timestamp``, for entity ids above ``after``."""

    group: GroupId
    index: int
    timestamp: Timestamp
    after: bytes
    limit: _Limit


class _PortionsRequest(msgspec.Struct, array_like=True, frozen=True):
    """A request for portions. ``groups`` maps each group to the index that must be applied."""

    groups: dict[GroupId, int]
    after: Timestamp
    upto: Timestamp
    limit: _Limit


_PORTIONS: Final = Method("feed", _PortionsRequest, list[Portion])
_PIECE: Final = Method("feed.piece", _PieceRequest, list[_Stored])


def read_portion(
    engine: Engine, group: GroupId, after: Timestamp, upto: Timestamp, limit: int
) -> Portion:
    """Read about ``limit`` changes with ``after < timestamp <= upto``, in whole timestamps.

    The last timestamp is finished or, if it has too many changes, left out.
    """
    changes: list[_Stored] = []
    for key, value in engine.scan(DATA, _behind(group, after), _behind(group, upto)):
        timestamp = keys.change_time(key)
        if len(changes) >= limit and timestamp != changes[-1][0]:
            return Portion(changes, changes[-1][0])
        if len(changes) >= limit + TIMESTAMP_CHANGES:
            return Portion([one for one in changes if one[0] < timestamp], timestamp - 1)
        changes.append((timestamp, group, key[11:], value))
    return Portion(changes, upto)


def read_piece(
    engine: Engine, group: GroupId, timestamp: Timestamp, after: bytes, limit: int
) -> list[_Stored]:
    """The first ``limit`` changes at ``timestamp``, of entities with an id above ``after``."""
    begin = keys.change(group, timestamp, after) + (b"\0" if after else b"")
    scan = engine.scan(DATA, begin, _behind(group, timestamp))
    return [(timestamp, group, key[11:], value) for key, value in islice(scan, limit)]


def _behind(group: GroupId, timestamp: Timestamp) -> bytes:
    """The key after all changes at ``timestamp``. Works for the largest timestamp too."""
    return keys.after(keys.change(group, timestamp, b""))


class Feed:
    """The changefeed of one server: publishes live changes and runs subscribers' catch-up."""

    def __init__(
        self,
        router: Router,
        closed: ClosedTimestamps,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        bus: EventBus,
        require_kept: Callable[[Timestamp, str], None],
        mode: Callable[[], Mode],
        created_at: Timestamp,
    ) -> None:
        self._router = router
        self._closed = closed
        self._created_at = created_at
        self._sources = Sources(router, closed, mode)
        self._engine = engine
        self._clock = clock
        self._offset_ms_max = config.replication.clock_offset_ms_max
        self._bus = bus
        self._require_kept = require_kept
        self._groups = router.partitions.groups
        self._limit = max(16, UNIT_CHANGES // len(self._groups))
        self._publish_max = config.limits.event_queue_max // 2
        quarter = config.limits.event_queue_bytes_max // 4
        self._versions = Versions(self._sources, router, engine, quarter)
        self._latest_start = TIMESTAMP_MAX
        """The time at which the feed began to wait for closed timestamps, until it starts."""
        self._told_at = 0.0
        """The time at which the last Resolved was published."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._catching_up: set[Subscription] = set()
        router.rpc.serve(_PORTIONS, self._serve)
        router.rpc.serve(_PIECE, self._serve_piece)

    # Publishing.

    async def run(self) -> None:
        """Publish changes whenever there are subscribers, until cancelled."""
        for subscription in self._bus.behind:
            self._start_catching_up(subscription)
        while True:
            await self._bus.listened()
            await self._subscribe()
            await asyncio.wait([self._closed.advanced()], timeout=RESOLVED_EVERY_S)
            await asyncio.sleep(GATHER_S)
            if not self._bus.change_listeners:
                self._latest_start = TIMESTAMP_MAX
                continue
            try:
                await self._publish()
            except (HistoryCollected, HistoryLost) as error:
                self._bus.fail_changes(error)
            except KotobaError as error:
                log.debug("the feed waits: %s", error.detail)
                await asyncio.sleep(RETRY_S)

    async def _subscribe(self) -> None:
        """Wait for the closed timestamps, on a server without a replica of the database.

        The feed starts no later than the first of these waits, so it skips no write made meanwhile.
        """
        if self._bus.resolved is None and self._closed.awaits(self._groups):
            self._latest_start = min(self._latest_start, self._clock.latest)
            await self._closed.announced(self._groups, within(SUBSCRIBE_S))

    async def _publish(self) -> None:
        """Publish all changes up to the lowest closed timestamp."""
        bus, clock = self._bus, asyncio.get_running_loop().time
        if bus.resolved is None:
            self._begin()
        while bus.resolved is not None and bus.resolved < (upto := self.closed_everywhere()):
            begin = bus.resolved
            changes, reached = await self.gather(begin, upto)
            count = len(changes)
            if bus.entity_listeners and count <= self._publish_max:
                changes = await self._versions.add_to(changes)
            if bus.resolved is None:
                break  # the last listener left meanwhile
            if reached == begin or len(changes) < count or count > self._publish_max:
                self._fall_behind(max(reached, begin + 1))
                continue
            bus.publish_changes(changes, reached)
            if changes or clock() >= self._told_at + RESOLVED_EVERY_S:
                bus.publish(Resolved(timestamp=reached))
                self._told_at = clock()
            if changes:
                await asyncio.sleep(PACE_S)

    def _fall_behind(self, upto: Timestamp) -> None:
        """Make all subscribers catch up to ``upto``, because the batch is too large to publish."""
        for subscription in self._bus.fall_behind(upto):
            self._start_catching_up(subscription)

    def _begin(self) -> None:
        """Start at or below the lowest closed timestamp. All future writes are above it."""
        now, begins = self.closed_everywhere(), max(self._sources.begins, self._created_at)
        if now and now >= begins:
            now = min(now, max(self._latest_start, begins))
            self._bus.resolved, self._latest_start = now, TIMESTAMP_MAX
            self._bus.publish(Resolved(timestamp=now))

    def closed_everywhere(self) -> Timestamp:
        return self._closed.among(self._groups)

    # Catching up.

    def resume(self, subscription: Subscription) -> None:
        """Start the catch-up of a subscription that begins in the past.

        Raises HistoryLost, HistoryCollected, or InvalidRequest if it begins in the future.
        """
        if subscription.behind is not None:
            self.require_start(subscription.behind)
            self._start_catching_up(subscription)

    def require_start(self, since: Timestamp) -> None:
        """Raise as :meth:`resume` does, unless a reader may start after ``since``."""
        with suppress(ClockCeiling):  # wait for timestamps from while this server was down
            self._clock.require_come(since, margin_ms=self._offset_ms_max, where="since")
        if since < self._created_at:  # the subscriber may hold the graph of a dropped namesake
            created = format_timestamp(self._created_at)
            raise HistoryCollected(f"this database exists since {created}", kept_since=created)
        self._require_kept(since, "this reader")

    def _start_catching_up(self, subscription: Subscription) -> None:
        """A subscriber that opens its database resumes before :meth:`run` finds it behind."""
        if subscription not in self._catching_up:
            self._catching_up.add(subscription)
            spawn(self._catch_up(subscription), self._tasks)

    async def _catch_up(self, subscription: Subscription) -> None:
        try:
            while subscription.open and subscription.behind is not None:
                try:
                    await self._catch_up_some(subscription)
                except RetryError as error:
                    log.debug("a subscriber waits: %s", error.detail)
                    await asyncio.sleep(RETRY_S)
        except KotobaError as error:
            subscription.fail(error)
        except Exception as error:
            log.exception("catching up failed")
            subscription.fail(error)
        finally:
            self._catching_up.discard(subscription)

    async def _catch_up_some(self, subscription: Subscription) -> None:
        assert subscription.behind is not None
        published = self._bus.resolved
        if published is None:  # the feed has not begun yet
            await asyncio.sleep(GATHER_S)
        elif subscription.behind >= published:
            subscription.join()  # in the same turn as the comparison
        else:
            await self._deliver_batch(subscription, subscription.behind, published)

    async def _deliver_batch(
        self, subscription: Subscription, behind: Timestamp, upto: Timestamp
    ) -> None:
        """Deliver the next batch of changes after ``behind``."""
        await subscription.room()
        changes, reached = await self.gather(behind, upto)
        if reached == behind:
            await self._deliver_timestamp(subscription, behind + 1)
            return
        for begin in range(0, len(changes), SLICE_CHANGES):
            await self._give(subscription, changes[begin : begin + SLICE_CHANGES])
        if subscription.open:  # otherwise it got only some of them
            subscription.catch_up([], reached)

    async def _deliver_timestamp(self, subscription: Subscription, timestamp: Timestamp) -> None:
        """Deliver all changes of one timestamp, partition by partition."""
        for group in self._groups:
            last: Change | None = None
            while subscription.open:
                read = partial(self.piece, group, timestamp, last)
                piece = await _retry_while_open(subscription, read)
                await self._give(subscription, piece)
                if len(piece) < SLICE_CHANGES:
                    break
                last = piece[-1]
        if subscription.open:  # otherwise it got only some of them
            subscription.catch_up([], timestamp)

    async def _give(self, subscription: Subscription, changes: list[Change]) -> None:
        """Deliver the changes that ``subscription`` wants, as its queue has room."""
        wanted = list(filter(subscription.wants, changes))
        while wanted and subscription.open:
            await subscription.room()
            piece = wanted
            if subscription.entities:
                piece = await _retry_while_open(
                    subscription, partial(self._versions.add_to, wanted)
                )
            subscription.catch_up(piece)
            wanted = wanted[len(piece) :]
        await give_way()

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    # Reading.

    @property
    def kept_since(self) -> Timestamp:
        """The oldest timestamp after which changes can be read, as far as this server knows."""
        return max(self._router.kept_since(), self._sources.begins, self._created_at)

    async def wait_closed(self, timestamp: Timestamp, deadline: float) -> None:
        """Wait until ``timestamp`` is closed in every partition. Raises NoLeader."""
        while self.closed_everywhere() < timestamp:
            if not self._router.may_try_again(deadline - RETRY_S):
                raise NoLeader("the changes of a partition are not final yet; ask again")
            await asyncio.wait([self._closed.advanced()], timeout=RETRY_S)

    async def gather(self, after: Timestamp, upto: Timestamp) -> tuple[list[Change], Timestamp]:
        """Read ordered changes of all partitions, complete up to the returned timestamp.

        That timestamp is at most ``upto``, which must be closed everywhere. It equals ``after``
        only if the next timestamp has too many changes for one read. Raises HistoryCollected if
        changes after ``after`` are no longer retained, and NoLeader while a partition is
        unreadable.
        """
        assert after < upto
        here: dict[GroupId, int] = {}
        elsewhere: dict[NodeId, dict[GroupId, int]] = {}
        for group in self._groups:
            if self._sources.is_here(group, upto):
                here[group] = self._closed.of(group).last_index
            else:
                node = self._sources.reader_of(group)
                elsewhere.setdefault(node, {})[group] = self._sources.closed_index(group)
        portions = await self._read_here(here, after, upto, self._limit)
        portions += await self._read_elsewhere(elsewhere, after, upto)
        reached = min(portion.reached for portion in portions)
        stored = merge(*(portion.changes for portion in portions))
        complete = takewhile(lambda one: one[0] <= reached, stored)
        changes: list[Change] = []
        while some := [self._change(*one) for one in islice(complete, SLICE_CHANGES)]:
            changes += some
            await give_way()
        return changes, reached

    def _change(
        self, timestamp: Timestamp, group: GroupId, entity: EntityId, description: bytes
    ) -> Change:
        stored = decode_change(entity, description)
        is_edge = stored.op.endswith("edge")
        return Change(
            op=stored.op,
            cid=cid_text(stored.entity),
            version=None if stored.version is None else cid_text(stored.version),
            partition=group - self._groups.start,
            timestamp=timestamp,
            label=stored.labels[0] if is_edge else None,
            labels=() if is_edge else stored.labels,
            lost_labels=tuple(label for label in stored.before if label not in stored.labels),
        )

    async def _read_here(
        self, groups: Mapping[GroupId, int], after: Timestamp, upto: Timestamp, limit: int
    ) -> list[Portion]:
        """Read local replicas, rechecking the indexes in ``groups``: a replica may be replaced."""
        portions = []
        time_slice = TimeSlice(SLICE_CHANGES)
        for group, index in groups.items():
            replica = self._sources.replica(group)
            if replica.applied < index:
                raise NoLeader("a replica was replaced while it was read; ask again")
            if replica.applied_timestamp <= after:
                portions.append(Portion([], upto))  # timestamps ascend along a log
                continue
            portions.append(read_portion(self._engine, group, after, upto, limit))
            self._sources.require_history(replica, after)
            await time_slice.spend(len(portions[-1].changes))
        return portions

    async def _read_elsewhere(
        self, nodes: dict[NodeId, dict[GroupId, int]], after: Timestamp, upto: Timestamp
    ) -> list[Portion]:
        requests = {
            node: _PortionsRequest(groups, after, upto, self._limit)
            for node, groups in nodes.items()
        }
        answers = await asyncio.gather(
            *(self._sources.ask(node, _PORTIONS, request) for node, request in requests.items())
        )
        return [portion for answer in answers for portion in answer]

    async def _serve(self, peer: NodeId, request: _PortionsRequest) -> list[Portion]:
        for group, index in request.groups.items():
            await self._sources.wait_for(group, index)
        return await self._read_here(request.groups, request.after, request.upto, request.limit)

    # Reading one large timestamp in pieces.

    async def piece(
        self, group: GroupId, timestamp: Timestamp, last: Change | None
    ) -> list[Change]:
        """Read up to ``SLICE_CHANGES`` changes of a closed timestamp that follow ``last``."""
        after = b"" if last is None else id_of(parse_cid(last.cid))
        return [self._change(*stored) for stored in await self._read_piece(group, timestamp, after)]

    async def _read_piece(
        self, group: GroupId, timestamp: Timestamp, after: bytes
    ) -> list[_Stored]:
        if self._sources.is_here(group, timestamp):
            return self._piece_here(group, timestamp, after, SLICE_CHANGES)
        index = self._sources.closed_index(group)
        request = _PieceRequest(group, index, timestamp, after, SLICE_CHANGES)
        return await self._sources.ask(self._sources.reader_of(group), _PIECE, request)

    def _piece_here(
        self, group: GroupId, timestamp: Timestamp, after: bytes, limit: int
    ) -> list[_Stored]:
        replica = self._sources.replica(group)
        piece = read_piece(self._engine, group, timestamp, after, limit)
        self._sources.require_history(replica, timestamp - 1)
        return piece

    async def _serve_piece(self, peer: NodeId, request: _PieceRequest) -> list[_Stored]:
        await self._sources.wait_for(request.group, request.index)
        return self._piece_here(request.group, request.timestamp, request.after, request.limit)


async def _retry_while_open[T](subscription: Subscription, read: Callable[[], Awaitable[T]]) -> T:
    """Retry ``read`` while the subscription is open, since a partial delivery cannot restart."""
    while True:
        try:
            return await read()
        except RetryError as error:
            if not subscription.open:
                raise
            log.debug("a subscriber waits: %s", error.detail)
            await asyncio.sleep(RETRY_S)
