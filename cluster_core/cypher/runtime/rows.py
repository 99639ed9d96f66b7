"""Relational operators: filter, project, unwind, distinct, limit and sort."""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, field
from heapq import merge
from itertools import islice
from operator import itemgetter
from typing import Any, Final

from cluster_core.cypher.comparison import sort_key
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.operators import truth
from cluster_core.cypher.runtime.context import BATCH, BULKY, PAUSE_AFTER, Row, Rows, row_bytes
from cluster_core.cypher.runtime.evaluators import Evaluator, assign
from cluster_core.cypher.runtime.pipeline import Batches, BlockingStage, Stage
from cluster_core.cypher.values import Datum, kind_of

_KEY_BYTES: Final = 120
_TOP_MAX: Final = 5_000
"""The largest limit for top-k selection. Above it, all rows are kept and sorted."""


@dataclass
class Filter(Stage):
    condition: Evaluator

    async def feed(self, rows: Rows) -> Batches:
        yield await self.condition.filter(self.run, rows)


@dataclass
class PatternFilter(Stage):
    """Filters partial matches, and defers the errors of its conditions.

    The optimizer may test a condition on an element that the rest of the pattern then rejects. A
    row whose condition fails therefore passes with the error in ``error_slot``, and the error is
    raised only if the row becomes a complete match.
    """

    conditions: list[Evaluator]
    error_slot: int
    last: bool
    """The rows that pass are complete matches."""

    async def feed(self, rows: Rows) -> Batches:
        for condition in self.conditions:
            outcomes = zip(rows, await condition.outcomes(self.run, rows), strict=True)
            rows = [row for row, it in outcomes if it is True or self._passes(row, it)]
        for row in rows if self.last else ():
            if row[self.error_slot] is not None:
                raise row[self.error_slot]
        yield rows

    def _passes(self, row: Row, outcome: Datum) -> bool:
        if not isinstance(outcome, CypherError):
            return bool(truth(outcome))
        row[self.error_slot] = row[self.error_slot] or outcome.with_traceback(None)
        return True


@dataclass
class Project(Stage):
    values: list[tuple[int, Evaluator]]

    async def feed(self, rows: Rows) -> Batches:
        await assign(self.values, self.run, rows)
        yield rows


@dataclass
class Unwind(Stage):
    source: Evaluator
    slot: int

    async def feed(self, rows: Rows) -> Batches:
        batch: Rows = []
        for row, items in zip(rows, await self.source.column(self.run, rows), strict=True):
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
class Distinct(Stage):
    by_row = False

    slots: list[int]
    seen: set[Hashable] = field(default_factory=set)

    async def feed(self, rows: Rows) -> Batches:
        run, batch = self.run, []
        for row in rows:
            values = [row[slot] for slot in self.slots]
            if (key := run.key_of(values)) not in self.seen:
                self.seen.add(key)
                self.keep(row_bytes(values) + sum(map(run.held, values)))
                batch.append(row)
            run.work += len(values)
            if run.work > PAUSE_AFTER:
                await run.pause()
        yield batch


@dataclass(frozen=True, slots=True)
class Amount:
    """A row count, such as that of ``SKIP`` or ``LIMIT``."""

    evaluator: Evaluator
    consumer: str
    start: int

    async def of(self, stage: Stage) -> int:
        amount = await self.evaluator.value(stage.run, stage.seed)
        if type(amount) is int and amount >= 0:
            return amount
        if type(amount) is int:
            reason, message = "NegativeIntegerArgument", f"{self.consumer} cannot be negative"
        else:
            found = "null" if amount is None else kind_of(amount)
            reason, message = (
                "InvalidArgumentType",
                f"{self.consumer} takes an integer, not {found}",
            )
        raise CypherError("SyntaxError", reason, message, offset=self.start)


