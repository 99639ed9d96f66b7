"""Server composition root: wires the subsystems of a cluster member, and starts and stops them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import cached_property, partial
from typing import TYPE_CHECKING, Final

from cluster_core.catalog.api_keys import ApiKeys
from cluster_core.catalog.cluster_version import ClusterVersion
from cluster_core.catalog.divergences import Divergences
from cluster_core.catalog.identity import Identity
from cluster_core.catalog.index_backfill import IndexBackfill
from cluster_core.catalog.indexes import IndexTable
from cluster_core.catalog.initial_placement import partition_table
from cluster_core.catalog.key_claims import KeyClaims
from cluster_core.catalog.member_directory import Endpoints, MemberDirectory
from cluster_core.catalog.members import Members
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.placements import Placements
from cluster_core.catalog.unique_backfill import UniqueBackfill
from cluster_core.columns.folder import Folder
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.deployment import Deployment, Setting
from cluster_core.common.hlc import HybridClock
from cluster_core.common.memory import MemoryBudget
from cluster_core.common.metrics import ColumnCacheMetrics, SearchMetrics
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import (
    Engine,
    HttpGet,
    OtherCluster,
    Peer,
    Protocols,
    Random,
    Transport,
)
from cluster_core.common.supervision import Supervisor
from cluster_core.common.types import META_GROUP, GroupId, NodeId, Timestamp
from cluster_core.coordinator.changefeed.bus import EventBus
from cluster_core.coordinator.changefeed.feed import Feed
from cluster_core.coordinator.read.follower_reads import FollowerReads
from cluster_core.coordinator.read.queries import Queries
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.read.staleness import StalenessBound
from cluster_core.coordinator.read.version_source import VersionSource
from cluster_core.coordinator.statements.activity.cluster import ClusterActivity
from cluster_core.coordinator.statements.activity.registry import ActivityRegistry
from cluster_core.coordinator.statements.execution.delete_all import BulkDelete
from cluster_core.coordinator.write.delivery import Delivery
from cluster_core.coordinator.write.format1_requests import Format1Requests
from cluster_core.coordinator.write.merges import Merges
from cluster_core.coordinator.write.writes import Writes
from cluster_core.errors import (
    KotobaError,
)
from cluster_core.jobs.archive.targets import Targets
from cluster_core.jobs.backup.backups import Backups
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
from cluster_core.replication.relay import Relay
from cluster_core.replication.router import Router
from cluster_core.replication.rpc import PeerRpc
from cluster_core.replication.snapshots import Receiver, Sender
from cluster_core.replication.snapshots.channels import Channels
from cluster_core.scan.host import QueryHost, ReadPoint
from cluster_core.scan.scatter_gather import ScatterGather
from cluster_core.search.workers import SearchRuntime, Workers
from cluster_core.server.disk_monitor import DiskMonitor
from cluster_core.server.events import EventReporter
from cluster_core.server.housekeeping import Housekeeping
from cluster_core.server.join import JoinProgress
from cluster_core.server.liveness import LOOK_EVERY_S, Liveness
from cluster_core.server.ready_servers import ReadyServers
from cluster_core.server.repair import Replacements
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.topology.placement.table import GroupTable, smallest_quorum
from cluster_core.txn.advisory_locks import AdvisoryLocks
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
from cluster_core.txn.validation_round import ValidationRounds

if TYPE_CHECKING:
    from cluster_core.coordinator.search.indexes import SearchIndexes
    from cluster_core.coordinator.statements.execution.statements import Statements

__all__ = ["Server"]

FIRST_CAMPAIGN_S: Final = 0.3
"""In a new cluster, the preferred leaders campaign within this time after the start."""


class Server:
    """The subsystems of one cluster member, over one open store. ``Lifecycle`` owns it.

    Subsystems are constructed bottom-up. Each receives earlier ones as arguments, and reaches a
    later one only through a callback that is not called during construction.
    """

    def __init__(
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
        memory: MemoryBudget,
        random: Random,
        targets: Targets,
        other_cluster: OtherCluster,
        bus: EventBus,
        supervisor: Supervisor,
        on_storage_error: Callable[[KotobaError], None],
        on_removed: Callable[[], None],
        is_ready: Callable[[], bool],
        storage_was_full: bool = False,
        first_number: int = 0,
        http_get: HttpGet | None = None,
        settings: Callable[[], Sequence[Setting]] = tuple,
        search_runtime: SearchRuntime = SearchRuntime(),  # noqa: B008 (it is immutable)
        column_folder: Folder,
    ) -> None:
        known = identity.known
        assert known is not None
        own = known.members.of_store(identity.store_id)
        assert own is not None
        self.node_id = own.node_id
        self.initial_cluster = initial_cluster
        self.engine = engine
        self.clock = clock
        self.config = config
        self.memory = memory
        self.targets = targets
        self.bus = bus
        self.supervisor = supervisor
        self.tables = dict(founded := partition_table(initial_cluster))
        """The routing table of each group, kept current by ``placements`` and ``members``."""
        self._transport = transport
        self._http_get = http_get
        self._settings = settings
        self._search_folder, self._has_threads = search_runtime
        self._column_folder = column_folder
        self._random = random
        self._wall = wall
        self._on_storage_error = on_storage_error
        self._on_removed = on_removed
        self.peers_up: dict[NodeId, float] = {}
        """The event-loop time at which each peer was connected, directly or through a tunnel."""
        self._peers: dict[NodeId, Peer] = {}
        """The peers to which the transport keeps a stream."""
        self._tasks: list[asyncio.Task[None]] = []
        self.was_restarted = False
        """True if the server started with Raft state on disk, which may be out of date."""
        self.events = EventReporter(self.node_id, clock, bus, known.members)

        self._wire_raft()
        self._wire_member_directory(identity, place, dial, protocols)
        self._wire_routing(founded, first_number)
        meta = self._wire_catalog(raise_format)
        self._wire_replicas(founded)
        recovery, transactions, delivery = self._wire_transactions()
        owners = self._wire_indexes(meta, transactions)
        self._wire_reads(meta)
        self._wire_writes(delivery, owners)
        self._wire_activity(first_number)
        self._wire_failure_detection()
        self._wire_rebalancing(meta, storage_was_full=storage_was_full)
        self._wire_change_feed()
        self._wire_backups(meta)
        self._wire_cleanup(recovery)
        self._wire_restores(meta)
        self._wire_standby(meta, other_cluster)
        self._wire_housekeeping(is_ready)

    # Wiring, in the order of construction.

    def _wire_raft(self) -> None:
        """Create the host of all local Raft groups."""
        self.host = ReplicationHost(
            node_id=self.node_id,
            engine=self.engine,
            clock=self.clock,
            config=self.config,
            random=self._random,
            steady_s=self._wall.steady_s,
            send=self._send,
            on_leader=self.events.leader_changed,
            on_storage_failed=self._on_storage_failed,
            memory=self.memory,
        )
        self.host.on_crash = partial(self.supervisor.record_fatal, "Raft")

    def _wire_member_directory(
        self, identity: Identity, place: Endpoints, dial: Sequence[str], protocols: Protocols
    ) -> None:
        """Create the directory of members and their addresses."""
        assert identity.known is not None
        self._store_id = identity.store_id
        self.member_directory = MemberDirectory(
            self.node_id,
            identity.store_id,
            place,
            self.initial_cluster,
            identity.known,
            protocols=protocols,
            dial=dial,
            heard=self.peers_up,
            transport=self._transport,
            random=self._random,
            persist=lambda known: self.host.persist(identity.remember(known)),
            on_change=self._follow_members,
        )

    def _wire_routing(self, founded: dict[GroupId, GroupTable], first_number: int) -> None:
        """Create the relay, RPC, closed timestamps, follower reads, the router and heartbeats."""
        clock = self.clock
        raft = self.config.raft
        self.relay = Relay(
            self.node_id,
            self._transport,
            self,
            hello=self.member_directory.hello,
            on_hello=partial(self.member_directory.on_hello, certified=None),
            is_alive=lambda node: self.liveness.is_alive(node),  # noqa: PLW0108
            first_number=first_number,
            look_every_s=LOOK_EVERY_S,
            silence_s=raft.election_ticks * raft.tick_ms / 1000,
        )
        self.rpc = PeerRpc(self.node_id, clock, self.relay, self._on_messages, first_number)
        self.closed = ClosedTimestamps(self.host, self.rpc, clock)
        self.staleness_bound = StalenessBound(
            clock,
            self._wall,
            size=lambda: sum(1 for _ in self.member_directory.members),
            quorum=lambda: smallest_quorum(self.tables, founded),
        )
        self.follower_reads = FollowerReads(
            self.host, self.closed, self.initial_cluster.partition_count
        )
        self.router = Router(
            self.host,
            self.rpc,
            self.tables,
            lambda: self.member_directory.members.cluster_version,
            Partitions(0, self.initial_cluster.partition_count),
        )
        self.leaders = ConfirmedLeaders(self.host, first_number, self.router.learn_led)
        self.heartbeats = CoalescedHeartbeats(
            self.host,
            self.rpc,
            clock,
            self.leaders,
            self.closed,
            cluster_version=self.router.cluster_version,
            first_number=first_number,
            asked=self.staleness_bound.ask,
            heard=self.staleness_bound.hear,
        )

    def _wire_catalog(self, raise_format: Callable[[int], None]) -> MetaGroup:
        """Create the meta group and its tables of API keys, members and placements."""
        clock, config = self.clock, self.config
        meta = MetaGroup(self.router, clock, config)
        self.mode = meta.mode
        self.divergences = Divergences(meta, self.router.cluster_version)
        self.api_keys = ApiKeys(
            meta,
            config.keys,
            self.initial_cluster.admin_key,
            lambda: clock.beyond(margin=0, lead=0),
            lambda: self.staleness_bound.of(self.closed.of(META_GROUP).timestamp),
        )
        self.members = Members(
            meta,
            self.member_directory,
            self.initial_cluster,
            self.relay.direct,
            is_missed=lambda node: self.liveness.state(node) != "active",
            require_places=lambda members: self.rebalancer.require_places(members),  # noqa: PLW0108
        )
        self.cluster_version = ClusterVersion(
            meta, self.rpc, self.members, self.member_directory, self.peers_up, raise_format
        )
        self.placements = Placements(
            meta, self.router, self.initial_cluster, self.members, self._on_move
        )
        return meta

    def _wire_replicas(self, founded: dict[GroupId, GroupTable]) -> None:
        """Create snapshot transfer, the local replica set and the consistency check."""
        engine, clock, config = self.engine, self.clock, self.config
        self.incoming = Receiver(
            self.host,
            engine,
            clock,
            config.replication,
            self.initial_cluster.cluster_id,
            self._open_replica,
        )
        channels = Channels(
            self._transport,
            self.relay,
            self.rpc,
            self.incoming,
            lambda node: self.member_directory.place_of(node).for_peers,
        )
        self.outgoing = Sender(
            self.host,
            engine,
            clock,
            channels.to,
            self._random,
            config.replication,
            self.initial_cluster.cluster_id,
        )
        self._local_replicas = LocalReplicas(
            self.host, engine, self.placements, founded, self.incoming
        )
        self.comparison = ConsistencyChecker(
            self.host,
            self.rpc,
            engine,
            config.replication,
            self._random,
            self.outgoing.rebuild,
            self.events.replica_changed,
            self.divergences.record,
        )

    def _wire_transactions(self) -> tuple[Recovery, TwoPhaseCommit, Delivery]:
        """Create two-phase commit, intent resolution and the executors of writes."""
        clock, config = self.clock, self.config
        count = self.initial_cluster.partition_count
        self.participant = Participant(self.router, clock, config)
        self.validation = ValidationRounds(self.router, self.leaders, clock, config.limits)
        self.advisory_locks = AdvisoryLocks(self.router)
        deletion = EdgeDeletion(self.router, self.engine, clock, config, count)
        self._resolver = IntentResolver(self.router, self.participant, deletion, clock, config)
        recovery = Recovery(self.router, self.participant, self._resolver, clock, config)
        transactions = TwoPhaseCommit(
            self.router,
            self.participant,
            self.validation,
            self._resolver,
            recovery,
            deletion,
            clock,
            config,
            self._random,
        )
        owners = self._key_owners = KeyOwners(self.router, count)
        self.executor = Executor(
            self.router, clock, config, count, transactions, self._random, owners
        )
        delivery = Delivery(
            self.router,
            self.executor,
            AtomicExecutor(
                self.router,
                clock,
                config,
                count,
                self.participant,
                transactions,
                self._random,
                owners,
            ),
            Bundles(self.router, transactions, clock, config.limits, count),
            count,
        )
        return recovery, transactions, delivery

    def _wire_indexes(self, meta: MetaGroup, transactions: TwoPhaseCommit) -> KeyOwners:
        """Create the index catalog and index backfill."""
        clock, config = self.clock, self.config
        count = self.initial_cluster.partition_count
        self.indexes = IndexTable(meta, self.router, self.engine, config, count)
        owners, timeout_s = self._key_owners, config.limits.timeout_ms / 1000
        self._index_builder = IndexBackfill(
            self.indexes,
            self.router,
            self.engine,
            clock,
            config,
            UniqueBackfill(
                KeyClaims(self.router, clock, timeout_s),
                owners,
                transactions,
                engine=self.engine,
                clock=clock,
                partition_count=count,
                timeout_s=timeout_s,
            ),
        )
        return owners

    def _wire_reads(self, meta: MetaGroup) -> None:
        """Create the read path, and the approval of store repairs, which depends on it."""
        clock, config = self.clock, self.config
        count = self.initial_cluster.partition_count
        self.reads = Reads(
            self.router,
            self.leaders,
            self.engine,
            clock,
            config,
            count,
            self.indexes.scannable_on,
            self._wall.steady_s,
            self.closed,
        )
        self._versions = VersionSource(self.router, self.reads, config.limits.timeout_ms)
        self.column_metrics = ColumnCacheMetrics()
        self.search_metrics = SearchMetrics()
        self.replacements = Replacements(
            meta, self.members, self.placements, self.reads, clock, self.initial_cluster.cluster_id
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
            gather_of=self._query_gather,
        )

    def _query_gather(
        self, host: QueryHost, point: ReadPoint, limits: LimitConfig, deadline: float
    ) -> ScatterGather:
        has_cache = self.config.storage.column_cache_bytes_max > 0
        gather_of = self.statements.columns.gather if has_cache else ScatterGather
        gather = gather_of(host, point, limits, deadline)
        gather.memory = self.memory
        return gather

    def _wire_writes(self, delivery: Delivery, owners: KeyOwners) -> None:
        """Create the write path and bulk deletion."""
        config = self.config
        count = self.initial_cluster.partition_count
        self.writes = Writes(
            self.router,
            delivery,
            config,
            count,
            self._random,
            self.queries.locate_edges,
            self.member_directory.address_of,
            Merges(self.indexes, owners, delivery, config.limits, count, self._random),
            Format1Requests(
                self.engine, self.clock, config, count, delivery, self.queries.locate_edges
            ),
        )
        self.clearing = BulkDelete(self.queries, self.writes)

    def _wire_activity(self, incarnation: int) -> None:
        """Create the registry of running Cypher transactions."""
        slow_ms = self.config.limits.slow_statement_ms
        self.activity = ClusterActivity(
            ActivityRegistry(self.node_id, incarnation, self._wall, slow_ms),
            self.rpc,
            lambda: self.member_directory.members.present,
        )

    def _wire_failure_detection(self) -> None:
        """Create the liveness and clock skew monitors, and the join that waits for them."""
        config = self.config
        self.liveness = Liveness(
            self.rpc,
            config.membership,
            self._random,
            up=self.peers_up,
            present=lambda: self.member_directory.members.present,
            on_change=self.events.liveness_changed,
        )
        self.clocks = ClockSkewMonitor(
            self._wall,
            self.rpc,
            self.clock,
            judges=lambda: self.member_directory.members.timekeepers,
            offset_ms_max=config.replication.clock_offset_ms_max,
            on_trusted=self.host.flush_soon,
        )
        self.join_progress = JoinProgress(self.members, self.clocks, self._wall)

    def _wire_rebalancing(self, meta: MetaGroup, *, storage_was_full: bool) -> None:
        """Create leader and replica balancing, and the disk monitor that informs both."""
        self.leaderships = LeaderBalancer(self.router, self.peers_up)
        self._replica_mover = ReplicaMover(self.host, self.placements, self.peers_up)
        self.storage = DiskMonitor(
            self.engine, self.host, self.rpc, self.events.publish_detail, was_full=storage_was_full
        )
        self.rebalancer = Rebalancer(
            meta,
            self.members,
            self.placements,
            self.config,
            self.initial_cluster.replication_factor,
            own=self.node_id,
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

    def _wire_change_feed(self) -> None:
        self.feed = Feed(
            self.router,
            self.closed,
            self.engine,
            self.clock,
            self.config,
            self.bus,
            self._require_kept,
        )

    def _wire_backups(self, meta: MetaGroup) -> None:
        self.backups = Backups(
            initial_cluster=self.initial_cluster,
            meta=meta,
            router=self.router,
            closed=self.closed,
            engine=self.engine,
            targets=self.targets,
            clock=self.clock,
            config=self.config,
            steady_s=self._wall.steady_s,
            api_keys=self.api_keys.list,
            is_full=lambda: "full" in self.storage.states().values(),
            publish=self.events.publish_detail,
        )

    def _wire_cleanup(self, recovery: Recovery) -> None:
        """Create MVCC garbage collection, the transaction sweep and edge repair."""
        engine, clock, config = self.engine, self.clock, self.config
        count = self.initial_cluster.partition_count
        self._retention = MvccGarbageCollector(self.host, self.closed, engine, clock, config)
        self._sweep = Sweep(self.router, recovery, clock, config)
        self.edge_repair = EdgeRepair(
            self.router, engine, clock, config, count, self.initial_cluster.cluster_id
        )

    def _wire_restores(self, meta: MetaGroup) -> None:
        count = self.initial_cluster.partition_count
        self.restores = Restores(
            meta,
            self.router,
            self.engine,
            self.clock,
            self.config,
            count,
            targets=self.targets,
            api_keys=self.api_keys,
            on_change=self.events.restore_changed,
        )

    def _wire_standby(self, meta: MetaGroup, other_cluster: OtherCluster) -> None:
        self.following = Standby(
            initial_cluster=self.initial_cluster,
            meta=meta,
            router=self.router,
            closed=self.closed,
            engine=self.engine,
            clock=self.clock,
            config=self.config,
            other=other_cluster,
            backups=self.backups,
            restores=self.restores,
            indexes=self.indexes,
            api_keys=self.api_keys,
            size=lambda: len(self.member_directory.members.present),
            on_change=self.events.standby_changed,
        )

    def _wire_housekeeping(self, is_ready: Callable[[], bool]) -> None:
        self.ready_servers = ReadyServers(self.rpc, self.member_directory, is_ready)
        self.housekeeping = Housekeeping(
            self.node_id,
            self.config.raft,
            engine=self.engine,
            host=self.host,
            liveness=self.liveness,
            relay=self.relay,
            reads=self.reads,
            ready_servers=self.ready_servers,
            restart_fence=self.following.restart_fence,
            disks=self.storage,
            clocks=self.clocks,
            leader_balancer=self.leaderships,
            snapshots=self.incoming,
            connected=self.peers_up,
            follow_members=self._follow_members,
        )

    @cached_property
    def statements(self) -> Statements:
        """The Cypher coordinator. It is imported on first use to keep startup fast."""
        from cluster_core.columns.saved import SavedGenerations
        from cluster_core.coordinator.column_cache import ColumnCache, History
        from cluster_core.coordinator.statements.execution.context import StatementContext
        from cluster_core.coordinator.statements.execution.statements import Statements
        from cluster_core.coordinator.statements.reads.statistics import Sampler
        from cluster_core.csv_input.files import CsvFiles
        from cluster_core.cypher.governor import ResourceGovernor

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
            ColumnCache(
                self._versions,
                self.queries,
                self.host,
                History(self._history_epoch, lambda: self.comparison.quarantine_changes),
                SavedGenerations(
                    self._column_folder, self._history_owner, self.clock.first_ceiling
                ),
                self.column_metrics,
                self.config.storage.column_cache_bytes_max,
                self.memory,
                self.engine.reserve_bytes,
            ),
            self.activity,
            CsvFiles(self.config.imports, self._http_get),
            Deployment(
                self.initial_cluster.cluster_id,
                self._settings,
                self.api_keys.list,
                lambda: self.member_directory.place_of(self.node_id).bolt_address,
                lambda: self.mode().name == "open",
            ),
            self.searches,
            ResourceGovernor(self.memory),
            self.validation,
            self.advisory_locks,
        )
        return Statements(context)

    @cached_property
    def searches(self) -> SearchIndexes:
        """The vector and full-text indexes, which are imported on first use too."""
        from cluster_core.coordinator.search.feed import VersionFeed
        from cluster_core.coordinator.search.indexes import SearchIndexes
        from cluster_core.search.saved import SavedCopies

        folder, cluster = self._search_folder, self.initial_cluster
        return SearchIndexes(
            self.indexes,
            VersionFeed(
                self._versions,
                self.queries,
                self.host,
                self._history_epoch,
                lambda: self.comparison.quarantine_changes,
                self.divergences.count,
            ),
            Workers(has_threads=self._has_threads),
            None if folder is None else SavedCopies(folder, (cluster.cluster_id, cluster.lost)),
            self.search_metrics,
            self.config.storage.search_index_bytes_max,
            self.memory,
        )

    def _history_epoch(self) -> int:
        return self.mode().turn + self.comparison.quarantine_changes + self.divergences.count()

    def _history_owner(self) -> object:
        """Return what changes when files derived from the store stop continuing its history."""
        cluster, divergences = self.initial_cluster, self.divergences.count()
        return self._store_id, cluster.cluster_id, cluster.lost, self.mode().turn, divergences

    async def _run_searches(self) -> None:
        """Maintain the search indexes, once there are any or their saved copies are left over."""
        if self._search_folder is None or not self._search_folder.exists():
            await self.indexes.has_searches.wait()
        await self.searches.run()

    # Start and stop.

    def start(self) -> None:
        """Load the local replicas, connect to the peers and start the background tasks."""
        if not self.config.storage.column_cache_bytes_max:
            self._column_folder.clear()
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
            "index starter": self._index_builder.run_starts,
            "index builder": self._index_builder.run,
            "search indexes": self._run_searches,
            "replica placement": self._local_replicas.run,
            "replica mover": self._replica_mover.run,
            "restore": self.restores.driver.run,
            "standby replication": self.following.driver.run,
            "restart fence": self.following.restart_fence.run,
            "rebalancer": self.rebalancer.run,
            "replica comparison": self.comparison.run,
            "member discovery": self.member_directory.run,
            "cluster version": self.cluster_version.run,
            "housekeeping": self.housekeeping.run,
        }
        if self.config.storage.column_cache_bytes_max:
            work["column cache"] = self.statements.columns.run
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
        """Raise HistoryLost for a timestamp that a recovery or a restore has rolled back."""
        self.initial_cluster.require_kept(seen, who)
        self.mode().kept(seen, who)

    def _open_replica(self, group: GroupId) -> None:
        self._local_replicas.open(group)

    def _campaign_for_own(self) -> None:
        """Campaign at once in the groups that prefer this server as leader.

        This skips the election timeout in a new cluster and in a cluster of one server.
        """
        if self.clocks.own_ahead_ms:
            return
        for group, replica in self.host.replicas.items():
            if self.leaderships.preferred(group) == self.node_id and not replica.raft.leader:
                replica.raft.campaign()
                self.host.mark(replica)

    async def hand_over(self, *, grace_s: float = 1.0) -> None:
        """Transfer leaderships before a stop. Requests are forwarded to the new leaders."""
        self.ready_servers.withdraw()
        await self.leaderships.hand_over(grace_s)

    async def stop(self) -> None:
        """Stop at once. Requests in flight fail as not executed or with an unknown outcome."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self.clocks.close()
        await self.member_directory.close()
        await self.outgoing.close()
        await self.incoming.close()
        await self.feed.close()
        if "statements" in vars(self):
            await self.statements.columns.close()
        if "searches" in vars(self):
            await self.searches.close()
        await self.reads.close()
        self.validation.close()
        await self._resolver.close()
        await self.host.stop()
        await self.rpc.close()

    # Members.

    def _follow_members(self) -> None:
        """Apply the latest known member list to the meta group, the monitors and the transport."""
        self.events.members_changed(self.member_directory.members)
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
            self.relay.set_peers(peers)
        self._transport.identify(self.member_directory.hello())

    # Callbacks of the relay, which the transport calls.

    def on_frames(self, peer: NodeId, frames: list[bytes]) -> None:
        self.liveness.heard(peer)
        self.rpc.on_frames(peer, frames)

    def on_peer_up(self, peer: NodeId) -> None:
        self.peers_up[peer] = asyncio.get_running_loop().time()
        self.rpc.on_peer_up(peer)
        self.leaderships.on_peer_up(peer)
        self.liveness.heard(peer)
        self.clocks.on_peer_up(peer)
        self.ready_servers.on_peer_up(peer)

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
        self.ready_servers.on_peer_down(peer)

    def _send(self, peer: NodeId, messages: list[Message]) -> None:
        self.rpc.send_messages(peer, messages)

    def _on_messages(self, peer: NodeId, messages: list[Message]) -> None:
        self.host.on_messages(peer, messages)

    # Callbacks of subsystems.

    def _on_move(self, group: GroupId, before: GroupTable, after: GroupTable) -> None:
        self.progress.note(before, after)
        self.events.placement_changed(group, before, after)

    def _on_storage_failed(self, error: KotobaError) -> None:
        """Tell the other servers at once, so that they elect other leaders."""
        self.storage.look()
        self._on_storage_error(error)
