"""Explicit Cypher transactions: the life of a transaction of several statements.

Its isolation level (``isolation/``) runs each statement and the commit. This module has what the
levels share: admission, timeouts, statistics, streamed results, batches and commands.

Streamed results may stay open while other read-only statements run. The level says before which
statements they are read to the end.

The first statement may call a procedure that commits batches, because drivers put every query in a
transaction. Those batches are no part of it: the transaction takes its snapshot after them.
"""

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import Final

from msgspec.structs import replace

from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.reports.statement_usage import Usage
from cluster_core.common.resources.tenants import Tenant
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.types import IsolationLevel, Timestamp
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.coordinator.statements.activity.admission import Admission
from cluster_core.coordinator.statements.execution.batches import Batches
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.isolation.base import Isolation, TransactionScope
from cluster_core.coordinator.statements.execution.isolation.read_committed import ReadCommitted
from cluster_core.coordinator.statements.execution.isolation.serializable import Serializable
from cluster_core.coordinator.statements.execution.notifier import Notifier
from cluster_core.coordinator.statements.execution.retry import (
    prepare_statement,
)
from cluster_core.coordinator.statements.execution.services.graph_catalog import undo_additions
from cluster_core.coordinator.statements.execution.staged_commands import StagedCommands
from cluster_core.coordinator.statements.execution.streaming import (
    CLIENT_WAIT_S_MAX,
    SuspendedStatement,
)
from cluster_core.cypher.errors import NeedsImplicitTransaction
from cluster_core.cypher.parameters import with_converted_parameters
from cluster_core.cypher.statements import CypherResult, Statement, Streaming
from cluster_core.cypher.values import Datum
from cluster_core.errors import (
    Conflict,
    InvalidRequest,
    KotobaError,
    RequestError,
    RetryError,
    TooLarge,
)

__all__ = ["OpenTransaction"]

SEED_BYTES: Final = 32
COMMIT: Final = "COMMIT"
"""The fingerprint of the commits of transactions that have written, in the statement statistics."""
_LEVELS: Final[dict[IsolationLevel, type[Isolation]]] = {
    "serializable": Serializable,
    "read-committed": ReadCommitted,
}


