"""Database interface of the gateway, implemented by ``KotobaCluster`` and by a fake in tests."""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Literal, Protocol, Self

from cluster_core.catalog.access.api_keys import ApiKey, Role
from cluster_core.catalog.databases import DatabaseInfo
from cluster_core.common.config import ClusterConfig
from cluster_core.common.reports.activity import ClientInfo, RunningTransactions, Termination
from cluster_core.common.reports.metrics import ServerMetrics
from cluster_core.common.reports.statement_statistics import StatementStatistics
from cluster_core.common.reports.status import (
    BackupJobStatus,
    ClusterStatus,
    FollowStatus,
    HealthStatus,
    IndexStatus,
    ListedMember,
    MembersStatus,
    Obstacle,
    PartitionStatus,
    PinStatus,
    ReadyStatus,
    RebalancingStatus,
    RestoreStatus,
)
from cluster_core.common.reports.usage import ClusterUsage
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.security.principals import Principal
from cluster_core.common.types import (
    Consistency,
    Digest,
    IsolationLevel,
    NodeId,
    NodeName,
    Timestamp,
)
from cluster_core.coordinator.read.point_reads import ReadCallback
from cluster_core.coordinator.statements.execution.delete_all import Cleared
from cluster_core.errors import KotobaError
from cluster_core.graph.evaluation.keyed_operations import FindingOperation
from cluster_core.graph.model.events import Event
from cluster_core.graph.requests.operations import (
    BatchOperation,
    Operation,
    OperationResult,
    TransactionResult,
)
from cluster_core.jobs.archive.record_pages import RecordKind
from cluster_core.jobs.backup.backups import ArchivePage
from cluster_core.query.by_key import KeyedQuery
from cluster_core.scan.access_path import Explanation
from cluster_core.scan.plan import Query
from cluster_core.scan.results import QueryResult, SearchResult
from cluster_core.server.diagnostics import Issue
from cluster_core.server.forwarding import Forwarding
from cluster_core.topology.placement.distribution import DistributionStats

if TYPE_CHECKING:
    from cluster_core.cypher.statements import CypherResult, CypherTransaction, Statement, Streaming
    from cluster_core.cypher.values import Datum

__all__ = ["CypherDatabase", "Database", "EventSubscription", "Graph", "WriteConsistency"]

WriteConsistency = Literal["strong", "eventual"]


class EventSubscription(Protocol):
    """An ordered stream of events. Raises ``SlowReader`` once events have been dropped."""

    def __aiter__(self) -> AsyncIterator[Event]: ...
    def close(self) -> None: ...


class CypherDatabase(Protocol):
    """Runs the statements of a session on one database."""

    async def prepare_cypher(
        self,
        statement: str,
        parameters: Mapping[str, Datum] | None = None,
        *,
        integer_ids: bool = False,
        convert: bool = True,
    ) -> Statement:
        """Prepare a statement, which tells the access that it needs, without running it."""
        ...

    async def execute_cypher(
        self,
        statement: str | Statement,
        parameters: Mapping[str, Datum] | None = None,
        *,
        consistency: Consistency = "strong",
        as_of: Timestamp | None = None,
        session: Timestamp | None = None,
        max_staleness_ms: int | None = None,
        idempotency_key: str | None = None,
        principal: str = "",
        timeout_ms: int | None = None,
        integer_ids: bool = False,
        stream: Streaming = False,
        client: ClientInfo | None = None,
    ) -> CypherResult: ...

    def begin_cypher(
        self,
        *,
        read_only: bool = False,
        consistency: Consistency = "strong",
        session: Timestamp | None = None,
        max_staleness_ms: int | None = None,
        timeout_ms: int | None = None,
        eager_constraints: bool = False,
        integer_ids: bool = False,
        stream: Streaming = False,
        client: ClientInfo | None = None,
        isolation: IsolationLevel | None = None,
        as_of: Timestamp | None = None,
    ) -> CypherTransaction: ...


