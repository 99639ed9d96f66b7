"""Bolt request handler: translates one client's messages, in order, into calls of its executor.

Authorization is shared with HTTP (:mod:`kotoba_server.gateway.access`) and repeated for each
message, so after a revocation a client can neither send requests nor commit an open transaction.
"""

from asyncio import CancelledError
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from secrets import randbits
from time import perf_counter
from typing import Any, Final

from cluster_core.common.reports.activity import DATABASE, SYSTEM_DATABASE, ClientInfo
from cluster_core.common.reports.tracing import is_traced
from cluster_core.common.resources.memory import preempted
from cluster_core.common.resources.tenants import OWNER, Owner, Tenant
from cluster_core.cypher.errors import RUNTIME, CypherError
from cluster_core.errors import KotobaError, Refusing, ResultLost, Terminated, TooLarge, Unavailable
from kotoba_server.bolt import messages
from kotoba_server.bolt.consistency import options_of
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
from kotoba_server.bolt.packstream import pack, unpack
from kotoba_server.bolt.results import FailedResult, OpenResult, scalar_records
from kotoba_server.bolt.routing import database_name, route_response, routing_table
from kotoba_server.bolt.session import Session
from kotoba_server.bolt.spans import StatementSpan
from kotoba_server.bolt.summaries import greeting, summary_of
from kotoba_server.bolt.values import ValueCodec
from kotoba_server.gateway.access import Caller, digest_of
from kotoba_server.gateway.access.authentication import LoginRevoked, PasswordUnchecked
from kotoba_server.gateway.access.credentials import Credentials
from kotoba_server.gateway.access.rate_limits import TokenBucket
from kotoba_server.gateway.databases import has_graph
from kotoba_server.gateway.executor import BOLT, CypherExecutor, Interrupted
from kotoba_server.gateway.main import Gateway
from kotoba_server.gateway.neo4j.bookmarks import bookmark_of
from kotoba_server.gateway.parsing.parameter_memory import Allocation
from kotoba_server.gateway.problems import Draining, Unauthorized, presentable
from kotoba_server.gateway.rendering.row_chunks import CHUNKED_ROWS_MIN, row_chunks, scalar_columns
from kotoba_server.gateway.transaction_options import NotificationFilter
from kotoba_server.query_log import QueryLog

__all__ = ["OUT_BYTES", "BoltHandler"]

GREETING_VALUES_MAX: Final = 200
"""Values allowed in one message before authentication."""
OUT_BYTES: Final = 64 << 10
"""Responses are buffered until no request is left or the buffer has this size."""

_COUNTED: Final = ("RUN", "COMMIT")
"""Messages counted in the request metrics. Failures are always counted."""
_LOGGED: Final = ("RUN", "BEGIN", "COMMIT")
"""Messages that need the query log. All have a line if they fail."""

_DONE: Final = success({})
_HAS_MORE: Final = success({"has_more": True})