class OpenTransaction:
    """An explicit transaction; implements ``cypher.statements.CypherTransaction``."""

    is_implicit = False
    _renewed_ms = 0

    def __init__(
        self,
        context: StatementContext,
        admission: Admission,
        notifier: Notifier,
        freshness: Freshness,
        as_of: Timestamp | None,
        *,
        read_only: bool,
        timeout_ms: int | None,
        eager_constraints: bool,
        integer_ids: bool,
        stream: Streaming,
        client: ClientInfo,
        isolation: IsolationLevel,
    ) -> None:
        """Begin the transaction. Raises Overloaded.

        Without ``timeout_ms``, the transaction has ``open_transaction_ms`` and each statement
        has the default one. Up to ``CLIENT_WAIT_S_MAX`` in which a streamed result is open do not
        count against the transaction's timeout.

        It is serializable, whatever ``isolation`` says, if it is read-only or a server is too old.
        """
        assert read_only or as_of is None
        self._slots = admission.transaction_slots(client, context.database)
        self._slots.acquire(Tenant(context.database, client.principal.tenant or client.username))
        self._context = context
        self._admission = admission
        self._notifier = notifier
        self._is_read_only = read_only
        self._integer_ids = integer_ids
        self._session = freshness.session or 0
        self.is_open = True
        self._has_own_timeout = bool(timeout_ms)
        self._whole_ms = timeout_ms or context.limits.open_transaction_ms
        self._step_ms = timeout_ms or context.limits.cypher_timeout_ms
        self._deadline = in_ms(self._whole_ms)
        self._timers = context.activity.local.timers
        self._timers.set(self._expire, self._deadline)
        self._has_expired = False
        self._has_run = False
        self._suspended: list[SuspendedStatement] = []
        self._grace_s: float = CLIENT_WAIT_S_MAX
        """The remaining grace period for open streamed results."""
        self._suspended_at = 0.0
        self._activity = context.activity.local.begin(client, context.database)
        self._activity.on_terminate = self.rollback
        self._activity.stages_commands = True
        self._commands = StagedCommands(context, self._activity)
        scope = TransactionScope(
            context,
            admission,
            self._activity,
            freshness if read_only else Freshness(),
            as_of,
            read_only,
            eager_constraints,
            stream,
            self._suspended,
            self._commands,
        )
        if not read_only:
            self._activity.isolation = isolation
        self._isolation = _LEVELS[self._activity.isolation](scope)

    @property
    def id(self) -> str:
        return self._activity.id

    async def run(
        self, statement: str | Statement, parameters: Mapping[str, Datum] | None = None
    ) -> CypherResult:
        self._activity.require_same_policy(self._activity.client.principal)
        self._require_open()
        isolation = self._isolation
        try:
            prepared = statement
            if isinstance(prepared, str):
                prepared = await prepare_statement(
                    self._context,
                    prepared,
                    parameters,
                    self._context.database,
                    integer_ids=self._integer_ids,
                )
                prepared = with_converted_parameters(prepared)
            self._require_allowed(prepared)
            self._commands.admit(prepared.program)
            is_first, self._has_run = not self._has_run, True
            if prepared.program.in_transactions or (is_first and prepared.program.may_batch):
                return await self._run_batches(prepared)
            while self._suspended and isolation.must_end_streams(prepared):
                await self._suspended[0].buffer()
            if not self._is_read_only:
                prepared = prepared._replace(seed=self._context.random.randbytes(SEED_BYTES))
            result = await self._execute(prepared, is_first=is_first)
            if isinstance(result.rest, SuspendedStatement):
                self._adopt(result.rest)
            if self._activity.client.wants_notifications:
                result = await self._notifier.annotated(
                    prepared,
                    result,
                    is_restricted=self._context.policy is not None,
                    has_changes=bool(isolation.store.changes.touched),
                )
            await isolation.remember(prepared, result)
        except BaseException as error:
            was_open = self.is_open
            self.rollback()
            if isinstance(error, Conflict):
                if not was_open:
                    raise self.end_error() from None
                await self._prepare_retry(error)
            raise
        finally:
            if not self.is_open:  # the statement may have taken more since the rollback
                isolation.close()
        return replace(result, asked_session=self._session)

    async def _execute(self, statement: Statement, *, is_first: bool) -> CypherResult:
        isolation, deadline = self._isolation, self._step()
        isolation.store.is_repeatable, isolation.store.has_side_effects = True, False
        isolation.locks.begin_statement()
        timed = self._activity.begin_statement(statement).timed
        try:
            with self._admission.statement(self._activity):
                async with self._activity.in_time(deadline):
                    result = await timed(isolation.run(statement, deadline, is_first=is_first))
            if isolation.store.changes.touched:
                self._commands.require_no_schema_changes()
        except BaseException as error:
            self._activity.end_statement(statement, error)
            raise
        if (waited_s := isolation.locks.end_statement(self._deadline)) and self.is_open:
            self._move_deadline(waited_s)
        if result.rest is None:
            self._activity.end_statement(statement, None)
        return result

    async def _run_batches(self, statement: Statement) -> CypherResult:
        """Each batch has a statement's timeout. That of the transaction starts again afterwards."""
        self._timers.clear(self._expire)
        usage, client = self._activity.begin_statement(statement), self._activity.client
        if self.is_implicit:
            client.on_gone = partial(self._activity.terminate, "because its client stopped waiting")
        try:
            with self._admission.statement(self._activity):
                batches = Batches(self._context, self._step_ms, self._activity)
                result = await usage.timed(batches.run(statement))
        except BaseException as error:
            self._activity.end_statement(statement, error)
            raise
        finally:
            client.on_gone = None
        self._activity.end_statement(statement, None)
        self._activity.require_alive()
        self._require_open()
        self._isolation.store.report_to(self._activity)
        self._activity.on_terminate = self.rollback
        self._move_deadline(in_ms(self._whole_ms) - self._deadline)
        self._session = max(self._session, result.timestamp)
        return replace(result, asked_session=self._session)

    def renew(self) -> float:
        left_ms = self._context.limits.cypher_timeout_ms_max - self._whole_ms - self._renewed_ms
        added_ms = min(left_ms, int(1000 * (in_ms(self._whole_ms) - self._deadline)))
        if self.is_open and added_ms > 0:
            self._renewed_ms += added_ms
            self._move_deadline(added_ms / 1000)
        return self._deadline - asyncio.get_running_loop().time()

    # The end.

    async def commit(self) -> Timestamp:
        self._require_open()
        self._close()  # the transaction ends whatever the outcome
        isolation, deadline = self._isolation, self._step()
        on_end = self._activity.client.on_transaction_end
        try:
            isolation.locks.begin_statement(is_commit=True)
            if isolation.store.changes.touched:
                timestamp = await self._commit_changes(deadline)
                await isolation.locks.require_held(deadline)  # passes if anything was stored
            else:
                timestamp = await isolation.end_without_changes(deadline)
                await isolation.locks.require_held(deadline)
                await self._commands.commit(deadline)
        except BaseException as error:
            if on_end is not None:
                is_certain = isinstance(error, RequestError | RetryError)
                on_end(self.id, "rollback" if is_certain else "commit", error)
            if isinstance(error, Conflict) and self._commands.is_empty:
                await self._prepare_retry(error)
            raise
        finally:
            isolation.close()
            self._activity.end()
        if on_end is not None:
            on_end(self.id, "commit", None)
        return max(timestamp, self._session) or self._context.clock.latest

    async def _commit_changes(self, deadline: float) -> Timestamp:
        steady_s, latest = self._context.reads.steady_s, self._activity.usage
        assert latest is not None
        usage, began_s, has_failed = Usage(COMMIT, latest.now_ms, steady_s), steady_s(), True
        usage.attempts = 1
        try:
            with self._admission.statement(self._activity):
                timestamp = await usage.timed(self._isolation.commit(deadline, usage))
            has_failed = False
        finally:
            self._activity.record(usage, steady_s() - began_s, has_failed=has_failed)
        return timestamp

    async def _prepare_retry(self, error: Conflict) -> None:
        self._isolation.note_conflict(error)
        deadline = in_ms(self._context.limits.timeout_ms)
        await undo_additions(self._context.named_graphs, self._activity, deadline)

    def rollback(self) -> None:
        if self.is_open:
            self._close()
            self._isolation.close()
            self._activity.end()
            if (on_end := self._activity.client.on_transaction_end) is not None:
                is_forced = self._has_expired or self._activity.reason is not None
                on_end(self.id, "rollback", self.end_error() if is_forced else None)

    def _close(self) -> None:
        self.is_open = False
        self._timers.clear(self._expire)
        self._slots.release(self._activity.tenant)
        for one in self._suspended.copy():
            one.close(self.end_error())

    def _expire(self) -> None:
        self._has_expired = True
        self.rollback()

    def _step(self) -> float:
        return min(self._deadline, in_ms(self._step_ms))

    def _require_open(self) -> None:
        if not self.is_open:
            raise self.end_error()

    def end_error(self) -> KotobaError:
        if self._activity.reason is not None:
            return self._activity.error()
        if self._has_expired:
            return self._timeout_error()
        return InvalidRequest("this transaction has ended")

    def _timeout_error(self) -> TooLarge:
        """Its ``name`` is the client's option. The server's ``timeout_ms`` does not apply."""
        open_ms, setting = self._whole_ms + self._renewed_ms, "cypher_timeout_ms_max"
        if open_ms >= self._context.limits.cypher_timeout_ms_max:
            advice = f"raise the server's {setting}"
        elif self._has_own_timeout:
            advice = f"begin it with a longer timeout, up to the server's {setting}"
        else:
            setting = "cypher_timeout_ms"
            advice = f"raise the server's {setting}, or begin it with a longer timeout"
        detail = f"the transaction was open for {open_ms} ms, and is rolled back; {advice}"
        error = TooLarge.beyond("timeout_ms", self._whole_ms, detail)
        error.extra["setting"] = setting
        return error

    def _require_allowed(self, statement: Statement) -> None:
        statement.requirements.require_transaction_on(self._context.database)
        if self._is_read_only and statement.program.access != "read":
            raise InvalidRequest("a read-only transaction cannot write")
        may_batch = (self.is_implicit or statement.program.is_autonomous) and not self._has_run
        if statement.program.in_transactions and not may_batch:
            raise NeedsImplicitTransaction

    # Streamed results.

    def _adopt(self, statement: SuspendedStatement) -> None:
        if not self.is_open:
            statement.close(self.end_error())
            return
        if not self._suspended:
            self._suspended_at = asyncio.get_running_loop().time()
            self._move_deadline(self._grace_s)
        self._suspended.append(statement)
        statement.on_end = self._release

    def _release(self, statement: SuspendedStatement, has_failed: bool) -> None:
        self._suspended.remove(statement)
        if has_failed:
            self.rollback()
        elif self.is_open and not self._suspended:
            used_s = asyncio.get_running_loop().time() - self._suspended_at
            self._grace_s = max(0.0, self._grace_s - used_s)
            self._move_deadline(-self._grace_s)

    def _move_deadline(self, seconds: float) -> None:
        self._deadline += seconds
        self._timers.set(self._expire, self._deadline)
