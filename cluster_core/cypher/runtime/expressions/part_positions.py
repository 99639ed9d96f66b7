"""The positions of the items of a list that consists of parts (``logical/list_parts.py``)."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Hashable
from dataclasses import dataclass

from cluster_core.cypher.functions.positions import POSITIONED_ITEMS_MAX
from cluster_core.cypher.runtime.context import ExecutionContext, Rows
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.pipeline import batched
from cluster_core.cypher.semantics.comparison import equivalence_key
from cluster_core.cypher.values import Datum
from cluster_core.errors import TooLarge

__all__ = ["PositionsInParts"]


@dataclass(frozen=True, slots=True)
class PositionsInParts(Evaluator):
    """Evaluates ``PartPositions``. It is null if the indexes of the items must serve instead."""

    items: Evaluator
    parts: Evaluator
    are_unsorted: bool

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        """Its operands are evaluated a second time, perhaps after writes, so no error counts."""
        passing = run.passing_bytes
        try:
            operands = [await it.outcomes(run, rows) for it in (self.items, self.parts)]
            return [await self._positions(run, *pair) for pair in zip(*operands, strict=True)]
        except TooLarge:
            run.passing_bytes = passing
            return [None] * len(rows)

    async def _positions(self, run: ExecutionContext, items: Datum, parts: Datum) -> Datum:
        if type(items) is not list or type(parts) is not list or len(items) > POSITIONED_ITEMS_MAX:
            return None
        owners: defaultdict[Hashable, deque[int]] = defaultdict(deque)
        for number, part in enumerate(parts, 1):
            for some in batched(part if type(part) is list else [part]):
                for item in some:
                    owners[equivalence_key(item)].append(number)
                await self._charge(run, some)
        positions: list[Datum] = []
        previous, rank = 0, 0
        for some in batched(items):
            for item in some:
                left = owners.get(equivalence_key(item)) or deque([0])
                owner = left.popleft() if len(left) > 1 else left[0]  # equal items take turns
                rank += not (self.are_unsorted and owner and owner == previous)
                positions.append([0 if self.are_unsorted else owner, rank])
                previous = owner
            await self._charge(run, some)
        run.handle(positions)
        return positions

    @staticmethod
    async def _charge(run: ExecutionContext, items: list[Datum]) -> None:
        run.examine(items)
        await run.spend(2 * len(items))
