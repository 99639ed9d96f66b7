"""The state of an aggregate that runs like a procedure."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.procedures.signatures import (
    ProceduralAggregate,
    RowCollector,
)
from cluster_core.cypher.runtime.context import BATCH, ExecutionContext, Keep
from cluster_core.cypher.runtime.operators.accumulators import State
from cluster_core.cypher.runtime.operators.procedure_calls import ProcedureInvocation
from cluster_core.cypher.runtime.vectors import Objects, Vector
from cluster_core.cypher.values import Datum

__all__ = ["Collectors"]

_COLLECTOR_BYTES: Final = 2_000


class Collectors(State):
    """A collector for each group that has rows. The result of any other group is null."""

    def __init__(
        self, run: ExecutionContext, keep: Keep, function: ProceduralAggregate, start: int
    ) -> None:
        super().__init__(run, keep)
        self._function = function
        self._start = start
        self._call = ProcedureInvocation(run, function.as_procedure, frozenset())
        self._by_group: dict[int, RowCollector] = {}

    async def add(self, groups: Array, count: int, arguments: list[Vector]) -> None:
        for begin in range(0, len(groups), BATCH):
            page = np.arange(begin, min(begin + BATCH, len(groups)))
            columns = [vector.take(page).values() for vector in arguments]
            rows: dict[int, list[Sequence[Datum]]] = {}
            for group, *row in zip(groups.take(page).tolist(), *columns, strict=True):
                rows.setdefault(group, []).append(row)
            for group, own in rows.items():
                if group not in self._by_group:
                    self._keep(_COLLECTOR_BYTES)
                    self._by_group[group] = self._function.start(self._call)
                try:
                    await self._by_group[group].add(own)
                except CypherError as error:
                    raise error.at(self._start) from None
            self._hand_over()

    async def results(self, begin: int, end: int) -> Vector:
        collectors = (self._by_group.pop(group, None) for group in range(begin, end))
        results = [collector and await collector.result() for collector in collectors]
        self._hand_over()
        return Objects(results)

    def _hand_over(self) -> None:
        """Have the operator hold the call's memory, so that it is freed when the operator ends."""
        self._call.keep(-(size := self._call.kept_bytes))
        self._keep(size)
