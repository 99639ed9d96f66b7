"""Decoding: turns the payloads of local rows into properties, and fills columns with them."""

from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection
from contextlib import aclosing
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array, Spend
from cluster_core.columns.tables.payload_scan import PayloadScan
from cluster_core.columns.tables.properties import PropertyColumn
from cluster_core.columns.tables.table import Table
from cluster_core.graph.model.blocks import decode_all_properties
from cluster_core.graph.model.records import all_properties
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.work import SLICE_WORK, record_slices

__all__ = ["DECODING_WORK", "RUN_WORK", "ColumnFiller", "decoded_runs"]

DECODING_WORK: Final = 3
RUN_WORK: Final = 4 * SLICE_WORK
"""Each run costs several array operations, so only runs of costly values are cut."""
_SCANNED_NAMES_MAX: Final = 16
"""A payload scan compares each key with every name."""
_SCANNED_ROWS_PER_WORK: Final = 4
SCATTERED_BLOCKS_MIN: Final = 64
SCATTERED_PASSES: Final = 8
"""Decoding all rows of a block costs about as much as reading it from the file so many times."""


async def decoded_runs(
    table: Table, rows: Array, wanted: tuple[str, ...] | None, spend: Spend
) -> AsyncGenerator[tuple[Array, list[dict[str, Value]]]]:
    """Yield local rows in short runs, with the ``wanted`` properties or all."""
    decode = all_properties if table.of_vertices else decode_all_properties
    async with aclosing(table.payloads(rows)) as runs:
        async for some, payloads in runs:
            for run, work in record_slices(payloads, RUN_WORK):
                yield some[run], list(decode(payloads[run], wanted))
                await spend(DECODING_WORK * work)


class ColumnFiller:
    """Fills the columns of one table for one statement, which reads the properties ``names``."""

    def __init__(
        self,
        table: Table,
        names: tuple[str, ...],
        column_of: Callable[[str], Awaitable[PropertyColumn]],
        spend: Spend,
    ) -> None:
        self._table = table
        self._names = names
        self._column_of = column_of
        self._spend = spend
        self._inspected: Array = np.zeros(table.capacity, np.bool_)
        """A mask of the rows that it has decoded. They lack the names that are still undecoded."""
        self._blocks_touched = Counter[tuple[int, str]]()

    def scattered_kind(self, rows: Array, name: str) -> int | None:
        """Count the blocks of ascending local rows. Return a kind that is cheaper to decode whole.

        A join reaches its rows at random, so each batch reads most blocks of their kind again. Once
        that has cost as much as one pass over the kind, the pass is due (the ski rental strategy).
        """
        table = self._table
        if len(rows) < SCATTERED_BLOCKS_MIN:
            return None
        if (blocks := table.blocks_touched(rows)) < SCATTERED_BLOCKS_MIN:
            return None
        kind = table.kind.item(int(rows[len(rows) // 2]))
        self._blocks_touched[kind, name] += blocks
        if self._blocks_touched[kind, name] < SCATTERED_PASSES * table.blocks_of_kind(kind):
            return None
        del self._blocks_touched[kind, name]
        return kind

    async def fill(self, rows: Array, names: Collection[str]) -> dict[str, None]:
        """Decode ``names``, and the statement's other properties that occur. Return all of them."""
        table, filled = self._table, dict.fromkeys(names)
        if set(names).issubset(self._names) and (is_absent := self._inspected.take(rows)).any():
            for name in names:
                (await self._column_of(name)).fill_nulls(rows[is_absent])
            rows = rows[~is_absent]
        wanted = tuple(dict.fromkeys((*names, *self._names)))
        if len(wanted) <= _SCANNED_NAMES_MAX:
            is_left = np.ones(len(rows), np.bool_)
            async with aclosing(table.scans(rows)) as scans:
                async for some, scan in scans:
                    is_odd = await self._fill_from(scan, some, wanted, filled)
                    begin = rows.searchsorted(some[0])
                    is_left[begin : begin + len(some)] = is_odd
                    self._inspected[some[~is_odd]] = True
            rows = rows[is_left]
        async with aclosing(decoded_runs(table, rows, wanted, self._spend)) as runs:
            async for some, decoded in runs:
                present = filter(set[str]().union(*decoded).__contains__, self._names)
                for other in dict.fromkeys((*names, *present)):
                    (await self._column_of(other)).fill(some, [it.get(other) for it in decoded])
                    filled[other] = None
                self._inspected[some] = True
                await self._spend(len(some))
        return filled

    async def _fill_from(
        self, scan: PayloadScan, rows: Array, wanted: tuple[str, ...], filled: dict[str, None]
    ) -> Array:
        """Fill the columns in ``filled``, and add the others that occur.

        Return a mask of the rows that the scan could not decode.
        """
        is_odd, found = scan.read(wanted)
        done: Array = rows[~is_odd]
        for name, parts in zip(wanted, found, strict=True):
            await self._spend(len(rows) // _SCANNED_ROWS_PER_WORK)
            if parts or name in filled:
                column, filled[name] = await self._column_of(name), None
                for tag, chosen, values in parts:
                    if isinstance(values, list):
                        column.fill(rows.take(chosen), values)
                    else:
                        column.fill_data(rows.take(chosen), tag, values)
                column.fill_nulls(done)
        return is_odd
