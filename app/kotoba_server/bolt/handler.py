"""Bolt request handler: executes one client's messages in order against the database.

Authorization is shared with HTTP (:mod:`kotoba_server.gateway.access`) and repeated for each
message, so after a revocation a client can neither send requests nor commit an open transaction.
"""

from __future__ import annotations

from asyncio import CancelledError
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from secrets import randbits
from time import perf_counter
from typing import TYPE_CHECKING, Any, Final

from cluster_core.common.reports.activity import DATABASE, SYSTEM_DATABASE, ClientInfo
from cluster_core.common.resources.memory import preempted
from cluster_core.common.resources.tenants import OWNER, Owner, Tenant
from cluster_core.common.scheduling.cancellation import CancelScope
from cluster_core.cypher.errors import RUNTIME, CypherError
from cluster_core.errors import KotobaError, Refusing, Terminated, Unavailable
from kotoba_server.bolt import messages
from kotoba_server.bolt.consistency import METADATA_KEY, TransactionMode, mode_of
from kotoba_server.bolt.failures import failure_of
from kotoba_server.bolt.framing import Version, Violation, chunked
from kotoba_server.bolt.messages import (
    IGNORED,
    RECORD_HEAD,
    Greeting,
    Options,
    Request,
    failure,
    success,
)
from kotoba_server.bolt.packstream import Structure, pack, unpack
from kotoba_server.bolt.results import FailedResult, OpenResult, scalar_records
from kotoba_server.bolt.routing import database_name, has_graph, route_response, routing_table
from kotoba_server.bolt.session import Session
from kotoba_server.bolt.summaries import (
    NotificationFilter,
    greeting,
    summary_of,
)
from kotoba_server.bolt.values import (
    legacy_revive,
    legacy_structure_of,
    patched_structure_of,
    revive,
    structure_of,
)
from kotoba_server.gateway.access import SIGNED_IN, client_of, digest_of, executor_of, identity_of
from kotoba_server.gateway.access.authentication import (
    LoginRevoked,
    PasswordUnchecked,
    basic_authorization,
)
from kotoba_server.gateway.access.rate_limits import TokenBucket
from kotoba_server.gateway.main import Gateway
from kotoba_server.gateway.neo4j.bookmarks import bookmark_of
from kotoba_server.gateway.neo4j.errors import Interrupted, WriteInReadMode, reports_client_timeout
from kotoba_server.gateway.parsing.parameter_memory import Allocation
from kotoba_server.gateway.ports import CypherDatabase
from kotoba_server.gateway.problems import Draining, Unauthorized, presentable
from kotoba_server.gateway.rendering.row_chunks import CHUNKED_ROWS_MIN, row_chunks, scalar_columns
from kotoba_server.query_log import QueryLog, log_failure

if TYPE_CHECKING:
    from cluster_core.cypher.statements import CypherResult, CypherTransaction, Statement

__all__ = ["OUT_BYTES", "BoltHandler"]

GREETING_VALUES_MAX: Final = 200
"""Values allowed in one message before authentication."""
OUT_BYTES: Final = 64 << 10
"""Responses are buffered until no request is left or the buffer has this size."""

_WITH_ELEMENT_IDS: Final = Version(5, 0)
_COUNTED: Final = ("RUN", "COMMIT")
"""Messages counted in the request metrics. Failures are always counted."""
_LOGGED: Final = ("RUN", "BEGIN", "COMMIT")
"""Messages that need the query log. All have a line if they fail."""

_DONE: Final = success({})
_HAS_MORE: Final = success({"has_more": True})
_CANCELLED: Final = "The transaction has been terminated. The client cancelled the statement"


