"""Scans in a call loop: the store is scanned once, and the result follows later changes.

A pattern after a writing procedure runs row by row (``lazy_calls.py``). If no index serves
it, each row would scan its whole label. A *live table* holds the elements of that scan instead,
hashed by their join key. Before each row, it tests only the elements that have changed since the
previous one. Like a hash join, it finds a superset of the matches.

A table holds references to elements that the transaction keeps and has paid for, so it is not
counted against the statement's memory.
"""

from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from itertools import count, repeat
from typing import Final, TypeAlias, cast

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, compute
from cluster_core.cypher.runtime.batches import Batch, RowBatch
from cluster_core.cypher.runtime.context import Row
from cluster_core.cypher.runtime.operators.joins import CompositeAccess, Key, Open
from cluster_core.cypher.runtime.operators.scans import ScanSpec, paired
from cluster_core.cypher.runtime.pipeline import batched
from cluster_core.cypher.store import Search
from cluster_core.cypher.values import Element, Node, Relationship
from cluster_core.scan.predicates import compile_where

__all__ = ["LoopScan"]

_Hashes: TypeAlias = Sequence[int] | None
"""The hashes of a row's or an element's key. None matches all: there is no key, or it failed."""

_REPEATED_ENTRIES_MIN: Final = 10_000
"""Reading so many entries again takes about 25 ms. A loop that reads fewer needs no table."""
_DEEP_SHARE: Final = 4
"""A scan that may end early is worth a table once it has read one in so many elements."""


@dataclass(slots=True)
class _History:
    """The state of an operator across rows. It outlives the stage, which each row opens again."""

    has_scanned: bool = False
    repeated_entries: int = 0
    longest_entries: int = 0
    """Those of the longest scan, whether or not it ran to its end."""
    table: _LiveTable | None = None