class Graph(CypherDatabase, Protocol):
    """One database, as one server serves it. Every method may raise a KotobaError."""

    @property
    def config(self) -> ClusterConfig: ...
    def read_promptly(self, digest: Digest, timeout_ms: int, tell: ReadCallback) -> bool: ...

    async def execute_operation(
        self,
        operation: Operation | FindingOperation,
        *,
        consistency: WriteConsistency = "strong",
        idempotency_key: str | None = None,
        principal: str = "",
        nonce: bytes | None = None,
        forward: bool = True,
        timeout_ms: int | None = None,
    ) -> OperationResult:
        """With ``forward=False``, raises NotLeader with ``leader`` and, for a create, ``nonce``."""
        ...

    async def execute_batch(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        *,
        consistency: WriteConsistency = "strong",
        idempotency_key: str | None = None,
        principal: str = "",
        timeout_ms: int | None = None,
    ) -> list[OperationResult | KotobaError]: ...

    async def execute_transaction(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        *,
        idempotency_key: str | None = None,
        principal: str = "",
        timeout_ms: int | None = None,
    ) -> TransactionResult:
        """Raises the error of the first operation that failed, with its ``index``."""
        ...

    async def delete_nodes(
        self,
        label: str | None = None,
        *,
        cursor: str | None = None,
        limit: int = 1_000,
        timeout_ms: int | None = None,
    ) -> Cleared:
        """Delete one batch. Pass the returned ``cursor`` to the next call."""
        ...

    async def delete_edges(
        self,
        label: str | None = None,
        *,
        cursor: str | None = None,
        limit: int = 1_000,
        timeout_ms: int | None = None,
    ) -> Cleared: ...

    async def execute_query(
        self,
        query: Query | KeyedQuery,
        *,
        consistency: Consistency = "strong",
        as_of: Timestamp | None = None,
        session: Timestamp | None = None,
        max_staleness_ms: int | None = None,
        timeout_ms: int | None = None,
    ) -> QueryResult: ...

    async def explain_query(
        self, query: Query | KeyedQuery, *, as_of: Timestamp | None = None
    ) -> Explanation: ...

    async def search(
        self,
        index: str,
        *,
        text: str | None = None,
        query: str | None = None,
        vector: Sequence[float] | None = None,
        limit: int = 10,
        filter: str | None = None,
        parameters: Mapping[str, Datum] | None = None,
        include_vectors: bool = True,
        consistency: Consistency = "strong",
        as_of: Timestamp | None = None,
        session: Timestamp | None = None,
        max_staleness_ms: int | None = None,
        timeout_ms: int | None = None,
        client: ClientInfo | None = None,
    ) -> SearchResult: ...

    async def running_transactions(
        self, *, client: ClientInfo | None = None
    ) -> RunningTransactions: ...

    async def terminate_transaction(
        self, id: str, *, client: ClientInfo | None = None
    ) -> Termination: ...

    async def statement_statistics(
        self, *, limit: int | None = None, client: ClientInfo | None = None
    ) -> StatementStatistics: ...

    async def reset_statement_statistics(
        self, *, client: ClientInfo | None = None
    ) -> list[str]: ...

    async def declare_index(
        self, label: str, *names: str, unique: bool = False, timeout_ms: int | None = None
    ) -> tuple[IndexStatus, bool]:
        """Return the index, and True if it is new."""
        ...

    async def drop_index(
        self, label: str, *names: str, unique: bool = False, timeout_ms: int | None = None
    ) -> IndexStatus: ...
    async def indexes(self, *, timeout_ms: int | None = None) -> list[IndexStatus]: ...

    async def restore(
        self,
        target: str,
        *,
        cluster: str | None = None,
        as_of: Timestamp | None = None,
        with_keys: bool = False,
        without_keys: bool = False,
        forget_keys: bool = False,
        source_database: str | None = None,
        partition_count: int | None = None,
    ) -> RestoreStatus: ...
    async def restoring(self) -> RestoreStatus: ...
    async def insist_on_restore(self, state: Obstacle) -> RestoreStatus: ...
    async def give_up_restore(self) -> RestoreStatus: ...
    async def begin_load(self, initial: str) -> RestoreStatus: ...
    async def load_page(self, initial: str, page: bytes) -> int: ...
    async def finish_load(self, initial: str, total: int) -> RestoreStatus: ...

    async def archive_page(
        self,
        partition: int,
        *,
        after: Timestamp | None = None,
        upto: Timestamp | None = None,
        cursor: bytes = b"",
        records: RecordKind | None = None,
    ) -> ArchivePage: ...

    async def get_distribution_stats(self) -> DistributionStats: ...
    async def get_status(self) -> ClusterStatus: ...
    async def check_health(self) -> HealthStatus: ...
    async def issues(self) -> list[Issue]: ...
    async def partitions(self) -> list[PartitionStatus]: ...
    async def partition(self, partition: int) -> PartitionStatus: ...
    async def transfer_leadership(self, partition: int, node_id: NodeId) -> PartitionStatus: ...
    async def partition_of(self, digest: Digest) -> PartitionStatus: ...

    def subscribe_events(
        self,
        types: Collection[str] | None = None,
        *,
        labels: Collection[str] | None = None,
        partitions: Collection[int] | None = None,
        changes: bool = True,
        entities: bool = False,
        since: Timestamp | None = None,
        partition_count: int | None = None,
    ) -> EventSubscription: ...

    def seen_by(self, principal: Principal) -> Self:
        """Return this object with reports that omit what ``principal`` may not see."""
        ...


