"""Hash aggregation: the operator that groups rows and computes aggregates."""

from __future__ import annotations

import weakref
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

import numpy as np

from cluster_core.columns.arrays import VECTOR_ROWS, Array
from cluster_core.cypher.functions import Aggregate
from cluster_core.cypher.runtime.accumulators import Counts, IdSets, State, state_of
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch, RowBatch
from cluster_core.cypher.runtime.context import BATCH
from cluster_core.cypher.runtime.evaluators import Evaluator
from cluster_core.cypher.runtime.grouping import Grouper
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage, Stage
from cluster_core.cypher.runtime.vectors import Numbers, Vector, concatenated

__all__ = ["AggregateCall", "Aggregation", "Group", "RowCount", "Union"]


class AggregateCall(NamedTuple):
    """An aggregate of the values of its arguments."""

    function: Aggregate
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
class Group(BatchStage):
    is_blocking = True
    by_row = False

    keys: list[tuple[int, Evaluator]]
    aggregations: list[tuple[int, Aggregation]]
    has_columns: bool = False
    """Some input was stored by column, and so is the output."""
    firsts: list[list[Vector]] = field(default_factory=list)
    """The keys of the groups, in the batches in which they first occurred."""

    def __post_init__(self) -> None:
        calls = [it for _, it in self.aggregations if isinstance(it, AggregateCall)]
        self.limit_batches(
            [*(it for _, it in self.keys), *(a for it in calls for a in it.arguments)]
        )
        self.grouper = Grouper(len(self.keys))
        self.states = [self._state(it) for _, it in self.aggregations]
        self.seen = {id(it): Grouper(1 + bool(self.keys)) for it in calls if it.distinct}

    def _state(self, aggregation: Aggregation) -> State:
        # No reference cycle: arrays do not trigger the garbage collector, and would pile up.
        keep = partial(Stage.keep, weakref.proxy(self))
        if isinstance(aggregation, AggregateCall):
            return state_of(aggregation.function, aggregation.start, self.run, keep)
        if isinstance(aggregation, Union):
            return IdSets(self.run, keep)
        return Counts(self.run, keep, weighted=aggregation.times is not None)

    @property
    def _count(self) -> int:
        return self.grouper.count if self.keys else 1

    async def accept(self, batch: Batch) -> Batches:
        self.has_columns |= type(batch) is ColumnBatch
        keys = [await key.vector(self.run, batch) for _, key in self.keys]
        arguments = {
            slot: [await argument.vector(self.run, batch) for argument in it.arguments]
            for slot, it in self.aggregations
            if isinstance(it, AggregateCall)
        }
        if keys:
            groups, firsts = await self.grouped(self.grouper, keys)
            if len(firsts):
                self.firsts.append([key.take(firsts) for key in keys])
        else:
            groups = np.zeros(len(batch), np.int64)
        for (target, aggregation), state in zip(self.aggregations, self.states, strict=True):
            if isinstance(aggregation, AggregateCall):
                await self._fold(aggregation, state, groups, arguments[target])
            else:
                slots = [slot for slot in aggregation if slot is not None]
                await state.add(groups, self._count, list(map(batch.column, slots)))
            await self.run.spend(5 + len(batch) // 100)
        yield []

    async def _fold(
        self, call: AggregateCall, state: State, groups: Array, arguments: list[Vector]
    ) -> None:
        if call.distinct:
            keys = [Numbers(groups), arguments[0]] if self.keys else arguments[:1]
            _, firsts = await self.grouped(self.seen[id(call)], keys)
            groups, arguments = groups.take(firsts), [it.take(firsts) for it in arguments]
        if len(groups):
            await state.add(groups, self._count, arguments)

    async def finish(self) -> Batches:
        if not (count := self._count):
            return
        output = ColumnBatch.filled(self.seed, count)
        for (slot, _), parts in zip(self.keys, zip(*self.firsts, strict=True), strict=True):
            output.set(slot, concatenated(parts))
        for (slot, _), state in zip(self.aggregations, self.states, strict=True):
            output.set(slot, await state.results(count))
        for batch in output.slices(VECTOR_ROWS if self.has_columns else BATCH):
            yield batch if self.has_columns else RowBatch(batch.rows())