@dataclass
class Window(Stage):
    """``SKIP`` and ``LIMIT``."""

    by_row = False

    skip: Amount | None
    limit: Amount | None
    bounds: tuple[int, int | None] | None = None
    seen: int = 0

    async def feed(self, rows: Rows) -> Batches:
        begin, end = self.bounds = self.bounds or await _bounds(self, self.skip, self.limit)
        before, self.seen = self.seen, self.seen + len(rows)
        self.satisfied = end is not None and self.seen >= end
        yield rows[max(begin - before, 0) : None if end is None else end - before]


async def _bounds(
    stage: Stage, skip: Amount | None, limit: Amount | None
) -> tuple[int, int | None]:
    begin = 0 if skip is None else await skip.of(stage)
    return begin, None if limit is None else begin + await limit.of(stage)


class _Reversed:
    __slots__ = ("key",)

    def __init__(self, key: tuple[Any, ...]) -> None:
        self.key = key

    def __lt__(self, other: _Reversed) -> bool:
        return other.key < self.key

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Reversed) and self.key == other.key

    __hash__ = None  # type: ignore[assignment]


@dataclass
class Sort(BlockingStage):
    """``ORDER BY`` with its ``SKIP`` and ``LIMIT``, as a stable merge sort.

    Each batch is sorted separately and the runs are merged at the end, so that the sort can yield.
    """

    keys: list[tuple[Evaluator, bool]]
    skip: Amount | None
    limit: Amount | None
    presorted: int | None
    """The slot that is true if the rows arrive ordered by the first key."""
    bounds: tuple[int, int | None] | None = None
    sorted_runs: list[list[tuple[Any, Row]]] = field(default_factory=list)

    async def feed(self, rows: Rows) -> Batches:
        _, end = self.bounds = self.bounds or await _bounds(self, self.skip, self.limit)
        columns = [await self._column(key, descending, rows) for key, descending in self.keys]
        keys = columns[0] if len(columns) == 1 else zip(*columns, strict=True)
        pairs = list(zip(keys, rows, strict=True))
        if picking := end is not None and end <= _TOP_MAX:
            pairs[:0] = self.sorted_runs.pop() if self.sorted_runs else ()
            self.release()
        pairs.sort(key=itemgetter(0), reverse=self._descending)
        self.sorted_runs.append(pairs[:end])
        if picking and self.presorted is not None and rows[0][self.presorted]:
            self.satisfied = self._has_all(pairs, end or 1, columns[0][-1])
        await self.run.spend(2 * len(pairs))
        await self.count([row for _, row in pairs[:end]] if picking else rows)
        yield []

    def _has_all(self, pairs: list[tuple[Any, Row]], end: int, latest: Any) -> bool:
        """Return True if no row after the ``latest`` first key can enter the top ``end``."""
        return len(pairs) >= end and (len(self.keys) == 1 or pairs[end - 1][0][0] != latest)

    @property
    def _descending(self) -> bool:
        return self.keys[0][1]

    async def _column(self, evaluator: Evaluator, descending: bool, rows: Rows) -> list[Any]:
        run, keys = self.run, []
        self.keep(_KEY_BYTES * len(rows))
        for value in await evaluator.column(run, rows):
            if type(value) in BULKY:
                self.keep(run.examine(value) * (1 if type(value) is str else 3))
                if run.work > PAUSE_AFTER:
                    await run.pause()
            keys.append(sort_key(value))
        return keys if descending == self._descending else list(map(_Reversed, keys))

    async def finish(self) -> Batches:
        begin, end = self.bounds or await _bounds(self, self.skip, self.limit)
        merged = merge(*self.sorted_runs, key=itemgetter(0), reverse=self._descending)
        seen = 0
        while (end is None or seen < end) and (pairs := list(islice(merged, BATCH))):
            await self.run.spend(2 * len(pairs))
            window = pairs[max(begin - seen, 0) : None if end is None else end - seen]
            seen += len(pairs)
            yield [row for _, row in window]
