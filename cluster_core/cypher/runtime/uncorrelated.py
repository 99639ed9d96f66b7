"""Uncorrelated subqueries: those that read nothing of their input row run once for many rows.

A statement that only reads keeps the result to its end, if that takes little of its memory. One
that writes keeps it for one batch of input, during which nothing changes. A subquery still starts
only when a row needs it, so it raises no error that a run for each row would not.
"""

from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, suppress
from dataclasses import dataclass

import numpy as np

from cluster_core.cypher.runtime.batches import Batch, ColumnBatch, RowBatch, joined
from cluster_core.cypher.runtime.context import BATCH, ExecutionContext
from cluster_core.cypher.runtime.expressions.evaluators import BatchEvaluator, Evaluator
from cluster_core.cypher.runtime.pipeline import BlockingStage, Subplan
from cluster_core.cypher.runtime.vectors import Numbers, Scalar, Vector, integers
from cluster_core.errors import TooLarge

__all__ = ["SharedSubplan", "SharedValue"]


@dataclass(frozen=True, slots=True)
class SharedValue(BatchEvaluator):
    subquery: Evaluator
    key: int | None
    """Its key in ``run.subqueries``, or None if the statement writes."""

    @property
    def is_vectorized(self) -> bool:
        return True

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        if self.key is not None and self.key in run.subqueries:
            return Scalar(run.subqueries[self.key], len(batch))
        (value,) = (await self.subquery.vector(run, batch.slice(0, 1))).values()
        if self.key is not None and (size := run.held(value)) <= run.spare_bytes:
            run.take(kept=size)
            run.subqueries[self.key] = value
        return Scalar(value, len(batch))


@dataclass(frozen=True, slots=True)
class SharedSubplan(Subplan):
    """Records the output while it streams for one input row, and replays it for the others."""

    unshared: Subplan
    """Serves the other rows if the output is too large to record."""
    key: int | None
    """See :attr:`SharedValue.key`."""

    async def flow(self, run: ExecutionContext, batch: Batch) -> AsyncGenerator[Batch]:
        rows, begin = batch.columnar(), 0
        memory = BlockingStage(run=run, seed=[None] * rows.width)
        recorded: list[Batch] | None = []
        try:
            if self.key is not None and self.key in run.subqueries:
                recorded = run.subqueries[self.key]
            else:
                begin = 1
                async with aclosing(self.started(run, RowBatch([memory.seed]), 0)) as outputs:
                    async for output in outputs:
                        recorded = await _appended(recorded, output, memory)
                        for product in self._product(run, rows, range(1), output):
                            yield product
                recorded = recorded and [joined(recorded).columnar()]
                if self.key is not None:
                    run.subqueries[self.key], memory.kept_bytes = recorded, 0
            for output in recorded or ():
                for product in self._product(run, rows, range(begin, len(rows)), output):
                    yield product
                    await run.spend(len(product) // 50)
        finally:
            memory.release()
        if recorded is None and begin < len(batch):
            async with aclosing(self.unshared.flow(run, batch.slice(begin, None))) as outputs:
                async for output in outputs:
                    output.set(self.tag, Numbers(integers(output.column(self.tag)) + begin))
                    yield output

    def _product(
        self, run: ExecutionContext, rows: ColumnBatch, owners: range, output: Batch
    ) -> Iterator[Batch]:
        """Pair each of the ``owners`` among ``rows`` with all rows of ``output``."""
        columns, end = output.columnar(), owners.stop * len(output)
        size = BATCH if run.view is None else max(run.batch_rows, 1)
        for begin in range(owners.start * len(output), end, size):
            tags, places = np.divmod(np.arange(begin, min(begin + size, end)), len(output))
            product = rows.take(tags)
            for slot in columns.slots:
                product.set(slot, columns.column(slot).take(places))
            product.set(self.tag, Numbers(tags))
            yield RowBatch(product.rows()) if run.view is None else product


async def _appended(
    recorded: list[Batch] | None, output: Batch, memory: BlockingStage
) -> list[Batch] | None:
    """Return None if the output so far exceeds one batch, or the memory that can be spared."""
    if recorded is not None and sum(map(len, recorded)) + len(output) <= memory.run.batch_rows:
        with suppress(TooLarge):
            await memory.count_batch(output)
            if memory.kept_bytes <= memory.run.spare_bytes:
                return [*recorded, output]
    memory.release()
    return None
