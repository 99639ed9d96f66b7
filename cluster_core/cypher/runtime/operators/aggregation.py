"""Hash aggregation: the operator that groups rows and computes aggregates."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import VECTOR_ROWS, Array
from cluster_core.cypher.functions import Aggregate
from cluster_core.cypher.procedures.signatures import ProceduralAggregate
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch, RowBatch
from cluster_core.cypher.runtime.context import BATCH, Keep, emptying
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.grouping import Grouper
from cluster_core.cypher.runtime.operators.accumulators import Counts, IdSets, State, state_of
from cluster_core.cypher.runtime.operators.collectors import Collectors
from cluster_core.cypher.runtime.pipeline import (
    FREED_AT_ONCE_BYTES,
    Batches,
    BatchStage,
    BlockingStage,
)
from cluster_core.cypher.runtime.vectors import Numbers, Vector, concatenated, integers, is_null

__all__ = ["AggregateCall", "Aggregation", "Group", "RowCount", "Union"]


class AggregateCall(NamedTuple):
    """An aggregate of the values of its arguments."""

    function: Aggregate | ProceduralAggregate
    arguments: list[Evaluator]
    distinct: bool
    start: int


class RowCount(NamedTuple):
    """An aggregate that counts rows."""

    times: int | None = None
    """The slot that holds a row's multiplicity."""


class Union(NamedTuple):
    """An aggregate that counts distinct nodes, from a set of ids in each row."""

    slot: int


Aggregation = AggregateCall | RowCount | Union


@dataclass
class Group(BatchStage, BlockingStage):
    """With ``outer``, the input row is a further key. Without other keys, each has a group."""

    by_outer_row = True

    keys: list[tuple[int, Evaluator]]
    aggregations: list[tuple[int, Aggregation]]
    has_columns: bool = False
    """Some input was stored by column, and so is the output."""
    firsts: list[list[Vector]] = field(default_factory=list)
    """The keys of the groups, in the batches in which they first occurred."""

    def __post_init__(self) -> None:
        calls = [it for _, it in self.aggregations if isinstance(it, AggregateCall)]
        keep = self.keeper()
        width = len(self.keys) + (self.outer is not None)
        self.has_columns = self.outer is not None and self.run.view is not None
        self.has_groups = width > 0
        self.grouper = Grouper(width, keep, counts_values=False)
        self.states = [self._state(it, keep) for _, it in self.aggregations]
        self.seen = {id(it): Grouper(1 + self.has_groups, keep) for it in calls if it.distinct}

    def expressions(self) -> list[Evaluator]:
        calls = [it for _, it in self.aggregations if isinstance(it, AggregateCall)]
        return [*(it for _, it in self.keys), *(a for it in calls for a in it.arguments)]

    def _state(self, aggregation: Aggregation, keep: Keep) -> State:
        if isinstance(aggregation, AggregateCall):
            if isinstance(aggregation.function, ProceduralAggregate):
                return Collectors(self.run, keep, aggregation.function, aggregation.start)
            return state_of(aggregation.function, aggregation.start, self.run, keep)
        if isinstance(aggregation, Union):
            return IdSets(self.run, keep)
        return Counts(self.run, keep, weighted=aggregation.times is not None)

    @property
    def _count(self) -> int:
        if self.keys:
            return self.grouper.count
        return 1 if self.outer is None else len(self.outer.rows)

    async def accept(self, batch: Batch) -> Batches:
        self.has_columns |= type(batch) is ColumnBatch
        keys = [await key.vector(self.run, batch) for _, key in self.keys]
        arguments = {
            slot: [await argument.vector(self.run, batch) for argument in it.arguments]
            for slot, it in self.aggregations
            if isinstance(it, AggregateCall)
        }
        groups = np.zeros(len(batch), np.int64) if self.outer is None else self.outer.owners(batch)
        if keys:
            keys += [] if self.outer is None else [Numbers(groups)]
            groups, firsts = await self.grouper.assign(self.run, keys)
            if len(firsts):
                self.firsts.append([key.take(firsts) for key in keys])
                for key in self.firsts[-1]:
                    await self.count_vectors([key], len(key))
        for (target, aggregation), state in zip(self.aggregations, self.states, strict=True):
            if isinstance(aggregation, AggregateCall):
                await self._fold(aggregation, state, groups, arguments[target])
            else:
                slots = [slot for slot in aggregation if slot is not None]
                await state.add(groups, self._count, list(map(batch.column, slots)))
            await self.run.spend(5 + len(batch) // (100 if self._count <= VECTOR_ROWS else 20))
        yield []

    async def _fold(
        self, call: AggregateCall, state: State, groups: Array, arguments: list[Vector]
    ) -> None:
        if is_null(arguments[0]) and isinstance(call.function, Aggregate):
            return  # it is ignored, and would turn a state of arrays into objects
        if call.distinct:
            keys = [Numbers(groups), arguments[0]] if self.has_groups else arguments[:1]
            _, firsts = await self.seen[id(call)].assign(self.run, keys)
            groups, arguments = groups.take(firsts), [it.take(firsts) for it in arguments]
        if len(groups):
            await state.add(groups, self._count, arguments)

    async def finish(self) -> Batches:
        """Build the output batch by batch, so that no step handles, or frees, all groups."""
        size = max(self._count * FREED_AT_ONCE_BYTES // max(self.kept_bytes, 1), 1)
        size, begin = min(size, VECTOR_ROWS if self.has_columns else BATCH), 0
        for groups in self._keyed():
            for batch in groups.slices(size):
                end = begin + len(batch)
                for (slot, _), state in zip(self.aggregations, self.states, strict=True):
                    batch.set(slot, await state.results(begin, end))
                begin = end
                yield batch if self.has_columns else RowBatch(batch.rows())

    def _keyed(self) -> Iterator[ColumnBatch]:
        """Yield the groups in order, as rows that have only their keys."""
        outer = self.outer
        if not self.keys:
            yield ColumnBatch.filled(self.seed, 1) if outer is None else outer.rows.copy()
        self.firsts.reverse()
        while self.firsts:
            parts = [self.firsts.pop()]
            count = len(parts[0][0])
            while self.firsts and count + len(self.firsts[-1][0]) <= VECTOR_ROWS:
                parts.append(self.firsts.pop())
                count += len(parts[-1][0])
            keys = list(map(concatenated, zip(*parts, strict=True)))
            if outer is None:
                groups = ColumnBatch.filled(self.seed, count)
            else:
                groups = outer.rows.take(integers(keys.pop()))
            for (slot, _), key in zip(self.keys, keys, strict=True):
                groups.set(slot, key)
            yield groups

    def freeing(self) -> Iterator[None]:
        for grouper in (self.grouper, *self.seen.values()):
            yield from grouper.freeing()
        for state in self.states:
            yield from state.freeing()
        yield from emptying(self.firsts)
        yield from super().freeing()