class BoltHandler:
    """Executes the requests of one connection and buffers the responses in ``out``.

    ``client`` is its host and port. ``flush`` sends ``out`` and waits for a slow reader.
    """

    def __init__(
        self,
        gateway: Gateway,
        version: Version,
        client: tuple[str, int],
        flush: Callable[[], Awaitable[None]],
        abort: Callable[[], None],
    ) -> None:
        self.session: Final = Session(version, gateway.database.config.limits.open_results_max)
        self.out = bytearray()
        self._flush = flush
        self._abort = abort
        self._convert: Callable[[Any], object] = structure_of
        self._revive: Callable[[Structure], object] = revive
        self._response_start = 0
        """Offset in ``out`` of the unsent part of the current response."""
        self._database = gateway.database
        self._routing_table = partial(routing_table, gateway.database, gateway.dialled_routing)
        self._access = gateway.access
        self._query_log = gateway.access.query_log
        self._metrics = gateway.metrics
        self._pace = gateway.time_slice()
        self._budget = gateway.parameter_memory.budget
        self._allocation = Allocation(gateway.parameter_memory)
        """The memory of the current message. An open result takes over that of its RUN."""
        self._scope: dict[str, Any] = {
            "type": "bolt",
            "method": "BOLT",
            "path": "HELLO",
            "client": client,
            "headers": [],
            "state": {},
        }
        """An ASGI-like scope, which access control and the audit log expect."""
        self._credentials: list[tuple[bytes, bytes]] = []
        """The headers of the last accepted login, which have left the scope."""
        self._byte_limit: TokenBucket | None = None
        self._is_admitted = False
        """True while it holds one of the key's read slots: from BEGIN or RUN until that ends."""
        self._transaction: CypherTransaction | None = None
        self._session_database = DATABASE
        """The database that BEGIN or RUN names, or else the home database."""
        self._transaction_database = DATABASE
        self._begun = Options()
        self._has_used_graph = False
        """True once a statement of the transaction has fixed its database."""
        self._mode = TransactionMode()
        self._default_filter = self._filter = NotificationFilter()
        """The notification filters of the connection and of the current transaction."""
        self._driver = ""
        self._reports_client_timeout = False
        self._commits = False
        """True if the current message may already have committed something."""
        self._has_committed = False
        """True if the streaming statement has committed. No later error may suggest otherwise."""
        self._has_lasting_effects = False
        """True if a retry of the current transaction would repeat committed changes."""
        self._cancel_scope = CancelScope(partial(Interrupted, _CANCELLED))
        self._connection_id = f"bolt-{randbits(31)}"
        self._client: ClientInfo | None = None

    @property
    def owner(self) -> Owner | None:
        """The tenant for which the connection's input counts."""
        return self._allocation.owner

    async def answer(self, data: bytes) -> None:
        """Execute the message in ``data`` and buffer its response."""
        started, self._response_start, name = perf_counter(), len(self.out), "UNREAD"
        was_ignoring, self._commits = self.session.ignores, False
        try:
            request = await self._read(data)
            name = self._scope["path"] = request.name
            if self._query_log is not None and name in _LOGGED:
                self._open_entry(self._query_log, request)
            if isinstance(request, messages.Goodbye):
                self.end()
            elif self.session.admits(request):
                try:
                    response = await self._do(request)
                except (PasswordUnchecked, LoginRevoked) as refusal:
                    if self._is_admitted or not await self._log_in_again(refusal):
                        raise
                    response = await self._do(request)
                self.session.succeed(request)
                self.out += response
                if name in _COUNTED:
                    self._metrics.observe("bolt", name, 200, perf_counter() - started)
            else:
                self.out += IGNORED
        except Exception as exception:
            del self.out[self._response_start :]
            error = presentable(exception, doing=f"answering {name} of Bolt")
            if name == "UNREAD" and self._query_log is not None:  # it may have been a RUN
                self._scope["path"] = name
                with suppress(Unavailable):
                    self._open_entry(self._query_log, None)
            log_failure(self._scope, error)
            self._fail(error, is_ignored=was_ignoring)
            self._metrics.observe("bolt", name, error.status, perf_counter() - started)
            del error  # a cycle with this frame would keep all of the statement's memory
        except CancelledError as cancellation:
            log_failure(self._scope, cancellation)
            raise
        if self._query_log is not None:
            self._scope["state"].pop("logged", None)
        if self._byte_limit is not None and self.session.is_authenticated:
            self._byte_limit.spend(len(self.out) - self._response_start)
        self._allocation.close()
        if not self.session.holds:
            self._release()

    def _open_entry(self, query_log: QueryLog, request: Request | None) -> None:
        """Open the query log's entry for a message that is not ignored. Raises Unavailable."""
        if self.session.ignores or not self.session.is_authenticated:
            return
        entry = query_log.open(self._scope, self._transaction_database)
        if self._transaction is not None:
            entry.transaction_id, entry.metadata = self._transaction.id, self._begun.tx_metadata
        elif isinstance(request, messages.Run | messages.Begin):
            entry.database = database_name(request.options.db, entry.caller)
            entry.metadata = request.options.tx_metadata
        if isinstance(request, messages.Run):
            entry.unparsed = request.statement

    def receives(self, size: int, *, may_refuse: bool) -> None:
        """Charge ``size`` received bytes to the key. Raises RateLimited only if ``may_refuse``."""
        if self._byte_limit is None or not self.session.is_authenticated:
            return
        if may_refuse:
            self._byte_limit.take(0)
        self._byte_limit.spend(size)

    def interrupt(self) -> None:
        """Stop the running statement, because the client stopped waiting. A commit goes on."""
        self.session.interrupt()
        if self._commits and self._client is not None:
            self._client.leave()
        if not self._commits:
            self._cancel_scope.cancel()

    def shutdown_error(self) -> KotobaError:
        """Return the error for an aborted transaction. It is transient only if a retry is safe."""
        if self._transaction is None or self._transaction.is_open:
            return Draining()
        return presentable(self._transaction.end_error(), doing="stopping")

    def refuse(self, error: KotobaError) -> None:
        """Report ``error`` and end the session."""
        self._access.audit.note_refusal(self._scope, error)
        self.out += failure(failure_of(error, self.session.version, commits=False))
        self.end()

    def end(self) -> None:
        self.session.fail(fatal=True)
        self._allocation.close()
        self._release()

    async def _read(self, data: bytes) -> Request:
        self._allocation.add(len(data))
        values_max = inf if self.session.is_authenticated else GREETING_VALUES_MAX
        reading = unpack(data, self._revive, self._allocation.add, values_max)
        try:
            while True:
                next(reading)
                await self._pace.yield_now()
        except StopIteration as read:
            return messages.request_of(read.value)

    async def _do(self, request: Request) -> bytes:
        """Execute ``request``, and return its SUCCESS message."""
        response = _DONE
        match request:
            case messages.Run():
                response = await self._run(request)
            case messages.Pull() | messages.Discard():
                response = await self._take(request.wanted, sends=type(request) is messages.Pull)
            case messages.Begin():
                await self._begin(request.options)
                response = success({"db": self._session_database})
            case messages.Commit():
                response = await self._commit()
            case messages.Route():
                response = success(await self._route(request))
            case messages.Hello():
                response = success(await self._hello(request.greeting))
            case messages.Logon():
                token = request.token
                response = success(await self._log_on(token.principal, token.credentials))
        return response

    async def _hello(self, asked: Greeting) -> dict[str, Any]:
        metadata = greeting(self._connection_id, self.session.version)
        if not self.session.has_logon:
            metadata |= await self._log_on(asked.principal, asked.credentials)
        self._default_filter = NotificationFilter().overridden(asked)
        self._driver = asked.driver
        if self.session.version < _WITH_ELEMENT_IDS:
            if "utc" in (asked.patch_bolt or ()):
                self._convert, metadata["patch_bolt"] = patched_structure_of, ["utc"]
            else:
                self._convert, self._revive = legacy_structure_of, legacy_revive
        return metadata

    # Authentication.

    async def _log_on(self, name: object, secret: str | None) -> dict[str, Any]:
        """Authenticate by a password, an API key or a token, and return the response's metadata."""
        self._scope["headers"], self._scope["state"], self._credentials = [], {}, []
        if secret:
            is_key = not isinstance(name, str) or self._is_key(secret)
            given = (
                f"Bearer {secret}".encode() if is_key else basic_authorization(str(name), secret)
            )
            self._scope["headers"] = [(b"authorization", given)]
        try:
            self._admit()
        except PasswordUnchecked:
            await self._check_password()
            self._admit()
        principal = identity_of(self._scope)
        # A message is decoded before it names its database, and so counts for the previous one.
        self._allocation.owner = Owner(Tenant(database_name(None, principal), principal.tenant))
        return {"credentials_expired": True} if principal.must_change_password else {}

    def _is_key(self, secret: str) -> bool:
        """A bearer token is quicker to check again for each message."""
        key = self._database.authenticate_key(digest_of(secret.strip()), may_be_old=True)
        return key is not None and bool(key.id)

    async def _check_password(self) -> None:
        with self._access.audit.noting_refusals(self._scope):
            await self._access.log_in(self._scope, SIGNED_IN)
        self._credentials, self._scope["headers"] = self._scope["headers"], []

    async def _log_in_again(self, refusal: Unauthorized) -> bool:
        """Return True if the connection's password is valid now, as a new connection would find.

        Drivers do not retry on a pooled connection whose password was changed and then restored.
        """
        if isinstance(refusal, PasswordUnchecked):  # it logged on while the cluster was open
            await self._check_password()
            return True
        self._scope["headers"] = self._credentials
        try:
            await self._access.log_in(self._scope, SIGNED_IN)
        except KotobaError:
            return False
        finally:
            self._scope["headers"] = []
        return True

    def _admit(self) -> None:
        """Admit one more request under the key's limits."""
        try:
            if self._is_admitted:
                self._access.admit_more(self._scope)
                if (client := self._client) is not None:
                    client.principal = executor_of(self._scope)
                    client.is_admin = client.principal.is_admin
            else:
                self._access.admit(self._scope, SIGNED_IN)
                self._is_admitted = True
                self._byte_limit = self._access.byte_limit(self._scope)
            if self._byte_limit is not None:
                self._byte_limit.take(0)
        except KotobaError as error:
            self._access.audit.note_refusal(self._scope, error)
            raise

    def _check(self) -> None:
        try:
            self._access.check(self._scope)
        except KotobaError as error:
            self._access.audit.note_refusal(self._scope, error)
            raise

    def _release(self) -> None:
        self._has_lasting_effects = False
        if self._transaction is not None:
            self._transaction.rollback()
            self._transaction = None
        if self._is_admitted:
            self._access.leave(self._scope)
            self._is_admitted = False

    # Statements and transactions.

    async def _begin(self, options: Options) -> None:
        self._admit()
        await self._apply_options(options)
        self._begun, self._has_used_graph = options, False
        # A home database need not exist, and its user must still be able to send commands.
        exists = await has_graph(self._database, executor_of(self._scope), self._session_database)
        self._begin_on(self._session_database if exists else SYSTEM_DATABASE)

    def _begin_on(self, database: str) -> None:
        options, self._transaction_database = self._begun, database
        client = self._new_client(options)
        if self._query_log is not None:
            self._query_log.watch_transaction(self._scope, client)
        self._transaction = self._served(database).begin_cypher(
            read_only=self._mode.read_only,
            consistency=self._mode.consistency,
            session=self._mode.session,
            max_staleness_ms=self._mode.max_staleness_ms,
            timeout_ms=self._timeout_of(options),
            eager_constraints=True,
            integer_ids=True,
            stream=True,
            client=client,
            isolation=self._mode.isolation,
        )
        self._transaction.is_implicit = options.tx_type == "IMPLICIT"

    def _new_client(self, options: Options) -> ClientInfo:
        client = self._client = client_of(self._scope)
        client.connection_id, client.metadata = self._connection_id, options.tx_metadata
        client.wants_notifications = not self._filter.is_off
        client.routing_table = partial(self._routing_table, client.principal)
        return client

    async def _run(self, run: messages.Run) -> bytes:
        self._admit()
        if self._transaction is None:
            await self._apply_options(run.options)
        elif (owner := self._allocation.owner) is not None:
            self.session.reserve(self._budget, owner.tenant)
        statement = await self._served(self._session_database).prepare_cypher(
            run.statement, run.parameters, integer_ids=True, convert=False
        )
        if self._query_log is not None:
            statement = self._scope["state"]["logged"].watch(statement)
        needs = statement.program.requirements
        database = needs.database_in(self._session_database)
        try:
            result = await self._execute(statement, database, run.options)
        except CypherError as error:
            log_failure(self._scope, error)
            is_read = error.phase == RUNTIME and statement.required_access == "read"
            if not (is_read and statement.program.columns):
                raise
            return self._open(FailedResult(error.detached()), statement.program.columns, 0)
        assert not result.truncated
        bookmark = bookmark_of(result.session) if self._transaction is None else None
        self._has_committed = self._commits and self._transaction is None
        database = SYSTEM_DATABASE if needs.command else database
        opened = OpenResult(result, bookmark, self._allocation.hand_over(), database)
        self._has_lasting_effects |= self._commits or statement.program.may_batch
        return self._open(opened, result.columns, result.elapsed_ms)

    def _open(
        self, result: OpenResult | FailedResult, columns: Sequence[str], elapsed_ms: float
    ) -> bytes:
        return success(
            {
                "fields": list(columns),
                "t_first": round(elapsed_ms),
                "qid": self.session.open(result),
                "db": self._session_database,
            }
        )

    async def _execute(self, statement: Statement, database: str, options: Options) -> CypherResult:
        kind = statement.required_access
        writes = kind in ("write", "schema")
        with self._access.authorizing_statement(self._scope, statement, database):
            if writes and self._mode.read_only:
                advice = "use a write transaction"
                if self._mode.consistency != "strong":
                    advice += f"; one with read_your_writes as its {METADATA_KEY} only reads"
                raise WriteInReadMode(f"Writing in read access mode not allowed: {advice}")
            if self._transaction is not None:
                if not self._has_used_graph and statement.program.requirements.uses_graph:
                    await self._move_transaction(database)
                statement.program.requirements.require_transaction_on(
                    self._transaction_database, self._session_database
                )
                batches = self._transaction.is_implicit and statement.program.in_transactions
                self._commits = kind == "schema" or (writes and batches)
                with self._interruptible():
                    return await self._transaction.run(statement)
            self._commits = writes
            with self._interruptible():
                return await self._served(self._session_database).execute_cypher(
                    statement,
                    consistency=self._mode.consistency,
                    session=self._mode.session,
                    max_staleness_ms=self._mode.max_staleness_ms,
                    timeout_ms=self._timeout_of(options),
                    stream=True,
                    client=self._new_client(options),
                )

    async def _move_transaction(self, database: str) -> None:
        """Continue on the database of the first graph statement, which may name it with ``USE``."""
        assert self._transaction is not None
        self._has_used_graph = True
        if database != self._transaction_database and self._transaction.is_open:
            await self._database.find_database(database)
            self._transaction.rollback()
            self._begin_on(database)

    async def _commit(self) -> bytes:
        assert self._transaction is not None
        self._check()
        self._commits = not self._mode.read_only
        # A commit can precede its bookmark, if that came from a server with a faster clock.
        session = max(await self._transaction.commit(), self._mode.session or 0)
        return success({"bookmark": bookmark_of(session)})

    async def _take(self, wanted: messages.RowRange, *, sends: bool) -> bytes:
        if not self._has_committed:
            self._check()
        result, left = self.session.result(wanted.qid), wanted.n
        if isinstance(result, FailedResult):
            raise result.error.detached()
        self._require_rows(result)
        # DISCARD of all rows stops a statement, unless the summary must have its whole profile.
        if sends or left != -1 or result.part.plan is not None:
            while left and not result.is_exhausted:
                if result.needs_part:
                    self._check()
                    with self._interruptible():
                        await result.next_part()
                rows = result.take(left)
                left -= 0 if left == -1 else len(rows)
                if sends:
                    result.abort = self._abort
                    await self._stream(rows)
                    result.abort = None
                    self._require_rows(result)
            if not result.is_exhausted:
                return _HAS_MORE
        self.session.close(wanted.qid)
        notifications = self._filter.select(result.notifications)
        summary = summary_of(result.part, notifications, self.session.version, result.database)
        if result.bookmark is not None:
            summary["bookmark"] = result.bookmark
        return success(summary)

    def _require_rows(self, result: OpenResult) -> None:
        if result.is_preempted and self._has_lasting_effects:
            raise Terminated(
                "The unread rows were dropped, because another user or database needed their "
                "memory. The changes that were committed stay"
            )
        if result.is_preempted:
            raise preempted()

    async def _stream(self, rows: Sequence[Sequence[Any]]) -> None:
        """Encode rows no faster than the client reads them. The request stays admitted meanwhile,
        so ``key_reads_max`` bounds the results that slow readers keep in memory."""
        if len(rows) < CHUNKED_ROWS_MIN:
            await self._stream_values(iter(rows))
            return
        for number, chunk in enumerate(row_chunks(rows)):
            if number:
                await self._pace.yield_now()
            if (columns := scalar_columns(chunk)) is None:
                await self._stream_values(iter(chunk))
            else:
                self.out.extend(scalar_records(columns, len(chunk)))
                if len(self.out) >= OUT_BYTES:
                    await self._send_rows()

    async def _stream_values(self, rows: Iterator[object]) -> None:
        bytes_max = self._database.config.limits.cypher_response_bytes_max
        while True:
            for _ in pack(self._records(rows), self.out, self._convert, bytes_max):
                await self._pace.yield_now()
            if len(self.out) < OUT_BYTES:
                return
            await self._send_rows()

    async def _send_rows(self) -> None:
        if self._byte_limit is not None:
            self._byte_limit.spend(len(self.out) - self._response_start)
        self._response_start = 0
        await self._flush()
        await self._pace.yield_now()
        if self.session.ignores:
            raise Interrupted("The remaining rows were discarded, as the client asked")

    def _records(self, rows: Iterator[object]) -> Iterator[object]:
        """Yield rows until the buffer is full, and frame the encoding of each as a RECORD."""
        out = self.out
        for row in rows:
            start = len(out)
            out += RECORD_HEAD
            yield row
            out[start:] = chunked(out[start:])
            if len(out) >= OUT_BYTES:
                return

    async def _route(self, route: messages.Route) -> dict[str, Any]:
        self._admit()
        options = route.options if isinstance(route.options, Options) else Options(db=route.options)
        if options.imp_user:
            self._impersonate(options.imp_user)
        principal = executor_of(self._scope)
        table = await self._routing_table(principal, route.context, options.db)
        return route_response(table, principal, options.db, self._driver)

    def _impersonate(self, name: str) -> None:
        with self._access.audit.noting_refusals(self._scope):
            self._access.impersonate(self._scope, name)

    async def _apply_options(self, options: Options) -> None:
        if options.imp_user:
            self._impersonate(options.imp_user)
        principal = executor_of(self._scope)
        name = self._session_database = database_name(options.db, principal)
        if self._query_log is not None:
            self._scope["state"]["logged"].database = name
        if options.db and name != DATABASE:
            await has_graph(self._database, principal, name, is_required=True)
        self._allocation.owner = Owner(Tenant(name, principal.tenant))
        OWNER.set(self._allocation.owner)
        self._mode = mode_of(options, self._database.config.bolt_read_consistency)
        self._filter = self._default_filter.overridden(options)
        limits = self._database.config.limits
        self._reports_client_timeout = reports_client_timeout(options.tx_timeout, limits)

    def _served(self, database: str) -> CypherDatabase:
        return self._database if database == DATABASE else self._database.database(database)

    def _timeout_of(self, options: Options) -> int | None:
        longest = self._database.config.limits.cypher_timeout_ms_max
        return None if options.tx_timeout is None else min(options.tx_timeout or longest, longest)

    def _interruptible(self) -> CancelScope:
        """Raise Interrupted after :meth:`interrupt`. A statement that commits stops itself."""
        if self.session.ignores:
            raise Interrupted(f"{_CANCELLED} before it started")
        return self._cancel_scope

    # Responses.

    def _fail(self, error: KotobaError, *, is_ignored: bool) -> None:
        is_final = isinstance(error, Violation | Unauthorized)
        # A pool would otherwise reuse this connection, and never pass its load balancer again.
        is_final |= isinstance(error, Refusing) and self._database.has_substitute()
        if is_ignored and not is_final:
            self.out += IGNORED
        else:
            metadata = failure_of(
                error,
                self.session.version,
                commits=self._commits,
                client_timeout=self._reports_client_timeout,
            )
            self.out += failure(metadata)
        self.session.fail(fatal=is_final)
