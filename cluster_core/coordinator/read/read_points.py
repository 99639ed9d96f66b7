"""Read points: the timestamp of a read, and the indexes that replicas must apply to serve it.

A *strong* read of one partition uses ReadIndex (``read_index.py``). A strong read of several takes
a snapshot of all partitions (``snapshot_rounds.py``). Neither depends on synchronized clocks.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Sequence, Set
from contextlib import suppress
from typing import Final

import msgspec

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock, format_timestamp, rfc3339, wall_of
from cluster_core.common.ports import DATA, Engine
from cluster_core.common.scheduling.deadlines import Expiry, Milliseconds, in_ms, left_ms, within
from cluster_core.common.scheduling.scheduler import lose_priority, scheduler
from cluster_core.common.types import (
    FIRST_PARTITION_GROUP,
    Digest,
    EntityId,
    Name,
    NodeId,
    Timestamp,
    group_of,
    id_of,
)
from cluster_core.coordinator.read.index_reads import IndexReads
from cluster_core.coordinator.read.point_reads import PointReads
from cluster_core.coordinator.read.read_index import ReadIndexBatcher
from cluster_core.coordinator.read.snapshot_rounds import Snapshot, SnapshotRounds
from cluster_core.errors import (
    ClockCeiling,
    CutOff,
    HistoryCollected,
    KotobaError,
    NoLeader,
    OutcomeUnknown,
)
from cluster_core.graph.evaluation.footprint import ANY_LABEL, ReadScope
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.graph.model.entities import Entity
from cluster_core.graph.model.records import EDGE, decode_record, edge_ends, is_named
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders
from cluster_core.replication.locking.intents import StoredIntent
from cluster_core.replication.locking.segments import transaction_of
from cluster_core.replication.messaging.rpc import decoded
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import RETRY_DELAY_S, Router
from cluster_core.replication.waiters import Waiters
from cluster_core.scan.host import ReadAgain, ReadPoint
from cluster_core.scan.local import run_task_bytes
from cluster_core.storage import keys

__all__ = ["Reads"]


log = logging.getLogger("kotoba.reads")


ELSEWHERE_S: Final = 0.3
"""The timeout of a forwarded point read: a little over two intercontinental round trips."""

HOLD_POLL_S: Final = 0.05
"""A scan that waits for the deletion of a hub checks this often whether it has to."""

SMALL_INTENT_BYTES: Final = 1_024
"""A larger intent is probably one partition's share of a batch, which is long work."""

_TRANSIENT: Final = (NoLeader, OutcomeUnknown, ClockCeiling)
"""Transient errors, after which obtaining a read point is retried."""


class _EntityRequest(msgspec.Struct, array_like=True, frozen=True):
    """A point read, forwarded by a server that has no replica of the partition."""

    digest: Digest
    timeout_ms: Milliseconds


class _Found(msgspec.Struct, array_like=True, frozen=True):
    """The entity's newest version in the snapshot at ``read_at``."""

    read_at: Timestamp
    written_at: Timestamp
    record: bytes


_encode = msgspec.msgpack.Encoder().encode
_decode_request = msgspec.msgpack.Decoder(_EntityRequest).decode
_decode_found = msgspec.msgpack.Decoder(_Found | None).decode


