"""Result buffer: collects a statement's rows up to the size limit of a response."""

from __future__ import annotations

from itertools import chain
from typing import Final

from cluster_core.cypher.runtime.context import (
    PAUSE_AFTER,
    WITH_ELEMENTS,
    ExecutionContext,
    Rows,
    elements_in,
    size_of,
)
from cluster_core.cypher.sizes import ITEM_BYTES, text_bytes
from cluster_core.cypher.values import Element, Node, Relationship
from cluster_core.errors import TooLarge

__all__ = ["ResultBuffer"]

_SMALL: Final = frozenset((type(None), bool, int, float))
_ELEMENTS: Final = frozenset((Node, Relationship))
PART_BYTES: Final = 1 << 20
"""A part of a streamed result takes no further batch once it has this size."""


class ResultBuffer:
    def __init__(self, run: ExecutionContext, width: int, *, may_be_cut: bool) -> None:
        self._run = run
        self._width = width
        self._may_be_cut = may_be_cut
        self._bytes = 0
        self.rows: Rows = []
        self.bound: str | None = None
        self.taken = 0
        """The number of rows that :meth:`take` has returned."""

    def take(self) -> tuple[Rows, int]:
        """Empty the buffer, and return its rows and their size in bytes."""
        part, self.rows, self._bytes = (self.rows, self._bytes), [], 0
        self.taken += len(part[0])
        return part

    async def fill(self, rows: Rows) -> Rows:
        """Add rows to a part of a streamed result, and return those that belong to the next."""
        if self._bytes >= PART_BYTES:
            return rows
        fitting = await self._weighed(rows)
        self.rows += rows[:fitting]
        if not self.rows:
            limit = self._run.limits.query_bytes_max
            raise TooLarge.beyond("query_bytes_max", limit, "a row is too large: return less")
        return rows[fitting:]

    async def add(self, rows: Rows) -> bool:
        """Add rows. When full, return False, or raise TooLarge if the statement writes."""
        fitting = await self._weighed(rows)
        self.rows += rows[:fitting]
        if fitting == len(rows):
            return True
        if not self._may_be_cut:
            limit = self._run.limits.query_bytes_max
            raise TooLarge.beyond("query_bytes_max", limit, "the result is too large: return less")
        self.bound = "bytes"
        return False

    async def _weighed(self, rows: Rows) -> int:
        """Load the rows' elements, and return the number of rows that fit."""
        run, room = self._run, self._run.limits.query_bytes_max - self._bytes
        if _SMALL.issuperset(map(type, chain.from_iterable(rows))):
            fitting = min(len(rows), room // (each := ITEM_BYTES * self._width))
            self._bytes += fitting * each
            return fitting
        if (size := _plain_bytes(rows)) is not None and size <= room:
            self._bytes += size
            return len(rows)
        weighed: list[tuple[int, list[Element]]] = []
        for row in rows:
            size = ITEM_BYTES * len(row)
            elements: list[Element] = []
            for value in row:
                if type(value) in _ELEMENTS:
                    elements.append(value)
                elif type(value) not in _SMALL:
                    size += (own := run.handle(value)) - ITEM_BYTES
                    if type(value) in WITH_ELEMENTS:
                        elements += elements_in(value)
                        run.work += own // 256
                    if run.work > PAUSE_AFTER:
                        await run.pause()
            if (room := room - size) < 0:
                break
            weighed.append((size, elements))
        await run.load(element for _, elements in weighed for element in elements)
        sizes: dict[int, int] = {}  # the objects of one element share its properties
        for count, (size, elements) in enumerate(weighed):
            self._bytes += size
            for element in elements:
                if (key := id(element.properties)) not in sizes:
                    sizes[key] = size_of(element)
                    run.work += 1 + len(element.properties or ()) // 4
                self._bytes += sizes[key]
                run.work += 1
                if run.work > PAUSE_AFTER:
                    await run.pause()
            if self._bytes > run.limits.query_bytes_max:
                return count
        return len(weighed)


def _plain_bytes(rows: Rows) -> int | None:
    """Return the size of rows of numbers and strings, or None if they hold anything else."""
    values = list(chain.from_iterable(rows))
    if not (_SMALL | {str}).issuperset(map(type, values)):
        return None
    texts = list(filter(str.__instancecheck__, values))
    size_of_text = len if all(map(str.isascii, texts)) else text_bytes
    return ITEM_BYTES * len(values) + sum(map(size_of_text, texts))
