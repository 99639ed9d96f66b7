"""A fake database for gateway tests that records its requests."""

import asyncio
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from hashlib import sha256
from types import SimpleNamespace
from typing import Any, Self

import msgspec

from cluster_core.catalog.access.api_keys import ANONYMOUS, ApiKey, Role
from cluster_core.catalog.access.principals import UNRESTRICTED, key_principal
from cluster_core.catalog.databases import DatabaseInfo, not_found
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.reports.activity import RunningTransactions, Termination
from cluster_core.common.reports.metrics import ColumnCacheMetrics, Durations, ServerMetrics
from cluster_core.common.reports.statement_statistics import StatementStatistics
from cluster_core.common.reports.status import (
    BackupJobStatus,
    BackupStatus,
    ClusterStatus,
    FollowStatus,
    HealthStatus,
    IndexStatus,
    ListedMember,
    MembershipStatus,
    MembersStatus,
    MemberStatus,
    MoveStatus,
    PartitionsStatus,
    PartitionStatus,
    PinStatus,
    ReadyStatus,
    RebalancingStatus,
    ReplicaStatus,
    ReplicationStatus,
    RestoreStatus,
    StorageStatus,
    TaskStatus,
)
from cluster_core.common.reports.usage import ClusterUsage, ServerUsage
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.security.principals import Principal
from cluster_core.common.types import Digest
from cluster_core.coordinator.read.point_reads import ReadCallback
from cluster_core.coordinator.statements.execution.delete_all import Cleared
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.statements import CypherResult, Statement
from cluster_core.errors import DependencyFailed, KotobaError, NotFound, Unavailable
from cluster_core.graph.evaluation.keyed_operations import FindingOperation
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.graph.model.events import Event
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    Operation,
    OperationResult,
    TransactionResult,
)
from cluster_core.jobs.backup.backups import ArchivePage
from cluster_core.jobs.ingest.job import IngestJob
from cluster_core.query.by_key import KeyedQuery
from cluster_core.scan.access_path import Explanation, explain
from cluster_core.scan.plan import Blocks, Get, Query
from cluster_core.scan.results import BlockRow, QueryResult, Row, SearchResult, Statistics
from cluster_core.server.diagnostics import Issue
from cluster_core.server.forwarding import Forwarding
from cluster_core.topology.placement.distribution import DistributionStats, NodeLoad

TIMESTAMP = 1_795_447_000_123 << 16 | 7
TIMESTAMP_TEXT = "1795447000123.00007"


def digest_of(name: str) -> bytes:
    return sha256(name.encode()).digest()


def vertex(name: str, **properties: Any) -> Vertex:
    return Vertex(
        digest_of(name), digest_of(name + "'"), ("Person",), properties, TIMESTAMP, TIMESTAMP
    )


def edge(name: str, source: str, target: str, **properties: Any) -> Edge:
    return Edge(
        digest_of(name),
        digest_of(name + "'"),
        "KNOWS",
        digest_of(source),
        digest_of(target),
        properties,
        TIMESTAMP,
        TIMESTAMP,
    )


PIN = PinStatus(
    name="audit", timestamp="1800000000000.00001", age_s=9, ends_at="2027-01-16T08:00:00.000Z"
)
BACKUP_JOB = BackupJobStatus(
    id="5f0c9a1e",
    target="/var/backups",
    every_s=60,
    full_every_s=None,
    share=0.2,
    next_at=None,
    upto=PIN.timestamp,
    age_s=9,
    doubt=None,
    backups=[
        BackupStatus(
            number=1,
            state="done",
            kind="full",
            after=None,
            upto=PIN.timestamp,
            asked_at="2027-01-15T08:00:00.000Z",
            ended_at="2027-01-15T08:00:01.000Z",
            partitions_done=64,
            partition_count=64,
            rows=1_000,
            bytes=90_000,
            detail=None,
        )
    ],
)


class FakeSubscription:
    """Gives the events of a list, then what is put into its queue; an exception there is raised."""

    def __init__(self) -> None:
        self.queue: asyncio.Queue[Event | Exception | None] = asyncio.Queue()
        self.closed = False

    async def __aiter__(self) -> AsyncIterator[Event]:
        while (event := await self.queue.get()) is not None:
            if isinstance(event, Exception):
                raise event
            yield event

    def close(self) -> None:
        self.closed = True


