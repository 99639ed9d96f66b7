"""Database composition root: wires the subsystems that serve one database on one server."""

import asyncio
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import cached_property, partial
from typing import TYPE_CHECKING, Literal, Protocol
from zlib import crc32

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.access.users import Users
from cluster_core.catalog.aliases import Aliases
from cluster_core.catalog.database_batches import DatabaseBatches
from cluster_core.catalog.databases import Databases
from cluster_core.catalog.divergences import Divergences
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.schema.expiry_policies import ExpiryPolicies
from cluster_core.catalog.schema.index_backfill import IndexBackfill
from cluster_core.catalog.schema.index_batches import IndexBatches
from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.catalog.schema.key_assignment import KeyAssigner
from cluster_core.catalog.schema.unique_backfill import UniqueBackfill
from cluster_core.catalog.servers.member_directory import MemberDirectory
from cluster_core.columns.files.folder import Folder
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.hlc import HybridClock, rfc3339
from cluster_core.common.ports import (
    Engine,
    HttpGet,
    Random,
)
from cluster_core.common.reports.deployment import Deployment, Setting
from cluster_core.common.reports.metrics import (
    ColumnCacheMetrics,
    ExpiryMetrics,
    LockMetrics,
    SearchMetrics,
)
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.resources.tenants import Owner, Tenant, owned_by
from cluster_core.common.scheduling.supervision import Supervisor, Work
from cluster_core.common.types import NodeId, Timestamp
from cluster_core.coordinator.changefeed.bus import EventBus
from cluster_core.coordinator.changefeed.feed import Feed
from cluster_core.coordinator.derived.gather_protocol import GATHER
from cluster_core.coordinator.derived.named_graphs import NamedGraphs
from cluster_core.coordinator.derived.search.messages import SEARCH, SearchAnswer, SearchRequest
from cluster_core.coordinator.derived.sharding import Sharding
from cluster_core.coordinator.derived.version_source import VersionSource
from cluster_core.coordinator.read.follower_reads import FollowerReads
from cluster_core.coordinator.read.queries import Queries
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.read.staleness import StalenessBound
from cluster_core.coordinator.statements.activity.cluster import ClusterActivity
from cluster_core.coordinator.statements.activity.reports import StatementReports
from cluster_core.coordinator.statements.execution.delete_all import BulkDelete
from cluster_core.coordinator.statements.reads.statistics import Sampler
from cluster_core.coordinator.write.delivery import Delivery
from cluster_core.coordinator.write.merges import Merges
from cluster_core.coordinator.write.writes import Writes
from cluster_core.errors import NotFound
from cluster_core.jobs.archive.targets import Targets
from cluster_core.jobs.backup.backups import Backups
from cluster_core.jobs.ingest.new_databases import NewDatabases
from cluster_core.jobs.ingest.restores import Restores
from cluster_core.jobs.standby.partitions import StandbyPartitions
from cluster_core.replication.clock_skew import VerifiedWallClock
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders
from cluster_core.replication.consistency_check import ConsistencyChecker
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.locking.precision_locks import CandidateFilter, LockedStatement
from cluster_core.replication.replica_tables import ReplicaTables
from cluster_core.replication.router import Router
from cluster_core.scan.host import QueryHost, ReadPoint
from cluster_core.scan.scatter_gather import ScatterGather
from cluster_core.search.workers import SearchRuntime
from cluster_core.server.budgets import Budgets
from cluster_core.server.events import EventReporter
from cluster_core.server.refusals import Refusals
from cluster_core.storage.database_folders import database_folder
from cluster_core.storage.save_marks import SaveMarks
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.txn.atomic import AtomicExecutor
from cluster_core.txn.claims.claimant import Claimants
from cluster_core.txn.detach import EdgeDeletion
from cluster_core.txn.edge_batches import Bundles
from cluster_core.txn.edge_repair import EdgeRepair
from cluster_core.txn.executor import Executor
from cluster_core.txn.key_owners import KeyOwners
from cluster_core.txn.participant import Participant
from cluster_core.txn.recovery import Recovery
from cluster_core.txn.resolution import IntentResolver
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from cluster_core.txn.validation_round import ValidationRounds

if TYPE_CHECKING:
    from cluster_core.coordinator.derived.cache_upkeep import CacheUpkeep
    from cluster_core.coordinator.derived.search.indexes import SearchIndexes
    from cluster_core.coordinator.statements.execution.statements import Statements

__all__ = ["Database", "Duty", "Shared"]

Duty = Literal["catalog", "search", "column cache", "edge repair", "expiry"]
"""A kind of background work that ``upkeep.py`` finds due."""


