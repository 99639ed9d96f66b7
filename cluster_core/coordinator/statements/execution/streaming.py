"""Result streaming: a read-only statement is suspended between the parts of a large result.

A result that fits in one part is an ordinary result. Otherwise the snapshot is confirmed before the
first part is returned, and the statement leaves its retry loop. Each later part is computed when
the client asks for it, so a failure reaches the client as an error and no row is sent twice.

A suspended statement keeps its admission slot and its operators' memory. Its timeout counts only
the time in which it runs.
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import Final

from msgspec.structs import replace

from cluster_core.common.resources.tenants import Owner, owned_by
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.coordinator.statements.activity.admission import Admission
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.retry import execute, result_of
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.semantics.sizes import limiting_values
from cluster_core.cypher.statements import CypherResult, Statement, Streaming, Table
from cluster_core.errors import InvalidRequest, KotobaError, TooLarge

__all__ = ["CLIENT_WAIT_S_MAX", "SuspendedStatement", "parts_of", "run_streaming"]

CLIENT_WAIT_S_MAX: Final = 3_600
"""The total time that a statement may wait for its client to ask for more rows."""


async def run_streaming(
    context: StatementContext,
    admission: Admission,
    stream: Streaming,
    statement: Statement,
    store: SnapshotStore,
) -> CypherResult:
    """Run a statement up to the end of its result's first part.

    Raises ReadAgain if there are more parts and the snapshot is not confirmed.
    """
    begin_s = context.reads.steady_s()
    table = await execute(context, statement, store, stream=stream)
    if table.rest is None:
        return await result_of(context, statement, store, table, begin_s)
    try:
        await store.snapshot_reader.make_lasting()
        first = await result_of(context, statement, store, table, begin_s)
    except BaseException:
        await table.rest.aclose()
        raise
    rest = SuspendedStatement(context, admission, statement, store, table.rest, first)
    return replace(first, rest=rest)


async def parts_of(
    context: StatementContext, statement: Statement, store: SnapshotStore
) -> AsyncGenerator[tuple[CypherResult, bool]]:
    """Run a statement without a client. Yield each part of its result, and True with the last."""
    begin_s = context.reads.steady_s()
    table = await execute(context, statement, store, stream=True)
    if (tables := table.rest) is None:
        yield await result_of(context, statement, store, table, begin_s), True
        return
    try:
        async with aclosing(tables):
            while table.has_more:
                yield await result_of(context, statement, store, table, begin_s), False
                with store.without_keeping(), limiting_values(context.limits):
                    table = await anext(tables)
            yield await result_of(context, statement, store, table, begin_s), True
    finally:
        store.snapshot_reader.release_memory()


class SuspendedStatement:
    """A statement between parts of its result; implements ``cypher.statements.ResultStream``."""

    def __init__(
        self,
        context: StatementContext,
        admission: Admission,
        statement: Statement,
        store: SnapshotStore,
        tables: AsyncGenerator[Table],
        first: CypherResult,
    ) -> None:
        self.on_end: Callable[[SuspendedStatement, bool], None] | None = None
        """Called when the statement ends, with True if it has failed."""
        self.on_part: Callable[..., Awaitable[None]] | None = None
        """Called with each later part, and with ``is_last``."""
        self._context = context
        self._admission = admission
        self._statement = statement
        self._store = store
        self._tables = tables
        self._elapsed_ms = first.elapsed_ms
        assert store.activity is not None
        self._activity = store.activity
        self._activity.rows += len(first.rows)
        assert self._activity.usage is not None
        self._usage = self._activity.usage
        self._resume_reads, self._end_reads = store.snapshot_reader.suspend()
        self._running = asyncio.Lock()
        self._buffered: deque[CypherResult] = deque()
        self._ended: KotobaError | None = None
        """The error that later calls of :meth:`next` raise."""
        self._wait_left_s: float = CLIENT_WAIT_S_MAX
        admission.statements.keep(self._activity.tenant)
        self._suspend(store.snapshot_reader.deadline)

    async def next(self) -> CypherResult:
        return self._buffered.popleft() if self._buffered else (await self._resume())[0]

    def close(self, error: KotobaError | None = None) -> None:
        """Stop the statement. A later call of :meth:`next` raises ``error``."""
        self._buffered.clear()
        self._end(error, failure=None)

    async def buffer(self) -> None:
        """Run to the end and keep the parts in memory. Raises TooLarge."""
        most, size = self._context.limits.query_bytes_max, 0
        while self._ended is None:
            part, part_bytes = await self._resume()
            self._buffered.append(part)
            if part.memory is not None:
                part.memory.owner = Owner(self._activity.tenant, self._drop_buffered)
            if (size := size + part_bytes) > most:
                detail = (
                    f"a transaction cannot write while more than {most} bytes of an earlier "
                    "result are unread; consume or discard that result first"
                )
                raise TooLarge.beyond("query_bytes_max", most, detail)

    def _drop_buffered(self) -> bool:
        self._activity.preempt()
        self.close()
        self._ended = self._activity.error() if self._activity.reason else self._ended
        return True

    def _suspend(self, deadline: float) -> None:
        loop = asyncio.get_running_loop()
        self._suspended_at = loop.time()
        self._run_left_s = deadline - self._suspended_at
        self._timer = loop.call_later(self._wait_left_s, self._expire)

    async def _resume(self) -> tuple[CypherResult, int]:
        """Compute the next part, and return it with its size in bytes."""
        if self._ended is not None:
            raise self._ended
        self._timer.cancel()
        self._wait_left_s -= asyncio.get_running_loop().time() - self._suspended_at
        deadline = within(self._run_left_s)
        begin_s = self._context.reads.steady_s() - self._elapsed_ms / 1000
        self._resume_reads(deadline)
        try:
            async with self._running, self._activity.in_time(deadline):
                part, table = await self._usage.timed(self._next_part(begin_s))
        except BaseException as error:
            self._elapsed_ms = (self._context.reads.steady_s() - begin_s) * 1000
            self._end(None, failure=error)
            raise
        self._elapsed_ms = part.elapsed_ms
        self._activity.rows += len(part.rows)
        if not table.has_more:
            self._end(None, failure=None)
            return part, table.size_bytes
        if self._ended is None:
            self._suspend(deadline)
        return replace(part, rest=self), table.size_bytes

    async def _next_part(self, begin_s: float) -> tuple[CypherResult, Table]:
        self._store.snapshot_reader.usage = self._usage
        try:
            with (
                self._store.without_keeping(),
                limiting_values(self._context.limits),
                owned_by(self._activity.owner()),
            ):
                table = await anext(self._tables)
        except CypherError as error:
            raise error.locate(self._statement.text) from None
        part = await result_of(self._context, self._statement, self._store, table, begin_s)
        if self.on_part is not None:
            await self.on_part(part, is_last=not table.has_more)
        return part, table

    def _expire(self) -> None:
        detail = f"the client did not read the result within {CLIENT_WAIT_S_MAX} s"
        error = TooLarge(detail, limit=CLIENT_WAIT_S_MAX)
        self._end(error, failure=error)

    def _end(self, error: KotobaError | None, *, failure: BaseException | None) -> None:
        if self._ended is not None:
            return
        self._ended = error or InvalidRequest("this result is closed")
        self._timer.cancel()
        self._admission.statements.release(self._activity.tenant)
        latest, self._activity.usage = self._activity.usage, self._usage
        self._activity.end_statement(self._statement, failure or error, self._elapsed_ms)
        self._activity.usage = latest  # the transaction may be running another statement
        self._closing = spawn(self._close_operators())
        if self.on_end is not None:
            self.on_end(self, failure is not None)

    async def _close_operators(self) -> None:
        async with self._running:
            await self._tables.aclose()
            self._end_reads()
