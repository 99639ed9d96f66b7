"""Paging operators: an incremental sort by the ties that ``logical/paging.py`` has chosen.

:class:`Segments` cuts rows that arrive in the order of the first tie into numbered *segments*. The
executor takes each through the pipeline before the next, so :class:`Page` holds one at a time. It
only counts those before the page, and stops the input after the page. Without segments it is a
top-k sort.

The client has not asked for this sort, so it must not make the statement fail. Near a limit of the
statement, :class:`Page` passes on the rest of the segment unsorted, and the result gets a warning.
A first page, which may be just a ``LIMIT``, must stop early, and so gives up much sooner.

On the column cache that is after about 500 surplus matches for each row of the limit, up to 25,000
and 40 for each row. On the store it is after a seventh of that.

Paths and Cartesian products can have astronomically many matches in a small graph. Their later
pages give up after about 10,000 surplus matches, plus five for each element that they combine.
That still orders the paths of a hierarchy or a hub, which has one for each of its elements.
"""

from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.runtime.batches import Batch, RowBatch
from cluster_core.cypher.runtime.context import BATCH, Rows, size_of
from cluster_core.cypher.runtime.operators.identities import Tie
from cluster_core.cypher.runtime.operators.rows import bounds_of
from cluster_core.cypher.runtime.operators.sorting import Block, Sort
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage, Stage
from cluster_core.cypher.runtime.vectors import Coded, Numbers, Scalar, Texts, Vector, integers
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Element, Relationship
from cluster_core.errors import TooLarge

__all__ = ["Page", "RowNumbers", "Segments"]

