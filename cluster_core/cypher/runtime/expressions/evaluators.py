"""Expression evaluators: each computes an expression for a batch of rows.

Batching makes it affordable to await. Records are loaded on demand for all rows of a batch at
once, subqueries share their reads, and a loop over a long list can yield.

An evaluator is written either for rows or for vectors, and gets the other method by conversion.
``vectorized.py`` has the evaluators that apply array kernels.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

import numpy as np

from cluster_core.cypher.errors import CypherError, ValidationFailed
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.functions.lists import integers
from cluster_core.cypher.parser.expressions import Expression
from cluster_core.cypher.regex.matcher import SlowMatch
from cluster_core.cypher.runtime import vectors
from cluster_core.cypher.runtime.batches import Batch, RowBatch
from cluster_core.cypher.runtime.context import (
    BATCH,
    BULKY,
    PAUSE_AFTER,
    READ_WORK,
    ExecutionContext,
    Row,
    Rows,
    elements_in,
)
from cluster_core.cypher.runtime.expressions.closures import ERROR_WORK, Closure
from cluster_core.cypher.runtime.expressions.list_builder import ListBuilder
from cluster_core.cypher.runtime.pipeline import Subplan
from cluster_core.cypher.runtime.vectors import Numbers, Objects, Scalar, Vector, truths
from cluster_core.cypher.semantics.operators import truth
from cluster_core.cypher.values import Datum, Element, NotLoaded, Relationship
from cluster_core.errors import TooLarge

KERNEL_ROWS_MIN: Final = 64
"""For fewer rows of Python objects, a closure is faster than array kernels."""
_LAZY_RANGE: Final = replace(FUNCTIONS["range"], body=integers).call


def verdict_of(outcome: Datum) -> Datum:
    """Return the truth of a condition's outcome, or else its error."""
    try:
        return outcome if isinstance(outcome, (bool, CypherError)) else truth(outcome)
    except CypherError as error:
        return error.detached()