class BoltHandler:
    """Executes the requests of one connection and buffers the responses in ``out``.

    ``client`` is its host and port. ``flush`` sends ``out`` and waits for a slow reader.
    ``has_manifest`` is true if the client chose its version from a manifest.
    """

    def __init__(
        self,
        gateway: Gateway,
        version: Version,
        client: tuple[str, int],
        flush: Callable[[], Awaitable[None]],
        abort: Callable[[], None],
        *,
        has_manifest: bool = False,
    ) -> None:
        self.session: Final = Session(version, gateway.database.config.limits.open_results_max)
        self.out = bytearray()
        self._flush = flush
        self._abort = abort
        self._has_manifest = has_manifest
        self._values = ValueCodec(version)
        self._response_start = 0
        """Offset in ``out`` of the unsent part of the current response."""
        self._database = gateway.database
        self._routing_table = partial(routing_table, gateway.database, gateway.dialled_routing)
        self._access = gateway.access
        self._query_log = gateway.access.query_log
        self._metrics = gateway.metrics
        self._is_traced = is_traced()
        self._pace = gateway.time_slice()
        self._budget = gateway.parameter_memory.budget
        self._allocation = Allocation(gateway.parameter_memory)
        """The memory of the current message. An open result takes over that of its RUN."""
        self._connection_id = f"bolt-{randbits(31)}"
        self._caller = Caller("bolt", client, "BOLT", "HELLO")
        self._executor = CypherExecutor(gateway.database, gateway.access, BOLT, self._caller)
        self._executor.on_client = partial(_describe, self._connection_id, self._routing_table)
        self._byte_limit: TokenBucket | None = None
        self._is_admitted = False
        """True while it holds one of the key's read slots: from BEGIN or RUN until that ends."""
        self._default_filter = NotificationFilter()
        self._driver = ""
        self._has_committed = False
        """True if the streaming statement has committed. No later error may suggest otherwise."""
        self._has_lasting_effects = False
        """True if a retry of the current transaction would repeat committed changes."""

    @property
    def owner(self) -> Owner | None:
        """The tenant for which the connection's input counts."""
        return self._allocation.owner

    async def answer(self, data: bytes) -> None:
        """Execute the message in ``data`` and buffer its response."""
        started, self._response_start, name = perf_counter(), len(self.out), "UNREAD"
        was_ignoring = self._executor.is_interrupted = self.session.ignores
        self._executor.may_have_committed = False
        try:
            request = await self._read(data)
            name = self._caller.path = request.name
            if self._query_log is not None and name in _LOGGED:
                self._open_entry(self._query_log, request)
            if isinstance(request, messages.Goodbye):
                self.end()
            elif self.session.admits(request):
                try:
                    response = await self._do(request)
                except (PasswordUnchecked, LoginRevoked) as refusal:
                    if self._is_admitted:
                        raise
                    await self._log_in(refusal)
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
                self._caller.path = name
                with suppress(Unavailable):
                    self._open_entry(self._query_log, None)
            self._caller.log_failure(error)
            self._fail(error, is_ignored=was_ignoring)
            self._metrics.observe("bolt", name, error.status, perf_counter() - started)
            del error  # a cycle with this frame would keep all of the statement's memory
        except CancelledError as cancellation:
            self._caller.log_failure(cancellation)
            raise
        self._caller.log_entry = None
        if self._byte_limit is not None and self.session.is_authenticated:
            self._byte_limit.spend(len(self.out) - self._response_start)
        self._allocation.close()
        if not self.session.holds:
            self._release()

    def _open_entry(self, query_log: QueryLog, request: Request | None) -> None:
        """Open the query log's entry for a message that is not ignored. Raises Unavailable."""
        if self.session.ignores or not self.session.is_authenticated:
            return
        entry = self._caller.log_entry = query_log.open(self._caller, self._caller.database)
        if (transaction := self._executor.transaction) is not None:
            entry.database, entry.transaction_id = transaction.database, transaction.handle.id
            entry.metadata = transaction.options.metadata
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
        self._executor.interrupt()

    def shutdown_error(self) -> KotobaError:
        """Return the error for an aborted transaction. It is transient only if a retry is safe."""
        if (transaction := self._executor.transaction) is None or transaction.handle.is_open:
            return Draining()
        return presentable(transaction.handle.end_error(), doing="stopping")

    def refuse(self, error: KotobaError) -> None:
        """Report ``error`` and end the session."""
        self._access.audit.note_refusal(self._caller, error)
        self.out += failure(failure_of(error, self.session.version, commits=False))
        self.end()

    def end(self) -> None:
        self.session.fail(fatal=True)
        self._allocation.close()
        self._release()

    async def _read(self, data: bytes) -> Request:
        self._allocation.add(len(data))
        values_max = inf if self.session.is_authenticated else GREETING_VALUES_MAX
        reading = unpack(data, self._values.decode, self._allocation.add, values_max)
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
                self._admit()
                response = await (self._run_traced if self._is_traced else self._run)(request)
            case messages.Pull() | messages.Discard():
                response = await self._take(request.wanted, sends=type(request) is messages.Pull)
            case messages.Begin():
                await self._begin(request.options)
                # A driver caches this name as its home, so an alias must stay one.
                response = success({"db": self._caller.given_database})
            case messages.Commit():
                response = success({"bookmark": bookmark_of(await self._executor.commit())})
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
        if self._has_manifest:
            metadata["protocol_version"] = str(self.session.version)
        if not self.session.has_logon:
            metadata |= await self._log_on(asked.principal, asked.credentials)
        self._default_filter = asked.filter_over(self._default_filter)
        self._driver = asked.driver
        if patches := self._values.agree_on_patches(asked.patch_bolt or ()):
            metadata["patch_bolt"] = patches
        return metadata

    # Authentication.

    async def _log_on(self, name: object, secret: str | None) -> dict[str, Any]:
        """Authenticate by a password, an API key or a token, and return the response's metadata."""
        caller = Caller("bolt", self._caller.address, "BOLT", self._caller.path)
        self._caller = self._executor.caller = caller
        if secret:
            is_key = not isinstance(name, str) or self._is_key(secret)
            caller.credentials = Credentials(None if is_key else str(name), secret)
        try:
            self._admit()
        except PasswordUnchecked as refusal:
            await self._log_in(refusal)
            self._admit()
        principal = caller.identity
        # A message is decoded before it names its database, and so counts for the previous one.
        self._allocation.owner = Owner(Tenant(database_name(None, principal), principal.tenant))
        return {"credentials_expired": True} if principal.must_change_password else {}

    def _is_key(self, secret: str) -> bool:
        """A bearer token is quicker to check again for each message."""
        key = self._database.authenticate_key(digest_of(secret.strip()), may_be_old=True)
        return key is not None and bool(key.id)

    async def _log_in(self, refusal: Unauthorized) -> None:
        """Check the connection's password or token now, as a new connection would.

        Drivers do not retry on a pooled connection that logged on while the cluster was open, or
        whose password was changed and then restored.
        """
        try:
            await self._access.authenticator.log_in(self._caller)
        except KotobaError as error:
            if isinstance(refusal, LoginRevoked):
                raise refusal from None
            self._access.audit.note_refusal(self._caller, error)
            raise

    def _admit(self) -> None:
        """Admit one more request under the key's limits."""
        try:
            if self._is_admitted:
                self._access.admit_more(self._caller)
            else:
                self._access.admit(self._caller)
                self._is_admitted = True
                self._byte_limit = self._access.byte_limit(self._caller)
            if self._byte_limit is not None:
                self._byte_limit.take(0)
        except KotobaError as error:
            self._access.audit.note_refusal(self._caller, error)
            raise

    def _release(self) -> None:
        self._has_lasting_effects = False
        self._executor.rollback()
        if self._is_admitted:
            self._access.leave(self._caller)
            self._is_admitted = False

    # Statements and transactions.

    async def _begin(self, options: Options) -> None:
        self._admit()
        await self._apply_options(options)
        # A home database need not exist, and its user must still be able to send commands.
        name = self._caller.database
        exists = name == DATABASE or await has_graph(self._database, self._caller.principal, name)
        self._executor.begin(name if exists else SYSTEM_DATABASE)

    async def _run_traced(self, run: messages.Run) -> bytes:
        span = StatementSpan(self._executor, run.options.tx_metadata)
        with span.current():
            return await self._run(run, span)

    async def _run(self, run: messages.Run, span: StatementSpan | None = None) -> bytes:
        executor, transaction = self._executor, self._executor.transaction
        if transaction is None:
            await self._apply_options(run.options)
        else:
            executor.resume(transaction)
            if (owner := self._allocation.owner) is not None:
                self.session.reserve(self._budget, owner.tenant)
        statement = await executor.prepare(run.statement, run.parameters)
        try:
            result = await executor.run(span.watch(statement) if span else statement)
        except CypherError as error:
            self._caller.log_failure(error)
            is_read = error.phase == RUNTIME and statement.required_access == "read"
            if not (is_read and statement.program.columns):
                raise
            return self._open(FailedResult(error.detached()), statement.program.columns, 0)
        bookmark = None if transaction else bookmark_of(executor.options.session or 0)
        self._has_committed = executor.may_have_committed and transaction is None
        needs = statement.requirements
        database = SYSTEM_DATABASE if needs.command else needs.use or self._caller.database
        opened = OpenResult(result, bookmark, self._allocation.hand_over(), database)
        self._has_lasting_effects |= executor.may_have_committed or statement.program.may_batch
        return self._open(opened, result.columns, result.elapsed_ms)

    def _open(
        self, result: OpenResult | FailedResult, columns: Sequence[str], elapsed_ms: float
    ) -> bytes:
        return success(
            {
                "fields": list(columns),
                "t_first": round(elapsed_ms),
                "qid": self.session.open(result),
                "db": self._caller.given_database,
            }
        )

    async def _take(self, wanted: messages.RowRange, *, sends: bool) -> bytes:
        if not self._has_committed:
            self._executor.check_access()
        result, left = self.session.result(wanted.qid), wanted.n
        if isinstance(result, FailedResult):
            raise result.error.detached()
        self._require_rows(result)
        # DISCARD of all rows stops a statement, unless the summary must have its whole profile.
        if sends or left != -1 or result.part.plan is not None:
            while left and not result.is_exhausted:
                if result.needs_part:
                    self._executor.check_access()
                    with self._executor.interruptible():
                        await result.next_part()
                rows = result.take(left)
                left -= 0 if left == -1 else len(rows)
                if sends:
                    result.abort = self._abort
                    try:
                        await self._stream(rows)
                    finally:  # a failed result must not pass its warning to the next
                        result.notify(self._values.placeholders.take_notifications())
                    result.abort = None
                    self._require_rows(result)
            if not result.is_exhausted:
                return _HAS_MORE
        self.session.close(wanted.qid)
        notifications = self._executor.options.notifications.select(result.notifications)
        summary = summary_of(result, notifications, self.session.version)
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
            try:
                for _ in pack(self._records(rows), self.out, self._values.encode, bytes_max):
                    await self._pace.yield_now()
            except TooLarge as error:
                error.detail = ResultLost.PREAMBLE * self._has_committed + error.detail
                raise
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
            self._executor.impersonate(options.imp_user)
        principal = self._caller.principal
        table = await self._routing_table(principal, route.context, options.db)
        return route_response(table, principal, options.db, self._driver)

    async def _apply_options(self, given: Options) -> None:
        if given.imp_user:
            self._executor.impersonate(given.imp_user)
        caller = self._caller
        caller.alias, caller.database = None, database_name(given.db, caller.principal)
        if caller.database != DATABASE and self._database.may_be_alias(caller.database):
            await self._access.follow_alias(caller)
            self._executor.check_access()  # the target's denials may have arrived with the alias
        options = options_of(given, self._database.config.bolt_read_consistency)
        options.notifications = given.filter_over(self._default_filter)
        await self._executor.configure(options, must_exist=bool(given.db))
        self._allocation.owner = Owner(Tenant(caller.database, caller.principal.tenant))
        OWNER.set(self._allocation.owner)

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
                commits=self._executor.may_have_committed,
                client_timeout=self._executor.reports_client_timeout,
            )
            self.out += failure(metadata)
        self.session.fail(fatal=is_final)


def _describe(connection_id: str, routes: Callable[..., Any], client: ClientInfo) -> None:
    client.connection_id, client.routing_table = connection_id, partial(routes, client.principal)
