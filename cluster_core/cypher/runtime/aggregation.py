"""Hash aggregation: the operator that groups rows and computes aggregates."""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, NamedTuple

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import Accumulator, Aggregate
from cluster_core.cypher.runtime.context import BATCH, BULKY, PAUSE_AFTER, Row, Rows
from cluster_core.cypher.runtime.evaluators import Evaluator
from cluster_core.cypher.runtime.pipeline import Batches, Stage
from cluster_core.cypher.values import Datum

__all__ = ["AggregateCall", "Aggregation", "Group", "RowCount", "Union"]

_GROUP_BYTES: Final = 300
_MEMBER_BYTES: Final = 100


class AggregateCall(NamedTuple):
    """An aggregate whose accumulator receives each value."""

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


class _Group:
    __slots__ = ("row", "seen", "states")

    def __init__(self, row: Row, states: list[Datum]) -> None:
        self.row = row
        self.states = states
        self.seen: set[Hashable] = set()
        """The values seen by ``DISTINCT`` aggregates, each keyed with the aggregate's index."""


@dataclass
class Group(Stage):
    is_blocking = True
    by_row = False

    keys: list[tuple[int, Evaluator]]
    aggregations: list[tuple[int, Aggregation]]
    groups: dict[Hashable, _Group] = field(default_factory=dict)

    async def feed(self, rows: Rows) -> Batches:
        groups = await self._groups_of(rows) if self.keys else [self._group((), ())] * len(rows)
        for place, (_, aggregation) in enumerate(self.aggregations):
            if isinstance(aggregation, AggregateCall):
                await self._fold(place, aggregation, groups, rows)
            elif isinstance(aggregation, Union):
                await self._unite(place, aggregation.slot, groups, rows)
            elif (times := aggregation.times) is None and not self.keys:
                groups[0].states[place] += len(rows)
            else:
                for group, row in zip(groups, rows, strict=True):
                    group.states[place] += 1 if times is None else row[times]
                await self.run.spend(len(rows) // 4)
        yield []

    async def _groups_of(self, rows: Rows) -> list[_Group]:
        run, groups = self.run, []
        columns = [await evaluator.column(run, rows) for _, evaluator in self.keys]
        for values in zip(*columns, strict=True):
            groups.append(self._group(run.key_of(values), values))
            run.work += len(values)
            if run.work > PAUSE_AFTER:
                await run.pause()
        return groups

    def _group(self, key: Hashable, values: tuple[Datum, ...]) -> _Group:
        if (group := self.groups.get(key)) is None:
            row = self.seed.copy()
            for (slot, _), value in zip(self.keys, values, strict=True):
                row[slot] = value
            group = self.groups[key] = _Group(row, [_start(it) for _, it in self.aggregations])
            self.keep(
                _GROUP_BYTES * (1 + len(group.states))
                + 8 * len(row)
                + sum(map(self.run.held, values))
            )
            self.run.work += 2 + len(group.states)
        return group

    async def _fold(
        self, place: int, call: AggregateCall, groups: list[_Group], rows: Rows
    ) -> None:
        run, holds = self.run, call.distinct or call.function.holds_values
        columns = [await argument.column(run, rows) for argument in call.arguments]
        for group, values in zip(groups, zip(*columns, strict=True), strict=True):
            run.work += 1
            if run.work > PAUSE_AFTER:
                await run.pause()
            if (value := values[0]) is None:
                continue
            if call.distinct:
                if (key := run.key_of((place, value))) in group.seen:
                    continue
                group.seen.add(key)
            elif type(value) in BULKY:
                (run.examine if call.function.by_item else run.handle)(value)
            if holds:
                self.keep(run.held(value) + _MEMBER_BYTES * call.distinct)
            accumulator: Accumulator = group.states[place]
            try:
                accumulator.add(*values)
            except CypherError as error:
                raise error.at(call.start) from None

    async def _unite(self, place: int, slot: int, groups: list[_Group], rows: Rows) -> None:
        for group, row in zip(groups, rows, strict=True):
            before = len(group.states[place])
            if before or len(self.aggregations) > 1:
                group.states[place] |= row[slot]
            else:
                group.states[place] = row[slot]
            self.keep(_MEMBER_BYTES * (len(group.states[place]) - before))
            await self.run.spend(len(row[slot]) // 16 if before else 1)

    async def finish(self) -> Batches:
        if not self.keys:
            self._group((), ())
        groups = iter(self.groups.values())
        while batch := list(islice(groups, BATCH)):
            for group in batch:
                for (slot, aggregation), state in zip(self.aggregations, group.states, strict=True):
                    group.row[slot] = _result(aggregation, state)
                await self.run.spend(len(group.states))
            yield [group.row for group in batch]


def _start(aggregation: Aggregation) -> Datum:
    if isinstance(aggregation, AggregateCall):
        return aggregation.function.start()
    return 0 if isinstance(aggregation, RowCount) else set()


def _result(aggregation: Aggregation, state: Datum) -> Datum:
    if isinstance(aggregation, AggregateCall):
        return state.result()
    return state if isinstance(aggregation, RowCount) else len(state)
