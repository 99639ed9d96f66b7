"""Keeps the order of the input rows through an operator that interleaves their outputs."""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final, cast

import numpy as np

from cluster_core.cypher.runtime.batches import Batch, RowBatch, joined
from cluster_core.cypher.runtime.context import BATCH, ExecutionContext
from cluster_core.cypher.runtime.pipeline import Batches, Stage
from cluster_core.cypher.runtime.vectors import Numbers, integers

__all__ = ["InterleavingStage", "in_input_order"]


_GROUP_FACTOR: Final = 4
_GROUPS_BEFORE_GROWTH: Final = 8
"""Groups grow again only after so many small ones, or skewed input would overflow all the time."""
_ROWS_PER_WORK: Final = 50


@dataclass(kw_only=True)
class InterleavingStage(Stage):
    """A stage on rows whose ``feed`` may interleave their outputs, and may be abandoned."""

    order_tag: int | None = None
    """A free slot, if the order of the input rows is kept."""

    def accept(self, batch: Batch) -> Batches:
        if self.order_tag is None or len(batch) == 1:
            return super().accept(batch)
        return self._in_order(RowBatch(batch.rows()))

    def size_of(self, output: Batch) -> int:
        return len(output)

    async def _in_order(self, batch: Batch) -> Batches:
        outputs = in_input_order(self.run, batch, self.order_tag, self._fed, self.size_of)
        async with aclosing(outputs):
            async for output in outputs:
                for part in output.slices(BATCH):
                    yield part

    async def _fed(self, batch: Batch) -> AsyncGenerator[Batch]:
        async with aclosing(self.feed(batch.rows())) as outputs:
            async for output in outputs:
                yield RowBatch(output) if isinstance(output, list) else output


def in_input_order[B: Batch](
    run: ExecutionContext,
    rows: B,
    tag: int | None,
    produce: Callable[[B], AsyncGenerator[Batch]],
    size_of: Callable[[Batch], int] = len,
) -> AsyncGenerator[Batch]:
    """Yield the output of ``produce``, in the order of ``rows`` if ``tag`` names a free slot."""
    if len(rows) == 1 or (tag is None and len(rows)):
        return produce(rows)
    return _in_groups(run, rows, tag, produce, size_of)


async def _in_groups[B: Batch](
    run: ExecutionContext,
    rows: B,
    tag: int | None,
    produce: Callable[[B], AsyncGenerator[Batch]],
    size_of: Callable[[Batch], int],
) -> AsyncGenerator[Batch]:
    """Buffer and sort the output of each group of rows.

    If it exceeds one batch, it is discarded and a smaller group is tried. The output of a single
    row streams.
    """
    begin, count, size_max, small_groups = 0, len(rows), run.batch_rows, 0
    while begin < len(rows):
        is_whole = count == len(rows) and not begin
        group = rows if is_whole else cast("B", rows.slice(begin, begin + count))
        sorted_by = tag if len(group) > 1 else None
        if sorted_by is not None:
            group.set(sorted_by, Numbers(np.arange(len(group))))
        held: list[Batch] = []
        size, passing_bytes = 0, run.passing_bytes
        async with aclosing(produce(group)) as outputs:
            async for output in outputs:
                size += size_of(output)
                if sorted_by is None:
                    yield output
                    continue
                if size > size_max:
                    break
                if len(output):
                    held.append(output)
                await run.spend(30 + len(output) // _ROWS_PER_WORK)
        if sorted_by is not None and size > size_max:
            count, run.passing_bytes = max(len(group) // _GROUP_FACTOR, 1), passing_bytes
            continue
        if sorted_by is not None and held:
            whole = joined(held)
            yield whole.take(integers(whole.column(sorted_by)).argsort(kind="stable"))
        begin += len(group)
        small_groups = small_groups + 1 if 2 * _GROUP_FACTOR * size <= size_max else 0
        if small_groups == _GROUPS_BEFORE_GROWTH:
            count, small_groups = count * _GROUP_FACTOR, 0
        await run.spend(30)
