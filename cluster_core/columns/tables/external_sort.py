"""External sort of the rows of a table, with a bounded amount of memory.

Rows are sorted in *runs* that fit ``RUN_BYTES``, and each run is written to a scratch file in
blocks. The merge reads the blocks of all runs in the order of their first keys. Every row below the
first key of the next block has then been read, so at most one block of each run waits in memory.
Rows that fit one run never reach the file, and a block leaves the disk once it has been read.
"""

from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import aclosing
from functools import partial
from typing import Final, NamedTuple

import numpy as np

from cluster_core.columns.files.data_file import Appender, Extent
from cluster_core.columns.primitives.arrays import Array, Spend, compute, cuts, take_bytes
from cluster_core.columns.tables.adjacency import pair_keys

__all__ = ["Rows", "Sorter", "Spool", "sorting_bytes"]

RUN_BYTES: Final = 16 << 20
BLOCK_BYTES: Final = 128 << 10

_FIELDS: Final = np.dtype(
    [("id", "u8"), ("major", "u8"), ("minor", "u8"), ("kind", "i4"), ("length", "i4")]
)
_COUNT_BYTES: Final = 8
_SORT_COPIES: Final = 4
"""Sorting takes so many times the size of the rows."""


def sorting_bytes(size_bytes: int) -> int:
    """Return the memory for sorting rows of this size: a run, or two blocks of each run."""
    merged = 2 * BLOCK_BYTES * (size_bytes // RUN_BYTES)
    return _SORT_COPIES * max(min(size_bytes, RUN_BYTES), merged)


class Rows(NamedTuple):
    """Rows with their joined payloads. They sort by kind, then ``major``, then ``minor``.

    Only the lower 32 bits of ``minor`` count, and ``major`` must fit 31 bits by then.
    """

    fields: Array
    payloads: bytes

    @classmethod
    def of(
        cls, ids: Array, major: Array, minor: Array, kinds: Array, lengths: Array, payloads: bytes
    ) -> Rows:
        fields = np.empty(len(ids), _FIELDS)
        for name, values in zip(
            _FIELDS.names or (), (ids, major, minor, kinds, lengths), strict=True
        ):
            fields[name] = values
        return cls(fields, payloads)

    @classmethod
    def joined(cls, parts: Sequence[Rows]) -> Rows:
        fields = np.frombuffer(bytearray().join([it.fields.data for it in parts]), _FIELDS)
        return cls(fields, b"".join([it.payloads for it in parts]))

    @property
    def size_bytes(self) -> int:
        return self.fields.nbytes + len(self.payloads)

    def starts(self) -> Array:
        starts: Array = self.fields["length"].cumsum() - self.fields["length"]
        return starts

    def take(self, chosen: Array, starts: Array) -> Rows:
        fields = self.fields.take(chosen)
        return Rows(fields, take_bytes(self.payloads, starts.take(chosen), fields["length"]))

    def keys(self) -> Array:
        """Return the kinds and ``major`` as one number each."""
        return pair_keys(self.fields["kind"], self.fields["major"].view(np.int64))


class Spool:
    """Rows in the order of their arrival."""

    def __init__(self, scratch: Appender) -> None:
        self._scratch = scratch
        self._extents: list[Extent] = []
        self._pending: list[Rows] = []
        self._pending_bytes = 0

    async def add(self, rows: Rows) -> None:
        self._pending.append(rows)
        self._pending_bytes += rows.size_bytes
        if self._pending_bytes >= 4 * BLOCK_BYTES:
            self._extents.append(await _write(self._scratch, Rows.joined(self._pending)))
            self._pending, self._pending_bytes = [], 0

    async def parts(self) -> AsyncGenerator[Rows]:
        async with aclosing(_read(self._scratch, self._extents)) as parts:
            async for rows in parts:
                yield rows
        yield Rows.joined(self._pending)


class Sorter:
    def __init__(self, scratch: Appender, rest: Spend) -> None:
        self._rest = rest
        self._scratch = scratch
        self._blocks: list[tuple[int, Extent]] = []
        """The first key of each block."""
        self._runs = 0
        self._pending: list[Rows] = []
        self._pending_bytes = 0

    async def add(self, rows: Rows) -> None:
        self._pending.append(rows)
        self._pending_bytes += rows.size_bytes
        if self._pending_bytes >= RUN_BYTES:
            await self._write_run()

    async def _write_run(self) -> None:
        self._runs += 1
        for block in await self._sorted_pending():
            self._blocks.append((int(block.keys()[0]), await _write(self._scratch, block)))

    async def _sorted_pending(self) -> Iterator[Rows]:
        parts, self._pending, self._pending_bytes = self._pending, [], 0
        return await compute(sum(len(it.fields) for it in parts), partial(_sorted, parts))

    async def blocks(self) -> AsyncGenerator[Rows]:
        """Yield all rows in order, in non-empty blocks of about ``BLOCK_BYTES``."""
        if self._blocks:
            await self._write_run()
        self._blocks.sort()
        # Each step sorts the waiting blocks again, so fewer new ones would take quadratic time.
        step = max(RUN_BYTES // BLOCK_BYTES, self._runs, 1)
        for begin in range(0, len(self._blocks) or 1, step):
            extents = [extent for _, extent in self._blocks[begin : begin + step]]
            self._pending += [rows async for rows in _read(self._scratch, extents)]
            following = self._blocks[begin + step : begin + step + 1]
            for block in await self._sorted_pending():
                if following and block.keys()[-1] >= following[0][0]:
                    self._pending.append(block)
                    await self._rest(len(block.fields))
                else:
                    yield block


def _sorted(parts: list[Rows]) -> Iterator[Rows]:
    """Sort at once, and return blocks that are gathered as they are consumed."""
    rows = Rows.joined(parts)
    parts.clear()
    fields, starts = rows.fields, rows.starts()
    order = pair_keys(fields["major"], fields["minor"].astype(np.uint32)).argsort()
    kinds = fields["kind"].take(order)
    if kinds.max(initial=0) <= np.iinfo(np.uint16).max:
        kinds = kinds.astype(np.uint16)  # numpy then uses a radix sort, which is five times as fast
    order = order.take(kinds.argsort(kind="stable"))
    weights = fields["length"].take(order) + _FIELDS.itemsize
    runs = list(cuts(weights, iter(lambda: BLOCK_BYTES, 0)))
    return (rows.take(order[run], starts) for run in runs)


async def _write(scratch: Appender, rows: Rows) -> Extent:
    count = len(rows.fields).to_bytes(_COUNT_BYTES)
    return await scratch.add(b"".join([count, rows.fields.data, rows.payloads]))


async def _read(scratch: Appender, extents: list[Extent]) -> AsyncGenerator[Rows]:
    if extents:
        await scratch.flush()
    async with aclosing(scratch.file.consume(extents)) as contents:
        async for content in contents:
            count = int.from_bytes(content[:_COUNT_BYTES])
            fields = np.frombuffer(content, _FIELDS, count, _COUNT_BYTES).copy()
            yield Rows(fields, content[_COUNT_BYTES + fields.nbytes :])