class Shared(Protocol):
    """The parts of a server that its databases share."""

    node_id: NodeId
    store_id: str
    initial_cluster: InitialCluster
    engine: Engine
    clock: HybridClock
    wall: VerifiedWallClock
    random: Random
    config: ClusterConfig
    memory: MemoryBudget
    targets: Targets
    supervisor: Supervisor
    new_databases: NewDatabases
    events: EventReporter
    http_get: HttpGet | None
    settings: Callable[[], Sequence[Setting]]
    search_runtime: SearchRuntime
    column_folder: Folder
    host: ReplicationHost
    member_directory: MemberDirectory
    refusals: Refusals
    closed: ClosedTimestamps
    staleness_bound: StalenessBound
    replica_tables: ReplicaTables
    divergences: Divergences
    credentials: CredentialTable
    users: Users
    database_catalog: Databases
    database_batches: DatabaseBatches
    aliases: Aliases
    backups: Backups
    comparison: ConsistencyChecker
    activity: ClusterActivity
    statement_reports: StatementReports
    budgets: Budgets
    column_metrics: ColumnCacheMetrics
    search_metrics: SearchMetrics
    lock_metrics: LockMetrics
    expiry_metrics: ExpiryMetrics

    def has_single_sign_on(self) -> bool: ...


class Database:
    """The transactions, indexes, reads, writes, caches, feed and restores of one database."""

    def __init__(self, server: Shared, name: str, router: Router) -> None:
        self._server = server
        self.engine, self.clock, self.config = server.engine, server.clock, server.config
        self.id = router.database
        self.name = name
        self.router = router
        limits = self.config.limits
        bus = EventBus(limits.event_queue_max, limits.event_queue_bytes_max)
        self.bus = server.events.buses.setdefault(self.id, bus)
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._ending: set[asyncio.Task[None]] = set()
        self.partitions = router.partitions
        self.meta = MetaGroup(router, self.clock, self.config)
        self.mode = self.meta.mode
        folder = server.search_runtime.folder
        self._search_folder = folder and database_folder(folder, self.id)
        self.leaders = ConfirmedLeaders(router, server.replica_tables)

        transactions, delivery = self._wire_transactions()
        owners = self._wire_indexes(transactions)
        self._wire_reads()
        self._wire_writes(delivery, owners)
        self._wire_change_feed()
        self._wire_restores()
        self._named_graphs = NamedGraphs(
            self.meta,
            router,
            lambda: server.member_directory.members.present,
            server.memory,
            limits,
            server.random,
            name,
        )

    def _wire_transactions(self) -> tuple[TwoPhaseCommit, Delivery]:
        """Create two-phase commit, intent resolution and the executors of writes."""
        clock, config = self.clock, self.config
        self.participant = Participant(self.router, clock, config)
        numbers, metrics = self._server.activity.local.numbers, self._server.lock_metrics
        self.claimants = Claimants(self.router, clock, config.limits, numbers, metrics)
        self.validation = ValidationRounds(
            self.router, self.leaders, clock, config.limits, self.claimants.leader
        )
        deletion = EdgeDeletion(self.router, self.engine, clock, config)
        self._resolver = IntentResolver(self.router, self.participant, deletion, clock, config)
        self.recovery = Recovery(self.router, self.participant, self._resolver, clock, config)
        transactions = TwoPhaseCommit(
            self.router,
            self.participant,
            self.validation,
            self._resolver,
            self.recovery,
            deletion,
            clock,
            config,
            self._server.random,
        )
        owners = self._key_owners = KeyOwners(self.router)
        self.executor = Executor(
            self.router, clock, config, transactions, self._server.random, owners, self.claimants
        )
        delivery = Delivery(
            self.router,
            self.executor,
            AtomicExecutor(
                self.router,
                clock,
                config,
                self.participant,
                transactions,
                self._server.random,
                owners,
                self.claimants,
            ),
            Bundles(self.router, transactions, clock, config.limits),
        )
        self.edge_repair = EdgeRepair(
            self.router, self.engine, clock, config, self._server.initial_cluster.cluster_id
        )
        return transactions, delivery

    def _wire_indexes(self, transactions: TwoPhaseCommit) -> KeyOwners:
        """Create the index catalog and index backfill."""
        clock, config = self.clock, self.config
        self.indexes = IndexTable(self.meta, self.router, self.engine, config, self.name)
        self.expiry = ExpiryPolicies(self.meta, self.router, self.indexes, self.name)
        self.index_batches = IndexBatches(
            self.meta, self.router, self.indexes, self.expiry, config.limits
        )
        owners, timeout_s = self._key_owners, config.limits.timeout_ms / 1000
        self._index_builder = IndexBackfill(
            self.indexes,
            self.router,
            self.engine,
            clock,
            config,
            UniqueBackfill(
                KeyAssigner(self.router, clock, timeout_s),
                owners,
                transactions,
                engine=self.engine,
                clock=clock,
                partitions=self.partitions,
                timeout_s=timeout_s,
            ),
        )
        return owners

    def _wire_reads(self) -> None:
        """Create the read path."""
        clock, config = self.clock, self.config
        self.follower_reads = FollowerReads(self.router, self._server.closed)
        self.reads = Reads(
            self.router,
            self.leaders,
            self.engine,
            clock,
            config,
            self.indexes.scannable_on,
            self._server.wall.steady_s,
            self._server.closed,
        )
        self.sharding = Sharding(self.router)
        self.router.rpc.serve(SEARCH, self._serve_search)
        self._sampler = Sampler(self.router, self.reads)
        self._versions = VersionSource(self.router, self.reads, config.limits.timeout_ms)
        self.router.rpc.serve(GATHER, lambda _, it: self.statements.columns.gathers.serve(it))
        self.router.rpc.handle("fragment", self._serve_fragment, cancellable=True)
        self.router.scope.claims.compile_filter = self._compile_filter
        self.queries = Queries(
            self.reads,
            self.follower_reads,
            self._server.staleness_bound,
            self.router,
            clock,
            config.limits,
            self.indexes,
            has_peers=lambda: len(self._server.member_directory.members.present) > 1,
            require_kept=self._require_kept,
            alias_epoch=self._server.credentials.alias_epoch,
            mode=self.mode,
            catch_up=self._server.database_catalog.catch_up,
            gather_of=self._query_gather,
            in_flight=self._server.budgets.queries,
        )

    def _query_gather(
        self, host: QueryHost, point: ReadPoint, limits: LimitConfig, deadline: float
    ) -> ScatterGather:
        has_cache = self.config.storage.column_cache_bytes_max > 0
        gather_of = self.statements.columns.gather if has_cache else ScatterGather
        gather = gather_of(host, point, limits, deadline)
        gather.memory = self._server.memory
        return gather

    def _wire_writes(self, delivery: Delivery, owners: KeyOwners) -> None:
        """Create the write path and bulk deletion."""
        config, server = self.config, self._server
        self.writes = Writes(
            self.router,
            delivery,
            config,
            self._server.random,
            self.queries.locate_edges,
            lambda peer: (
                None if server.refusals.of(peer) else server.member_directory.address_of(peer)
            ),
            Merges(
                self.indexes, owners, delivery, config.limits, self.partitions, self._server.random
            ),
            self._server.budgets.writes,
        )
        self.clearing = BulkDelete(self.queries, self.writes)

    def _wire_change_feed(self) -> None:
        info = self._server.database_catalog.by_id(self.id)
        self.feed = Feed(
            self.router,
            self._server.closed,
            self.engine,
            self.clock,
            self.config,
            self.bus,
            self._require_kept,
            self.mode,
            info.created_at if info else 0,
        )

    def _wire_restores(self) -> None:
        self.restores = Restores(
            self.meta,
            self.router,
            self.engine,
            self.clock,
            self.config,
            name=self.name,
            memory=self._server.memory,
            new_databases=self._server.new_databases,
            targets=self._server.targets,
            credentials=self._server.credentials,
            on_change=partial(self._server.events.restore_changed, self.id),
        )
        self.standby_partitions = StandbyPartitions(
            self.restores.partitions, self.router, self.engine, self.clock
        )

    @cached_property
    def statements(self) -> Statements:
        """The Cypher coordinator. It is imported on first use to keep startup fast."""
        from cluster_core.columns.lifecycle.saved import SavedGenerations
        from cluster_core.coordinator.derived.build_pin import BuildPin
        from cluster_core.coordinator.derived.column_cache import ColumnCache, History
        from cluster_core.coordinator.statements.execution.context import StatementContext
        from cluster_core.coordinator.statements.execution.statements import Statements
        from cluster_core.files.files import CsvFiles

        # With the id, a later database of this name does not inherit the files.
        export_subfolder = f"{self.name}-{self.id}" if self.id else ""
        context = StatementContext(
            self.reads,
            self.queries,
            self.writes,
            self.indexes,
            self.router,
            self._sampler,
            self.clock,
            self._server.random,
            self.config.limits,
            ColumnCache(
                self._versions,
                self.queries,
                self.router,
                History(
                    self._history_epoch,
                    lambda: self._server.comparison.quarantine_changes,
                    BuildPin(
                        f"column-cache-{self.id}-{crc32(self._server.node_id.encode()):08x}",
                        self.config.replication.history_retention_ms / 1000,
                        self._versions.has_large_graph,
                        self._server.backups.pins.put,
                    ),
                ),
                SavedGenerations(
                    self._server.column_folder.for_database(self.id),
                    self._history_owner,
                    SaveMarks(self.engine, self.id),
                ),
                self._server.column_metrics,
                self.config.storage.column_cache_bytes_max,
                self._server.memory,
                self.engine.reserve_bytes,
                self._server.budgets.column_caches,
                self.sharding,
                self.name,
            ),
            self._server.activity,
            CsvFiles(self.config.imports, self._server.http_get, export_subfolder),
            self._deployment(),
            self.searches,
            self._server.budgets.governor,
            self.validation,
            self.claimants,
            self._server.budgets.admission,
            self.name,
            self._named_graphs,
            self.feed,
            self._server.statement_reports,
            self.expiry,
            self.index_batches,
        )
        return Statements(context, self._server.budgets.admission)

    async def _serve_fragment(self, caller: NodeId, body: bytes) -> bytes:
        with owned_by(Owner(Tenant(self.name))):
            return await self.statements.serve_fragment(caller, body)

    def _compile_filter(self, statements: list[LockedStatement]) -> CandidateFilter:
        return self.statements.compile_filter(statements)

    def _deployment(self) -> Deployment:
        from cluster_core.coordinator.administration.context import Catalog
        from cluster_core.coordinator.administration.databases import public_id
        from cluster_core.coordinator.administration.service import CatalogAdministration

        server, cluster_id = self._server, self._server.initial_cluster.cluster_id
        catalog = Catalog(
            server.users,
            server.credentials,
            server.database_catalog,
            server.aliases,
            cluster_id,
            lambda: server.member_directory.place_of(server.node_id).bolt_address,
            lambda database: self.meta.for_database(database).mode().name == "open",
            server.has_single_sign_on,
            server.database_batches,
            self.router.cluster_version,
        )
        info = server.database_catalog.by_id(self.id)
        return Deployment(
            self.name,
            public_id(cluster_id, self.id),
            rfc3339(info.created_at) if info and info.created_at else None,
            server.settings,
            CatalogAdministration(catalog),
        )

    @cached_property
    def _cache_upkeep(self) -> CacheUpkeep:
        from cluster_core.coordinator.derived.cache_upkeep import CacheUpkeep

        cache = self.statements.columns
        return CacheUpkeep(cache, self._versions, self.router, self._history_epoch)

    @cached_property
    def searches(self) -> SearchIndexes:
        """The vector and full-text indexes, which are imported on first use too."""
        from cluster_core.coordinator.derived.search.feed import VersionFeed
        from cluster_core.coordinator.derived.search.indexes import SearchIndexes
        from cluster_core.search.saved import SavedCopies

        folder, cluster = self._search_folder, self._server.initial_cluster
        return SearchIndexes(
            self.indexes,
            VersionFeed(
                self._versions,
                self.queries,
                self.router,
                self._history_epoch,
                lambda: self._server.comparison.quarantine_changes,
                self._server.divergences.count,
            ),
            self._server.budgets.search_workers,
            None if folder is None else SavedCopies(folder, (cluster.cluster_id, cluster.lost)),
            SaveMarks(self.engine, self.id),
            self._server.search_metrics,
            self.config.storage.search_index_bytes_max,
            self._server.memory,
            self._server.budgets.search_memories,
            self.sharding,
            self.router,
            self._server.random,
        )

    async def _serve_search(self, peer: NodeId, request: SearchRequest) -> SearchAnswer:
        from cluster_core.coordinator.derived.search.sharded import serve

        memory = self._server.budgets.governor.reserve(self.config.limits)
        memory.owner = Owner(Tenant(self.name))
        return await serve(self.searches, memory, request)

    def _history_epoch(self) -> int:
        return (
            self.mode().turn
            + self._server.comparison.quarantine_changes
            + self._server.divergences.count()
        )

    def _history_owner(self) -> object:
        """Return what changes when files derived from the store stop continuing its history."""
        cluster, divergences = self._server.initial_cluster, self._server.divergences.count()
        return (
            self._server.store_id,
            cluster.cluster_id,
            cluster.lost,
            self.mode().turn,
            divergences,
        )

    def _require_kept(self, seen: Timestamp, who: str, through_alias: bool = False) -> None:
        """Raise HistoryLost for a timestamp that a recovery or a restore has rolled back.

        While this database alone was missing or closed, an alias led to another one. A session from
        that time has therefore lost nothing that the switch would have kept.
        """
        self._server.initial_cluster.require_kept(seen, who)
        mode = self.mode()
        if not (through_alias and seen < mode.begins and self.restores.was_filled_alone()):
            mode.kept(seen, who)

    # Background work.

    def _work(self, duties: Collection[Duty]) -> dict[str, Work]:
        """Return the tasks for ``duties`` by name, and the feed, which waits without a timer."""
        work: dict[str, Work] = {"change feed": self.feed.run}
        if "catalog" in duties:
            work["index table"] = self.indexes.run
            work["index batches"] = self.index_batches.run
            work["index starter"] = self._index_builder.run_starts
            work["index builder"] = self._index_builder.run
            work["restore"] = self.restores.driver.run
        if "search" in duties:
            work["search indexes"] = lambda: self.searches.run()  # noqa: PLW0108 (a lazy import)
        if "column cache" in duties and self.config.storage.column_cache_bytes_max:
            work["column cache"] = self._cache_upkeep.run
        if "edge repair" in duties and self._server.initial_cluster.lost:
            work["edge repair"] = self.edge_repair.run
        if "expiry" in duties:
            work["expiry"] = self._sweep
        return work

    async def _sweep(self) -> None:
        await self.statements.sweeper(self._server.wall, self._server.expiry_metrics).run()

    def start(self) -> None:
        if not self.config.storage.column_cache_bytes_max:
            self._server.column_folder.for_database(self.id).clear()
        for name in self._work(("catalog", "search", "edge repair")):
            self._server.supervisor.register(name)
        self.attend_to({"search"} if self._search_folder and self._search_folder.exists() else ())

    def attend_to(self, duties: Collection[Duty]) -> None:
        """Run the tasks for ``duties`` and for the caches that are in use, and stop the others."""
        self.restores.driver.applied()  # reports a change to subscribers
        self._run(self._work({*duties, *self._own_duties()}))

    def _own_duties(self) -> Iterator[Duty]:
        built = vars(self)
        if "search indexes" in self._tasks or ("searches" in built and self.searches.local):
            yield "search"  # it never ends, because it also cleans up after dropped indexes
        if self.router.stays_warm or ("statements" in built and self.statements.columns.is_in_use):
            yield "column cache"

    @property
    def is_settled(self) -> bool:
        """True if it runs just the tasks that it needs without a duty from upkeep."""
        return self._tasks.keys() == self._work(set(self._own_duties())).keys()

    def stop_tasks(self) -> None:
        self._run({})

    def _run(self, work: dict[str, Work]) -> None:
        for name in sorted(self._tasks.keys() - work.keys()):
            task = self._tasks.pop(name)
            task.cancel()
            self._ending.add(task)
            task.add_done_callback(self._ending.discard)
        for name, run in work.items():
            if name not in self._tasks:
                with owned_by(Owner(Tenant(self.name))):
                    self._tasks[name] = self._server.supervisor.start(name, run)

    @property
    def awaits_saved_copies(self) -> bool:
        """True until its search indexes have read the changes since their copies were saved."""
        return "searches" not in vars(self) or self.searches.awaits_saved_copies

    async def save_search_indexes(self, deadline: float) -> None:
        if "searches" in vars(self):
            await self.searches.save(deadline)

    def on_peer_down(self, peer: NodeId) -> None:
        self.reads.on_peer_down(peer)

    def disconnect(self) -> None:
        """End the transactions and subscriptions of a dropped database, and refuse its groups."""
        self.stop_tasks()
        self.router.disconnect()
        self._server.activity.local.drop_database(self.name)
        self.bus.close(NotFound(f"the database `{self.name}` was dropped"))

    async def close(self) -> None:
        """Stop all tasks. Requests in flight fail as not executed or with an unknown outcome."""
        self.stop_tasks()
        await asyncio.gather(*self._ending, return_exceptions=True)
        if self.id:  # the bus and the scope of `neo4j` belong to the server
            self._server.events.buses.pop(self.id, None)
            self.bus.close()
            await self.router.close()
        await self.feed.close()
        if "statements" in vars(self):
            await self.statements.columns.close()
        if "searches" in vars(self):
            await self.searches.close()
        await self.reads.close()
        self._named_graphs.close()
        self.validation.close()
        self.claimants.leader.close()
        await self._resolver.close()
