"""Apply operators: they run a subquery for each input row.

If the order of the input matters and the output exceeds the buffer, an outer join runs again on
fewer input rows.
"""

from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from itertools import product
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import VECTOR_ROWS, Array
from cluster_core.cypher.runtime.batches import Batch, RowBatch, joined
from cluster_core.cypher.runtime.context import BATCH, ExecutionContext, Rows
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.input_order import in_input_order
from cluster_core.cypher.runtime.operators.updates import OrderedStage
from cluster_core.cypher.runtime.pipeline import (
    Batches,
    BatchStage,
    BlockingStage,
    Pipeline,
    Subplan,
    batched,
    flow_batches,
    prefetch,
)
from cluster_core.cypher.runtime.vectors import Numbers, Scalar, integers

_BUFFERED_MAX: Final = 10 * BATCH
"""Up to this many rows are buffered to restore the order of their input rows."""


@dataclass(frozen=True, slots=True)
class Application:
    """A correlated subplan: ``OPTIONAL MATCH``, ``CALL { … }`` or ``FOREACH``."""

    subplan: Subplan
    returns: bool
    """If False, the input rows pass through unchanged."""
    optional: bool = False
    prefetch: Pipeline = ()

    def apply(
        self, run: ExecutionContext, batch: Batch, buffered_max: int = _BUFFERED_MAX
    ) -> AsyncGenerator[Batch]:
        """Yield the output. If the rows run together, it is ordered only up to ``buffered_max``."""
        if len(batch) == 1:
            return self._apply_to_row(run, batch)
        return self._apply_to_rows(run, batch, buffered_max)

    async def _apply_to_row(self, run: ExecutionContext, batch: Batch) -> AsyncGenerator[Batch]:
        passes_through = self.optional or not self.returns
        async with aclosing(self.subplan.flow(run, batch)) as outputs:
            async for output in outputs:
                if self.returns:
                    passes_through = False
                    yield output
        if passes_through:
            (unanswered := batch.copy()).set(self.subplan.tag, Scalar(0, 1))
            yield unanswered

    async def _apply_to_rows(
        self, run: ExecutionContext, batch: Batch, buffered_max: int
    ) -> AsyncGenerator[Batch]:
        if self.prefetch:
            await prefetch(self.prefetch, run, batch.rows())
        answered = np.zeros(len(batch), np.bool_)
        held: list[Batch] = []
        held_rows = 0
        async with aclosing(self.subplan.flow(run, batch)) as outputs:
            async for output in outputs:
                if not self.returns:
                    continue
                if not self.optional:
                    yield output
                    continue
                answered[tags := integers(output.column(self.subplan.tag))] = True
                held.append(output)
                held_rows += len(output)
                if held_rows > buffered_max:
                    if not self.subplan.together and tags[-1]:  # all earlier rows have ended
                        held = list(self._merged(held, batch, answered[: tags[-1]]))
                    while held:
                        yield held.pop(0)
                    held_rows = 0
        if self.optional or not self.returns:
            for part in self._merged(held, batch, answered):
                yield part

    def _merged(self, outputs: list[Batch], batch: Batch, answered: Array) -> Iterator[Batch]:
        """Add the rows of ``batch`` that had no output, mark them, and sort by input row."""
        tag = self.subplan.tag
        if len(missing := (~answered).nonzero()[0]):
            outputs.append(unanswered := batch.take(missing))
            unanswered.set(tag, Numbers(missing))
            answered[missing] = True
        if outputs:
            whole = joined(outputs)
            yield from _slices(whole.take(integers(whole.column(tag)).argsort(kind="stable")))


def _slices(batch: Batch) -> Iterator[Batch]:
    return batch.slices(BATCH if type(batch) is RowBatch else VECTOR_ROWS)


@dataclass
class Apply(BatchStage):
    application: Application
    in_order: bool
    """The order of the input rows matters."""

    def __post_init__(self) -> None:
        application = self.application
        self.reorders = self.in_order and application.optional and application.subplan.together
        if self.reorders:  # so that the output usually fits in the buffer
            self.rows_max = BATCH

    def accept(self, batch: Batch) -> Batches:
        if self.reorders and len(batch) > 1:
            return self._reordered(batch)
        return self.application.apply(self.run, batch)

    async def _reordered(self, batch: Batch) -> Batches:
        unordered = partial(self.application.apply, self.run, buffered_max=0)
        outputs = in_input_order(self.run, batch, self.application.subplan.tag, unordered)
        async with aclosing(outputs):
            async for output in outputs:
                for part in _slices(output):
                    yield part


@dataclass
class ApplyWrites(OrderedStage):
    application: Application
    preloaded: Sequence[int] = ()
    """The slots whose elements the subplan would otherwise load one by one."""

    async def finish(self) -> Batches:
        self.restore_order()
        results: Rows = []
        outer_rows = self.run.loop_rows
        self.run.loop_rows = max(outer_rows, len(self.rows))
        with self.lending():
            for rows in batched(self.rows):
                await self.run.load(row[slot] for slot in self.preloaded for row in rows)
                results += await self.applied(rows)
        self.run.loop_rows = outer_rows
        for batch in batched(results):
            yield batch

    async def applied(self, rows: Rows) -> Rows:
        results: Rows = []
        async with aclosing(self.application.apply(self.run, RowBatch(rows))) as batches:
            async for batch in batches:
                results += (some := batch.rows())
                if self.application.returns:
                    await self.count(some)
        return results


@dataclass
class Choose(BlockingStage):
    """Runs all rows through one of two pipelines, by a ``NameTest``."""

    values: list[Evaluator]
    names: frozenset[str]
    passed: Pipeline
    failed: Pipeline

    async def finish(self) -> Batches:
        if not self.rows:
            return
        pipeline = self.passed if await self._passes() else self.failed
        self.release()  # the first stage of either pipeline counts the rows again
        async with aclosing(flow_batches(pipeline, self.run, RowBatch(self.rows))) as outputs:
            async for output in outputs:
                yield output

    async def _passes(self) -> bool:
        run, passing = self.run, self.run.passing_bytes
        for rows, evaluator in product(batched(self.rows), self.values):
            for value in await evaluator.outcomes(run, rows):
                given = value if type(value) in (list, dict) else [] if value is None else [value]
                if any(type(name) is not str or name in self.names for name in given):
                    return False
                await run.spend(1 + len(given) // 8)
            run.passing_bytes = passing
        return True


@dataclass
class Union(BatchStage):
    by_row = False
    by_outer_row = True

    branches: list[Pipeline]

    async def accept(self, batch: Batch) -> Batches:
        for branch in self.branches:
            outputs = flow_batches(branch, self.run, batch.copy(), self.outer)
            async with aclosing(outputs):
                async for output in outputs:
                    yield output
