"""One request to Neo4j's HTTP APIs: runs its statements, and writes their results.

Access, limits and open transactions are those of ``/v1/cypher``. As over Bolt, ``id()`` is an
integer, and no result is truncated. The response is sent whole, so its status is always final.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, contextmanager
from typing import TYPE_CHECKING, Final, cast

from msgspec.structs import replace
from starlette.requests import Request

from cluster_core.common.reports.activity import SYSTEM_DATABASE, transaction_id
from cluster_core.common.types import IsolationLevel, Timestamp
from cluster_core.coordinator.statements.activity.registry import abridged_map
from cluster_core.cypher.errors import RUNTIME, CypherError
from cluster_core.cypher.values import Datum, Node
from cluster_core.errors import InvalidRequest, KotobaError, NotFound, Terminated, TooLarge
from kotoba_server.gateway.access import client_of, database_of, executor_of, note_write
from kotoba_server.gateway.access.roles import ACCESS, authorize
from kotoba_server.gateway.data_handlers import DataHandlers
from kotoba_server.gateway.databases import served_by
from kotoba_server.gateway.neo4j.bookmarks import bookmark_of, session_in
from kotoba_server.gateway.neo4j.errors import (
    TransactionNotFound,
    WriteInReadMode,
    error_json,
    reports_client_timeout,
)
from kotoba_server.gateway.neo4j.results import Format, Output
from kotoba_server.gateway.parsing.bodies import OPERATIONS_PER_SLICE, Bodies
from kotoba_server.gateway.parsing.requests import while_connected
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import Draining, Forbidden, invalid
from kotoba_server.gateway.schemas.neo4j import Neo4jNotificationsFilter
from kotoba_server.gateway.transaction_metadata import isolation_in

if TYPE_CHECKING:
    from cluster_core.cypher.notifications import Notification
    from cluster_core.cypher.statements import CypherResult, CypherTransaction, Statement

__all__ = ["Exchange"]

_NODES: Final = "MATCH (n) WHERE elementId(n) IN $ids RETURN n"
_STATEMENT_WORK: Final = OPERATIONS_PER_SLICE // 8
"""A statement may finish without yielding, and a request may have thousands."""


class Exchange:
    """Statements commit by themselves, unless they run within :meth:`transaction`."""

    def __init__(self, request: Request) -> None:
        self._scope, self._receive, state = request.scope, request.receive, request.app.state
        self._cluster: Database = state.database
        self._handlers: DataHandlers = state.handlers
        self._database = served_by(self._scope, self._cluster)
        self.bodies: Final[Bodies] = state.bodies
        bytes_max = self._cluster.config.limits.cypher_response_bytes_max
        self.out: Final = Output(bytearray(), self.bodies.time_slice(), bytes_max)
        self.notifications: Final[list[Notification]] = []
        self.notifications_filter: Neo4jNotificationsFilter | None = None
        self.commits = False
        """True if an error now leaves it open whether something was committed."""
        self.has_failed_reading = False
        """True if the output ends with the columns of a read that failed as it ran."""
        self._is_draining = self._handlers.is_draining  # an upload that began earlier may finish
        self._transaction: CypherTransaction | None = None
        self._is_read_only = False
        self._session: Timestamp | None = None
        self._timeout_ms: int | None = None
        self._reports_client_timeout = False
        self._isolation: IsolationLevel | None = None
        self._metadata: dict[str, Datum] = {}
        self._statement_database = database_of(self._scope)

    @property
    def bookmarks(self) -> list[str]:
        return [] if self._session is None else [bookmark_of(self._session)]

    def error_json(self, error: KotobaError) -> dict[str, str]:
        return error_json(error, commits=self.commits, client_timeout=self._reports_client_timeout)

    def impersonate(self, name: str) -> None:
        """Execute as the user ``name``. A later request of a transaction may only repeat it."""
        access = self._handlers.access
        with access.audit.noting_refusals(self._scope):
            if self._transaction is None:
                access.impersonate(self._scope, name)
            elif not client_of(self._scope).impersonator or name != executor_of(self._scope).name:
                raise Forbidden("Only the first request of a transaction chooses impersonatedUser")

    async def open(
        self,
        access_mode: str | None,
        bookmarks: list[str] | None,
        timeout_ms: int,
        metadata: dict[str, Datum] | None = None,
    ) -> None:
        """Prepare for new work. Only a client with access learns that a database is missing."""
        if self._is_draining:
            raise Draining
        if (mode := (access_mode or "write").lower()) not in ("read", "write"):
            raise invalid("accessMode", "must be READ or WRITE")
        self._is_read_only, self._session = mode == "read", session_in(bookmarks or ())
        limits = self._cluster.config.limits
        self._timeout_ms = min(timeout_ms, limits.cypher_timeout_ms_max) or None
        self._reports_client_timeout = reports_client_timeout(timeout_ms, limits)
        self._isolation = isolation_in(metadata)
        self._metadata = abridged_map(metadata or {})  # it may outlive the request's memory budget
        if "logged" in self._scope["state"]:
            self._scope["state"]["logged"].metadata = self._metadata
        name = database_of(self._scope)
        if name != SYSTEM_DATABASE and executor_of(self._scope).may("access", name):
            await self._cluster.find_database(name)

    def begin(self, *, is_implicit: bool = False) -> str:
        """Begin a transaction, and return its number."""
        if (name := database_of(self._scope)) != SYSTEM_DATABASE:
            with self._handlers.access.audit.noting_refusals(self._scope):
                authorize(executor_of(self._scope), ACCESS, name)
        mode = {
            "read_only": self._is_read_only,
            "session": self._session,
            "isolation": self._isolation,
        }
        begun = self._handlers.begin(
            self._scope, self._timeout_ms, self._metadata, integer_ids=True, stream=True, **mode
        )
        entry = self._handlers.transactions.entry(begun)
        entry.transaction.is_implicit = is_implicit
        entry.notifications_filter = self.notifications_filter
        entry.has_idle_timeout = self._timeout_ms is None
        entry.reports_client_timeout = self._reports_client_timeout
        return begun.rpartition("-")[2]

    def expires_at(self, number: str) -> float:
        return self._handlers.transactions.entry(self._id(number)).expires_at

    def _id(self, number: str) -> str:
        return transaction_id(database_of(self._scope), number)

    @contextmanager
    def transaction(self, number: str) -> Iterator[CypherTransaction]:
        """Any error rolls it back."""
        self._handlers.access.check(self._scope)
        transactions = self._handlers.transactions
        detail = "No reachable server has this transaction. It may have ended"
        try:
            with transactions.using(self._id(number), self._scope) as transaction:
                if not transaction.is_open:
                    detail = f"The transaction is not open: {transaction.end_error().detail}"
                    raise NotFound(detail)
                entry = transactions.entry(transaction.id)
                self._is_read_only = entry.is_read_only
                self._reports_client_timeout = entry.reports_client_timeout
                self.notifications_filter = entry.notifications_filter
                self._transaction = transaction
                yield transaction
        except NotFound:
            if self._transaction:
                raise
            raise TransactionNotFound(detail) from None

    def rollback(self, number: str) -> None:
        with self.transaction(number) as transaction:
            transaction.rollback()

    async def commit(self) -> None:
        assert self._transaction is not None
        self._handlers.access.check(self._scope)
        self.commits = not self._is_read_only
        if self.commits:
            note_write(self._scope)
        self._session = max(await self._transaction.commit(), self._session or 0)

    async def write(self, text: str, parameters: dict[str, Datum], form: Format) -> None:
        """Run a statement, and append its result to the output."""
        body, begin = self.out.body, len(self.out.body)
        statement = await self._database.prepare_cypher(
            text, parameters, integer_ids=True, convert=False
        )
        if "logged" in self._scope["state"]:
            statement = self._scope["state"]["logged"].watch(statement)
        has_committed = False
        try:
            first = await self._run(statement)
            has_committed = self.commits
            result = await self._write_rows(first, form)
        except BaseException as error:
            del body[begin:]
            if has_committed and isinstance(error, KotobaError) and not isinstance(error, TooLarge):
                detail = f"The statement was committed, but its result is lost: {error.detail}"
                raise Terminated(detail) from error
            is_read = statement.required_access == "read" and statement.program.columns
            if is_read and isinstance(error, CypherError) and error.phase == RUNTIME:
                body += form.head(statement.program.columns) + form.tail(None)
                self.has_failed_reading = True
            raise
        if (wanted := self.notifications_filter) is not None:
            kept = (
                note for note in result.notifications if wanted.admits(note.severity, note.category)
            )
            result = replace(result, notifications=tuple(kept))
        body += form.tail(result)
        self.notifications.extend(result.notifications)
        self.commits = False
        await self.out.time_slice.spend(_STATEMENT_WORK)

    async def find_nodes(self, cids: list[str]) -> list[Node]:
        text = f"USE `{self._statement_database}` {_NODES}"
        statement = await self._database.prepare_cypher(
            text, {"ids": cids}, integer_ids=True, convert=False
        )
        commits, rows = self.commits, list[list[Datum]]()
        async for part in self._parts(await self._run(statement)):
            rows += part.rows
        self.commits = commits
        return [cast("Node", node) for (node,) in rows]

    async def _write_rows(self, first: CypherResult, form: Format) -> CypherResult:
        """Return the last part, which has the summary."""
        self.out.body += form.head(first.columns)
        separator = b""
        async with aclosing(self._parts(first)) as parts:
            async for part in parts:
                for row in part.rows:
                    self.out.body += separator
                    await form.row(row, self.out)
                    separator = b","
        return part

    async def _parts(self, part: CypherResult) -> AsyncGenerator[CypherResult, None]:
        try:
            if part.truncated:
                raise InvalidRequest("A transaction of /v1/cypher cannot return so many rows here")
            yield part
            while part.rest is not None:
                self._handlers.access.check(self._scope)
                later = await while_connected(self._receive, part.rest.next())
                part = replace(later, notifications=later.notifications_after(part.notifications))
                yield part
        finally:
            if part.rest is not None:
                part.rest.close()

    async def _run(self, statement: Statement) -> CypherResult:
        scope, kind, needs = self._scope, statement.required_access, statement.program.requirements
        database = self._statement_database = needs.database_in(database_of(scope))
        with self._handlers.access.authorizing_statement(scope, statement, database):
            if (writes := kind in ("write", "schema")) and self._is_read_only:
                raise WriteInReadMode("Writing in read access mode not allowed: ask for WRITE")
            if self._transaction is not None:
                needs.require_transaction_on(database_of(scope), database)
                self.commits, running = kind == "schema", self._transaction.run(statement)
                if writes and self._transaction.is_implicit and statement.program.in_transactions:
                    self.commits = True
                    client = self._handlers.transactions.entry(self._transaction.id).client
                    return await while_connected(self._receive, running, client.leave)
                return await (running if self.commits else while_connected(self._receive, running))
            self.commits, client = writes, client_of(scope)
            client.wants_notifications, client.metadata = True, self._metadata
            running = self._database.execute_cypher(
                statement,
                session=self._session,
                timeout_ms=self._timeout_ms,
                stream=True,
                client=client,
            )
            result = await while_connected(self._receive, running, client.leave if writes else None)
        self._session = max(result.session, self._session or 0)
        return result
