"""Execution of auto-commit Cypher statements on the coordinating server.

A statement runs on one snapshot. If it writes, it commits as one transaction provided that its read
set is still valid. Otherwise it is retried until its deadline.

Attempts under one Idempotency-Key may produce different operations. The key alone therefore
determines the transaction's home partition, where the response is stored with the commit. The
response of an attempt that changed nothing or failed is stored too, because an earlier attempt may
still be in flight. The first to arrive wins.
"""

import dataclasses
from collections.abc import Mapping
from copy import copy
from functools import cached_property, lru_cache, partial
from hashlib import sha256
from typing import Final

from msgspec.structs import replace

from cluster_core.common.reports.activity import SYSTEM_DATABASE, ClientInfo
from cluster_core.common.reports.statement_usage import Usage
from cluster_core.common.scheduling.deadlines import in_ms, left_ms
from cluster_core.common.security.read_policy import ReadPolicy
from cluster_core.common.security.write_policy import WritePolicy
from cluster_core.common.types import IsolationLevel, Timestamp
from cluster_core.common.versioning.versions import V0_10_COMMAND_BATCHES
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.coordinator.statements.activity.admission import Admission
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.batches import Batches
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.expiry import Sweeper
from cluster_core.coordinator.statements.execution.fragment_server import serve_fragment
from cluster_core.coordinator.statements.execution.locking.precision import StatementFilter
from cluster_core.coordinator.statements.execution.notifier import Notifier
from cluster_core.coordinator.statements.execution.retry import (
    RetryLoop,
    committed,
    prepare_statement,
    run_once,
    writable,
)
from cluster_core.coordinator.statements.execution.staged_commands import StagedCommands
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.execution.streaming import (
    SuspendedStatement,
    run_streaming,
)
from cluster_core.coordinator.statements.execution.transactions import OpenTransaction
from cluster_core.coordinator.statements.results import decode_stored_result, encode_stored_result
from cluster_core.coordinator.statements.writes.redaction import redact
from cluster_core.coordinator.statements.writes.size_advice import advising
from cluster_core.coordinator.write.delivery import unknown
from cluster_core.cypher.statements import CypherResult, Statement, Streaming
from cluster_core.cypher.values import Datum
from cluster_core.errors import (
    IdempotencyKeyReused,
    KotobaError,
    OutcomeUnknown,
    RefusedBefore,
    RequestError,
    RetryError,
    Terminated,
    TerminatedByShutdown,
    Unavailable,
)
from cluster_core.graph.model.values import encode_message, invalid
from cluster_core.graph.requests.fingerprints import request_name
from cluster_core.graph.requests.nonces import keyed_partition
from cluster_core.txn.items import StoredResponse, TransactionItem

__all__ = ["Statements"]

POLICIES_MAX: Final = 64
"""The entry points for restricted users that are kept. Each copies the context and its limits."""


