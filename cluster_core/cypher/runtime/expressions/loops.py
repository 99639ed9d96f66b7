"""Loops over lists: comprehensions, quantifiers and ``reduce``.

A comprehension or a quantifier evaluates its body on a batch with one row for each item of each
list. ``reduce`` evaluates its step for the first items of all lists, then for the second, and so
on. Either way a body sees exactly the items that a loop for each row would give it.

These batches are stored by column, unless the input is a few short lists of Python objects.
"""

from abc import abstractmethod
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch, RowBatch
from cluster_core.cypher.runtime.context import (
    BATCH,
    BatchTooLong,
    ExecutionContext,
    Rows,
    row_bytes,
)
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator, assign
from cluster_core.cypher.runtime.expressions.kernels.limits import ITEMS_PER_WORK
from cluster_core.cypher.runtime.expressions.kernels.lists import chunk_rows, lists_of
from cluster_core.cypher.runtime.expressions.list_builder import ListBuilder
from cluster_core.cypher.runtime.expressions.vectorized import Parts
from cluster_core.cypher.runtime.vectors import (
    Entities,
    Lists,
    Numbers,
    Objects,
    Scalar,
    Vector,
    truths,
)
from cluster_core.cypher.semantics.sizes import weight
from cluster_core.cypher.values import Datum

__all__ = ["Comprehension", "Quantifier", "Reduce"]

COLUMN_ITEMS_MIN: Final = 256
"""A batch of rows with fewer items in all its lists stays one of rows."""
_STEP_ROWS_MIN: Final = 16
"""For fewer rows, a step of ``reduce`` is faster as a closure."""
_ENTITY_STEPS_MAX: Final = 32
"""Up to so many entities are still reduced as vectors, since a closure would load their records."""

_PythonLists = list[list[Datum] | None]


def _python_lists(values: list[Datum]) -> _PythonLists:
    """As in Neo4j, a value other than a list or null stands for a list of itself."""
    return [it if it is None or type(it) is list else [it] for it in values]


