"""One request to Neo4j's HTTP APIs: runs its statements, and writes their results.

Access, limits and open transactions are those of ``/v1/cypher``. As over Bolt, ``id()`` is an
integer. The response is sent whole, so its status is always final.
"""

from collections.abc import AsyncGenerator, Awaitable, Iterator, Mapping
from contextlib import aclosing, contextmanager
from typing import TYPE_CHECKING, Final, cast

from msgspec.structs import replace
from starlette.requests import Request

from cluster_core.common.reports.activity import transaction_id
from cluster_core.cypher.errors import RUNTIME, CypherError
from cluster_core.cypher.values import Datum, Node
from cluster_core.errors import KotobaError, NotFound, ResultLost, Terminated, TooLarge
from kotoba_server.gateway.data_handlers import DataHandlers
from kotoba_server.gateway.neo4j.bookmarks import bookmark_of, session_in
from kotoba_server.gateway.neo4j.errors import TransactionNotFound, error_json
from kotoba_server.gateway.neo4j.results import Format, Output
from kotoba_server.gateway.parsing.bodies import OPERATIONS_PER_SLICE, Bodies
from kotoba_server.gateway.parsing.requests import while_connected
from kotoba_server.gateway.problems import Draining, Forbidden, invalid
from kotoba_server.gateway.schemas.neo4j import Neo4jNotificationsFilter
from kotoba_server.gateway.transaction_options import (
    NotificationFilter,
    TransactionOptions,
    moment_in,
)

if TYPE_CHECKING:
    from cluster_core.cypher.notifications import Notification
    from cluster_core.cypher.statements import CypherResult, Statement

__all__ = ["Exchange"]

_NODES: Final = "MATCH (n) WHERE elementId(n) IN $ids RETURN n"
_STATEMENT_WORK: Final = OPERATIONS_PER_SLICE // 8
"""A statement may finish without yielding, and a request may have thousands."""


class Exchange:
    """Statements commit by themselves, unless they run within :meth:`transaction`."""

    def __init__(self, request: Request) -> None:
        self._receive, state = request.receive, request.app.state
        self._handlers: DataHandlers = state.handlers
        self.executor: Final = self._handlers.executor(request.scope)
        self.caller: Final = self.executor.caller
        self.bodies: Final[Bodies] = state.bodies
        bytes_max = state.database.config.limits.cypher_response_bytes_max
        self.out: Final = Output(bytearray(), self.bodies.time_slice(), bytes_max)
        self.notifications: Final[list[Notification]] = []
        self.has_failed_reading = False
        """True if the output ends with the columns of a read that failed as it ran."""
        self._is_draining = self._handlers.is_draining  # an upload that began earlier may finish
        self._statement_database = self.caller.database

    @property
    def bookmarks(self) -> list[str]:
        session = self.executor.options.session
        return [] if session is None else [bookmark_of(session)]

    def error_json(self, error: KotobaError) -> dict[str, str]:
        is_own = self.executor.reports_client_timeout
        return error_json(error, commits=self.executor.may_have_committed, client_timeout=is_own)

    def impersonate(self, name: str) -> None:
        """Execute as the user ``name``. A later request of a transaction may only repeat it."""
        if self.executor.transaction is None:
            self.executor.impersonate(name)
        elif not self.caller.impersonated or name != self.caller.impersonated.name:
            with self._handlers.access.audit.noting_refusals(self.caller, name):
                raise Forbidden("Only the first request of a transaction chooses impersonatedUser")

    def filter_notifications(self, wanted: Neo4jNotificationsFilter) -> None:
        """Set the filter of this request, and of a transaction that it has yet to begin."""
        levels = wanted.minimum_severity_level, wanted.disabled_categories
        notifications = NotificationFilter().overridden(*levels)
        self.executor.options = replace(self.executor.options, notifications=notifications)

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
        options = TransactionOptions(
            read_only=mode == "read",
            write_advice="ask for WRITE",
            session=session_in(bookmarks) if bookmarks else None,
            timeout_ms=timeout_ms or None,
            metadata=metadata or {},
        )
        await self.executor.configure(options, must_exist=True)

    def require_same_moment(self, metadata: Mapping[str, Datum]) -> None:
        """Refuse metadata that has no effect, if it names another time than that of the reads."""
        if moment_in(metadata) not in (None, self.executor.options.as_of):
            why = "chooses a time only in the first request of a transaction of the Query API"
            raise invalid("txMetadata", why)

    def begin(self, *, is_implicit: bool = False) -> str:
        """Begin a transaction, and return its number."""
        self.executor.options.is_implicit = is_implicit
        return self._handlers.begin(self.executor).rpartition("-")[2]

    def expires_at(self, number: str) -> float:
        return self._handlers.transactions.expires_at(transaction_id(self.caller.database, number))

    @contextmanager
    def transaction(self, number: str) -> Iterator[None]:
        """Any error rolls it back."""
        self.executor.check_access()
        full_id, is_found = transaction_id(self.caller.given_database, number), False
        try:
            with self._handlers.transactions.using(full_id, self.executor) as transaction:
                if not (is_found := transaction.handle.is_open):
                    detail = f"The transaction is not open: {transaction.handle.end_error().detail}"
                    raise NotFound(detail)
                yield
        except NotFound as error:
            if is_found:
                raise
            raise TransactionNotFound(error.detail) from None

    def rollback(self, number: str) -> None:
        with self.transaction(number):
            self.executor.rollback()

    async def write(self, text: str, parameters: dict[str, Datum], form: Format) -> None:
        """Run a statement, and append its result to the output."""
        body, begin = self.out.body, len(self.out.body)
        statement = await self.executor.prepare(text, parameters)
        self._statement_database = statement.requirements.use or self.caller.database
        has_committed = False
        try:
            first = await self._run(statement)
            has_committed = self.executor.may_have_committed
            result = await self._write_rows(first, form)
        except BaseException as error:
            del body[begin:]
            if has_committed and isinstance(error, KotobaError):
                kind = TooLarge if isinstance(error, TooLarge) else Terminated
                raise kind(ResultLost.PREAMBLE + error.detail) from error
            is_read = statement.required_access == "read" and statement.program.columns
            if is_read and isinstance(error, CypherError) and error.phase == RUNTIME:
                body += form.head(statement.program.columns) + form.tail(None)
                self.has_failed_reading = True
            raise
        if result.notifications:
            kept = self.executor.options.notifications.select(result.notifications)
            result = replace(result, notifications=kept)
        body += form.tail(result)
        self.notifications.extend(result.notifications)
        self.executor.may_have_committed = False
        await self.out.time_slice.spend(_STATEMENT_WORK)

    async def find_nodes(self, cids: list[str]) -> list[Node]:
        text = f"USE `{self._statement_database}` {_NODES}"
        statement = await self.executor.prepare(text, {"ids": cids}, is_logged=False)
        commits, rows = self.executor.may_have_committed, list[list[Datum]]()
        async for part in self._parts(await self._run(statement)):
            rows += part.rows
        self.executor.may_have_committed = commits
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

    async def _parts(self, part: CypherResult) -> AsyncGenerator[CypherResult]:
        try:
            yield part
            while part.rest is not None:
                self.executor.check_access()
                later = await while_connected(self._receive, part.rest.next())
                part = replace(later, notifications=later.notifications_after(part.notifications))
                yield part
        finally:
            if part.rest is not None:
                part.rest.close()

    def _run(self, statement: Statement) -> Awaitable[CypherResult]:
        return while_connected(self._receive, self.executor.run(statement), self.executor.interrupt)
