"""The operator of ``CALL { … } IN TRANSACTIONS``: cuts its input into batches as it arrives.

The input comes from a fixed snapshot, so it never sees what the batches write. Later clauses must
see the writes of all batches. An output row is therefore passed on at once only if they cannot
observe the graph through it; other rows are held until the last batch has ended.

Concurrent batches form a sliding window that advances when its oldest batch ends. That keeps the
rows in order, and a batch that loses every conflict eventually runs alone.

With ``DISJOINT BY``, a batch waits in the window until each earlier one that shares a key with it
has ended, retries included. Later batches may start before it, and the oldest never waits.
"""

import asyncio
from collections import deque
from collections.abc import Hashable
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial

from cluster_core.cypher.binder.bound_tree import Batching
from cluster_core.cypher.errors import CypherError, argument_error
from cluster_core.cypher.runtime.context import ExecutionContext, Rows, elements_in
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.operators.calls import Application, ApplyWrites
from cluster_core.cypher.runtime.operators.rows import Amount
from cluster_core.cypher.runtime.pipeline import Batches, BlockingStage, batched
from cluster_core.cypher.semantics.comparison import equivalence_keys
from cluster_core.cypher.store import BatchOutcome, Store
from cluster_core.cypher.values import Datum

__all__ = ["InTransactions", "adopted"]


@dataclass(slots=True)
class _Batch:
    input: BlockingStage
    keys: set[Hashable] = field(default_factory=set)
    """The values of all expressions of ``DISJOINT BY``."""
    blockers: list[_Batch] | None = None
    """While it waits in the window, the earlier batches that share a key with it."""
    outcome: asyncio.Future[BatchOutcome] | None = None
    """None until it starts, and if it is skipped after an error."""

    @property
    def has_ended(self) -> bool:
        return self.blockers is None and (self.outcome is None or self.outcome.done())

    @property
    def has_failed(self) -> bool:
        outcome = self.outcome
        return outcome is not None and outcome.done() and outcome.result().error is not None


