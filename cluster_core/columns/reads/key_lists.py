"""Key lists: the names of each row's properties, as a dictionary column decoded on demand."""

from collections.abc import Callable
from contextlib import aclosing
from functools import partial
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array, distinct
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.table import Table

__all__ = ["key_lists"]

_LIST_BYTES: Final = 150
_KEY_BYTES: Final = 60


class _KeyColumn:
    def __init__(self, capacity: int) -> None:
        self.codes: Final[Array] = np.zeros(capacity, np.int32)
        """0 for row 0, and for a row that is not decoded."""
        self.lists: Final[list[tuple[str, ...]]] = [()]
        self._known: dict[tuple[str, ...], int] = {}
        self.size_bytes = 0

    def code_of(self, keys: tuple[str, ...]) -> int:
        code = self._known.setdefault(keys, len(self.lists))
        if code == len(self.lists):
            self.lists.append(keys)
            self.size_bytes += _LIST_BYTES + _KEY_BYTES * len(keys) + sum(map(len, keys))
        return code


async def key_lists(
    view: GraphView,
    table: Table,
    rows: Array,
    describe: Callable[[Any], tuple[str, ...]] | None = None,
) -> tuple[Array, list[tuple[str, ...]]]:
    """Return a code for each row, which is 0 for row 0, and the keys that each code stands for.

    ``describe`` makes another list than the keys from a row's properties. The rows must be local.
    """
    assert view.policy is None, "all users share the column"
    column = view.generation.derived_now(
        (table, describe or _KeyColumn), partial(_KeyColumn, table.capacity)
    )
    if len(missing := rows[(column.codes.take(rows) == 0) & (rows != 0)]):
        missing = distinct(missing)
        list_of: Callable[[Any], tuple[str, ...]] = describe or tuple
        async with aclosing(table.scans(table.local(missing))) as scans:
            async for some, scan in scans:
                for group in scan.shapes():
                    column.codes[some.take(group)] = column.code_of(list_of(scan.decode(group[0])))
                    column.size_bytes += column.codes.itemsize * len(group)
                await view.spend(len(some) // 4)
        missing = missing[column.codes.take(missing) == 0]
        runs = view.properties(table, missing) if describe else view.values(table, missing, None)
        async with aclosing(runs):
            async for some, keys in runs:
                column.codes[some] = list(map(column.code_of, map(list_of, keys)))
                column.size_bytes += column.codes.itemsize * len(some)
    return column.codes.take(rows).astype(np.int64), column.lists
