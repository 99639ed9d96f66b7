"""The positions of the items of a list that consists of parts (``list_parts.py``)."""

from collections import Counter, defaultdict
from collections.abc import Hashable, Mapping
from dataclasses import dataclass
from itertools import groupby
from operator import is_
from typing import NamedTuple

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.batches import Batch, RowBatch
from cluster_core.cypher.runtime.context import ExecutionContext, Rows
from cluster_core.cypher.runtime.expressions.evaluators import BatchEvaluator, Evaluator
from cluster_core.cypher.runtime.pipeline import batched
from cluster_core.cypher.runtime.vectors import Objects, Vector
from cluster_core.cypher.semantics.comparison import equivalence_key
from cluster_core.cypher.values import Datum, Element
from cluster_core.cypher.write_order.positions import POSITIONED_ITEMS_MAX
from cluster_core.errors import TooLarge

__all__ = ["PartSource", "PositionsInParts"]


class PartSource(NamedTuple):
    """Gives one part, or a list of parts."""

    evaluator: Evaluator
    is_single: bool
    slots: list[int]
    """Those that it reads."""

    async def values(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        """Consecutive rows with the same inputs share one value."""
        values: list[Datum] = []
        for _, group in groupby(rows, lambda row: [_identity(row[slot]) for slot in self.slots]):
            alike = list(group)
            values += await _outcomes(self.evaluator, run, RowBatch(alike[:1])) * len(alike)
        return values


@dataclass(frozen=True, slots=True)
class PositionsInParts(BatchEvaluator):
    """Evaluates ``PartPositions``. It is null if the indexes of the items must serve instead."""

    items: Evaluator
    sources: list[PartSource]
    are_unsorted: bool

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        """Its operands are evaluated a second time, perhaps after writes, so no error counts."""
        passing, rows, owners = run.passing_bytes, batch.rows(), _Owners()
        try:
            lists = await _outcomes(self.items, run, batch)
            pairs = zip(lists, await self._parts(run, rows), strict=True)
            return Objects([await self._positions(run, *pair, owners) for pair in pairs])
        except TooLarge:
            run.passing_bytes = passing
            return Objects([None] * len(rows))

    async def _parts(self, run: ExecutionContext, rows: Rows) -> list[list[Datum] | None]:
        found: list[list[Datum] | None] = [[] for _ in rows]
        for source in self.sources:
            for index, value in enumerate(await source.values(run, rows)):
                is_part = source.is_single and not isinstance(value, CypherError)
                more = [value] if is_part else value
                parts = found[index]
                found[index] = None if parts is None or type(more) is not list else parts + more
        return found

    async def _positions(
        self, run: ExecutionContext, items: Datum, parts: list[Datum] | None, owners: _Owners
    ) -> Datum:
        if type(items) is not list or parts is None or len(items) > POSITIONED_ITEMS_MAX:
            return None
        numbers, taken = await owners.of(run, parts), Counter[Hashable]()
        positions: list[Datum] = []
        previous, rank = 0, 0
        for some in batched(items):
            for item in some:
                found = numbers.get(key := equivalence_key(item), [0])
                owner = found[min(taken[key], len(found) - 1)]  # equal items take turns
                taken[key] += 1
                rank += not (self.are_unsorted and owner and owner == previous)
                positions.append([0 if self.are_unsorted else owner, rank])
                previous = owner
            await _charge(run, some)
        run.handle(positions)
        return positions


class _Owners:
    """The numbers of the parts that have each item. Consecutive rows usually share their parts."""

    def __init__(self) -> None:
        self._parts: list[Datum] = []
        self._numbers: defaultdict[Hashable, list[int]] = defaultdict(list)

    async def of(self, run: ExecutionContext, parts: list[Datum]) -> Mapping[Hashable, list[int]]:
        await run.spend(len(parts))
        if len(parts) != len(self._parts) or not all(map(is_, parts, self._parts)):
            self._parts, self._numbers = parts, defaultdict(list)
            for number, part in enumerate(parts, 1):
                for some in batched(part if type(part) is list else [part]):
                    for item in some:
                        self._numbers[equivalence_key(item)].append(number)
                    await _charge(run, some)
        return self._numbers


def _identity(value: Datum) -> object:
    """A column gives each row an object of its own for an equal number, string or element."""
    if isinstance(value, Element):
        return type(value), value.id
    return repr(value) if isinstance(value, int | float | str) else id(value)


async def _outcomes(evaluator: Evaluator, run: ExecutionContext, batch: Batch) -> list[Datum]:
    """Like ``Evaluator.outcomes``, but with array kernels unless a row fails."""
    try:
        return (await evaluator.vector(run, batch)).values()
    except CypherError:
        return await evaluator.outcomes(run, batch.rows())


async def _charge(run: ExecutionContext, items: list[Datum]) -> None:
    run.examine(items)
    await run.spend(2 * len(items))