@dataclass
class LoopScan(CompositeAccess):
    """Runs the access path ``nested`` for each row, until a live table is cheaper."""

    slot: int
    nested: Open
    spec: ScanSpec
    """The conditions of ``nested`` that are the same for all rows."""
    row_spec: ScanSpec | None
    """Its other conditions, if any. A table then holds more elements, and conflicts more."""
    keys: tuple[Key, Key] | None
    """Those of the element and of the row."""
    history: int
    """Its key in ``run.subqueries``."""
    limited_size: float | None
    """The estimated number of elements, if ``EXISTS`` or a ``LIMIT`` may need only the first."""

    async def candidates(self, batch: Batch) -> AsyncGenerator[Batch]:
        run = self.run
        if (history := run.subqueries.get(self.history)) is None:
            history = run.subqueries[self.history] = _History()
        if history.table is None and self._needs_table(history):
            search, _ = await self.spec.search(run, batch.rows())
            if search is None:
                return
            history.table = await self._table_of(search)
        table = history.table
        outputs = self._scan(batch, history) if table is None else self._probe(batch, table)
        async with aclosing(outputs):
            async for output in outputs:
                yield output

    def _needs_table(self, history: _History) -> bool:
        """A table that holds or locks more than the scans would is built only to save the loop."""
        run, has_repeated = self.run, history.repeated_entries >= _REPEATED_ENTRIES_MIN
        if self.row_spec is not None:
            projected = run.loop_rows * history.longest_entries
            return has_repeated and run.store.scanned + projected > run.limits.query_scanned_max
        if self.limited_size is not None:
            size = max(self.limited_size, _REPEATED_ENTRIES_MIN)  # the estimate may be outdated
            return has_repeated and _DEEP_SHARE * history.longest_entries >= size
        return has_repeated or self.keys is not None  # the first row computes every key anyway

    async def _scan(self, batch: Batch, history: _History) -> AsyncGenerator[Batch]:
        store, entries, is_repeated = self.run.store, 0, history.has_scanned
        history.has_scanned = True
        async with aclosing(self.through(self.nested, batch)) as outputs:
            while True:
                before = store.scanned
                output = await anext(outputs, None)
                entries += (read := store.scanned - before)
                history.repeated_entries += read * is_repeated
                history.longest_entries = max(history.longest_entries, entries)
                if output is None:
                    return
                yield output

    async def _table_of(self, search: Search) -> _LiveTable:
        store = self.run.store
        table = _LiveTable(search, store.watch_changes())
        async with aclosing(store.scan(search)) as pages:
            async for page in pages:
                table.extend(page, await self._hashes_of(page))
        await compute(len(table.scanned), table.sort)
        return table

    async def _probe(self, batch: Batch, table: _LiveTable) -> AsyncGenerator[Batch]:
        for changed in batched(table.take_changes()):
            fitting = table.remove(changed)
            table.add(fitting, await self._hashes_of(fitting))
            await self.run.spend(2 * len(changed))
        rows = batch.rows()
        hashes = await self.keys[1].of_rows(self.run, rows) if self.keys else [None] * len(rows)
        for row, codes in zip(rows, hashes, strict=True):
            found = table.find(codes)
            await self.run.spend(10 + len(found) // 2)
            if self.keys is None and self.row_spec is not None:
                found = await self._narrowed(found, self.row_spec, row)
            if self.run.limits.row_order == "created":
                found = table.in_creation_order(found)
            for output in paired(self.slot, [(row, found)]):
                yield RowBatch(output)

    async def _narrowed(self, found: list[Element], spec: ScanSpec, row: Row) -> list[Element]:
        """Test the row's conditions as the store would, which is cheaper than making rows."""
        search, _ = await spec.search(self.run, [row])
        if search is None or search.where is None:
            return [] if search is None else found
        holds, kept = compile_where(search.where), []
        for some in batched(found):
            kept += [element for element in some if holds(element.properties or {})]
            await self.run.spend(len(some) // 2)
        return kept

    async def _hashes_of(self, elements: Sequence[Element]) -> list[_Hashes]:
        if self.keys is None:
            return [None] * len(elements)
        found: list[_Hashes] = []
        for rows in paired(self.slot, [([None] * len(self.seed), elements)]):
            found += await self.keys[0].of_rows(self.run, rows) if rows else ()
        return found


class _LiveTable:
    """The result of a search, as arrays, and the elements that have changed since, in dicts.

    A writing transaction has one object for each element, so ``id()`` identifies it.
    """

    def __init__(self, search: Search, log: Sequence[Element]) -> None:
        self._kind = Node if search.of == "nodes" else Relationship
        self._labels = frozenset(search.labels)
        self._holds = None if search.where is None else compile_where(search.where)
        self._log, self._logged = log, len(log)
        self.scanned: list[Element] = []
        self._unsorted: tuple[list[int], list[int]] = [], []
        self._hashes = self._places = EMPTY
        """The sorted hashes of the scanned elements, and the place of each one's element."""
        self._unhashed: list[int] = []
        self._changed: dict[int, Iterable[int | None]] = {}
        """The buckets of each changed element, which supersede its place in the arrays."""
        self._buckets: dict[int | None, dict[int, Element]] = {}
        self._ranks: dict[int, int] = {}
        """The order in which elements have entered the buckets."""
        self._scan_order: dict[int, int] = {}

    def extend(self, page: Sequence[Element], hashes: list[_Hashes]) -> None:
        every, places = self._unsorted
        for place, codes in enumerate(hashes, len(self.scanned)):
            if codes is None:
                self._unhashed.append(place)
            else:
                every += codes
                places += repeat(place, len(codes))
        self.scanned += page

    def sort(self) -> None:
        hashes, places = (np.array(column, np.int64) for column in self._unsorted)
        order = hashes.argsort(kind="stable")
        self._hashes, self._places, self._unsorted = hashes[order], places[order], ([], [])

    def take_changes(self) -> list[Element]:
        """Return the elements of its kind that have changed since the last call."""
        logged, self._logged = self._log[self._logged :], len(self._log)
        return [
            *{id(element): element for element in logged if type(element) is self._kind}.values()
        ]

    def remove(self, changed: list[Element]) -> list[Element]:
        """Remove elements, and return those that match the search now."""
        for identity in map(id, changed):
            for code in self._changed.get(identity, ()):
                del self._buckets[code][identity]
            self._changed[identity] = ()
        return [*filter(self._matches, changed)]

    def _matches(self, element: Element) -> bool:
        if element.deleted:
            return False
        labels = (
            [element.type]
            if isinstance(element, Relationship)
            else cast("Node", element).current_labels()
        )
        return self._labels.issubset(labels) and (
            self._holds is None or self._holds(element.current_properties())
        )

    def add(self, changed: list[Element], hashes: list[_Hashes]) -> None:
        for element, codes in zip(changed, hashes, strict=True):
            self._ranks.setdefault(id(element), len(self._ranks))
            self._changed[id(element)] = buckets = [None] if codes is None else codes
            for code in buckets:
                self._buckets.setdefault(code, {})[id(element)] = element

    def find(self, hashes: _Hashes) -> list[Element]:
        """Return the candidates for a key in the order of a scan, which ends with the changed."""
        scanned, codes = self.scanned, self._buckets if hashes is None else [*hashes, None]
        if hashes is not None:
            places, search = set(self._unhashed), self._hashes.searchsorted
            for code in hashes:
                places.update(self._places[search(code) : search(code, "right")].tolist())
            scanned = [scanned[place] for place in sorted(places)]
        changed: dict[int, Element] = {}
        for bucket in codes:
            changed |= self._buckets.get(bucket, {})
        found = [
            element
            for element in scanned
            if not (element.deleted or id(element) in self._changed)  # a hub's edges are not logged
        ]
        return found + [
            changed[identity] for identity in sorted(changed, key=self._ranks.__getitem__)
        ]

    def in_creation_order(self, found: list[Element]) -> list[Element]:
        """Put the new elements first, and the others at their places in the scan."""
        if not self._scan_order:
            self._scan_order = dict(zip(map(id, self.scanned), count()))
        places = self._scan_order
        return sorted(found, key=lambda it: -1 if it.record is None else places.get(id(it), -1))