class Reads:
    """Provides read points, and implements the scan layer's ``QueryHost`` for one database."""

    def __init__(
        self,
        router: Router,
        leaders: ConfirmedLeaders,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        indexes: Callable[[Sequence[str]], Sequence[IndexDefinition]],
        steady_s: Callable[[], float],
        closed: ClosedTimestamps,
    ) -> None:
        self._closed = closed
        self.node_id = router.node_id
        self.engine = engine
        self.record_cache = router.host.record_cache
        self.pacer = router.host.pacer
        self.indexes = indexes
        self.index_reads = IndexReads(router.rpc, clock)
        self.count_index_read = self.index_reads.count
        self.steady_s = steady_s
        self.partitions = router.partitions
        self._leaders = leaders
        self._router = router
        self._clock = clock
        self._config = config
        self._read_indexes = ReadIndexBatcher(router, leaders)
        self._expiry = Expiry(_unconfirmed)
        self._blocked: Waiters[int] = Waiters()
        """Reads that wait for a local replica to apply an entry."""
        self.prompt = PointReads(router, self._read_indexes, self._expiry)
        self.rounds = SnapshotRounds(router, leaders, clock)
        router.rpc.handle("query", self._serve_query, cancellable=True)
        router.rpc.handle("entity", self._serve_entity, cancellable=True)

    def on_peer_down(self, peer: NodeId) -> None:
        self._leaders.forget(peer)
        self.rounds.on_peer_down(peer)

    def look(self) -> None:
        """Fail the reads that wait for replication, if this server is cut off."""
        if self._blocked:
            try:
                self._router.require_quorum()
            except CutOff as error:
                self._blocked.fail(error)

    def _block(self, future: asyncio.Future[int]) -> asyncio.Future[int]:
        if not future.done():
            self._blocked.add(0, future)
        return future

    async def close(self) -> None:
        await self.rounds.close()
        await self._read_indexes.stop()

    # Read points.

    async def strong(self, partition: int, deadline: float) -> ReadPoint:
        """A read point for one partition that covers every write acknowledged before this call."""
        group = group_of(partition)
        while True:
            try:
                moment = await self._expiry.watch(self._read_indexes.of(group), deadline)
                replica = self._router.replicas.get(group)
                if replica is not None and replica.applied < moment.index:
                    await self._expiry.watch(self._block(replica.reached(moment.index)), deadline)
                return ReadPoint(moment.timestamp, {partition: moment.index})
            except _TRANSIENT as error:
                self._router.require_quorum(group)
                await self._pause_after(error, deadline)

    async def snapshot(self, deadline: float) -> Snapshot:
        """A strong snapshot of all partitions. The readers that share it return a few at a time."""
        snapshot = await self.rounds.now(deadline)
        await scheduler().turnstile.enter()
        return snapshot

    async def stands(self, snapshot: Snapshot, deadline: float) -> bool:
        """True if results read from ``snapshot`` may be returned; otherwise take a new one."""
        if snapshot.verified is None:
            return not snapshot.is_speculative
        if snapshot.verified.done():
            return snapshot.verified.result()
        if is_verified := await self._expiry.watch_shared(snapshot.verified, deadline):
            await scheduler().turnstile.enter()
        return is_verified

    async def at(self, timestamp: Timestamp, deadline: float) -> ReadPoint:
        """A read point for all partitions at ``timestamp``.

        Raises InvalidRequest if that is too far in the future.
        """
        while True:
            try:
                await self._wait_for_clock(timestamp, deadline)
                return await self.rounds.at(timestamp, deadline)
            except _TRANSIENT as error:
                await self._pause_after(error, deadline)

    async def _pause_after(self, error: KotobaError, deadline: float) -> None:
        """Wait before a retry, or raise ``error`` if there is no time for one."""
        if not self._router.may_try_again(deadline):
            raise error
        await asyncio.sleep(RETRY_DELAY_S)

    def eventual(self) -> ReadPoint:
        """A read point for the latest local state, which ignores intents."""
        return ReadPoint(self._clock.latest, skip_intents=True)

    @property
    def elsewhere_s(self) -> float:
        """The timeout of a short request to a peer, for which there is a costlier fallback."""
        return ELSEWHERE_S + self._router.host.slack_s

    @property
    def has_every_partition(self) -> bool:
        return len(self._router.replicas) == self.partitions.count

    def has_home_of(self, digest: Digest) -> bool:
        """True if this server has a replica of the partition of ``digest``."""
        return self.partitions.group_of(digest) in self._router.replicas

    async def entity(self, digest: Digest, deadline: float) -> tuple[Entity, Timestamp] | None:
        """A strong read of an entity in the partition of its digest, with the read timestamp.

        It is forwarded if there is no local replica. Returns None if the entity is not there or
        forwarding failed; the caller then uses the query engine.
        """
        partition = self.partitions.of(digest)
        if group_of(partition) in self._router.replicas:
            found = await self._entity_here(partition, digest, deadline)
        else:
            found = await self._entity_elsewhere(partition, digest, deadline)
        if found is None:
            return None
        return decode_record(id_of(digest), found.written_at, found.record), found.read_at

    async def _entity_elsewhere(
        self, partition: int, digest: Digest, deadline: float
    ) -> _Found | None:
        """Forward the read to a server with a replica, under a short timeout.

        That server needs only its group's quorum, while a snapshot would query every server with
        voters. But it may reach fewer peers than this one does, and wait in vain.
        """
        deadline = min(deadline, within(self.elsewhere_s))
        node, body = self._node_with(partition), _encode(_EntityRequest(digest, left_ms(deadline)))
        try:
            answer = await self._router.rpc.request(node, "entity", body, deadline=deadline)
            found: _Found | None = decoded(answer, _decode_found)
        except KotobaError as error:
            log.debug("partition %d is read as all others: %s", partition, error.detail)
            return None
        return found

    async def _serve_entity(self, peer: NodeId, body: bytes) -> bytes:
        asked = _decode_request(body)
        partition = self.partitions.of(asked.digest)
        return _encode(await self._entity_here(partition, asked.digest, in_ms(asked.timeout_ms)))

    async def _entity_here(self, partition: int, digest: Digest, deadline: float) -> _Found | None:
        replica = self._router.replicas.get(group_of(partition))
        if replica is None:
            raise self._no_replica(partition)
        while True:
            timestamp = (await self.strong(partition, deadline)).timestamp
            if replica.intents:
                try:
                    await self._settle_before(deadline, partition, timestamp, digest)
                except ReadAgain:
                    continue
            replica.require_intact()
            replica.require_readable()
            if replica.mode.name == "following":
                return None  # its newest versions may belong to an incomplete window
            found = self.record_cache.record(replica.group, digest)
            if found is not None and replica.intents.detaching:
                ends = map(id_of, edge_ends(found[1]))
                held = [end for end in ends if end in replica.intents.detaching]
                if held:
                    with suppress(ReadAgain):
                        await self._settle_before(deadline, partition, timestamp, *held)
                    continue
            if found is not None and found[0] > timestamp:
                # The version is above the read timestamp, but may have been acknowledged before
                # this read began, while only its intent was applied. Return it once a new read
                # index covers it.
                if (await self.strong(partition, deadline)).timestamp < found[0]:
                    continue
                timestamp = found[0]
            if found is None or not is_named(digest, found[1]):
                return None
            return _Found(timestamp, *found)

    def _no_replica(self, partition: int) -> NoLeader:
        return NoLeader(f"{self.node_id} has no replica of {self._title(partition)}")

    def _title(self, partition: int) -> str:
        return self.partitions.title_of(group_of(partition))

    async def _settle_before(
        self, deadline: float, partition: int, timestamp: Timestamp, *names: Name
    ) -> None:
        try:
            async with asyncio.timeout_at(deadline):
                await self.settle(partition, timestamp, names)
        except TimeoutError:
            raise OutcomeUnknown("a transaction on this entity is not decided yet") from None

    async def _wait_for_clock(self, timestamp: Timestamp, deadline: float) -> None:
        """Wait, within bounds, until the clock reaches a client's timestamp. Never advance it."""
        loop = asyncio.get_running_loop()
        while (now := self._clock.now()) < timestamp:
            margin_ms = self._config.replication.clock_offset_ms_max
            self._clock.require_come(timestamp, margin_ms=margin_ms, where="as_of")
            ahead_ms = wall_of(timestamp) - wall_of(now)
            # It takes longer if the hybrid clock is ahead of wall time, hence the loop.
            ready_at = loop.time() + (ahead_ms + 1) / 1000
            await asyncio.sleep(min(ready_at, deadline) - loop.time())
            if loop.time() >= deadline:
                raise OutcomeUnknown("as_of is ahead of this server's clock; try again")

    # The QueryHost interface (scan/host.py).

    def serving_nodes(self, partitions: Iterable[int], point: ReadPoint) -> dict[int, NodeId]:
        replicas, here, servers = self._router.replicas, self._router.node_id, {}
        tables = self._router.tables
        for partition in partitions:
            replica = replicas.get(partition + FIRST_PARTITION_GROUP)
            if replica is not None and replica.failed is None:
                table = tables.get(replica.group)
                stays = table is None or replica.id in table.voters or replica.id in table.learners
                is_steady = stays and replica.mode.name != "restoring"
                servers[partition] = here if is_steady else self._here_or_leader(replica, point)
            elif partition in point.applied or point.skip_intents:
                servers[partition] = self._node_with(partition)
            else:
                raise NoLeader(f"{self._title(partition)} moved away before it was read; ask again")
        return servers

    def _here_or_leader(self, replica: Replica, point: ReadPoint) -> NodeId:
        """This server, or the leader if a read would wait for a leaving or restoring ``replica``.

        A replica gets no more entries once its leader has removed it, and learns of that only from
        the partition table. A read would wait until then. A replica that lags behind the end of a
        restore would refuse the read.
        """
        index = point.applied.get(replica.group - FIRST_PARTITION_GROUP)
        must_wait = index is not None and (replica.applied < index or replica.intents)
        return replica.leader if must_wait and replica.leader is not None else self.node_id

    def _node_with(self, partition: int) -> NodeId:
        """Another server with a replica, preferably the leader."""
        if leader := self._router.leader(group := group_of(partition)):
            return leader
        nodes, peers = self._router.nodes_of(group), self._router.rpc.peers
        return next((node for node in nodes if node in peers), nodes[0])

    async def run_remote(self, node: NodeId, task: bytes) -> bytes:
        limits = self._config.limits  # the task has its own deadline
        deadline = in_ms(max(limits.timeout_ms_max, limits.cypher_timeout_ms_max))
        try:
            return await self._router.rpc.request(node, "query", task, deadline=deadline)
        except OutcomeUnknown as error:
            if "bound" in error.extra:
                raise
            raise NoLeader(error.detail) from error  # a task only reads, so it may be repeated

    async def _serve_query(self, peer: NodeId, body: bytes) -> bytes:
        return await run_task_bytes(self, body)

    def unsettled(self, partitions: Iterable[int], point: ReadPoint) -> list[int]:
        replicas, applied = self._router.replicas, point.applied
        return [
            partition
            for partition in partitions
            if (replica := replicas.get(partition + FIRST_PARTITION_GROUP)) is None
            or replica.failed is not None
            or replica.applied < applied.get(partition, 0)
            or replica.intents
        ]

    async def wait_applied(self, partition: int, index: int) -> None:
        replica = self._router.replicas.get(group_of(partition))
        if replica is None:
            raise self._no_replica(partition)
        await self._block(replica.reached(index))

    def require_histories(self, partitions: Iterable[int], timestamp: Timestamp) -> list[object]:
        replicas = self._router.replicas
        return [
            replica
            if (replica := replicas.get(partition + FIRST_PARTITION_GROUP)) is not None
            and replica.mode.name == "open"
            and replica.horizon <= timestamp >= replica.mode.begins
            else self.require_history(partition, timestamp)
            for partition in partitions
        ]

    def require_history(self, partition: int, timestamp: Timestamp) -> object:
        """As :meth:`require_histories` for one partition, in any mode."""
        replica = self._router.replicas.get(group_of(partition))
        if replica is None:
            raise self._no_replica(partition)
        replica.require_readable()
        if (
            replica.mode.name == "following"
            and timestamp > self._closed.of(replica.group).timestamp
        ):
            raise NoLeader(f"standby {self._title(partition)} has not reached that time; try again")
        if timestamp < replica.kept_since:
            raise HistoryCollected(
                f"{format_timestamp(timestamp)} is older than the retained history, which "
                f"begins at {rfc3339(replica.kept_since)} (history_retention_ms)",
                kept_since=format_timestamp(replica.kept_since),
            )
        return replica

    def horizon(self, partition: int) -> Timestamp:
        replica = self._router.replicas.get(group_of(partition))
        return 0 if replica is None else replica.horizon

    def detaching(self, partition: int) -> Set[EntityId]:
        replica = self._router.replicas.get(group_of(partition))
        return frozenset() if replica is None else replica.intents.detaching

    async def settle(
        self,
        partition: int,
        timestamp: Timestamp,
        names: Collection[Name] | None,
        *,
        scope: ReadScope | None = None,
        skip_detach_locks: bool = False,
    ) -> None:
        replica = self._router.replicas.get(group_of(partition))
        if replica is None:
            raise self._no_replica(partition)
        intents = replica.intents
        by_type = names is None and scope is not None and scope.kind == EDGE
        while True:
            holds = intents.holds() if by_type and intents.detaching else []
            passes = bool(holds) and all(self._spares(it, scope) for it in holds)
            intent = intents.undecided(
                timestamp, names, scope=scope, skip_detach_locks=skip_detach_locks or passes
            )
            if intent is None:
                break
            if intent.detach or intent.written_bytes > SMALL_INTENT_BYTES:
                lose_priority()
            decided = self._block(intents.decided(intent.transaction))
            with suppress(TimeoutError):  # the hub's partition may have locked it by then
                commit = await (asyncio.wait_for(decided, HOLD_POLL_S) if holds else decided)
                if commit > timestamp:
                    raise ReadAgain(commit)
        replica.require_intact()

    def _spares(self, hold: StoredIntent, scope: ReadScope | None) -> bool:
        """Return True if a local replica shows that a chunked deletion has no edge in ``scope``.

        Once the hub is locked in its own partition, that lists each of its edges, or the tombstone
        until it is collected.
        """
        hub, owner = hold.detach, transaction_of(hold.transaction)
        home = self._router.replicas.get(self.partitions.group_of(hub))
        if home is None or scope is None or ANY_LABEL in scope.labels:
            return False
        locks = ((it.detach, transaction_of(it.transaction)) for it in home.intents.holds())
        if home.failed or home.horizon >= hold.prepared or (hub, owner) not in locks:
            return False
        sides = keys.out_prefix, keys.in_prefix
        lists = (side(home.group, hub, label) for label in scope.labels for side in sides)
        return not any(self.engine.first(DATA, prefix, keys.after(prefix)) for prefix in lists)


def _unconfirmed() -> NoLeader:
    return NoLeader("leadership was not confirmed in time; try again")
