"""Server composition root: wires the subsystems that all databases of a server share."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from functools import partial

from cluster_core.catalog.access.api_keys import ApiKeys, initial_keys
from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.access.dormant_grants import converted
from cluster_core.catalog.access.first_administrator import FirstAdministrator, initial_credentials
from cluster_core.catalog.access.password_hasher import PasswordHasher
from cluster_core.catalog.access.users import Users
from cluster_core.catalog.aliases import Aliases
from cluster_core.catalog.database_batches import DatabaseBatches
from cluster_core.catalog.database_drops import DatabaseDrops
from cluster_core.catalog.databases import DatabaseInfo, Databases
from cluster_core.catalog.divergences import Divergences
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.servers.cluster_version import ClusterVersion
from cluster_core.catalog.servers.generated_secret import GeneratedSecret
from cluster_core.catalog.servers.identity import Identity
from cluster_core.catalog.servers.initial_placement import partition_table
from cluster_core.catalog.servers.member_directory import Endpoints, MemberDirectory
from cluster_core.catalog.servers.members import Members
from cluster_core.catalog.servers.placements import Placements
from cluster_core.catalog.servers.release_check import ReleaseCheck
from cluster_core.columns.files.folder import Folder
from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import (
    Engine,
    HttpGet,
    Keyring,
    OtherCluster,
    Protocols,
    Random,
    Transport,
)
from cluster_core.common.reports.deployment import Setting
from cluster_core.common.reports.metrics import (
    ColumnCacheMetrics,
    ExpiryMetrics,
    LockMetrics,
    SearchMetrics,
)
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.supervision import Supervisor
from cluster_core.common.types import META_GROUP, GroupId, NodeId
from cluster_core.coordinator.changefeed.bus import EventBus
from cluster_core.coordinator.read.staleness import StalenessBound
from cluster_core.coordinator.statements.activity.cluster import ClusterActivity
from cluster_core.coordinator.statements.activity.registry import ActivityRegistry
from cluster_core.coordinator.statements.activity.reports import StatementReports
from cluster_core.errors import (
    KotobaError,
)
from cluster_core.jobs.archive.targets import Targets
from cluster_core.jobs.backup.backups import Backups
from cluster_core.jobs.clones import Clones
from cluster_core.jobs.ingest.new_databases import NewDatabases
from cluster_core.jobs.ingest.planning import RestorePlanner
from cluster_core.jobs.rebalance.leader_balancer import LeaderBalancer
from cluster_core.jobs.rebalance.local_replicas import LocalReplicas
from cluster_core.jobs.rebalance.progress import Progress
from cluster_core.jobs.rebalance.rebalancer import Rebalancer
from cluster_core.jobs.rebalance.replica_mover import ReplicaMover
from cluster_core.jobs.standby.standby import Standby
from cluster_core.raft.messages import Message
from cluster_core.replication.clock_skew import ClockSkewMonitor, VerifiedWallClock
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.consistency_check import ConsistencyChecker
from cluster_core.replication.heartbeats import CoalescedHeartbeats
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.messaging.relay import Relay
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.replication.mvcc_gc import MvccGarbageCollector
from cluster_core.replication.replica_tables import ReplicaTables
from cluster_core.replication.router import Router
from cluster_core.replication.snapshots import Receiver, Sender
from cluster_core.replication.snapshots.channels import Channels
from cluster_core.replication.subscriptions import Subscriptions
from cluster_core.search.workers import SearchRuntime
from cluster_core.server.budgets import Budgets
from cluster_core.server.databases import OpenDatabases
from cluster_core.server.disk_monitor import DiskMonitor
from cluster_core.server.events import EventReporter
from cluster_core.server.housekeeping import Housekeeping
from cluster_core.server.join import JoinProgress
from cluster_core.server.liveness import LOOK_EVERY_S, Liveness
from cluster_core.server.ready_servers import ReadyServers
from cluster_core.server.refusals import Refusals
from cluster_core.server.repair import Replacements
from cluster_core.server.upkeep import DatabaseUpkeep
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.topology.placement.table import GroupTable, GroupTables
from cluster_core.txn.sweep import Sweep

__all__ = ["Subsystems"]


class Subsystems(ABC):
    """The subsystems of one cluster member, over one open store. ``Server`` runs them.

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
        keyring: Keyring | None,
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
        refusals: Callable[[PeerRpc], Refusals],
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
        self.supervisor = supervisor
        self.tables = GroupTables(partition_table(initial_cluster))
        """The routing table of each group, kept current by ``placements`` and ``members``."""
        self._transport = transport
        self.http_get = http_get
        self.settings = settings
        self.search_runtime = search_runtime
        self.column_folder = column_folder
        self.random = random
        self.wall = wall
        self._on_storage_error = on_storage_error
        self._on_removed = on_removed
        self.peers_up: dict[NodeId, float] = {}
        """The event-loop time at which each peer was connected, directly or through a tunnel."""
        self.events = EventReporter(
            self.node_id,
            clock,
            bus,
            known.members,
            lambda group: self.database_catalog.of_group(group),  # noqa: PLW0108
        )

        self._wire_raft()
        self._wire_member_directory(identity, place, dial, protocols)
        self._wire_routing(first_number)
        meta = self._wire_catalog(raise_format, keyring)
        self._wire_replicas()
        self._wire_database_catalog(meta)
        self._wire_activity(first_number)
        self._wire_restores(meta)
        self._wire_databases(meta)
        self._wire_failure_detection()
        self._wire_rebalancing(meta, storage_was_full=storage_was_full)
        self._wire_backups(meta)
        self._wire_clones(meta)
        self._wire_cleanup()
        self._wire_standby(meta, other_cluster)
        self.refusals = refusals(self.rpc)
        self._wire_housekeeping(is_ready)

    def has_single_sign_on(self) -> bool:
        return any(entry.name == "oidc_file" and entry.value for entry in self.settings())

    # Wiring, in the order of construction.

    def _wire_raft(self) -> None:
        """Create the host of all local Raft groups."""
        self.host = ReplicationHost(
            node_id=self.node_id,
            engine=self.engine,
            clock=self.clock,
            config=self.config,
            random=self.random,
            steady_s=self.wall.steady_s,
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
        self.store_id = identity.store_id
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
            random=self.random,
            persist=lambda known: self.host.persist(identity.remember(known)),
            on_change=self._follow_members,
        )

    def _wire_routing(self, first_number: int) -> None:
        """Create the relay, RPC, closed timestamps, the router and heartbeats."""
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
        self.rpc = PeerRpc(self.node_id, clock, self.relay, self.host.on_messages, first_number)
        subscriptions = Subscriptions(
            self.node_id,
            lambda node: self.placements.foreign_groups(node),  # noqa: PLW0108
        )
        self.closed = ClosedTimestamps(self.host, self.rpc, clock, subscriptions)
        self.staleness_bound = StalenessBound(
            clock,
            self.wall,
            size=lambda: sum(1 for _ in self.member_directory.members),
            quorum=lambda: self.placements.smallest_quorum(),  # noqa: PLW0108
        )
        self.router = Router(
            self.host,
            self.rpc,
            self.tables,
            lambda: self.member_directory.protocols.oldest,
            Partitions(0, self.initial_cluster.partition_count),
        )
        self.replica_tables = ReplicaTables(self.host, first_number, self.router.learn_led)
        self.heartbeats = CoalescedHeartbeats(
            self.host,
            self.rpc,
            clock,
            self.replica_tables,
            self.closed,
            subscriptions,
            first_number=first_number,
            asked=self.staleness_bound.ask,
            heard=self.staleness_bound.hear,
        )

    def _wire_catalog(
        self, raise_format: Callable[[int], None], keyring: Keyring | None
    ) -> MetaGroup:
        """Create the meta group and its tables of credentials, members and placements."""
        clock, config = self.clock, self.config
        meta = self.meta = MetaGroup(self.router, clock, config)
        self.divergences = Divergences(meta)
        initial = self.initial_cluster
        self.credentials = CredentialTable(
            meta,
            config.keys,
            initial_credentials(initial),
            lambda: self.staleness_bound.of(self.closed.of(META_GROUP).timestamp),
            initial_keys(config.keys.admin) if config.keys.admin_is_owner else (),
            convert=partial(
                converted,
                opts_in="restricted-writes" in config.limits.neo4j_behaviours,
                has_tokens=self.has_single_sign_on,
            ),
        )
        self.api_keys = ApiKeys(meta, self.credentials, lambda: clock.beyond(margin=0, lead=0))
        hasher = PasswordHasher(has_threads=self.search_runtime.has_threads)
        self.users = Users(self.credentials, hasher, self.random, config.keys.password_cost)
        self.first_administrator = FirstAdministrator(
            meta, self.credentials, config.keys, initial, hasher, self.random
        )
        self.members = Members(
            meta,
            self.member_directory,
            self.initial_cluster,
            self.relay.direct,
            is_missed=lambda node: self.liveness.state(node) != "active",
            require_places=lambda members: self.rebalancer.require_places(members),  # noqa: PLW0108
        )
        self.generated_secret = (
            None
            if keyring is None
            else GeneratedSecret(meta, self.members, self.credentials, keyring, self.store_id)
        )
        self.cluster_version = ClusterVersion(
            meta,
            self.rpc,
            self.members,
            self.member_directory,
            self.peers_up,
            raise_format,
            self.credentials.store_conversion,
        )
        self.release_check = ReleaseCheck(self.rpc, self.member_directory, self.peers_up)
        self.placements = Placements(
            meta, self.router, self.initial_cluster, self.members, self._on_move
        )
        return meta

    def _wire_replicas(self) -> None:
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
            self.random,
            config.replication,
            self.initial_cluster.cluster_id,
        )
        self._local_replicas = LocalReplicas(
            self.host,
            engine,
            self.placements,
            self.incoming,
            lambda group: self.comparison.load([group]),
        )
        self.comparison = ConsistencyChecker(
            self.host,
            self.rpc,
            engine,
            config.replication,
            self.random,
            self.outgoing.rebuild,
            self.events.replica_changed,
            self.divergences.record,
        )

    def _wire_database_catalog(self, meta: MetaGroup) -> None:
        """Create the commands that create and drop databases."""
        local = self._local_replicas
        self.database_drops = DatabaseDrops(
            meta,
            self.router,
            self.placements,
            self.members,
            self.credentials,
            follow=local.follow,
            holds=local.holds,
        )
        self.database_catalog = Databases(
            meta,
            self.router,
            self.placements,
            self.database_drops,
            self.credentials,
            self.clock,
            place=lambda groups: self.rebalancer.found(groups),  # noqa: PLW0108
            follow=local.follow,
        )
        self.database_batches = DatabaseBatches(
            meta, self.placements, self.database_catalog, self.database_drops, self.credentials
        )
        self.aliases = Aliases(
            meta, self.credentials, self.database_catalog, self.has_single_sign_on
        )
        self.placements.on_dropped.append(self._forget_groups)

    def _wire_activity(self, incarnation: int) -> None:
        """Create the registry of running Cypher transactions, and the statement statistics."""
        slow_ms = self.config.limits.slow_statement_ms
        self.activity = ClusterActivity(
            ActivityRegistry(self.node_id, incarnation, self.wall, slow_ms, self.host.pacer),
            self.rpc,
            lambda: self.member_directory.members.present,
        )
        self.statement_reports = StatementReports(self.activity, self.rpc)
        self.credentials.enforcers.append(
            lambda current: self.activity.local.terminate_revoked(current, self.api_keys.now())
        )

    def _wire_databases(self, meta: MetaGroup) -> None:
        """Open the default database, whose reads the approval of store repairs depends on."""
        self.budgets = Budgets(
            self.config, self.memory, has_threads=self.search_runtime.has_threads
        )
        self.column_metrics = ColumnCacheMetrics()
        self.search_metrics = SearchMetrics()
        self.lock_metrics = LockMetrics()
        self.expiry_metrics = ExpiryMetrics()
        self.databases = OpenDatabases(self, self.router, self.database_catalog)
        self.default = self.databases.default
        self.rpc.on_unhandled = self.databases.open_for
        self.placements.on_dropped.append(self.databases.on_dropped)
        self.database_drops.cleanups.append(self.databases.delete)
        self.upkeep = DatabaseUpkeep(self, meta, self.database_catalog, self.databases)
        self.replacements = Replacements(
            meta,
            self.members,
            self.placements,
            lambda group: self.databases.of_group(group).reads,
            self.clock,
            self.initial_cluster.cluster_id,
        )

    def _wire_failure_detection(self) -> None:
        """Create the liveness and clock skew monitors, and the join that waits for them."""
        config = self.config
        self.liveness = Liveness(
            self.rpc,
            config.membership,
            self.random,
            up=self.peers_up,
            present=lambda: self.member_directory.members.present,
            on_change=self.events.liveness_changed,
        )
        self.clocks = ClockSkewMonitor(
            self.wall,
            self.rpc,
            self.clock,
            judges=lambda: self.member_directory.members.timekeepers,
            offset_ms_max=config.replication.clock_offset_ms_max,
            on_trusted=self.host.flush_soon,
        )
        self.join_progress = JoinProgress(self.members, self.clocks, self.wall)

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
            filling=lambda: self.progress.filling(),  # noqa: PLW0108 (created below)
        )
        self.progress: Progress = Progress(
            meta,
            self.router,
            self.members,
            self.placements,
            self.rebalancer,
            self.outgoing,
        )

    def _wire_restores(self, meta: MetaGroup) -> None:
        planner = RestorePlanner(
            self.initial_cluster.cluster_id,
            self.targets,
            self.credentials,
            self.clock,
            self.wall,
            self.config,
            self.meta.cluster_version,
            self.meta.value_gate,
        )
        self.new_databases = NewDatabases(
            meta,
            self.database_catalog,
            planner,
            self.targets,
            lambda job, loader: self.clones.copy(job, loader),  # noqa: PLW0108
        )

    def _wire_backups(self, meta: MetaGroup) -> None:
        self.backups = Backups(
            databases=self.database_catalog,
            initial_cluster=self.initial_cluster,
            meta=meta,
            router=self.router,
            closed=self.closed,
            engine=self.engine,
            targets=self.targets,
            clock=self.clock,
            config=self.config,
            steady_s=self.wall.steady_s,
            credentials=self.credentials.read,
            is_full=lambda: "full" in self.storage.states().values(),
            publish=self.events.publish_detail,
        )

    def _wire_clones(self, meta: MetaGroup) -> None:
        self.clones: Clones = Clones(
            meta,
            self.database_catalog,
            self.backups,
            self.new_databases.planner,
            self.clock,
            cluster_id=self.initial_cluster.cluster_id,
            credentials=self.credentials.read,
        )

    def _wire_cleanup(self) -> None:
        """Create MVCC garbage collection and the transaction sweep."""
        engine, clock, config = self.engine, self.clock, self.config
        self._retention = MvccGarbageCollector(
            self.host, self.closed, engine, clock, config, self.databases.needs_history
        )

        def count_of(group: GroupId) -> int:
            info = self.database_catalog.of_group(group) or self.database_catalog.default
            return info.partitions.count

        self._sweep = Sweep(
            self.router,
            lambda group: self.databases.of_group(group).recovery,
            count_of,
            clock,
            config,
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
            catalog=self.database_catalog,
            open_database=lambda info: self.databases.get(info.id),
            credentials=self.credentials,
            size=lambda: len(self.member_directory.members.present),
            on_change=self.events.standby_changed,
        )

    def _wire_housekeeping(self, is_ready: Callable[[], bool]) -> None:
        self.ready_servers = ReadyServers(self.rpc, self.member_directory, is_ready, self.refusals)
        self.housekeeping = Housekeeping(
            self.node_id,
            self.config.raft,
            engine=self.engine,
            host=self.host,
            liveness=self.liveness,
            relay=self.relay,
            databases=self.databases,
            ready_servers=self.ready_servers,
            restart_fence=self.following.restart_fence,
            disks=self.storage,
            clocks=self.clocks,
            leader_balancer=self.leaderships,
            snapshots=self.incoming,
            connected=self.peers_up,
            is_cut_off=self.router.may_be_cut_off,
            follow_members=self._follow_members,
        )

    # Callbacks of subsystems.

    def _send(self, peer: NodeId, messages: list[Message]) -> None:
        self.rpc.send_messages(peer, messages)

    def _open_replica(self, group: GroupId) -> None:
        self._local_replicas.open(group)

    def _forget_groups(self, dropped: DatabaseInfo) -> None:
        """Drop what is kept by group number, since a later database may get the same numbers."""
        self.host.end_scope(dropped.partitions)
        self.closed.forget(dropped.partitions.groups)
        self.comparison.forget(dropped.partitions.groups)

    def _on_move(self, group: GroupId, before: GroupTable, after: GroupTable) -> None:
        self.progress.note(before, after)
        self.events.placement_changed(group, before, after)

    def _on_storage_failed(self, error: KotobaError) -> None:
        """Tell the other servers at once, so that they elect other leaders."""
        self.storage.look()
        self._on_storage_error(error)

    # Callbacks that the running server implements.

    @abstractmethod
    def _follow_members(self) -> None: ...

    @abstractmethod
    def on_frames(self, peer: NodeId, frames: list[bytes]) -> None: ...

    @abstractmethod
    def on_peer_up(self, peer: NodeId) -> None: ...

    @abstractmethod
    def on_peer_down(self, peer: NodeId) -> None: ...
