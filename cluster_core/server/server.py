"""One founded cluster node: who owns what, and in which order it starts and stops."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Final

from cluster_core.catalog.api_keys import ApiKeys
from cluster_core.catalog.cluster_version import ClusterVersion
from cluster_core.catalog.identity import Identity
from cluster_core.catalog.index_backfill import IndexBackfill
from cluster_core.catalog.indexes import IndexTable
from cluster_core.catalog.initial_placement import partition_table
from cluster_core.catalog.member_directory import Endpoints, MemberDirectory
from cluster_core.catalog.members import Members
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.placements import Placements
from cluster_core.catalog.unique_backfill import UniqueBackfill
from cluster_core.common.config import ClusterConfig
from cluster_core.common.deadlines import Ticker
from cluster_core.common.hlc import HybridClock, rfc3339
from cluster_core.common.ports import Engine, OtherCluster, Peer, Protocols, Random, Transport
from cluster_core.common.supervision import Supervisor, report_failure
from cluster_core.common.types import META_GROUP, GroupId, NodeId, Timestamp, name_of
from cluster_core.coordinator.changefeed.bus import EventBus
from cluster_core.coordinator.changefeed.feed import Feed
from cluster_core.coordinator.read.follower_reads import FollowerReads
from cluster_core.coordinator.read.queries import Queries
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.read.staleness import StalenessBound
from cluster_core.coordinator.statements.delete_all import BulkDelete
from cluster_core.coordinator.write.delivery import Delivery
from cluster_core.coordinator.write.format1_requests import Format1Requests
from cluster_core.coordinator.write.merges import Merges
from cluster_core.coordinator.write.writes import Writes
from cluster_core.errors import (
    ClockCeiling,
    KotobaError,
)
from cluster_core.graph.events import ClusterEvent, EventType
from cluster_core.jobs.archive.targets import Targets
from cluster_core.jobs.backup.backups import Backups
from cluster_core.jobs.ingest.job import Job
from cluster_core.jobs.ingest.restores import Restores
from cluster_core.jobs.rebalance.leader_balancer import LeaderBalancer
from cluster_core.jobs.rebalance.local_replicas import LocalReplicas
from cluster_core.jobs.rebalance.progress import Progress
from cluster_core.jobs.rebalance.rebalancer import Rebalancer
from cluster_core.jobs.rebalance.replica_mover import ReplicaMover
from cluster_core.jobs.standby.standby import Standby
from cluster_core.raft.messages import Message
from cluster_core.replication.clock_skew import ClockSkewMonitor, VerifiedWallClock
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders
from cluster_core.replication.consistency_check import ConsistencyChecker
from cluster_core.replication.heartbeats import CoalescedHeartbeats
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.log_store import INITIAL_TERM
from cluster_core.replication.mvcc_gc import MvccGarbageCollector
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router
from cluster_core.replication.rpc import PeerRpc
from cluster_core.replication.snapshots import Receiver, Sender
from cluster_core.server.disk_monitor import DiskMonitor
from cluster_core.server.join import JoinProgress
from cluster_core.server.liveness import LOOK_EVERY_S, Liveness
from cluster_core.server.member_events import member_news
from cluster_core.server.repair import Replacements
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.topology.membership.failure_detector import Transition
from cluster_core.topology.placement.table import GroupTable, smallest_quorum
from cluster_core.txn.atomic import AtomicExecutor
from cluster_core.txn.detach import EdgeDeletion
from cluster_core.txn.edge_batches import Bundles
from cluster_core.txn.edge_repair import EdgeRepair
from cluster_core.txn.executor import Executor
from cluster_core.txn.key_owners import KeyOwners
from cluster_core.txn.participant import Participant
from cluster_core.txn.recovery import Recovery
from cluster_core.txn.resolution import IntentResolver
from cluster_core.txn.sweep import Sweep
from cluster_core.txn.two_phase_commit import TwoPhaseCommit

if TYPE_CHECKING:
    from cluster_core.coordinator.statements.statements import Statements

__all__ = ["Server"]

log = logging.getLogger("kotoba.node")

FIRST_CAMPAIGN_S: Final = 0.3
"""A new cluster's preferred leaders campaign within this time of the streams' standing."""


class Server:
    """The parts of a founded node, composed; ``KotobaCluster`` drives it.

    From below: the engine and the clock; the mesh; the host of all Raft groups; the router; the
    participant, transactions and the executor; reads; writes. Each knows only those before it.
    """

    def __init__(  # noqa: PLR0915 (it composes, part by part)
        self,
        *,
        identity: Identity,
        initial_cluster: InitialCluster,
        place: Endpoints,
        dial: Sequence[str],
        protocols: Protocols,
        raise_format: Callable[[int], None],
        engine: Engine,
        clock: HybridClock,
        wall: VerifiedWallClock,
        transport: Transport,
        config: ClusterConfig,
        random: Random,
        targets: Targets,
        other_cluster: OtherCluster,
        bus: EventBus,
        supervisor: Supervisor,
        on_storage_error: Callable[[KotobaError], None],
        on_removed: Callable[[], None],
        storage_was_full: bool = False,
        first_number: int = 0,
    ) -> None:
        known = identity.known
        assert known is not None
        own = known.members.of_store(identity.store_id)
        assert own is not None
        node_id = self.node_id = own.node_id
        self.initial_cluster = initial_cluster
        self.engine = engine
        self.clock = clock
        self.config = config
        self.targets = targets
        self.bus = bus
        self.supervisor = supervisor
        founded = partition_table(initial_cluster)
        self.tables = dict(founded)
        """As this node knows it; ``placements`` and ``members`` keep it up to date."""
        self._transport = transport
        self._random = random
        self.host = ReplicationHost(
            node_id=node_id,
            engine=engine,
            clock=clock,
            config=config,
            random=random,
            steady_s=wall.steady_s,
            send=self._send,
            on_leader=self._report_leader,
            on_storage_failed=self._report_storage,
        )
        self.host.on_crash = partial(supervisor.record_fatal, "Raft")
        self.peers_up: dict[NodeId, float] = {}
        """Since when the stream to each peer stands, in the loop's time."""
        self.member_directory = MemberDirectory(
            node_id,
            identity.store_id,
            place,
            initial_cluster,
            known,
            protocols=protocols,
            dial=dial,
            heard=self.peers_up,
            transport=transport,
            random=random,
            persist=lambda known: self.host.persist(identity.remember(known)),
            on_change=self._follow_members,
        )
        self.rpc = PeerRpc(node_id, clock, transport, self._on_messages, first_number)
        self.closed = ClosedTimestamps(self.host, self.rpc, clock)
        self.staleness_bound = StalenessBound(
            clock,
            wall,
            size=lambda: sum(1 for _ in self.member_directory.members),
            quorum=lambda: smallest_quorum(self.tables, founded),
        )
        self.follower_reads = FollowerReads(self.host, self.closed, initial_cluster.partition_count)
        self.router = Router(self.host, self.rpc, self.tables)
        self.leaders = ConfirmedLeaders(self.host, first_number, self.router.learn_led)
        self.heartbeats = CoalescedHeartbeats(
            self.host,
            self.rpc,
            clock,
            self.leaders,
            self.closed,
            first_number=first_number,
            asked=self.staleness_bound.ask,
            heard=self.staleness_bound.hear,
        )
        meta = MetaGroup(self.router, clock, config)
        self.mode = meta.mode
        self.api_keys = ApiKeys(
            meta,
            config.keys,
            initial_cluster.admin_key,
            lambda: clock.beyond(margin=0, lead=0),
            lambda: self.staleness_bound.of(self.closed.of(META_GROUP).timestamp),
        )
        self.members = Members(
            meta,
            self.member_directory,
            initial_cluster,
            self.peers_up,
            is_missed=lambda node: self.liveness.state(node) != "active",
            require_places=lambda members: self.rebalancer.require_places(members),  # noqa: PLW0108
        )
        self.cluster_version = ClusterVersion(
            meta, self.rpc, self.members, self.member_directory, self.peers_up, raise_format
        )
        self.placements = Placements(
            meta, self.router, initial_cluster, self.members, self._report_move
        )
        self.outgoing = Sender(
            self.host,
            engine,
            clock,
            transport,
            random,
            config.replication,
            initial_cluster.cluster_id,
            lambda node: self.member_directory.place_of(node).for_peers,
        )
        self.incoming = Receiver(
            self.host,
            engine,
            clock,
            config.replication,
            initial_cluster.cluster_id,
            self._open_replica,
        )
        self._local_replicas = LocalReplicas(
            self.host, engine, self.placements, founded, self.incoming
        )
        self.comparison = ConsistencyChecker(
            self.host,
            self.rpc,
            engine,
            config.replication,
            random,
            self.outgoing.rebuild,
            self._report_replica,
        )
        self.participant = Participant(self.router, clock, config)
        count = initial_cluster.partition_count
        deletion = EdgeDeletion(self.router, engine, clock, config, count)
        self._resolver = IntentResolver(self.router, self.participant, deletion, clock, config)
        recovery = Recovery(self.router, self.participant, self._resolver, clock, config)
        transactions = TwoPhaseCommit(
            self.router,
            self.participant,
            self._resolver,
            recovery,
            deletion,
            clock,
            config,
            random,
        )
        self.executor = Executor(self.router, clock, config, count, transactions, random)
        delivery = Delivery(
            self.router,
            self.executor,
            AtomicExecutor(
                self.router, clock, config, count, self.participant, transactions, random
            ),
            Bundles(self.router, transactions, clock, config.limits, count),
            count,
        )
        self.indexes = IndexTable(meta, self.router, config, count)
        owners = KeyOwners(self.router, count)
        self._index_builder = IndexBackfill(
            self.indexes,
            self.router,
            engine,
            clock,
            config,
            UniqueBackfill(owners, transactions, clock, count),
        )
        self.reads = Reads(
            self.router,
            self.leaders,
            engine,
            clock,
            config,
            count,
            self.indexes.ready,
            wall.steady_s,
            self.closed,
        )
        self.replacements = Replacements(
            meta, self.members, self.placements, self.reads, clock, initial_cluster.cluster_id
        )
        self.queries = Queries(
            self.reads,
            self.follower_reads,
            self.staleness_bound,
            self.router,
            clock,
            config.limits,
            self.indexes,
            has_peers=lambda: len(self.member_directory.members.present) > 1,
            require_kept=self._require_kept,
            mode=meta.mode,
        )
        self.writes = Writes(
            self.router,
            delivery,
            config,
            count,
            random,
            self.queries.locate_edges,
            self.member_directory.address_of,
            Merges(self.indexes, owners, delivery, config.limits, count, random),
            Format1Requests(engine, clock, config, count, delivery, self.queries.locate_edges),
        )
        self.clearing = BulkDelete(self.queries, self.writes)
        self.liveness = Liveness(
            self.rpc,
            config.membership,
            random,
            up=self.peers_up,
            present=lambda: self.member_directory.members.present,
            on_change=self._report_transition,
        )
        self.clocks = ClockSkewMonitor(
            wall,
            self.rpc,
            clock,
            judges=lambda: self.member_directory.members.timekeepers,
            offset_ms_max=config.replication.clock_offset_ms_max,
            on_believed=self.host.flush_soon,
        )
        self.join_progress = JoinProgress(self.members, self.clocks, wall)
        self.leaderships = LeaderBalancer(self.router, self.peers_up)
        self._replica_mover = ReplicaMover(self.host, self.placements, self.peers_up)
        self._on_storage_error = on_storage_error
        self._on_removed = on_removed
        self.storage = DiskMonitor(
            engine, self.host, self.rpc, self._publish_detail, was_full=storage_was_full
        )
        self.rebalancer = Rebalancer(
            meta,
            self.members,
            self.placements,
            config,
            initial_cluster.replication_factor,
            own=node_id,
            heard=self.peers_up,
            full=lambda: self.storage.without_room,
            silent_s=lambda node: max(self.liveness.silent_s(node), self.storage.broken_s(node)),
        )
        self.progress = Progress(
            meta,
            self.router,
            self.members,
            self.placements,
            self.rebalancer,
            self.outgoing,
        )
        self.feed = Feed(self.router, self.closed, engine, clock, config, bus, self._require_kept)
        self.backups = Backups(
            initial_cluster=initial_cluster,
            meta=meta,
            router=self.router,
            closed=self.closed,
            engine=engine,
            targets=targets,
            clock=clock,
            config=config,
            steady_s=wall.steady_s,
            api_keys=self.api_keys.list,
            is_full=lambda: "full" in self.storage.states().values(),
            publish=self._publish_detail,
        )
        self._retention = MvccGarbageCollector(self.host, self.closed, engine, clock, config)
        self._sweep = Sweep(self.router, recovery, clock, config)
        self.edge_repair = EdgeRepair(
            self.router, engine, clock, config, count, initial_cluster.cluster_id
        )
        self.restores = Restores(
            meta,
            self.router,
            engine,
            clock,
            config,
            count,
            targets=targets,
            api_keys=self.api_keys,
            on_change=self._report_restore,
        )
        self.following = Standby(
            initial_cluster=initial_cluster,
            meta=meta,
            router=self.router,
            closed=self.closed,
            engine=engine,
            clock=clock,
            config=config,
            other=other_cluster,
            backups=self.backups,
            restores=self.restores,
            indexes=self.indexes,
            api_keys=self.api_keys,
            size=lambda: len(self.member_directory.members.present),
            on_change=self._report_following,
        )
        self._peers: dict[NodeId, Peer] = {}
        """To whom there is to be a stream."""
        self._told = known.members
        """The member list of which subscribers know."""
        self._tasks: list[asyncio.Task[None]] = []
        self.was_restarted = False
        """True if it started with Raft state on disk, which may be out of date."""
        self._events = 0
        self.leader_changes = 0
        """Of all groups that have a replica here."""

    @cached_property
    def statements(self) -> Statements:
        """Made, and loaded, for the first statement: a node starts without."""
        from cluster_core.coordinator.statements.context import StatementContext
        from cluster_core.coordinator.statements.statements import Statements
        from cluster_core.coordinator.statements.statistics import Sampler

        sampler = Sampler(self.host, self.engine, self.initial_cluster.partition_count)
        context = StatementContext(
            self.reads,
            self.queries,
            self.writes,
            self.indexes,
            self.router,
            sampler,
            self.clock,
            self._random,
            self.config.limits,
        )
        return Statements(context)

    # Start and stop.

    def start(self) -> None:
        """Bring this node's replicas to life and connect to the others."""
        self.tables[META_GROUP] = self.member_directory.members.meta_table()
        self._local_replicas.load()
        self.comparison.load(self.tables)
        is_new = all(one.raft.term <= INITIAL_TERM for one in self.host.replicas.values())
        self.was_restarted = not is_new
        self._follow_members()
        self.host.start()
        self.storage.look()
        loop = asyncio.get_running_loop()
        work = {
            "transaction sweep": self._sweep.run,
            "history retention": self._retention.run,
            "backups": self.backups.run,
            "change feed": self.feed.run,
            "index table": self.indexes.run,
            "API keys": self.api_keys.run,
            "index builder": self._index_builder.run,
            "replica placement": self._local_replicas.run,
            "replica mover": self._replica_mover.run,
            "restore": self.restores.driver.run,
            "standby replication": self.following.driver.run,
            "restart fence": self.following.restart_fence.run,
            "rebalancer": self.rebalancer.run,
            "replica comparison": self.comparison.run,
            "member discovery": self.member_directory.run,
            "cluster version": self.cluster_version.run,
            "housekeeping": self._keep_house,
        }
        if self.initial_cluster.lost:
            work["edge repair"] = self.edge_repair.run
        self._tasks = [self.supervisor.start(name, run) for name, run in work.items()]
        self._tasks.append(
            self.supervisor.start("arrival", self.join_progress.run, may_return=True)
        )
        if is_new or self.member_directory.members.present == [self.node_id]:
            loop.call_later(
                self._random.uniform(0.3, 1.0) * FIRST_CAMPAIGN_S, self._campaign_for_own
            )

    def _require_kept(self, seen: Timestamp, who: str) -> None:
        """Raise HistoryLost for a time that a recovery or a restore has passed over."""
        self.initial_cluster.require_kept(seen, who)
        self.mode().kept(seen, who)

    def _open_replica(self, group: GroupId) -> None:
        self._local_replicas.open(group)

    def _campaign_for_own(self) -> None:
        """In a new cluster the preferred leader of each group is elected at once, and in one of a
        single node there is never anybody to wait for."""
        if self.clocks.own_ahead_ms:
            return
        for group, replica in self.host.replicas.items():
            if self.leaderships.preferred(group) == self.node_id and not replica.raft.leader:
                replica.raft.campaign()
                self.host.mark(replica)

    async def hand_over(self, *, grace_s: float = 1.0) -> None:
        """Give the leaderships to others, before a stop. Requests go on, through the others."""
        await self.leaderships.hand_over(grace_s)

    async def stop(self) -> None:
        """Stop at once; what is in flight ends as unknown, or as not executed."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self.clocks.close()
        await self.member_directory.close()
        await self.outgoing.close()
        await self.incoming.close()
        await self.feed.close()
        await self.reads.close()
        await self._resolver.close()
        await self.participant.close()
        await self.host.stop()
        await self.rpc.close()

    # Members.

    def _follow_members(self) -> None:
        """Keep a stream to all who are members, as far as this node has heard."""
        self._report_members()
        own = self.member_directory.members.find(self.node_id)
        if own is None or own.state == "removed":
            self._on_removed()
            return
        table = self.tables[META_GROUP] = self.member_directory.members.meta_table()
        meta = self.host.find(META_GROUP)
        if meta is not None:
            meta.members = table.members
        leaving = () if meta is None else meta.raft.configuration.members
        peers = self.member_directory.peers(leaving)
        if peers != self._peers:
            self._peers = peers
            watched = [member.node_id for member in self.member_directory.members]
            watched.remove(self.node_id)
            self.liveness.set_members(watched)
            self.comparison.set_members(watched)
            self._transport.set_peers(peers)
        self._transport.identify(self.member_directory.hello())

    # What the transport tells.

    def on_frames(self, peer: NodeId, frames: list[bytes]) -> None:
        self.liveness.heard(peer)
        self.rpc.on_frames(peer, frames)

    def on_peer_up(self, peer: NodeId) -> None:
        self.peers_up[peer] = asyncio.get_running_loop().time()
        self.rpc.on_peer_up(peer)
        self.leaderships.on_peer_up(peer)
        self.liveness.heard(peer)
        self.clocks.on_peer_up(peer)

    def on_peer_down(self, peer: NodeId) -> None:
        self.peers_up.pop(peer, None)
        self.liveness.lost(peer)
        self.host.on_peer_down(peer)
        self.rpc.on_peer_down(peer)
        self.router.on_peer_down(peer)
        self.leaders.forget(peer)
        self.heartbeats.on_peer_down(peer)
        self.reads.on_peer_down(peer)
        self.storage.on_peer_down(peer)
        self.clocks.on_peer_down(peer)

    def _send(self, peer: NodeId, messages: list[Message]) -> None:
        self.rpc.send_messages(peer, messages)

    def _on_messages(self, peer: NodeId, messages: list[Message]) -> None:
        self.host.on_messages(peer, messages)

    # Housekeeping.

    def _truncate_logs(self) -> None:
        raft, replicas = self.config.raft, list(self.host.replicas.values())
        data = (self.engine.disk_bytes() - self.engine.reserve_bytes) // max(1, len(replicas))
        keep = max(raft.log_keep_bytes, data // 8)
        most = max(raft.log_bytes_max, data // 2)
        for replica in replicas:
            # All data of a restore passes through the logs twice. What is dropped while it is in
            # memory is neither written to a table file nor merged.
            is_short = replica.mode.name == "restoring" and self._do_all_keep_up(replica)
            self.host.truncate(replica, raft.log_keep_bytes // 8 if is_short else keep, most)

    def _do_all_keep_up(self, replica: Replica) -> bool:
        """The others of its group. A follower sees only who is in reach; Raft keeps what these
        lack in any case."""
        raft = replica.raft
        others = set(raft.configuration.members) - {replica.id}
        if replica.is_leader:
            return all(raft.match_index(other) >= replica.applied for other in others)
        return all(replica.members.get(other) in self.peers_up for other in others)

    async def _keep_house(self) -> None:
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            try:
                self._tidy(asyncio.get_running_loop().time())
            except Exception:
                # What failed now may well succeed the next time, and the rest depends on it.
                report_failure(log, "housekeeping failed")

    def _tidy(self, now: float) -> None:
        self.liveness.look()
        self.following.restart_fence.look()
        self.storage.look()
        self._follow_members()
        self.clocks.look(now)
        ahead = self.clocks.ahead_ms()
        unfit = self.storage.without_room.union(ahead)
        self.leaderships.send_home(now, unfit)
        self.leaderships.send_on(now, unfit, lambda node: self.liveness.state(node) == "active")
        self.leaderships.send_away(unfit, all_of_them=self.node_id in ahead)
        self._truncate_logs()
        self.engine.tidy()
        self.incoming.tidy()

    # Events.

    def report_certificate(self) -> None:
        """This node was given a new certificate that it cannot use. Why is in its log."""
        self._publish(EventType.CERTIFICATE_REFUSED, self.node_id)

    def _publish(self, type_: EventType, node: NodeId, **more: Any) -> None:
        self._events += 1
        now = self.clock.latest
        with suppress(ClockCeiling):
            now = self.clock.now()  # the latest alone stands still while nothing is written
        at = rfc3339(now)
        event_id = f"{self.node_id}-{now:x}-{self._events}"
        event = ClusterEvent(type=type_, node_id=name_of(node), at=at, id=event_id, **more)
        self.bus.publish(event)

    def _report_leader(self, replica: Replica) -> None:
        leader = replica.leader
        if leader is not None:
            self.leader_changes += 1
            partition = None if replica.group == META_GROUP else replica.group - 1
            self._publish(
                EventType.LEADER_ELECTED, leader, partition=partition, term=replica.raft.term
            )

    def _report_members(self) -> None:
        before, self._told = self._told, self.member_directory.members
        for news in member_news(before, self._told):
            log.info("%s", news)
            self._publish(news.type, news.node, detail=news.detail)

    def _report_move(self, group: GroupId, before: GroupTable, after: GroupTable) -> None:
        self.progress.note(before, after)
        if after.settled and not before.settled:
            newest = after.members[max(after.wanted)]
            where = f"partition {group - 1} is at {', '.join(map(name_of, after.nodes))}"
            self._publish(EventType.PARTITION_MOVED, newest, partition=group - 1, detail=where)

    def _report_replica(self, type_: EventType, node: NodeId, group: GroupId) -> None:
        partition = None if group == META_GROUP else group - 1
        self._publish(type_, node, partition=partition)

    def _report_restore(self, job: Job) -> None:
        log.info("the state of the restore: %s", job.state)
        self._publish(EventType.RESTORE_CHANGED, self.node_id, detail=job.state)

    def _report_following(self, state: str) -> None:
        log.info("towards the other cluster, this one is %s", state)
        self._publish(EventType.FOLLOW_CHANGED, self.node_id, detail=state)

    def _report_storage(self, error: KotobaError) -> None:
        """Tell the others at once, so that they elect other leaders."""
        self.storage.look()
        self._on_storage_error(error)

    def _publish_detail(self, type_: EventType, node: NodeId, detail: str) -> None:
        self._publish(type_, node, detail=detail)

    def _report_transition(self, seen: Transition) -> None:
        log.info("%s is %s (was %s)", seen.node, seen.after, seen.before)
        self._publish(seen.event, seen.node)