class Statements:
    """The entry point for Cypher: prepares and runs statements, and begins transactions."""

    def __init__(self, context: StatementContext, admission: Admission) -> None:
        self._context = context
        self._admission = admission
        self._notifier = Notifier(context)
        self.columns = context.columns
        self.sweeper = partial(Sweeper, context)
        self.compile_filter = partial(StatementFilter, context)
        self.serve_fragment = partial(serve_fragment, context)
        self.restricted_to = lru_cache(POLICIES_MAX)(self._restricted_to)

    @cached_property
    def of_system(self) -> Statements:
        """The entry point of ``system``. It shares these subsystems, but uses no graph."""
        deployment = self._context.deployment._replace(database=SYSTEM_DATABASE)
        context = dataclasses.replace(
            self._context, database=SYSTEM_DATABASE, deployment=deployment
        )
        return Statements(context, self._admission)

    def _restricted_to(
        self, policy: ReadPolicy | None, write_policy: WritePolicy | None
    ) -> Statements:
        """Return the entry point for a restricted user."""
        restricted = copy(self)
        restricted._context = dataclasses.replace(
            self._context, policy=policy, write_policy=write_policy
        )
        return restricted

    async def prepare(
        self, text: str, parameters: Mapping[str, Datum] | None, *, integer_ids: bool, database: str
    ) -> Statement:
        """Prepare a statement for a session on ``database``, which need not exist."""
        return await prepare_statement(
            self._context, text, parameters, database, integer_ids=integer_ids
        )

    def begin(
        self,
        freshness: Freshness,
        as_of: Timestamp | None,
        *,
        read_only: bool,
        timeout_ms: int | None,
        eager_constraints: bool,
        integer_ids: bool,
        stream: Streaming,
        client: ClientInfo,
        isolation: IsolationLevel | None,
    ) -> OpenTransaction:
        return OpenTransaction(
            self._context,
            self._admission,
            self._notifier,
            freshness,
            as_of,
            read_only=read_only,
            timeout_ms=timeout_ms,
            eager_constraints=eager_constraints,
            integer_ids=integer_ids,
            stream=stream,
            client=client,
            isolation=isolation or self._context.limits.isolation,
        )

    async def run(
        self,
        statement: Statement,
        freshness: Freshness,
        as_of: Timestamp | None,
        idempotency_key: str | None,
        principal: str,
        deadline: float,
        *,
        stream: Streaming = False,
        client: ClientInfo | None = None,
    ) -> CypherResult:
        access, begin_s = statement.program.access, self._context.reads.steady_s()
        if access != "read":
            _require_present(freshness, as_of)
        activity, usage = self._register(statement, client or ClientInfo(principal))
        attempts = RetryLoop(self._context, deadline, activity)
        try:
            with self._admission.statement(activity):
                if access != "write":
                    work = self._read(statement, freshness, as_of, attempts, stream=stream)
                elif idempotency_key is None:
                    work = self._write(statement, None, attempts)
                else:
                    work = self._write_once(statement, idempotency_key, principal, attempts)
                result = await usage.timed(work)
        except BaseException as error:
            activity.end_statement(statement, error)
            activity.end()
            raise
        finally:
            activity.client.on_gone = None
        if isinstance(rest := result.rest, SuspendedStatement):
            rest.on_end = lambda *_: activity.end()
            activity.on_terminate = lambda: rest.close(activity.error())
        else:
            activity.end_statement(statement, None)
            activity.end()
        elapsed_ms = (self._context.reads.steady_s() - begin_s) * 1000
        if activity.client.wants_notifications:
            result = await self._notifier.annotated(
                statement, result, is_restricted=self._context.policy is not None
            )
        return replace(result, elapsed_ms=elapsed_ms, asked_session=freshness.session or 0)

    def _register(self, statement: Statement, client: ClientInfo) -> tuple[Activity, Usage]:
        activity = self._context.activity.local.begin(client, self._context.database)
        usage = activity.begin_statement(statement)
        client.on_gone = partial(activity.terminate, "because its client stopped waiting")
        if client.is_gone:
            client.on_gone()
        return activity, usage

    async def _read(
        self,
        statement: Statement,
        freshness: Freshness,
        as_of: Timestamp | None,
        attempts: RetryLoop,
        *,
        stream: Streaming,
    ) -> CypherResult:
        context = self._context

        def make_store() -> SnapshotStore:
            return SnapshotStore(
                context,
                context.snapshot_reader(freshness, as_of, track_reads=False),
                context.origin,
            )

        async def end(_store: SnapshotStore, result: CypherResult, _none: object) -> CypherResult:
            return result

        if stream:
            work = partial(run_streaming, context, self._admission, stream, statement)
        else:
            work = partial(run_once, context, statement)
        return await attempts.until_done(make_store, work, end, is_present=as_of is None)

    # Writing.

    async def _write(
        self, statement: Statement, keyed: TransactionItem | None, attempts: RetryLoop
    ) -> CypherResult:
        is_batched = statement.program.may_batch
        with advising(statement.text, is_batched=is_batched):
            if is_batched:
                batches = Batches(self._context, left_ms(attempts.deadline), attempts.activity)
                return await batches.run(statement)
            return await self._write_atomically(statement, keyed, attempts)

    async def _write_atomically(
        self, statement: Statement, keyed: TransactionItem | None, attempts: RetryLoop
    ) -> CypherResult:
        speculation, text = self._context.speculation, statement.text
        home = None if keyed is None else keyed.partition
        store: SnapshotStore | None = None

        def make_store() -> SnapshotStore:
            nonlocal store
            if store is not None and store.snapshot_reader.is_speculative:
                speculation.note_attempt(text, has_succeeded=False)
            speculative = store is None and speculation.should_try(text)
            store = writable(self._context, home, speculative=speculative)
            if self._context.router.cluster_version() >= V0_10_COMMAND_BATCHES:
                store.commands = StagedCommands(self._context, attempts.activity)
            return store

        work = partial(run_once, self._context, statement)
        result = await attempts.until_done(make_store, work, partial(committed, attempts, keyed))
        assert store is not None
        if store.snapshot_reader.is_speculative:
            speculation.note_attempt(text, has_succeeded=True)
        speculation.note_size(text, result.scanned, len(store.changes.touched))
        return result

    async def _write_once(
        self, statement: Statement, key: str, principal: str, attempts: RetryLoop
    ) -> CypherResult:
        keyed = self._keyed(statement, key, principal)
        try:
            if statement.program.may_batch:
                ending = self._keyed(statement, f"{key}\0end", principal)
                return await self._write_batches_once(statement, keyed, ending, attempts)
            return await self._write_or_refuse(statement, keyed, attempts)
        except RefusedBefore as before:
            if self._context.policy is not None:
                redact(before)
            raise before.refusal from None
        except RetryError as error:
            raise attempts.client_error(error) from None

    def _keyed(self, statement: Statement, key: str, principal: str) -> TransactionItem:
        try:
            asked = encode_message(["statement", statement.text, dict(statement.parameters)])
        except NotImplementedError as error:
            if statement.unsupported:
                raise invalid(list(statement.unsupported)) from error
            raise
        if (policy := self._context.policy) is not None:  # or a replay shows what is hidden since
            asked += b"".join(sorted(encode_message(list(rule)) for rule in policy.rules))
        home = keyed_partition(principal, key, 0, self._context.router.partitions)
        return TransactionItem(home, [], request_name(principal, key), sha256(asked).digest()[:16])

    async def _write_or_refuse(
        self, statement: Statement, keyed: TransactionItem, attempts: RetryLoop
    ) -> CypherResult:
        """Write. Store an error under the key, unless an earlier attempt's response is there."""
        is_batched = statement.program.may_batch
        try:
            return await self._write(statement, keyed, attempts)
        except RefusedBefore, IdempotencyKeyReused:
            raise
        except RequestError as error:
            if isinstance(error, TerminatedByShutdown) and not is_batched:
                raise Unavailable(error.detail) from None  # not stored, so that a retry can run
            if (
                isinstance(error, Terminated)
                and attempts.activity.client.is_gone
                and not is_batched
            ):
                raise unknown() from None  # not stored, so that the client's retry can run
            deadline = in_ms(self._context.limits.timeout_ms) if is_batched else attempts.deadline
            refusal = replace(keyed, refusal=error.fields())
            earlier = await self._context.writes.statement(refusal, deadline)
            if not isinstance(earlier, StoredResponse):
                raise
            return decode_stored_result(earlier.answer, earlier.timestamp)

    async def _write_batches_once(
        self,
        statement: Statement,
        keyed: TransactionItem,
        ending: TransactionItem,
        attempts: RetryLoop,
    ) -> CypherResult:
        """Run a batched statement at most once under a key.

        Its commits cannot share one idempotency record. One record therefore claims the key for
        this attempt, and a second one stores the outcome.
        """
        deliver, mark = self._context.writes.statement, self._context.random.randbytes(16)
        deadline = attempts.deadline
        begun = await deliver(replace(keyed, answer=mark), deadline)
        if isinstance(begun, StoredResponse) and begun.answer != mark:
            ended = await deliver(replace(ending, asks=True), deadline)
            if not isinstance(ended, StoredResponse):
                raise OutcomeUnknown(
                    "a statement with this Idempotency-Key has started and not finished"
                )
            return decode_stored_result(ended.answer, ended.timestamp)
        try:
            result = await self._write_or_refuse(statement, ending, attempts)
        except RetryError as error:
            raise OutcomeUnknown(f"{error.detail}; it runs only once under a key") from None
        deadline = in_ms(self._context.limits.timeout_ms)
        answer = encode_stored_result(result)
        try:
            await deliver(replace(ending, answer=answer), deadline)
        except KotobaError:
            return result  # the statement has committed regardless
        return result


def _require_present(freshness: Freshness, as_of: Timestamp | None) -> None:
    given = {
        "consistency": freshness.consistency != "strong",
        "as_of": as_of is not None,
        "max_staleness_ms": freshness.max_staleness_ms is not None,
    }
    why = "applies only to read-only statements"
    if any(given.values()):
        raise invalid([{"where": name, "why": why} for name, is_given in given.items() if is_given])