class Evaluator(ABC):
    @abstractmethod
    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        """Return the expression's value for each row."""

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        """Like :meth:`column`, for a batch that is not empty."""
        return Objects(await self.column(run, batch.rows()))

    @property
    def is_vectorized(self) -> bool:
        """True if it usually runs as array kernels on vectors, and has no side effects."""
        return False

    async def value(self, run: ExecutionContext, row: Row) -> Datum:
        return (await self.column(run, [row]))[0]

    async def outcomes(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        """Like :meth:`column`, but a row whose evaluation fails gets its CypherError as value."""
        try:
            return await self.column(run, rows)
        except CypherError as error:
            await run.spend(ERROR_WORK)
            if len(rows) == 1:
                return [error.detached()]
        return [(await self.outcomes(run, [row]))[0] for row in rows]

    async def truths(self, run: ExecutionContext, rows: Rows) -> list[bool | None]:
        return list(map(truth, await self.column(run, rows)))

    async def verdicts(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        """Like :meth:`truths`, with the error of each row that fails. A guard's is raised."""
        outcomes = await self.outcomes(run, rows)
        for outcome in outcomes:
            if isinstance(outcome, ValidationFailed):
                raise outcome.detached()
        return list(map(verdict_of, outcomes))

    async def filter(self, run: ExecutionContext, rows: Rows) -> Rows:
        truths = await self.column(run, rows)
        return [row for row, it in zip(rows, truths, strict=True) if it is True or truth(it)]


class BatchEvaluator(Evaluator):
    """An evaluator that is written for vectors."""

    @abstractmethod
    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector: ...

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        return (await self.vector(run, RowBatch(rows))).values() if rows else []


@dataclass(frozen=True, slots=True)
class Tolerant(BatchEvaluator):
    """A condition that is true for the rows for which it fails, and false instead of null."""

    condition: Evaluator

    @property
    def is_vectorized(self) -> bool:
        return self.condition.is_vectorized

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        passing = run.passing_bytes
        try:
            return await self._verdicts(run, batch)
        except TooLarge:
            run.passing_bytes = passing
            return Objects([True] * len(batch))

    async def _verdicts(self, run: ExecutionContext, batch: Batch) -> Vector:
        try:
            return Numbers(truths(await self.condition.vector(run, batch))[0])
        except CypherError:
            verdicts = []
            for part in batch.slices(BATCH):
                verdicts += await self.condition.verdicts(run, part.rows())
            return Objects(list(map(bool, verdicts)))


@dataclass(frozen=True, slots=True)
class Plain(Evaluator):
    """An expression without loops or subqueries. It waits for records and slow matches."""

    closure: Closure
    size: int = 1
    """The number of subexpressions, as a measure of work."""
    makes: bool = False
    """True if it may allocate new values, whose memory must be counted."""
    on_columns: Callable[[], Evaluator] | None = None
    """Returns the evaluator for vectors, which is compiled on first use."""
    has_kernels: bool = False
    is_constant: bool = False
    """It reads no slot, so a batch of vectors computes it once."""
    expression: Expression | None = field(default=None, compare=False)
    operands: Mapping[int, Evaluator] = field(default_factory=dict, compare=False)
    """The evaluator of each part of ``expression``, by its ``id()``, for compiled reads."""

    @property
    def is_vectorized(self) -> bool:
        return self.has_kernels

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        is_worthwhile = type(batch) is not RowBatch or (
            self.has_kernels and len(batch) >= KERNEL_ROWS_MIN
        )
        if not is_worthwhile or self.on_columns is None:
            return Objects(await self.column(run, batch.rows()))
        return await self.on_columns().vector(run, batch)

    async def value(self, run: ExecutionContext, row: Row) -> Datum:
        if run.work > PAUSE_AFTER or run.scheduler.is_used_up:
            await run.pause()
        if run.draws:
            run.draws.clear()
        try:
            value = self.closure(row, run)
        except NotLoaded:
            return (await self.column(run, [row]))[0]
        except SlowMatch as slow:
            value = await run.resumed(partial(self.closure, row, run), slow.job)
        if self.makes and type(value) in BULKY:
            run.take(passing=run.handle(value))
        run.work += 1 + self.size // 4
        return value

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        closure, work, makes, draws = self.closure, 1 + self.size // 4, self.makes, run.draws
        values: list[Datum] = []
        unloaded: dict[int, Element] = {}
        run.row_loops += len(rows) > 1
        if run.scheduler.is_used_up:
            await run.pause()
        for row in rows:
            if draws:
                draws.clear()
            try:
                value = closure(row, run)
            except NotLoaded as missing:
                value, unloaded[len(values)] = None, missing.element
            except SlowMatch as slow:
                value = await run.resumed(partial(closure, row, run), slow.job)
            values.append(value)
            if makes and type(value) in BULKY and id(value) not in run.parameter_ids:
                run.take(passing=run.handle(value))
            run.work += work
            if run.work > PAUSE_AFTER:
                await run.pause()
        while unloaded:
            unloaded = await self._again(run, rows, values, unloaded)
        return values

    async def _again(
        self, run: ExecutionContext, rows: Rows, values: list[Datum], unloaded: dict[int, Element]
    ) -> dict[int, Element]:
        """Load the missing elements and retry their rows. Return those that still miss one."""
        await run.load(unloaded.values())
        await run.spend(READ_WORK)
        still: dict[int, Element] = {}
        others: list[Element] = []
        for index, element in unloaded.items():
            run.draws.clear()
            try:
                value = values[index] = self.closure(rows[index], run)
            except NotLoaded as missing:
                value, still[index] = None, missing.element
                if missing.within is not None:
                    others += _with_ends(missing.within)
            except SlowMatch as slow:
                again = partial(self.closure, rows[index], run)
                value = values[index] = await run.resumed(again, slow.job)
            assert still.get(index) is not element
            if self.makes and type(value) in BULKY:
                run.take(passing=run.handle(value))
            run.work += 2 + self.size // 4
            if run.work > PAUSE_AFTER:
                await run.pause()
            if len(others) > BATCH:
                await run.load(others)
                others.clear()
        if others:
            await run.load(others)
        return still


def _with_ends(value: Datum) -> list[Element]:
    """Return the elements in a value, and the ends of its relationships."""
    elements = list(elements_in(value))
    hops = [element for element in elements if isinstance(element, Relationship)]
    return [*elements, *(end for hop in hops for end in (hop.source, hop.target))]


@dataclass(frozen=True, slots=True)
class Prepared(BatchEvaluator):
    """Evaluates some subexpressions into temporary slots, and then the rest."""

    parts: list[tuple[int, Evaluator]]
    rest: Evaluator

    @property
    def is_vectorized(self) -> bool:
        return self.rest.is_vectorized and all(part.is_vectorized for _, part in self.parts)

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        for slot, part in self.parts:
            batch.set(slot, await part.vector(run, batch))
        return await self.rest.vector(run, batch)


async def assign(
    assignments: list[tuple[int, Evaluator]], run: ExecutionContext, rows: Rows
) -> None:
    for slot, evaluator in assignments:
        for row, value in zip(rows, await evaluator.column(run, rows), strict=True):
            row[slot] = value


@dataclass(frozen=True, slots=True)
class Range(Evaluator):
    """A lazy ``range()`` for ``UNWIND``. It builds no list, so its length is not limited."""

    arguments: Evaluator

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        return [_LAZY_RANGE(*arguments) for arguments in await self.arguments.column(run, rows)]

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        arguments = await self.arguments.vector(run, batch)
        if type(arguments) is Scalar:
            return Scalar(_LAZY_RANGE(*arguments.value), len(batch))
        return Objects([_LAZY_RANGE(*row) for row in arguments.values()])


@dataclass(frozen=True, slots=True)
class _Subquery(BatchEvaluator):
    subplan: Subplan

    @property
    def is_vectorized(self) -> bool:
        return self.subplan.together


@dataclass(frozen=True, slots=True)
class Exists(_Subquery):
    """A semi-join, or under ``NOT`` an anti-join."""

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        found = run.subqueries[self.subplan.tag] = np.zeros(len(batch), np.bool_)
        async with aclosing(self.subplan.flow(run, batch)) as outputs:
            async for output in outputs:
                found[vectors.integers(output.column(self.subplan.tag))] = True
                if found.all():
                    break
        return Numbers(found)


@dataclass(frozen=True, slots=True)
class Count(_Subquery):
    times: int | None
    """The slot that holds a row's multiplicity."""

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        counts = np.zeros(len(batch), np.int64)
        async with aclosing(self.subplan.flow(run, batch)) as outputs:
            async for output in outputs:
                times = 1 if self.times is None else vectors.integers(output.column(self.times))
                np.add.at(counts, vectors.integers(output.column(self.subplan.tag)), times)
        return Numbers(counts)


@dataclass(frozen=True, slots=True)
class Collect(BatchEvaluator):
    subplan: Subplan
    slot: int
    only_first: bool

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        with ListBuilder(run, len(batch)) as builder:
            async with aclosing(self.subplan.flow(run, batch)) as outputs:
                async for output in outputs:
                    owners, items = output.column(self.subplan.tag), output.column(self.slot)
                    if type(output) is RowBatch:
                        await builder.extend(owners.values(), items.values())
                    else:
                        await builder.add(vectors.integers(owners), items)
            if not self.only_first:
                return await builder.finished()
            return Objects([items[0] if items else None for items in await builder.lists()])