SURPLUS_WORK_MAX: Final = 5_000_000
"""The work on the matches of a segment that follow the page. They may be too many to list."""
FIRST_SURPLUS_WORK_MAX: Final = 100_000
_FIRST_SURPLUS_WORK_PER_ROW: Final = 2_000
"""The same for a first page: in all, and for each row of its limit."""
_COMBINING_WORK: Final = 200_000
_COMBINING_WORK_PER_ELEMENT: Final = 100
"""The same for combinations: at least, and for each element or row up to the end of the page."""
_STEP_WORK_FACTOR: Final = 4
"""The executor counts the passing of rows, but not the work of reading them."""
_OBJECT_ROW_WORK: Final = 20
_VECTOR_ROW_WORK: Final = 0.2
_FIRST_VECTOR_ROW_WORK: Final = 4
"""Overstated, since a plain ``LIMIT`` on the cache would take very little."""
_OBJECT_ROW_SIZE: Final = 8
"""A row of the store takes the memory of so many cached ones."""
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
    is_first: bool
    combined_elements: float | None
    """The estimated number of elements, if the input lists their combinations."""
    work_max: int = 0
    surplus_work: float = 0
    scanned_max: int = 0
    """The surplus may take half of the entries that the statement has left to scan."""
    is_unsorted: bool = False
    """The stage has given up on the current segment."""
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

    def wants_surplus(self, source: Stage, work: int) -> bool:
        self.satisfied |= isinstance(source, Segments) and source.slot == self.segment_slot
        self.surplus_work += _STEP_WORK_FACTOR * work
        run = self.run
        scanned = run.store.scanned if run.view is None else 0
        limit = run.limits.query_scanned_max  # each inner transaction renews it
        self.scanned_max = self.scanned_max or scanned + (limit - scanned % limit) // 2
        if not self.satisfied and (scanned > self.scanned_max or self.surplus_work > self.work_max):
            self.give_up()
        return not self.satisfied

    def give_up(self) -> None:
        self.is_unsorted, self.satisfied = True, self.has_enough
        self.run.has_unstable_page = True

    def _work_max(self, end: int | None) -> int:
        if self.is_first:
            return _first_work_max(end)
        if end is None or self.combined_elements is None:
            return SURPLUS_WORK_MAX
        scaled = _COMBINING_WORK + _COMBINING_WORK_PER_ELEMENT * (self.combined_elements + end)
        return int(min(scaled, SURPLUS_WORK_MAX))

    async def _in_segments(self, batch: Batch) -> Batches:
        if self.bounds is None:
            self.bounds = await bounds_of(self, self.skip, self.limit)
            self.work_max = self._work_max(self.bounds[1])
        segment = None if self.segment_slot is None else batch.first(self.segment_slot)
        if segment != self.segment:
            async with aclosing(self._end_segment()) as outputs:
                async for output in outputs:
                    yield output
            self.segment, self.is_unsorted, self.surplus_work = segment, False, 0
        if (end := self.bounds[1]) != 0 and not self.is_unsorted:
            is_costly = end is None and self.surplus_work > self.work_max
            is_full = self.held_rows and self._lacks_memory()
            if not (is_costly or is_full) and await self._add(batch, end):
                self._count(batch, end)
                return
            self.give_up()
        async with aclosing(self._end_segment()) as outputs:
            async for output in outputs:
                yield output
        yield batch.slice(*self.bounds)
        self._advance(len(batch))

    async def _add(self, batch: Batch, end: int | None) -> bool:
        """Hold the rows that may be among the first ``end``. Return False if they do not fit."""
        keys = await self._keys_of(batch)
        if end is not None:
            batch, keys = self._contenders(batch, keys, end)
        if type(batch) is RowBatch:
            self._unload(batch.rows())
            await self.run.spend(2 * len(batch))
        before = self.kept_bytes
        try:
            await self._hold(batch, keys)
        except TooLarge:
            self.keep(before - self.kept_bytes)
            return False
        self.held_rows += len(batch)
        if end is not None and self.held_rows > (end if self._lacks_memory() else 2 * end + BATCH):
            await self._trim(end)
        return True

    async def _order(self, blocks: list[Block]) -> Array:
        (rows, keys), *others = blocks
        are_ids = all(tie.is_element for tie in (self.leader, *self.ties))
        if are_ids and not others and len(rows) <= BATCH:
            keys = [*keys, *(tie.by_id(rows) for tie in self.ties)]
            return np.lexsort([integers(key) for key in reversed(keys)])
        before = self.kept_bytes
        try:
            return await super()._order(blocks)
        except TooLarge:
            if self.outer is not None:
                raise
        self.runs.clear()
        self.keep(before - self.kept_bytes)
        self.give_up()
        return np.arange(self.held_rows)

    async def _trim(self, end: int) -> None:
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

    def _count(self, batch: Batch, end: int | None) -> None:
        """Count the rows of the segment, and the work on those that the page does not need."""
        self.segment_rows += len(batch)
        if self.is_input_listed or (end is None and not self.is_first):
            return
        self.has_enough = end is not None and self.segment_rows >= end
        surplus = min(max(self.segment_rows - (end or 0), 0), len(batch))
        is_typed = type(batch) is not RowBatch and all(
            isinstance(batch.column(tie.slot), Coded | Numbers | Scalar | Texts)
            for tie in self.ties
        )
        vector_work = _FIRST_VECTOR_ROW_WORK if self.is_first else _VECTOR_ROW_WORK
        self.surplus_work += surplus * (vector_work if is_typed else _OBJECT_ROW_WORK)

    async def _end_segment(self) -> Batches:
        assert self.bounds is not None
        if self.segment_rows > self.bounds[0]:
            async with aclosing(self.finish()) as outputs:
                async for output in outputs:
                    yield output
        self._advance(self.segment_rows)
        self.segment_rows = 0
        self._clear()

    def _advance(self, rows: int) -> None:
        assert self.bounds is not None
        begin, end = self.bounds
        self.bounds = max(begin - rows, 0), None if end is None else max(end - rows, 0)
        self.satisfied = self.bounds[1] == 0

    def _clear(self) -> None:
        self.blocks, self.recent = [], []
        self.recent_rows = self.recent_bytes = self.held_rows = 0
        self.release()


def _first_work_max(limit: int | None) -> int:
    """A long page may also read a few times its own rows, as its last segment does."""
    if limit is None:
        return FIRST_SURPLUS_WORK_MAX
    base = min(_FIRST_SURPLUS_WORK_PER_ROW * limit, FIRST_SURPLUS_WORK_MAX)
    return base + 2 * _GROWTH * _OBJECT_ROW_WORK * limit


def _without_record(element: Element, store: Store) -> Element:
    if not isinstance(element, Relationship):
        return store.node(element.id)
    source, target = store.node(element.source.id), store.node(element.target.id)
    return store.relationship(element.id, element.type, source, target)
