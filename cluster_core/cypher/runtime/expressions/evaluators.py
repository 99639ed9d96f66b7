"""Expression evaluators: each computes an expression for a batch of rows.

Batching makes it affordable to await. Records are loaded on demand for all rows of a batch at
once, subqueries share their reads, and a loop over a long list can yield.

An evaluator is written either for rows or for vectors, and gets the other method by conversion.
``vectorized.py`` has the evaluators that apply array kernels.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import dataclass, replace
from typing import Final

import numpy as np

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.functions.lists import integers
from cluster_core.cypher.operators import truth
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
    row_bytes,
)
from cluster_core.cypher.runtime.expressions.closures import Closure
from cluster_core.cypher.runtime.pipeline import Subplan
from cluster_core.cypher.runtime.vectors import Numbers, Objects, Vector
from cluster_core.cypher.sizes import require_room, weight
from cluster_core.cypher.values import Datum, Element, NotLoaded

KERNEL_ROWS_MIN: Final = 64
"""For fewer rows of Python objects, a closure is faster than array kernels."""
_ERROR_WORK: Final = 20
_LAZY_RANGE: Final = replace(FUNCTIONS["range"], body=integers).call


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
            await run.spend(_ERROR_WORK)
            if len(rows) == 1:
                return [error.detached()]
        return [(await self.outcomes(run, [row]))[0] for row in rows]

    async def truths(self, run: ExecutionContext, rows: Rows) -> list[bool | None]:
        return list(map(truth, await self.column(run, rows)))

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
class Plain(Evaluator):
    """An expression without loops or subqueries. Its closure loads records on demand."""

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
        try:
            value = self.closure(row, run)
        except NotLoaded:
            return (await self.column(run, [row]))[0]
        if self.makes and type(value) in BULKY:
            run.take(passing=run.handle(value))
        run.work += 1 + self.size // 4
        return value

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        closure, work, makes = self.closure, 1 + self.size // 4, self.makes
        values: list[Datum] = []
        unloaded: dict[int, Element] = {}
        if run.scheduler.is_used_up:
            await run.pause()
        for row in rows:
            try:
                value = closure(row, run)
            except NotLoaded as missing:
                value, unloaded[len(values)] = None, missing.element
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
        for index, element in unloaded.items():
            try:
                value = values[index] = self.closure(rows[index], run)
            except NotLoaded as missing:
                value, still[index] = None, missing.element
            assert still.get(index) is not element
            if self.makes and type(value) in BULKY:
                run.take(passing=run.handle(value))
            run.work += 2 + self.size // 4
            if run.work > PAUSE_AFTER:
                await run.pause()
        return still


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


@dataclass(frozen=True, slots=True)
class Loop(Evaluator):
    source: Evaluator
    slot: int

    async def lists(self, run: ExecutionContext, rows: Rows) -> list[list[Datum] | None]:
        """As in Neo4j, a value other than a list or null stands for a list of itself."""
        values = await self.source.column(run, rows)
        return [it if it is None or type(it) is list else [it] for it in values]

    async def turns(
        self, run: ExecutionContext, rows: Rows, lists: list[list[Datum] | None]
    ) -> AsyncGenerator[tuple[list[int], Rows], None]:
        """Yield batches with one row per list item, and the index of each one's input row."""
        owners: list[int] = []
        turns: Rows = []
        for index, items in enumerate(lists):
            for item in items or ():
                turns.append(turn := rows[index].copy())
                turn[self.slot] = item
                owners.append(index)
                if len(turns) == BATCH:
                    passing = run.passing_bytes
                    run.take(passing=BATCH * row_bytes(turn))
                    yield owners, turns
                    owners, turns, run.passing_bytes = [], [], passing
                    await run.spend(BATCH * row_bytes(turn) // 512)
        if turns:
            yield owners, turns


class _Lists:
    """Builds one list per row, with size limits and memory accounting."""

    def __init__(self, run: ExecutionContext, count: int) -> None:
        self.run = run
        self.lists: list[list[Datum]] = [[] for _ in range(count)]
        self.sizes = [0] * count
        self.kept = 0

    async def extend(self, owners: list[int], values: list[Datum]) -> None:
        run, added = self.run, 0
        for owner, value in zip(owners, values, strict=True):
            added += run.held(value)
            self.sizes[owner] += weight(value)
            require_room(self.sizes[owner])
            self.lists[owner].append(value)
            if run.work > PAUSE_AFTER:
                await run.pause()
        run.take(kept=added)
        self.kept += added

    async def done(self) -> list[list[Datum]]:
        self.run.take(kept=-self.kept, passing=self.kept)
        for items in self.lists:
            self.run.handle(items)  # checks the added nesting level
            await self.run.spend(0)
        return self.lists


@dataclass(frozen=True, slots=True)
class Comprehension(Loop):
    condition: Evaluator | None
    result: Evaluator

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        lists, made = await self.lists(run, rows), _Lists(run, len(rows))
        async with aclosing(self.turns(run, rows, lists)) as batches:
            async for all_owners, all_turns in batches:
                owners, turns = all_owners, all_turns
                if self.condition is not None:
                    truths = await self.condition.truths(run, turns)
                    owners = [owner for owner, it in zip(owners, truths, strict=True) if it]
                    turns = [turn for turn, it in zip(turns, truths, strict=True) if it]
                await made.extend(owners, await self.result.column(run, turns))
        results = zip(lists, await made.done(), strict=True)
        return [None if source is None else result for source, result in results]


@dataclass(frozen=True, slots=True)
class Quantifier(Loop):
    name: str
    condition: Evaluator

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        lists = await self.lists(run, rows)
        counts = [{True: 0, False: 0, None: 0} for _ in rows]
        async with aclosing(self.turns(run, rows, lists)) as batches:
            async for owners, turns in batches:
                for owner, it in zip(owners, await self.condition.truths(run, turns), strict=True):
                    counts[owner][it] += 1
        outcomes = zip(lists, counts, strict=True)
        return [None if items is None else self._outcome(count) for items, count in outcomes]

    def _outcome(self, count: dict[bool | None, int]) -> bool | None:
        if self.name == "single":
            return False if count[True] > 1 else None if count[None] else count[True] == 1
        if count[self.name != "all"]:
            return self.name == "any"
        return None if count[None] else self.name != "any"


@dataclass(frozen=True, slots=True)
class Reduce(Loop):
    accumulator: int
    initial: Evaluator
    step: Evaluator

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        lists = await self.lists(run, rows)
        await assign([(self.accumulator, self.initial)], run, rows)
        going = [(row, items) for row, items in zip(rows, lists, strict=True) if items]
        turn, passing = 0, run.passing_bytes
        while going:
            for row, items in going:
                row[self.slot] = items[turn]
            run.passing_bytes = passing
            await assign([(self.accumulator, self.step)], run, [row for row, _ in going])
            await run.spend(2)
            turn += 1
            if any(len(items) == turn for _, items in going):
                passing += sum(
                    weight(row[self.accumulator]) for row, it in going if len(it) == turn
                )
                going = [(row, items) for row, items in going if len(items) > turn]
        outcomes = zip(rows, lists, strict=True)
        return [None if items is None else row[self.accumulator] for row, items in outcomes]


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
        found = np.zeros(len(batch), np.bool_)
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
        made = _Lists(run, len(batch))
        async with aclosing(self.subplan.flow(run, batch)) as outputs:
            async for output in outputs:
                for part in output.slices(BATCH):
                    owners = part.column(self.subplan.tag).values()
                    await made.extend(owners, part.column(self.slot).values())
        lists = await made.done()
        return Objects(
            [items[0] if items else None for items in lists] if self.only_first else lists
        )
