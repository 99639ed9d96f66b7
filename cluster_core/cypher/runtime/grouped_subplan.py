"""Grouped subplans: a subquery that sorts, limits or aggregates runs for many input rows at once.

Starting a pipeline costs far more than the few rows that such a subquery usually finds. Its
operators therefore keep their state by the *tag* of the input row (:class:`OuterRows`), and one
pipeline serves a group of rows.

That is only a shortcut. A group holds more memory than one row, and reads past the ``LIMIT`` of
all its rows but the last. So it has a budget. If it exceeds that, or fails, its output is
discarded and smaller groups are tried. A single row has no budget and streams its output, so the
results and errors are those of running row by row. The subquery must have no side effects.

Each row has its own pipeline if the subquery is random, calls a procedure, reads an index in order,
or limits a search that may take many steps for each row that it yields.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

import numpy as np

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.batches import Batch, RowBatch, joined
from cluster_core.cypher.runtime.context import BATCH, ExecutionContext
from cluster_core.cypher.runtime.pipeline import OuterRows, Subplan, flow_batches
from cluster_core.cypher.runtime.vectors import Numbers, integers
from cluster_core.errors import TooLarge

__all__ = ["GroupedSubplan"]

FIRST_GROUP_ROWS: Final = 64
"""The first group is small, because a later ``LIMIT`` may need no more."""
_GROWTH: Final = 16
_SHRINKAGE: Final = 4
GROUP_WORK_MAX: Final = 10_000
"""About 10,000 rows of objects, or 500,000 of columns, summed over all operators."""
_PIPELINE_WORK: Final = 500
_ROW_WORK: Final = 200
"""Under a ``LIMIT``, a group may do this much for each row: about the cost of a pipeline for it."""
_MEMORY_SHARE: Final = 8
"""A group may use one in so many bytes of the memory that is left."""
_ROWS_PER_WORK: Final = 20


class _OverBudget(Exception):
    """Abandons the group that has the budget in ``args[0]``."""


class _Budget:
    """The work, memory and output that one group may have. It also charges enclosing groups."""

    def __init__(self, run: ExecutionContext, work_max: int) -> None:
        self._run = run
        self._work_max = work_max
        self.enclosing: Final = run.charge_group
        self._kept, self._passing = run.kept_bytes, run.passing_bytes
        left = run.limits.cypher_memory_bytes_max - self._kept - self._passing
        self._bytes_max = max(left // _MEMORY_SHARE, 1)
        self._work = self._rows = self._output_kept = self._output_passing = 0
        self.used = 0.0
        """The largest share of any limit that was reached."""

    @property
    def output_bytes(self) -> int:
        return self._output_kept + self._output_passing

    def charge(self, work: int) -> None:
        if self.enclosing is not None:
            self.enclosing(work)
        run = self._run
        self._work += work
        size = run.kept_bytes - self._kept + run.passing_bytes - self._passing
        self.used = max(
            self.used,
            self._work / self._work_max,
            (size + self._output_passing) / self._bytes_max,
            self._rows / max(run.batch_rows, 1),
        )
        if self.used > 1:
            raise _OverBudget(self)

    def hold(self, output: Batch) -> None:
        """Count an output, which may refer to anything that the operators hold now."""
        self._rows += len(output)
        self.charge(0)
        self._output_kept = max(self._output_kept, self._run.kept_bytes - self._kept)
        self._output_passing += self._run.passing_bytes - self._passing


@dataclass(frozen=True, slots=True)
class GroupedSubplan(Subplan):
    """Its output is in the order of the input rows, as if they ran one by one."""

    has_limit: bool

    async def flow(self, run: ExecutionContext, batch: Batch) -> AsyncGenerator[Batch]:
        begin, size, failures, steady_until = 0, FIRST_GROUP_ROWS, 0, 0
        while begin < len(batch):
            part = batch if not begin and len(batch) <= size else batch.slice(begin, begin + size)
            fitting, passing = _GROWTH * len(part), run.passing_bytes
            if len(part) == 1:
                async with aclosing(self.started(run, part, begin)) as outputs:
                    async for output in outputs:
                        yield output
            elif (done := await self._attempt(run, part)) is None:
                failures += 1  # if all rows are heavy, groups are tried less and less often
                size = max(len(part) // _SHRINKAGE, 1)
                steady_until = begin + max(len(part), 2**failures)
                await run.spend(_PIPELINE_WORK)
                continue
            else:
                (held, budget), failures = done, 0
                fitting = int(len(part) / max(2 * budget.used, 1 / _GROWTH))
                run.take(passing=budget.output_bytes)
                for output in await self._in_order(run, held, begin):
                    yield output
                run.passing_bytes = passing
            begin += len(part)
            size = max(fitting, 2) if begin >= steady_until else min(max(fitting, 2), size)

    async def _attempt(
        self, run: ExecutionContext, part: Batch
    ) -> tuple[list[Batch], _Budget] | None:
        """Return the whole output for a group, or None if it must be split."""
        work_max = _PIPELINE_WORK + _ROW_WORK * len(part) if self.has_limit else GROUP_WORK_MAX
        budget, held = _Budget(run, min(work_max, GROUP_WORK_MAX)), list[Batch]()
        (given := part.copy()).set(self.tag, Numbers(np.arange(len(part))))
        outer = OuterRows(given.columnar().copy(), self.tag)
        profiled = {key: usage.rows for key, usage in (run.profile or {}).items()}
        passing, run.charge_group = run.passing_bytes, budget.charge
        try:
            async with aclosing(flow_batches(self.pipeline, run, given, outer)) as outputs:
                async for output in outputs:
                    budget.hold(output)
                    held.append(output)
        except (_OverBudget, CypherError, TooLarge) as error:
            if isinstance(error, _OverBudget) and error.args[0] is not budget:
                raise
            for key, usage in (run.profile or {}).items():
                usage.rows = profiled.get(key, 0)
            return None
        finally:
            run.passing_bytes, run.charge_group = passing, budget.enclosing
        return held, budget

    async def _in_order(self, run: ExecutionContext, held: list[Batch], first: int) -> list[Batch]:
        """Sort a group's output by input row, and number those from ``first``."""
        if not held:
            return []
        whole = joined(held)
        tags = integers(whole.column(self.tag))
        whole.set(self.tag, Numbers(tags + first))
        if (tags[1:] < tags[:-1]).any():
            whole = whole.take(tags.argsort(kind="stable"))
        await run.spend(len(whole) // _ROWS_PER_WORK)
        return list(whole.slices(BATCH)) if type(whole) is RowBatch else [whole]
