"""Paging operators: an incremental sort by the ties that ``planner/paging.py`` has chosen.

:class:`Segments` cuts rows that arrive in the order of the first tie into numbered *segments*. The
executor takes each through the pipeline before the next, so :class:`Page` holds one at a time. It
only counts those before the page, and stops the input after the page. Without segments it is a
top-k sort.

The client has not asked for this sort, so it must not make the statement fail. Near a limit of the
statement, :class:`Page` ends the segment where it is, and the result gets a warning.
"""

from __future__ import annotations

from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

import numpy as np

from cluster_core.cypher.runtime.batches import Batch, RowBatch
from cluster_core.cypher.runtime.context import BATCH, Rows, size_of
from cluster_core.cypher.runtime.operators.identities import Tie
from cluster_core.cypher.runtime.operators.rows import bounds_of
from cluster_core.cypher.runtime.operators.sorting import Sort
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage
from cluster_core.cypher.runtime.vectors import Coded, Numbers, Scalar, Texts, Vector
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Element, Relationship

__all__ = ["Page", "RowNumbers", "Segments"]

SURPLUS_WORK_MAX: Final = 5_000_000
"""The work on the matches of a segment that follow the page. They may be too many to list."""
_OBJECT_ROW_WORK: Final = 20
_VECTOR_ROW_WORK: Final = 0.2
_OBJECT_ROW_SIZE: Final = 8
"""A row of the store takes the memory of so many cached ones."""
_SCAN_SHARE: Final = 0.9
_FREE_MEMORY_SHARE: Final = 0.25
_HELD_RECORD_BYTES_MAX: Final = 512
_GROWTH: Final = 4


@dataclass
class Segments(BatchStage):
    """Numbers growing slices of its input in ``slot``."""

    by_row = False

    slot: int
    size: int
    fan_out: float
    """The estimated number of rows that later operators make of each."""
    seen: int = 0

    async def accept(self, batch: Batch) -> Batches:
        rows_max = self.run.batch_rows // (_OBJECT_ROW_SIZE if self.run.view is None else 1)
        begin, size_max = 0, max(int(rows_max / self.fan_out), 1)
        while begin < len(batch):
            segment = batch.slice(begin, begin + min(self.size, size_max))
            self._mark(segment)
            begin, self.seen = begin + len(segment), self.seen + len(segment)
            self.size = min(_GROWTH * self.size, size_max)
            yield segment

    def _mark(self, segment: Batch) -> None:
        segment.set(self.slot, Scalar(self.seen, len(segment)))


@dataclass(kw_only=True)
class RowNumbers(Segments):
    by_outer_row = True

    number_slot: int

    def _mark(self, segment: Batch) -> None:
        super()._mark(segment)
        segment.set(self.number_slot, Numbers(np.arange(self.seen, self.seen + len(segment))))


@dataclass(kw_only=True)
class Page(Sort):
    """Its ``bounds`` count from the start of the current segment."""

    leader: Tie
    segment_slot: int | None
    is_input_listed: bool
    """The input is in memory already, as groups are."""
    segment: int | None = None
    segment_rows: int = 0
    held_rows: int = 0

    @property
    def _directions(self) -> list[bool]:
        return [False]

    async def _keys_of(self, batch: Batch) -> list[Vector]:
        return [self.leader.by_position(batch, self.run.store.partition_count)]

    def accept(self, batch: Batch) -> Batches:
        return self._in_segments(batch) if self.outer is None else super().accept(batch)

    def finish(self) -> Batches:
        self.bounds = self.bounds or (0, 0)  # as in a plain window, no row means no check of them
        return super().finish()

    async def _in_segments(self, batch: Batch) -> Batches:
        self.bounds = self.bounds or await bounds_of(self, self.skip, self.limit)
        segment = None if self.segment_slot is None else batch.first(self.segment_slot)
        if segment != self.segment or self._must_give_up(batch):
            self.run.has_unstable_page |= segment == self.segment
            self.segment = segment
            async with aclosing(self._end_segment()) as outputs:
                async for output in outputs:
                    yield output
        end = self.bounds[1]
        self.satisfied = end == 0
        if not self.satisfied:
            await self._add(batch, end)

    async def _add(self, batch: Batch, end: int | None) -> None:
        """Hold the rows that may be among the first ``end``."""
        self.segment_rows += len(batch)
        keys = await self._keys_of(batch)
        if end is not None:
            batch, keys = self._contenders(batch, keys, end)
        if type(batch) is RowBatch:
            self._unload(batch.rows())
            await self.run.spend(2 * len(batch))
        await self._hold(batch, keys)
        self.held_rows += len(batch)
        if end is None or self.held_rows <= (end if self._lacks_memory() else 2 * end + BATCH):
            return
        self._end_block()
        best = [part async for part in self._rows_at((await self._order(self.blocks))[:end])]
        self._clear()
        for part in best:
            await self._hold(part, await self._keys_of(part))
        self.held_rows = end

    def _unload(self, rows: Rows) -> None:
        """Drop large records. Those of the page are read again."""
        store = self.run.store
        for row in rows:
            for slot, value in enumerate(row):
                if not isinstance(value, Element) or value.record is None:
                    continue
                if size_of(value) > _HELD_RECORD_BYTES_MAX:
                    row[slot] = _without_record(value, store)

    def _lacks_memory(self) -> bool:
        """Return True if sorting, or the next batch, might exceed the limit."""
        run, limit = self.run, self.run.limits.cypher_memory_bytes_max
        free = limit - run.governor.outer_bytes - run.kept_bytes - run.passing_bytes
        return free < self.kept_bytes + (0 if self.is_input_listed else _FREE_MEMORY_SHARE * limit)

    def _must_give_up(self, batch: Batch) -> bool:
        assert self.bounds is not None
        run, end = self.run, self.bounds[1]
        if self.held_rows and self._lacks_memory():
            return True
        if end is None or self.segment_rows < max(end, 1) or self.is_input_listed:
            return False
        if run.view is None and run.store.scanned > _SCAN_SHARE * run.limits.query_scanned_max:
            return True
        columns = (batch.column(tie.slot) for tie in self.ties)
        is_typed = all(isinstance(column, Coded | Numbers | Scalar | Texts) for column in columns)
        work = _VECTOR_ROW_WORK if is_typed else _OBJECT_ROW_WORK
        return (self.segment_rows - end) * work > SURPLUS_WORK_MAX

    async def _end_segment(self) -> Batches:
        assert self.bounds is not None
        (begin, end), count = self.bounds, self.segment_rows
        if count > begin:
            async with aclosing(self.finish()) as outputs:
                async for output in outputs:
                    yield output
        self.bounds = max(begin - count, 0), None if end is None else max(end - count, 0)
        self.segment_rows = 0
        self._clear()

    def _clear(self) -> None:
        self.blocks, self.recent = [], []
        self.recent_rows = self.recent_bytes = self.held_rows = 0
        self.release()


def _without_record(element: Element, store: Store) -> Element:
    if not isinstance(element, Relationship):
        return store.node(element.id)
    source, target = store.node(element.source.id), store.node(element.target.id)
    return store.relationship(element.id, element.type, source, target)
