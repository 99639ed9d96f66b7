"""A fake database for gateway tests that records its requests."""

import asyncio
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from types import SimpleNamespace
from typing import Any, Self

from cluster_core.catalog.access.api_keys import ANONYMOUS, ApiKey, Role
from cluster_core.catalog.access.principals import UNRESTRICTED, key_principal
from cluster_core.catalog.databases import DatabaseInfo, not_found
from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.reports.activity import RunningTransactions, Termination
from cluster_core.common.reports.statement_statistics import StatementStatistics
from cluster_core.common.reports.status import (
    IndexStatus,
    RestoreStatus,
)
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
from cluster_core.query.by_key import KeyedQuery
from cluster_core.scan.access_path import Explanation, explain
from cluster_core.scan.plan import Blocks, Get, Query
from cluster_core.scan.results import BlockRow, QueryResult, Row, SearchResult, Statistics
from tests.app.fake_cluster import FakeCluster
from tests.app.sample_graph import TIMESTAMP, digest_of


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


class FakeDatabase(FakeCluster):
    """``entities`` are what Get finds, and ``rows`` all else.

    ``failing`` fails operations of a batch or transaction by their index, and ``cut_off`` makes
    ``identify`` unavailable.
    """

    def __init__(self, limits: LimitConfig | None = None) -> None:
        super().__init__(limits)
        self.failing: dict[int, KotobaError] = {}
        self.entities: dict[bytes, Vertex | Edge] = {}
        self.rows: list[Row] = []
        self.cursor: str | None = None
        self.blocks: dict[bytes, bytes] = {}
        self.blocks_here: dict[bytes, bytes] = {}
        """Those that an eventual read finds."""
        self.rows_max: int | None = None
        self.subscription = FakeSubscription()
        self.catalog = {"neo4j": DatabaseInfo(0, "neo4j", "online", Partitions(0, 64), 0)}
        self.api_keys: dict[bytes, ApiKey] = {}
        self.cut_off = False
        self.cypher_may_end = asyncio.Event()
        self.cypher_may_end.set()
        self.declared: dict[tuple[str, ...], IndexStatus] = {}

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
        needs = Requirements.of({"access", "create_index" if access == "schema" else access})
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

    # -- Events ------------------------------------------------------------------------------------

    def subscribe_events(
        self, types: Collection[str] | None = None, **how: Any
    ) -> FakeSubscription:
        self._note(types, **how)
        return self.subscription