class Database(Graph, Protocol):
    """One server of the cluster, which as a :class:`Graph` is the database ``neo4j``."""

    @property
    def node_id(self) -> NodeId: ...
    @property
    def memory(self) -> MemoryBudget: ...
    @property
    def forwarding(self) -> Forwarding: ...

    def authenticate_key(
        self, digest: Digest | None, *, may_be_old: bool = False
    ) -> Principal | None:
        """Look up an API key by its SHA-256, which is None for a request without a key.

        While the cluster is open, every request gets the unrestricted principal.
        """
        ...

    async def log_in(
        self, name: str, password: str, *, host: str = "", may_be_old: bool = False
    ) -> Principal | None: ...
    def renew_login(
        self, principal: Principal, *, may_be_old: bool = False
    ) -> Principal | None: ...
    def impersonated(self, caller: Principal, name: str) -> Principal | None: ...
    def is_closed_by_user(self) -> bool: ...

    async def create_key(
        self,
        name: str,
        role: Role,
        digest: Digest,
        *,
        expires_at: Timestamp | None = None,
        databases: Sequence[str] | None = None,
    ) -> ApiKey: ...
    async def revoke_key(self, id: str) -> ApiKey: ...
    async def keys(self) -> Sequence[ApiKey]: ...
    async def key_databases(self) -> dict[str, tuple[str, ...]]: ...

    async def follow(self, source: str) -> FollowStatus: ...
    async def following(self) -> FollowStatus: ...
    async def switch(self) -> FollowStatus: ...
    async def promote(self) -> FollowStatus: ...
    async def stop_following(self, *, empty: bool = False) -> FollowStatus: ...
    async def answer_follower(self, question: bytes) -> bytes: ...

    def addresses(self) -> Collection[str]:
        """Return the members' HTTP addresses; empty before bootstrap."""
        ...

    def bolt_address(self) -> str | None: ...

    def bolt_addresses_of(self, database: str) -> tuple[Sequence[str], Sequence[str]]: ...

    def known_bolt_addresses(self) -> Sequence[str]: ...

    async def ready_bolt_addresses(self) -> Sequence[str]:
        """Return the Bolt addresses of the members that serve requests. Raises Unavailable."""
        ...

    async def members(self, *, removed: bool = False) -> MembersStatus: ...
    async def remove_member(self, node_id: NodeName, *, force: bool = False) -> ListedMember: ...
    async def keep_member(self, node_id: NodeName) -> ListedMember: ...
    async def change_member(
        self,
        node_id: NodeName,
        *,
        zone: str | None = None,
        role: Literal["voter", "witness"] | None = None,
        virtual_nodes: int | None = None,
        given_up: bool | None = None,
    ) -> ListedMember:
        """None leaves a field unchanged. An empty zone removes the zone."""
        ...

    async def rebalancing(self) -> RebalancingStatus: ...
    async def change_rebalancing(
        self, *, paused: bool | None = None, leader_zones: Sequence[str] | None = None
    ) -> RebalancingStatus: ...

    async def back_up(
        self,
        target: str,
        *,
        full: bool = False,
        after: Timestamp | None = None,
        every_s: int | None = None,
        full_every_s: int | None = None,
        share: float | None = None,
        databases: Sequence[str] | None = None,
    ) -> BackupJobStatus: ...
    async def backup_jobs(self) -> list[BackupJobStatus]: ...
    async def stop_backup_job(self, id: str) -> BackupJobStatus: ...
    async def pins(self) -> list[PinStatus]: ...
    async def put_pin(
        self, name: str, timestamp: Timestamp | None = None, *, lease_s: int | None = None
    ) -> PinStatus: ...
    async def remove_pin(self, name: str) -> PinStatus: ...
    async def readiness(self) -> ReadyStatus: ...
    def has_substitute(self) -> bool: ...

    async def caught_up(self) -> ReadyStatus: ...
    async def measure(self) -> ServerMetrics: ...
    async def usage(self) -> ClusterUsage: ...

    def database(self, name: str, *, through_alias: bool = False) -> Graph: ...
    def aliases_of(self, database: str) -> list[str]: ...
    def may_be_alias(self, name: str) -> bool: ...
    async def resolve_alias(self, name: str) -> str: ...
    async def resolve_for_session(self, name: str) -> str: ...
    async def resolve_use(
        self, statement: Statement, resolve: Callable[[str], Awaitable[str]]
    ) -> Statement: ...
    async def find_database(self, name: str) -> DatabaseInfo: ...
    async def databases(self) -> list[DatabaseInfo]: ...
    async def create_database(self, name: str, partition_count: int = 1) -> DatabaseInfo: ...
    async def clone_database(
        self,
        source: str,
        name: str,
        *,
        as_of: Timestamp | None = None,
        partition_count: int | None = None,
    ) -> RestoreStatus: ...
    async def drop_database(self, name: str) -> DatabaseInfo: ...
