"""A run of a statement with one store, its commit, and the next run where that came to nothing."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from functools import cache, partial
from typing import Final, NamedTuple, TypeVar

from msgspec.structs import replace

from cluster_core.common.hlc import wall_of
from cluster_core.coordinator.statements.context import StatementContext
from cluster_core.coordinator.statements.results import as_remembered, elements_in, recalled, stamp
from cluster_core.coordinator.statements.store import SnapshotStore
from cluster_core.coordinator.write.delivery import unknown
from cluster_core.cypher.engine import prepare
from cluster_core.cypher.errors import CypherError, StatementTimedOut
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.statements import CypherResult, Program
from cluster_core.cypher.values import Datum
from cluster_core.errors import (
    Conflict,
    HistoryCollected,
    KotobaError,
    NameTaken,
    NoLeader,
    OutcomeUnknown,
    Outdated,
    RequestError,
    RetryError,
)
from cluster_core.graph.decompose_transaction import PlacedOperation
from cluster_core.graph.operations import TransactionResult
from cluster_core.replication.router import RETRY_DELAY_S
from cluster_core.scan.host import ReadAgain
from cluster_core.scan.scatter_gather import CHUNK, in_chunks
from cluster_core.txn.items import StoredResponse, TransactionItem

__all__ = [
    "RetryLoop",
    "Statement",
    "committed",
    "in_time",
    "lost",
    "prepared_of",
    "run_once",
    "writable",
]

T = TypeVar("T")
U = TypeVar("U")

PAUSE_S: Final = 0.002
"""After the first run that lost, at most; twice as long after each further one."""
PAUSE_S_MAX: Final = 0.05
"""Who pauses much longer than a run takes leaves the field to those who have just come."""


class Statement(NamedTuple):
    """All that a run needs beside a store."""

    text: str
    program: Program
    parameters: Mapping[str, Datum]
    now_ms: int
    integer_ids: bool = False


@asynccontextmanager
async def in_time(deadline: float) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout_at(deadline):
            yield
    except TimeoutError:
        detail = "the statement's timeout_ms was over before it had run to its end"
        raise OutcomeUnknown(detail, bound="timeout_ms") from None


def lost() -> Conflict:
    return Conflict("others changed what was read before it could be committed; try again")


async def prepared_of(
    context: StatementContext,
    text: str,
    parameters: Mapping[str, Datum] | None,
    *,
    integer_ids: bool,
) -> Statement:
    """Raises what is wrong with ``text``."""
    try:
        program = await prepare(text, context.limits)
    except CypherError as error:
        raise error.locate(text) from None
    now_ms = wall_of(context.clock.beyond(margin=0, lead=0))
    return Statement(text, program, parameters or {}, now_ms, integer_ids)


async def run_once(
    context: StatementContext, statement: Statement, store: SnapshotStore
) -> CypherResult:
    """Its answer, should it be committed; with the time of its snapshot."""
    begin_s = context.reads.steady_s()
    world = FunctionContext(
        statement.now_ms, context.random, store.digest_of, statement.integer_ids
    )
    try:
        table = await statement.program.run(store, statement.parameters, world, context.governor)
        effects = await store.finish()
        rows = await store.presented(table.rows)
    except CypherError as error:
        raise error.locate(statement.text) from None
    return CypherResult(
        columns=table.columns,
        rows=rows,
        access=statement.program.access,
        timestamp=store.snapshot_reader.timestamp or context.clock.latest,
        effects=effects,
        bound=table.bound,
        plan=table.plan,
        explained_access=table.explained_access,
        scanned=store.scanned,
        elapsed_ms=(context.reads.steady_s() - begin_s) * 1000,
        consistency=store.snapshot_reader.consistency,
    )


class RetryLoop:
    """Those of one transaction, until ``deadline``."""

    def __init__(self, context: StatementContext, deadline: float) -> None:
        self._context = context
        self.deadline = deadline
        self._pause_s = PAUSE_S
        self._has_lost = False
        self._is_unsure = False
        """A commit under an Idempotency-Key went unanswered, and may still happen."""

    async def until_done(
        self,
        make_store: Callable[[], SnapshotStore],
        work: Callable[[SnapshotStore], Awaitable[T]],
        end: Callable[[SnapshotStore, T, list[PlacedOperation]], Awaitable[U]],
        *,
        is_present: bool = True,
    ) -> U:
        """Do ``work`` with a new store and then its ``end``, which gets the operations to commit,
        again until that counts. Nothing is told of a snapshot that does not stand; a commit needs
        none that does, for its premises are compared with the present."""
        try:
            while True:
                store = make_store()
                done = await self._try(store, work, is_present)
                if done is None:
                    continue
                try:
                    return await end(store, *done)
                except (Outdated, NameTaken):
                    await self.pause()
        except RetryError as error:
            raise self.as_told(error) from None

    def as_told(self, error: RetryError) -> KotobaError:
        """That the last try was not executed says nothing of one that went unanswered."""
        return unknown() if self._is_unsure else error

    async def _try(
        self, store: SnapshotStore, work: Callable[[SnapshotStore], Awaitable[T]], is_present: bool
    ) -> tuple[T, list[PlacedOperation]] | None:
        store.snapshot_reader.begin(self.deadline)
        try:
            async with in_time(self.deadline):
                outcome = await work(store)
                operations = await store.naming.operations()
        except ReadAgain as again:
            self._context.clock.merge(again.timestamp)
        except (NoLeader, HistoryCollected) as error:
            # A replica has moved, or the run took longer than history is kept.
            is_final = isinstance(error, HistoryCollected) and not is_present
            if is_final or not self._context.router.may_try_again(self.deadline):
                raise
            await asyncio.sleep(RETRY_DELAY_S)
        except OutcomeUnknown as error:
            if self._has_lost:
                raise lost() from None
            # A schema command, which takes effect as it runs, has a store without notes.
            if store.snapshot_reader.notes is None or self._is_unsure:
                raise
            raise StatementTimedOut(error.detail, **error.extra) from None
        except KotobaError:
            if await store.snapshot_reader.stands():
                raise
        else:
            if operations or await store.snapshot_reader.stands():
                return outcome, operations
        return None

    async def pause(self) -> None:
        """After a run that lost. Raises Conflict where there is no time for another."""
        self._has_lost = True
        await asyncio.sleep(self._context.random.uniform(0, self._pause_s))
        self._pause_s = min(2 * self._pause_s, PAUSE_S_MAX)
        if not self._context.router.may_try_again(self.deadline):
            raise lost()

    async def commit(
        self,
        store: SnapshotStore,
        operations: list[PlacedOperation],
        keyed: TransactionItem | None = None,
    ) -> TransactionResult:
        """``keyed`` names the home, and has the answer to remember there. Raises Outdated."""
        item = keyed or TransactionItem(operations[0].partition, operations, answer=b"")
        notes = store.snapshot_reader.notes
        assert notes is not None
        while True:
            read_set = notes.read_set(store.snapshot_reader.timestamp) if operations else []
            item = replace(item, operations=operations, read_set=read_set)
            try:
                return await self._context.writes.statement(item, self.deadline)
            except RequestError as error:
                self._is_unsure |= error.extra.pop("unsure", False)
                error.extra.pop("index", None)  # of an operation that no client has seen
                if not (error.extra.get("wide") and notes.widen()):
                    raise


def writable(context: StatementContext, partition: int | None = None) -> SnapshotStore:
    return SnapshotStore(
        context, context.snapshot_reader(noting=True), cache(partial(context.origin, partition))
    )


async def committed(
    tries: RetryLoop,
    keyed: TransactionItem | None,
    store: SnapshotStore,
    result: CypherResult,
    operations: list[PlacedOperation],
) -> CypherResult:
    """``result`` once it counts, or what was answered before under the same key."""
    if keyed is not None:
        keyed = replace(keyed, answer=as_remembered(result, 0 if operations else result.timestamp))
    elif not operations:
        return result
    done = await tries.commit(store, operations, keyed)
    if isinstance(done, StoredResponse):
        return recalled(done.answer, done.timestamp)
    if not operations:
        return result
    for number, some in enumerate(in_chunks(elements_in(result.rows), CHUNK)):
        if number:
            await asyncio.sleep(0)
        for element in some:
            stamp(element, done.timestamp)
    return replace(result, timestamp=done.timestamp)
