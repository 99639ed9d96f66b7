"""Relational operators: filter, project, unwind, distinct and limit."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import VECTOR_ROWS, Array
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch, RowBatch
from cluster_core.cypher.runtime.context import BATCH, Rows
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator, verdict_of
from cluster_core.cypher.runtime.expressions.kernels.lists import chunk_rows, lists_of
from cluster_core.cypher.runtime.grouping import Grouper
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage, OuterRows, Stage
from cluster_core.cypher.runtime.vectors import Numbers, Objects, Scalar, Vector, truths
from cluster_core.cypher.semantics.operators import truth
from cluster_core.cypher.values import Datum, kind_of

_GROWTH: Final = 8
_SURPLUS_ROWS_PER_WORK: Final = 8
"""Each row of a limit for many input rows may be one that a limit for each would not have read."""


def passing(batch: Batch, condition: Vector) -> Batch:
    """Return the rows for which ``condition`` is true."""
    if type(condition) is Scalar and condition.value is True:
        return batch
    if type(batch) is RowBatch:
        pairs = zip(batch.rows(), condition.values(), strict=True)
        return RowBatch([row for row, it in pairs if it is True or truth(it)])
    return batch.where(truths(condition)[0])


@dataclass
class Filter(BatchStage):
    condition: Evaluator
    proven: int | None = None
    """The slot that is true in a batch if the scan before has applied the condition exactly."""

    def expressions(self) -> list[Evaluator]:
        return [self.condition]

    async def accept(self, batch: Batch) -> Batches:
        if self.proven is not None and batch.first(self.proven):
            yield batch
            return
        yield passing(batch, await self.condition.vector(self.run, batch))


@dataclass
class PatternFilter(BatchStage):
    """Filters partial matches, and defers the errors of its conditions.

    The optimizer may test a condition on an element that the rest of the pattern then rejects. A
    row whose condition fails therefore passes with the error in ``error_slot``, and the error is
    raised only if the row becomes a complete match.
    """

    conditions: list[Evaluator]
    error_slot: int
    last: bool
    """The rows that pass are complete matches."""

    def expressions(self) -> list[Evaluator]:
        return self.conditions

    async def accept(self, batch: Batch) -> Batches:
        for condition in self.conditions:
            if len(batch):
                batch = passing(batch, await self._outcomes(condition, batch))
        errors = batch.column(self.error_slot)
        if self.last and not (type(errors) is Scalar and errors.value is None):
            for error in filter(None, errors.values()):
                raise error.detached()
        yield batch

    async def _outcomes(self, condition: Evaluator, batch: Batch) -> Vector:
        """Evaluate ``condition``. Where it fails it is true, and the row gets the error."""
        try:
            return Numbers(truths(await condition.vector(self.run, batch))[0])
        except CypherError:
            outcomes = []
            for part in batch.slices(BATCH):
                outcomes += await condition.outcomes(self.run, part.rows())
        outcomes = list(map(verdict_of, outcomes))
        failed = np.array([isinstance(it, CypherError) for it in outcomes]).nonzero()[0].tolist()
        errors = batch.column(self.error_slot).values().copy()
        for index in failed:
            errors[index] = errors[index] or outcomes[index]
            outcomes[index] = True
        batch.set(self.error_slot, Objects(errors))
        return Objects(outcomes)


@dataclass
class Project(BatchStage):
    values: list[tuple[int, Evaluator]]

    def expressions(self) -> list[Evaluator]:
        return [evaluator for _, evaluator in self.values]

    async def accept(self, batch: Batch) -> Batches:
        for slot, evaluator in self.values:
            batch.set(slot, await evaluator.vector(self.run, batch))
        yield batch


@dataclass
class Unwind(BatchStage):
    source: Evaluator
    slot: int
    size: int = BATCH
    """The length of the next batch of vectors. It grows, since the consumer may stop early."""

    def expressions(self) -> list[Evaluator]:
        return [self.source]

    def accept(self, batch: Batch) -> Batches:
        is_short = type(batch) is RowBatch and len(batch) <= BATCH
        return self.feed(batch.rows()) if is_short else self._on_columns(batch.columnar())

    async def _on_columns(self, batch: ColumnBatch) -> Batches:
        run = self.run
        source = await self.source.vector(run, batch)
        if (lists := await lists_of(run, source)) is None:
            for rows in self._unwound(batch.rows(), source.values()):
                yield rows
            return
        begin, end = 0, int(lists.sizes.sum())
        while begin < end:
            owners, items = lists.chunk(begin, min(self.size, chunk_rows(run, lists)))
            begin, self.size = begin + len(owners), min(_GROWTH * self.size, VECTOR_ROWS)
            output = batch.take(owners)
            output.set(self.slot, items)
            yield output

    async def feed(self, rows: Rows) -> Batches:
        for batch in self._unwound(rows, await self.source.column(self.run, rows)):
            yield batch

    def _unwound(self, rows: Rows, lists: list[Datum]) -> Iterator[Rows]:
        batch: Rows = []
        for row, items in zip(rows, lists, strict=True):
            for item in (
                items if type(items) in (list, range) else () if items is None else (items,)
            ):
                batch.append(copy := row.copy())
                copy[self.slot] = item
                if len(batch) == BATCH:
                    yield batch
                    batch = []
        yield batch


@dataclass
class Distinct(BatchStage):
    by_row = False
    by_outer_row = True

    slots: list[int]

    def __post_init__(self) -> None:
        if self.outer is not None:
            self.slots = [self.outer.tag, *self.slots]
        self.grouper = Grouper(max(len(self.slots), 1), self.keeper())

    async def accept(self, batch: Batch) -> Batches:
        keys = list(map(batch.column, self.slots)) or [Scalar(None, len(batch))]
        _, firsts = await self.grouper.assign(self.run, keys)
        yield batch if len(firsts) == len(batch) else batch.take(firsts)

    def freeing(self) -> Iterator[None]:
        return self.grouper.freeing()


@dataclass(frozen=True, slots=True)
class Amount:
    """A row count, such as that of ``SKIP`` or ``LIMIT``."""

    evaluator: Evaluator
    consumer: str
    start: int
    is_literal: bool
    base: Amount | None = None
    """A count that is added to this one."""

    async def of(self, stage: Stage) -> int:
        base = 0 if self.base is None else await self.base.of(stage)
        amount = await self.evaluator.value(stage.run, stage.seed)
        if type(amount) is int and amount >= 0:
            return base + amount
        if type(amount) is int:
            reason, message = "NegativeIntegerArgument", f"{self.consumer} cannot be negative"
        else:
            found = "null" if amount is None else kind_of(amount)
            reason, message = (
                "InvalidArgumentType",
                f"{self.consumer} takes an integer, not {found}",
            )
        code = "Statement.TypeError" if amount is None and not self.is_literal else ""
        if type(amount) in (int, float):
            code = "Statement.ArgumentError"
        raise CypherError("SyntaxError", reason, message, offset=self.start).coded(code)


@dataclass
class Window(BatchStage):
    """``SKIP`` and ``LIMIT``."""

    by_row = False
    by_outer_row = True

    skip: Amount | None
    limit: Amount | None
    exhaustive: bool = False
    """It reads all of its input, so that a guard after a write checks every row."""
    bounds: tuple[int, int | None] | None = None
    seen: int = 0
    seen_by_outer_row: Array | None = None

    async def accept(self, batch: Batch) -> Batches:
        begin, end = self.bounds = self.bounds or await bounds_of(self, self.skip, self.limit)
        if self.outer is not None:
            yield batch.where(self._within_each(self.outer, batch, begin, end))
            return
        before, self.seen = self.seen, self.seen + len(batch)
        self.satisfied = end is not None and self.seen >= end and not self.exhaustive
        yield batch.slice(max(begin - before, 0), None if end is None else max(end - before, 0))

    def _within_each(self, outer: OuterRows, batch: Batch, begin: int, end: int | None) -> Array:
        if self.seen_by_outer_row is None:
            self.seen_by_outer_row = np.zeros(len(outer.rows), np.int64)
        if end is not None and self.run.charge_group is not None:
            self.run.charge_group(len(batch) // _SURPLUS_ROWS_PER_WORK)
        owners, seen = outer.owners(batch), self.seen_by_outer_row
        places = seen.take(owners) + outer.ranks(owners)
        seen += np.bincount(owners, minlength=len(seen))
        self.satisfied = end is not None and seen.min() >= end and not self.exhaustive
        return within(places, begin, end)


def within(places: Array, begin: int, end: int | None) -> Array:
    """Return a mask of the row numbers that ``SKIP`` and ``LIMIT`` leave."""
    return places >= begin if end is None else (places >= begin) & (places < end)


async def bounds_of(
    stage: Stage, skip: Amount | None, limit: Amount | None
) -> tuple[int, int | None]:
    begin = 0 if skip is None else await skip.of(stage)
    return begin, None if limit is None else begin + await limit.of(stage)
