"""Foreign rows: how one view reads the properties that its sharded generation lacks.

Values of 64 bits and dictionary entries stay in their column, so a repeated hop runs at local
speed. So do texts and short lists, within a share of the budget (``properties.py``). Longer values
and vectors are gathered on every read, and whole entities are loaded from their replicas' stores.

Value indexes are saved and built ahead only for local rows. A statement that needs the whole label
first gathers the rest. The weights of a projection are gathered again after a foreign edge in it
has changed.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, Final

import numpy as np

from cluster_core.columns.generation import Generation
from cluster_core.columns.primitives.arrays import Array, Spend
from cluster_core.columns.shard import ForeignKeys, Gatherer
from cluster_core.columns.tables.properties import VALUE_BYTES, PropertyColumn
from cluster_core.columns.tables.table import Table

__all__ = ["GATHERED_ROWS_MAX", "ForeignRows"]

GATHERED_ROWS_MAX: Final = 16_384
"""The rows of one gather, across its requests. Fewer are asked for once responses are cut short."""


class ForeignRows:
    """Gathers properties at the snapshot of ``gatherer``, which must see the rows."""

    def __init__(self, generation: Generation, gatherer: Gatherer, spend: Spend) -> None:
        self._generation = generation
        self._gatherer = gatherer
        self._spend = spend

    async def fill(self, table: Table, rows: Array, name: str, column: PropertyColumn) -> None:
        """Keep the values of ``rows`` in ``column``, as far as it takes them."""
        async with aclosing(self.values(table, rows, name, is_brief=True)) as runs:
            async for some, values in runs:
                self._generation.file.budget.make_room(VALUE_BYTES * len(some))
                column.fill(some, values, are_foreign=True)

    async def values(
        self, table: Table, rows: Array, name: str | None, *, is_brief: bool = False
    ) -> AsyncGenerator[tuple[Array, list[Any]]]:
        """Yield ``rows`` in runs, with their values. A run asks for each row once."""
        size = GATHERED_ROWS_MAX
        while len(rows):
            known: dict[int, Any] = dict.fromkeys(wanted := rows[:size].tolist())
            keys = await self._keys(table, distinct := np.fromiter(known, np.int64))
            values = await self._gatherer.fetch(keys, name, is_brief=is_brief)
            known = dict(zip(known, values, strict=False))
            if len(values) < len(distinct):
                del wanted[wanted.index(int(distinct[len(values)])) :]
                size = len(wanted)
            else:
                size = min(size + size // 4 + 1, GATHERED_ROWS_MAX)
            yield rows[: len(wanted)], list(map(known.__getitem__, wanted))
            rows = rows[len(wanted) :]
            await self._spend(len(wanted))

    async def _keys(self, table: Table, rows: Array) -> ForeignKeys:
        generation = self._generation
        await table.topology.fetch(numbers := table.numbers_of(rows))
        partitions = generation.homes_of(table, rows) + generation.shard.partitions.first
        ids = table.id.take(numbers)
        if table is generation.vertices:
            return ForeignKeys(ids, partitions)
        ends = np.stack([generation.source.take(numbers), generation.target.take(numbers)], axis=1)
        types = [table.kinds.names[it][0] for it in np.unique(table.kind.take(rows)).tolist()]
        return ForeignKeys(ids, partitions, types, generation.vertices.id.take(ends))