class FakeTransaction:
    id = "neo4j-transaction-1"
    is_open = True

    def __init__(self, database: FakeDatabase) -> None:
        self._database = database

    async def run(self, statement: Statement) -> CypherResult:
        return await self._database.execute_cypher(statement)

    async def commit(self) -> int:
        return (await self.run(await self._database.prepare_cypher("commit"))).timestamp

    def rollback(self) -> None:
        self._database.calls.append(("rollback", {}))


class FakeDatabase:
    """``entities`` are what Get finds, and ``rows`` all else.

    ``failure`` is raised by every call that is recorded in ``calls``. ``failing`` fails operations
    of a batch or transaction by their index, and ``cut_off`` makes ``identify`` unavailable.
    """

    node_id = "node1"

    def __init__(self, limits: LimitConfig | None = None) -> None:
        self.config = ClusterConfig(limits=limits or LimitConfig())
        self.forwarding = Forwarding()
        self.memory = MemoryBudget(2 << 30)
        self.calls: list[tuple[Any, dict[str, Any]]] = []
        self.failure: BaseException | None = None
        self.failing: dict[int, KotobaError] = {}
        self.entities: dict[bytes, Vertex | Edge] = {}
        self.rows: list[Row] = []
        self.cursor: str | None = None
        self.blocks: dict[bytes, bytes] = {}
        self.blocks_here: dict[bytes, bytes] = {}
        """Those that an eventual read finds."""
        self.rows_max: int | None = None
        self.wrong: list[Issue] = []
        self.health = HealthStatus(is_healthy=True, failed_nodes_count=0, reasons=[])
        self.ready = ReadyStatus(
            is_ready=True,
            joined=True,
            storage_ok=True,
            partitions_with_leader=64,
            partition_count=64,
            missing=[],
        )
        self.subscription = FakeSubscription()
        self.catalog = {"neo4j": DatabaseInfo(0, "neo4j", "online", Partitions(0, 64), 0)}
        self.api_keys: dict[bytes, ApiKey] = {}
        self.cut_off = False
        self.cypher_may_end = asyncio.Event()
        self.cypher_may_end.set()
        self.declared: dict[tuple[str, ...], IndexStatus] = {}
        self.listed = {name: _member(name) for name in ("node1", "node2")}
        self.removed = [_member("node3", state="removed", heard=None)]
        self.moves = RebalancingStatus(
            paused=False,
            leader_zones=[],
            moving=[
                MoveStatus(
                    partition=17,
                    sources=["node1"],
                    targets=["node2"],
                    step="copying",
                    copied_bytes=4_096,
                )
            ],
            replicas_left=12,
            seconds_left=34,
            stranded=0,
        )

    @property
    def call(self) -> tuple[Any, dict[str, Any]]:
        """The only call there was: what was asked, and how."""
        assert len(self.calls) == 1
        return self.calls[0]

    def _note(self, what: Any, **how: Any) -> None:
        self.calls.append((what, how))
        if self.failure is not None:
            raise self.failure

    # -- JSON operations and queries ---------------------------------------------------------------

    def read_promptly(self, digest: Digest, timeout_ms: int, tell: ReadCallback) -> bool:
        return False

    async def execute_operation(
        self, operation: Operation | FindingOperation, **how: Any
    ) -> OperationResult:
        self._note(operation, **how)
        return self._result(operation)

    async def execute_batch(
        self, operations: Sequence[BatchOperation | FindingOperation], **how: Any
    ) -> list[OperationResult | KotobaError]:
        self._note(list(operations), **how)
        results: list[OperationResult | KotobaError] = []
        failed: set[str] = set()
        for index, item in enumerate(operations):
            missing = sorted(failed & set(item.refs.values()))
            if missing:
                results.append(DependencyFailed("it failed", ref=missing[0]))
            else:
                results.append(self.failing.get(index) or self._result(item))
            if isinstance(results[-1], KotobaError) and item.ref is not None:
                failed.add(item.ref)
        return results

    async def execute_transaction(
        self, operations: Sequence[BatchOperation | FindingOperation], **how: Any
    ) -> TransactionResult:
        self._note(list(operations), **how)
        for index, error in sorted(self.failing.items()):
            error.extra["index"] = index
            raise error
        return TransactionResult([self._result(one) for one in operations], TIMESTAMP)

    def _result(self, asked: Operation | BatchOperation | FindingOperation) -> OperationResult:
        if isinstance(asked, FindingOperation):
            return asked.answer(
                OperationResult(digest_of("found"), digest_of("version"), 17, TIMESTAMP, False)
            )
        operation = asked.operation if isinstance(asked, BatchOperation) else asked
        if isinstance(operation, CreateNode | CreateEdge):
            return OperationResult(digest_of("new"), digest_of("version"), 17, TIMESTAMP, True)
        return OperationResult(operation.digest, digest_of("version"), 17, TIMESTAMP, False)

    async def delete_nodes(self, label: str | None = None, **how: Any) -> Cleared:
        self._note(("delete_nodes", label), **how)
        return Cleared(nodes=1_000, edges=2_413, left=19_000, cursor="19000.next")

    async def delete_edges(self, label: str | None = None, **how: Any) -> Cleared:
        self._note(("delete_edges", label), **how)
        return Cleared(nodes=0, edges=5, left=0, cursor=None)

    async def execute_query(self, query: Query | KeyedQuery, **how: Any) -> QueryResult:
        self._note(query, **how)
        rows = self.rows
        if isinstance(query, Get):
            rows = [self.entities[d] for d in query.cids if d in self.entities]
        if isinstance(query, Blocks):
            known = self.blocks if how["consistency"] == "strong" else self.blocks_here
            rows = [BlockRow(digest=d, block=known[d]) for d in query.cids if d in known]
        return QueryResult(
            rows=rows[: self.rows_max],
            truncated=self.rows_max is not None and len(rows) > self.rows_max,
            timestamp=TIMESTAMP,
            statistics=Statistics(partitions=64, cluster_nodes=3, scanned=9, elapsed_ms=1.23456),
            cursor=self.cursor,
        )

    async def explain_query(self, query: Query | KeyedQuery, **how: Any) -> Explanation:
        self._note(query, **how)
        query = query.query if isinstance(query, KeyedQuery) else query
        return explain(query, [], 64)

    # -- Cypher, search and indexes ----------------------------------------------------------------

    async def prepare_cypher(
        self, statement: str, parameters: Mapping[str, Any] | None = None, **how: Any
    ) -> Statement:
        access = {"CREATE": "write", "DROP": "schema"}.get(statement.partition(" ")[0], "read")
        needs = Requirements.of({"access", "index" if access == "schema" else access})
        program: Any = SimpleNamespace(
            access=access, reads_files=False, may_batch=False, requirements=needs
        )
        how.pop("convert", None)
        return Statement(statement, program, parameters or {}, 0, **how)

    async def execute_cypher(self, statement: Statement, **how: Any) -> CypherResult:
        """One row, of the parameters."""
        self._note(statement.text, **how)
        await self.cypher_may_end.wait()
        given, access = statement.parameters, statement.program.access
        rows = [list(given.values())]
        return CypherResult(columns=list(given), rows=rows, access=access, timestamp=TIMESTAMP)

    async def search(self, index: str, **how: Any) -> SearchResult:
        self._note(("search", index), **how)
        return SearchResult(
            hits=[], truncated=False, timestamp=TIMESTAMP, session=TIMESTAMP, consistency="strong"
        )

    def begin_cypher(self, **how: Any) -> FakeTransaction:
        self._note("begin", **how)
        return FakeTransaction(self)

    async def running_transactions(self, **how: Any) -> RunningTransactions:
        self._note("running", **how)
        return RunningTransactions([], ["node2"])

    async def terminate_transaction(self, id: str, **how: Any) -> Termination:
        self._note(("terminate", id), **how)
        return Termination(id, "shop", "terminated")

    async def statement_statistics(self, **how: Any) -> StatementStatistics:
        self._note("statements", **how)
        return StatementStatistics(
            statements=[], statement_count=0, total_ms=0.0, advice=[], unreachable=["node2"]
        )

    async def reset_statement_statistics(self, **how: Any) -> list[str]:
        self._note("reset statements", **how)
        return ["node2"]

    def bolt_addresses_of(self, database: str) -> tuple[list[str], list[str]]:
        return [], []

    def known_bolt_addresses(self) -> list[str]:
        return ["node1:7687"]

    async def ready_bolt_addresses(self) -> list[str]:
        return ["node1:7687"]

    async def declare_index(
        self, label: str, *names: str, unique: bool = False, **how: Any
    ) -> tuple[IndexStatus, bool]:
        self._note(("declare", label, *names), **how)
        is_new = (label, *names) not in self.declared
        self.declared[label, *names] = IndexStatus(
            label=label,
            property=names[0],
            state="building",
            partitions_done=3,
            population_percent=5.5,
            partition_count=64,
            unique=unique,
            properties=names if unique else (),
        )
        return self.declared[label, *names], is_new

    async def drop_index(
        self, label: str, *names: str, unique: bool = False, **how: Any
    ) -> IndexStatus:
        self._note(("drop", label, *names), **how)
        found = self.declared.get((label, *names))
        if found is None or found.unique != unique:
            raise NotFound(f"there is no index on {label}.{names[0]}")
        return self.declared.pop((label, *names))

    async def indexes(self, **how: Any) -> list[IndexStatus]:
        self._note("indexes", **how)
        return list(self.declared.values())

    # -- Keys and users ----------------------------------------------------------------------------

    def identify(self, digest: bytes | None, *, may_be_old: bool = False) -> ApiKey | None:
        if self.cut_off and not may_be_old:
            raise Unavailable("cut off")
        if not self.api_keys:
            return ANONYMOUS
        return None if digest is None else self.api_keys.get(digest)

    def authenticate_key(self, digest: bytes | None, *, may_be_old: bool = False) -> Any:
        key = self.identify(digest, may_be_old=may_be_old)
        return UNRESTRICTED if key is ANONYMOUS else key and key_principal(key)

    async def log_in(self, name: str, password: str, **how: Any) -> None:
        """It has no users."""

    def renew_login(self, principal: Any, **how: Any) -> None:
        """It has no users."""

    def impersonated(self, caller: Any, name: str) -> None:
        """It has no users."""

    def is_closed_by_user(self) -> bool:
        return False

    async def key_databases(self) -> dict[str, tuple[str, ...]]:
        return {}

    async def create_key(self, name: str, role: Role, digest: bytes, **how: Any) -> ApiKey:
        self._note(("create_key", name, role), **how)
        made = ApiKey(digest[:8].hex(), name, role, digest, TIMESTAMP, how.get("expires_at"))
        self.api_keys[digest] = made
        return made

    async def revoke_key(self, id: str) -> ApiKey:
        self._note(("revoke_key", id))
        for digest, key in self.api_keys.items():
            if key.id == id:
                return self.api_keys.pop(digest)
        raise NotFound(f"there is no API key {id}")

    async def keys(self) -> list[ApiKey]:
        self._note("keys")
        return list(self.api_keys.values())

    # -- Restores, backups and pins ----------------------------------------------------------------

    def _restore(self, asked: Any, **how: Any) -> RestoreStatus:
        self._note(asked, **how)
        return IngestJob(TIMESTAMP, "/backups", "c1", began=TIMESTAMP).status()

    async def restore(self, target: str, **how: Any) -> RestoreStatus:
        return self._restore(("restore", target), **how)

    async def restoring(self) -> RestoreStatus:
        return self._restore("restoring")

    async def insist_on_restore(self, state: str) -> RestoreStatus:
        return self._restore(("insist_on_restore", state))

    async def give_up_restore(self) -> RestoreStatus:
        return self._restore("give_up_restore")

    async def begin_load(self, initial: str) -> RestoreStatus:
        return self._restore(("begin_load", initial))

    async def load_page(self, initial: str, page: bytes) -> int:
        self._note(("load_page", initial, page))
        return 1

    async def finish_load(self, initial: str, total: int) -> RestoreStatus:
        return self._restore(("finish_load", initial, total))

    async def back_up(self, target: str, **how: Any) -> BackupJobStatus:
        self._note(("back_up", target), **how)
        return BACKUP_JOB

    async def backup_jobs(self) -> list[BackupJobStatus]:
        self._note("backup_jobs")
        return [BACKUP_JOB]

    async def stop_backup_job(self, id: str) -> BackupJobStatus:
        self._note(("stop_backup_job", id))
        return BACKUP_JOB

    async def pins(self) -> list[PinStatus]:
        self._note("pins")
        return [PIN]

    async def put_pin(self, name: str, timestamp: int | None = None, **how: Any) -> PinStatus:
        self._note(("put_pin", name, timestamp), **how)
        return PIN

    async def remove_pin(self, name: str) -> PinStatus:
        self._note(("remove_pin", name))
        return PIN

    async def archive_page(self, partition: int, **how: Any) -> ArchivePage:
        self._note(("archive_page", partition), **how)
        return ArchivePage(b"a page", "c1", TIMESTAMP, TIMESTAMP, b"E1")

    # -- Standby -----------------------------------------------------------------------------------

    def _follow(self, asked: Any, **how: Any) -> FollowStatus:
        self._note(asked, **how)
        return FollowStatus(
            state="copying",
            cluster="c2",
            source="https://db1.example.com:8080",
            applied=None,
            lag_ms=None,
            source_seen=None,
            rows_copied=0,
            fenced_at=None,
            unplanned=False,
            switch_refused=None,
            problem=None,
        )

    async def follow(self, source: str) -> FollowStatus:
        return self._follow(("follow", source))

    async def following(self) -> FollowStatus:
        return self._follow("following")

    async def switch(self) -> FollowStatus:
        return self._follow("switch")

    async def promote(self) -> FollowStatus:
        return self._follow("promote")

    async def stop_following(self, *, empty: bool = False) -> FollowStatus:
        return self._follow("stop_following", empty=empty)

    async def answer_follower(self, question: bytes) -> bytes:
        self._note(("answer_follower", question))
        return b"an answer"

    # -- Members -----------------------------------------------------------------------------------

    def bolt_address(self) -> str | None:
        return "0.0.0.0:7687"

    def addresses(self) -> list[str]:
        return [member.address for member in self.listed.values()]

    async def members(self, *, removed: bool = False) -> MembersStatus:
        self._note("members", removed=removed)
        members = [*self.listed.values(), *(self.removed if removed else ())]
        return MembersStatus(version=7, members=members)

    def _change(self, node_id: str, **changes: Any) -> ListedMember:
        if node_id not in self.listed:
            raise NotFound(f"there is no node {node_id}")
        self.listed[node_id] = msgspec.structs.replace(self.listed[node_id], **changes)
        return self.listed[node_id]

    async def remove_member(self, node_id: str, *, force: bool = False) -> ListedMember:
        self._note(("remove_member", node_id), force=force)
        return self._change(node_id, state="lost" if force else "draining")

    async def keep_member(self, node_id: str) -> ListedMember:
        self._note(("keep_member", node_id))
        return self._change(node_id, state="active")

    async def change_member(self, node_id: str, **how: Any) -> ListedMember:
        self._note(("change_member", node_id), **how)
        return self._change(node_id, **{name: new for name, new in how.items() if new is not None})

    async def rebalancing(self) -> RebalancingStatus:
        self._note("rebalancing")
        return self.moves

    async def change_rebalancing(self, **how: Any) -> RebalancingStatus:
        self._note("change_rebalancing", **how)
        known = {name: new for name, new in how.items() if new is not None}
        self.moves = msgspec.structs.replace(self.moves, **known)
        return self.moves

    async def get_distribution_stats(self) -> DistributionStats:
        self._note("distribution")
        loads = [
            NodeLoad(node_id=one.node_id, virtual_nodes=100, replicas=one.replicas, leads=one.leads)
            for one in self.listed.values()
        ]
        return DistributionStats(nodes=loads, variance=0.25, leads_variance=1.556)

    async def get_status(self) -> ClusterStatus:
        self._note("status")
        return ClusterStatus(
            cluster_id="c1",
            node_id="node1",
            version="0.1.0",
            leader="node1",
            term=3,
            membership=MembershipStatus(
                total_nodes=1,
                active_nodes=1,
                suspected_nodes=0,
                failed_nodes=0,
                has_quorum=True,
                health_score=1.0,
                nodes=[
                    MemberStatus(
                        node_id="node1",
                        address="127.0.0.1:8080",
                        state="active",
                        leads=21,
                        replicas=64,
                    )
                ],
            ),
            partitions=PartitionsStatus(
                partition_count=64,
                replication_factor=3,
                without_leader=0,
                under_replicated=0,
                moving=0,
                variance=0.2,
            ),
            replication=ReplicationStatus(
                is_healthy=True,
                replication_lag_ms={"node2": 3.1},
                total_queued_operations=0,
                operations_processed=10452,
                operations_failed=2,
            ),
            storage=StorageStatus(state="ok", disk_bytes=123, disk_free_bytes=456),
        )

    # -- Databases ---------------------------------------------------------------------------------

    async def databases(self) -> list[DatabaseInfo]:
        return list(self.catalog.values())

    def aliases_of(self, database: str) -> list[str]:
        return []

    def may_be_alias(self, name: str) -> bool:
        return False

    async def resolve_alias(self, name: str) -> str:
        return name

    resolve_for_session = resolve_alias

    async def resolve_use(self, statement: Any, resolve: Any) -> Any:
        return statement

    async def find_database(self, name: str) -> DatabaseInfo:
        if name.lower() not in self.catalog:
            raise not_found(name)
        return self.catalog[name.lower()]

    async def create_database(self, name: str, partition_count: int = 1) -> DatabaseInfo:
        info = DatabaseInfo(len(self.catalog), name, "online", Partitions(64, partition_count), 1)
        return self.catalog.setdefault(name, info)

    async def clone_database(self, source: str, name: str, **how: Any) -> RestoreStatus:
        return self._restore(("clone_database", source, name), **how)

    async def drop_database(self, name: str) -> DatabaseInfo:
        return self.catalog.pop((await self.find_database(name)).name)

    def database(self, name: str, *, through_alias: bool = False) -> Self:
        return self

    def seen_by(self, principal: Principal) -> Self:
        return self

    # -- Health, partitions and events -------------------------------------------------------------

    async def check_health(self) -> HealthStatus:
        self._note("health")
        return self.health

    async def issues(self) -> list[Issue]:
        self._note("issues")
        return self.wrong

    async def readiness(self) -> ReadyStatus:
        self._note("ready")
        return self.ready

    def has_substitute(self) -> bool:
        return False

    async def caught_up(self) -> ReadyStatus:
        self._note("caught_up")
        return self.ready

    async def usage(self) -> ClusterUsage:
        self._note("usage")
        server = ServerUsage(
            member_id="node2",
            node_id="node2",
            version="0.9.0",
            disk_state="nearly_full",
            disk_bytes=1 << 30,
            disk_free_bytes=1 << 20,
            disk_capacity_bytes=1 << 31,
            uptime_s=60.0,
            cpu_s=None,
            memory_bytes=None,
            memory_budget_bytes=None,
            statements=0,
            statement_errors=0,
            statement_durations=[],
        )
        return ClusterUsage(servers=[server], unreachable=["node3"])

    async def measure(self) -> ServerMetrics:
        self._note("measures")
        syncs = Durations()
        syncs.add(0.003)
        return ServerMetrics(
            backups=[BACKUP_JOB],
            tasks=[TaskStatus("backups", 2, "KeyError", is_failing=True, is_fatal=False)],
            syncs=syncs,
            flushes=Durations(),
            delays=Durations(),
            failures={"conflict": 2},
            leader_changes=65,
            peers_connected=1,
            replicas_diverged=0,
            clock_ahead_ms=-12,
            subscribers=3,
            subscribers_dropped=1,
            cache_hits=90,
            refusals=[("query_log", False)],
            cache_misses=10,
            cache_bytes=7_000,
            memory=self.memory.metrics(),
            columns=ColumnCacheMetrics(
                size_bytes=9_000,
                hits=40,
                misses=3,
                builds=2,
                reopenings=1,
                read_bytes=70_000,
                property_bytes=5_000,
                sharded=1,
                gathered_rows=11,
                gathered_bytes=120,
                fragment_rows=13,
                fragment_bytes=140,
            ),
        )

    async def partitions(self) -> list[PartitionStatus]:
        self._note("partitions")
        return [_partition(0), _partition(1)]

    async def partition(self, partition: int) -> PartitionStatus:
        self._note(partition)
        if partition >= self.config.partition_count:
            raise NotFound(f"there is no partition {partition}")
        return _partition(partition)

    async def transfer_leadership(self, partition: int, node_id: str) -> PartitionStatus:
        self._note(partition, node_id=node_id)
        if partition >= self.config.partition_count:
            raise NotFound(f"there is no partition {partition}")
        return msgspec.structs.replace(_partition(partition), leader=node_id)

    async def partition_of(self, digest: bytes) -> PartitionStatus:
        self._note(digest)
        return _partition(5)

    def subscribe_events(
        self, types: Collection[str] | None = None, **how: Any
    ) -> FakeSubscription:
        self._note(types, **how)
        return self.subscription


def _member(name: str, **more: Any) -> ListedMember:
    known = {"state": "active", "heard": "active", **more}
    return ListedMember(
        member_id=name,
        node_id=name,
        address=f"{name}:8080",
        silent_s=0,
        role="voter",
        zone=None,
        leads=21,
        replicas=64,
        **known,
    )


def _partition(number: int) -> PartitionStatus:
    return PartitionStatus(
        partition=number,
        leader="node1",
        term=2,
        commit_index=10,
        applied_index=9,
        replicas=[ReplicaStatus(node_id="node1", replica_id=4, role="voter", match_index=10)],
        preferred=["node1"],
    )