@dataclass(frozen=True, slots=True)
class _Loop(Evaluator):
    source: Evaluator
    slot: int

    @abstractmethod
    def _body(self) -> list[Evaluator]: ...

    @abstractmethod
    async def _on_rows(self, run: ExecutionContext, rows: Rows, lists: _PythonLists) -> list[Datum]:
        """Return the result for each row, given its list."""

    @abstractmethod
    async def _on_columns(self, run: ExecutionContext, batch: ColumnBatch, lists: Lists) -> Vector:
        """Like :meth:`_on_rows`."""

    @property
    def is_vectorized(self) -> bool:
        return self.source.is_vectorized and self._has_kernels

    @property
    def _has_kernels(self) -> bool:
        return all(it.is_vectorized for it in self._body())

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        return await self._on_rows(run, rows, _python_lists(await self.source.column(run, rows)))

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        source = await self.source.vector(run, batch)
        is_worthwhile = type(batch) is not RowBatch or (
            _item_count(source) >= COLUMN_ITEMS_MIN and self._has_kernels
        )
        if is_worthwhile and (lists := await lists_of(run, source)) is not None:
            return await self._on_columns(run, batch.columnar(), lists)
        if len(batch) > BATCH:
            raise BatchTooLong
        return Objects(await self._on_rows(run, batch.rows(), _python_lists(source.values())))

    async def _turns(
        self, run: ExecutionContext, rows: Rows, lists: _PythonLists
    ) -> AsyncGenerator[tuple[list[int], Rows]]:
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

    async def _visit_items(
        self,
        run: ExecutionContext,
        batch: ColumnBatch,
        lists: Lists,
        visit: Callable[[Array, ColumnBatch], Awaitable[None]],
    ) -> None:
        """Like :meth:`_turns`. ``visit`` gets the same items again if it raises BatchTooLong."""
        size = chunk_rows(run, lists) if self._has_kernels else min(chunk_rows(run, lists), BATCH)
        begin, end, passing = 0, int(lists.sizes.sum()), run.passing_bytes
        while begin < end:
            owners, items = lists.chunk(begin, size)
            turns = batch.take(owners)
            turns.set(self.slot, items)
            run.take(passing=owners.nbytes + items.size_bytes)
            try:
                await visit(owners, turns)
                begin += size
            except BatchTooLong:
                if size <= BATCH:
                    raise
                size = BATCH
            run.passing_bytes = passing
            await run.spend(30 + (len(owners) + len(lists)) // ITEMS_PER_WORK)


def _item_count(source: Vector) -> int:
    if type(source) is Lists:
        return int(source.sizes.sum())
    return sum(len(it) for it in source.values() if type(it) is list)


@dataclass(frozen=True, slots=True)
class Comprehension(_Loop):
    condition: Evaluator | None
    result: Evaluator

    def _body(self) -> list[Evaluator]:
        return [self.result] if self.condition is None else [self.condition, self.result]

    async def _on_rows(self, run: ExecutionContext, rows: Rows, lists: _PythonLists) -> list[Datum]:
        with ListBuilder(run, len(rows)) as builder:
            async with aclosing(self._turns(run, rows, lists)) as batches:
                async for all_owners, all_turns in batches:
                    owners, turns = all_owners, all_turns
                    if self.condition is not None:
                        holds = await self.condition.truths(run, turns)
                        owners = [owner for owner, it in zip(owners, holds, strict=True) if it]
                        turns = [turn for turn, it in zip(turns, holds, strict=True) if it]
                    await builder.extend(owners, await self.result.column(run, turns))
            results = zip(lists, await builder.lists(), strict=True)
        return [None if source is None else result for source, result in results]

    async def _on_columns(self, run: ExecutionContext, batch: ColumnBatch, lists: Lists) -> Vector:
        async def visit(owners: Array, turns: Batch) -> None:
            run.require_short(len(batch), run.passing_bytes - builder.size_bytes)
            if self.condition is not None:
                holds, _ = truths(await self.condition.vector(run, turns))
                owners, turns = owners[holds], turns.where(holds)
            if len(turns):
                await builder.add(owners, await self.result.vector(run, turns))

        with ListBuilder(run, len(batch)) as builder:
            await self._visit_items(run, batch, lists, visit)
            return await builder.finished(lists.mask)


@dataclass(frozen=True, slots=True)
class Quantifier(_Loop):
    """An error, except a guard's, does not count after the item that decides the result."""

    name: str
    condition: Evaluator

    def _body(self) -> list[Evaluator]:
        return [self.condition]

    async def _on_rows(self, run: ExecutionContext, rows: Rows, lists: _PythonLists) -> list[Datum]:
        counts = [{True: 0, False: 0, None: 0} for _ in rows]
        async with aclosing(self._turns(run, rows, lists)) as batches:
            async for owners, turns in batches:
                verdicts = await self.condition.verdicts(run, turns)
                for owner, verdict in zip(owners, verdicts, strict=True):
                    if not isinstance(verdict, CypherError):
                        counts[owner][verdict] += 1
                    elif not self._outcome(counts[owner][True], counts[owner][False])[1]:
                        raise verdict.detached()
        outcomes: list[Datum] = []
        for items, count in zip(lists, counts, strict=True):
            holds, is_certain = self._outcome(count[True], count[False])
            outcomes.append(
                holds if items is not None and (is_certain or not count[None]) else None
            )
        return outcomes

    async def _on_columns(self, run: ExecutionContext, batch: ColumnBatch, lists: Lists) -> Vector:
        trues, unknowns = np.zeros((2, len(batch)), np.int64)

        async def visit(owners: Array, turns: Batch) -> None:
            is_true, nulls = truths(await self.condition.vector(run, turns))
            trues[:] += np.bincount(owners[is_true], minlength=len(batch))
            if nulls is not None:
                unknowns[:] += np.bincount(owners[nulls], minlength=len(batch))

        try:
            await self._visit_items(run, batch, lists, visit)
        except CypherError:
            if len(batch) > BATCH:
                raise BatchTooLong from None
            return Objects(await self._on_rows(run, batch.rows(), lists.values()))
        holds, is_certain = self._outcome(trues, lists.sizes - trues - unknowns)
        nulls = (unknowns > 0) & ~is_certain
        nulls = nulls if lists.mask is None else nulls | lists.mask
        return Numbers(holds, nulls if nulls.any() else None)

    def _outcome(self, trues: Any, falses: Any) -> tuple[Any, Any]:
        """From counts or arrays of them, return the result, and whether it holds despite nulls."""
        if self.name == "single":
            return trues == 1, trues > 1
        deciding = falses if self.name == "all" else trues
        return deciding > 0 if self.name == "any" else deciding == 0, deciding > 0


@dataclass(frozen=True, slots=True)
class Reduce(_Loop):
    accumulator: int
    initial: Evaluator
    step: Evaluator

    def _body(self) -> list[Evaluator]:
        return [self.initial, self.step]

    async def _on_rows(self, run: ExecutionContext, rows: Rows, lists: _PythonLists) -> list[Datum]:
        await assign([(self.accumulator, self.initial)], run, rows)
        return await self._continued(run, rows, lists)

    async def _continued(
        self, run: ExecutionContext, rows: Rows, lists: _PythonLists
    ) -> list[Datum]:
        going = [(row, items) for row, items in zip(rows, lists, strict=True) if items]
        turn, passing = 0, run.passing_bytes
        if len(going) == 1:  # a batch of one row would cost more than most steps
            row, items = going.pop()
            for row[self.slot] in items:
                run.passing_bytes = passing
                row[self.accumulator] = await self.step.value(run, row)
                await run.spend(2)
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

    async def _on_columns(self, run: ExecutionContext, batch: ColumnBatch, lists: Lists) -> Vector:
        parts, starts, sizes = Parts(batch.copy()), lists.starts, lists.sizes
        before = passing = run.passing_bytes
        parts.rest.set(self.accumulator, await self.initial.vector(run, batch))
        if lists.mask is not None and lists.mask.any():
            parts.add(lists.mask, Scalar(None, int(lists.mask.sum())))
            starts, sizes = starts[~lists.mask], sizes[~lists.mask]
        steps_max = _ENTITY_STEPS_MAX if isinstance(lists.items, Entities) else 0
        while len(sizes):
            if (done := sizes == 0).any():
                passing += (run.passing_bytes - passing) * int(done.sum()) // len(done)
                parts.add(done, parts.rest.column(self.accumulator).take(done.nonzero()[0]))
                starts, sizes = starts[~done], sizes[~done]
            elif len(sizes) < _STEP_ROWS_MIN and sizes.max() > steps_max:
                left = Lists(lists.items, starts, sizes).values()
                results = await self._continued(run, parts.rest.rows(), left)
                parts.add(~done, Objects(results))
                break
            else:
                run.passing_bytes = passing
                parts.rest.set(self.slot, lists.items.take(starts))
                parts.rest.set(self.accumulator, await self.step.vector(run, parts.rest))
                starts, sizes = starts + 1, sizes - 1
                run.require_short(len(batch), before)
                await run.spend(30 + len(sizes) // ITEMS_PER_WORK)
        return parts.assembled()