@dataclass
class InTransactions(BlockingStage):
    """Its ``rows`` are the output that is held back."""

    application: Application
    batching: Batching
    size: Amount
    concurrency: Evaluator | None
    retry: Evaluator | None
    keys: list[Evaluator]
    _retry_s: float = 0.0
    _bounds: tuple[int, int] | None = None
    _window: deque[_Batch] = field(default_factory=deque)
    _has_failed: bool = False

    def __post_init__(self) -> None:
        self._next = self._new_batch()

    def _new_batch(self) -> _Batch:
        """Return an empty batch. Its input accounts for its memory until it is released."""
        return _Batch(BlockingStage(run=self.run, seed=self.seed))

    async def feed(self, rows: Rows) -> Batches:
        size, concurrency = await self._evaluate_bounds()
        while rows:
            room = size - len(self._next.input.rows)
            some, rows = rows[:room], rows[room:]
            await self._add(some)
            if len(some) == room:
                self._enqueue()
            if len(self._window) == concurrency:
                for batch in batched(await self._end_oldest()):
                    yield batch

    async def finish(self) -> Batches:
        await self._evaluate_bounds()  # invalid ones fail without input too
        if self._next.input.rows:
            self._enqueue()
        while self._window:
            for batch in batched(await self._end_oldest()):
                yield batch
        self.run.store.renew()
        for batch in batched(self.rows):
            yield await adopted(self.run, batch)

    async def _evaluate_bounds(self) -> tuple[int, int]:
        """Return the rows of a batch, and the number of batches that run at a time."""
        if self._bounds is None:
            if not (size := await self.size.of(self)):
                raise argument_error("IN TRANSACTIONS needs at least 1 row").at(self.size.start)
            wanted = most = self.run.limits.concurrent_batches_max
            if self.concurrency is not None:
                wanted = await self.concurrency.value(self.run, self.seed)
                if type(wanted) is not int or not wanted:
                    raise argument_error("CONCURRENT takes an integer other than 0")
            if self.retry is not None:
                self._retry_s = await self.retry.value(self.run, self.seed)
                if type(self._retry_s) not in (int, float) or not self._retry_s >= 0:
                    raise argument_error("RETRY takes a number of seconds that is not negative")
            self._bounds = size, max(1, min(wanted, most) if wanted > 0 else most + wanted)
        return self._bounds

    async def _add(self, rows: Rows) -> None:
        batch = self._next
        await batch.input.count(rows)
        batch.input.rows += rows
        for key in self.keys:
            evaluate = key.outcomes if self.batching.infers_keys else key.column
            values = [
                it for it in await evaluate(self.run, rows) if not isinstance(it, CypherError)
            ]
            await batch.input.count([[value] for value in values])
            batch.keys.update(equivalence_keys(values))

    def _enqueue(self) -> None:
        full, self._next = self._next, self._new_batch()
        full.blockers = [it for it in self._window if not it.keys.isdisjoint(full.keys)]
        self._window.append(full)
        self._start_unblocked()

    def _start_unblocked(self) -> None:
        self._has_failed |= any(one.has_failed for one in self._window)
        for batch in self._window:
            if batch.blockers is not None and all(it.has_ended for it in batch.blockers):
                batch.blockers = None
                if not self._has_failed or self.batching.on_error == "CONTINUE":
                    rows = batch.input.rows
                    work = partial(self._apply, rows)
                    batch.outcome = self.run.store.start_batch(work, len(rows), self._retry_s)

    async def _outcome_of_oldest(self) -> BatchOutcome:
        """Wait for the oldest batch, and meanwhile start those whose blockers end."""
        oldest = self._window[0]
        self._start_unblocked()
        while not oldest.has_ended and any(it.blockers for it in self._window):
            running = [it.outcome for it in self._window if it.outcome and not it.has_ended]
            await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            self._start_unblocked()
        return BatchOutcome() if oldest.outcome is None else await oldest.outcome

    async def _apply(self, rows: Rows, store: Store) -> Rows:
        with closing(self.run.fork(store)) as run:
            stage = ApplyWrites(self.application, run=run, seed=self.seed)
            results = await stage.applied(await adopted(run, rows))
            if self.application.returns:
                await _load_deleted(run, results)
            return results

    async def _end_oldest(self) -> Rows:
        """Wait for the oldest batch, and return its output unless that is held back."""
        outcome = await self._outcome_of_oldest()
        started = self._window.popleft()
        started.input.release()
        if outcome.error is not None:
            if self.batching.on_error == "FAIL" or not outcome.is_recoverable:
                raise outcome.error
            self._has_failed = True
        rows = started.input.rows if outcome.rows is None else outcome.rows
        if (slot := self.batching.status) is not None:
            status = _status_of(outcome)
            for row in rows:
                row[slot] = status
        if not self.rows and await self._may_pass(rows):
            return rows
        await self.count(rows)
        self.rows += rows
        return []

    async def _may_pass(self, rows: Rows) -> bool:
        if (slots := self.batching.later_slots) is None:
            return False
        for value in {id(row[slot]): row[slot] for slot in slots for row in rows}.values():
            if id(value) in self.run.parameter_ids:
                continue
            if next(elements_in(value), None) is not None:
                return False
            await self.run.spend(self.run.handle(value) // 64 + 1)
        return True


def _status_of(outcome: BatchOutcome) -> Datum:
    return {
        "started": outcome.id is not None,
        "committed": outcome.rows is not None,
        "transactionId": outcome.id,
        "errorMessage": None if outcome.error is None else outcome.error.detail,
    }


async def _load_deleted(run: ExecutionContext, rows: Rows) -> None:
    """Load the deleted elements of a batch's output, which no later snapshot has."""
    values = {id(it): it for row in rows for it in row if id(it) not in run.parameter_ids}
    await run.store.load(it for it in elements_in(list(values.values())) if it.deleted)


async def adopted(run: ExecutionContext, rows: Rows) -> Rows:
    """Return copies of ``rows`` with the elements of the store of ``run``."""
    own: dict[int, Datum] = {}  # many rows may share one long list
    for row in rows:
        for value in row:
            if id(value) in run.parameter_ids:
                own[id(value)] = value
            elif id(value) not in own:
                own[id(value)] = run.store.adopt(value)
                await run.spend(run.handle(value) // 64 + 1)
    return [[own[id(value)] for value in row] for row in rows]
