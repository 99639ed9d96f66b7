"""Result buffer: collects a statement's rows up to the size limit of a response.

Nodes and relationships are loaded about a part's worth at a time. Each part draws on the server's
memory budget for as long as it is kept.
"""

from itertools import chain
from math import inf
from typing import Final

from cluster_core.common.resources.memory import Reservation
from cluster_core.cypher.runtime.context import (
    PAUSE_AFTER,
    WITH_ELEMENTS,
    ExecutionContext,
    Rows,
    elements_in,
    size_of,
)
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, WEIGHED_BYTES_PER_US, text_bytes
from cluster_core.cypher.statements import Streaming
from cluster_core.cypher.values import Datum, Element, Node, Relationship
from cluster_core.errors import TooLarge

__all__ = ["ResultBuffer"]

_SMALL: Final = frozenset((type(None), bool, int, float))
_ELEMENTS: Final = frozenset((Node, Relationship))
PART_BYTES: Final = 1 << 20
"""A part of a streamed result takes no further rows once it has this size."""
LOADED_BYTES: Final = 1 << 20
_FIRST_LOADED_ROWS: Final = 100
"""These show how many rows have ``LOADED_BYTES``."""
_STEP_BYTES: Final = 64 << 10
"""Memory is reserved in steps of this size. The first step needs no reservation."""
_COPIES: Final = 2
"""Rows are in memory as values and as encoded."""


class ResultBuffer:
    def __init__(self, run: ExecutionContext, width: int, stream: Streaming) -> None:
        self._run = run
        self._width = width
        self._is_streamed = bool(stream)
        self._part_bytes = inf if stream == "overflow" else PART_BYTES
        self._bytes = 0
        self._memory: Reservation | None = None
        self._loaded_rows = _FIRST_LOADED_ROWS
        self.rows: Rows = []
        self.taken = 0
        """The number of rows that :meth:`take` has returned."""

    def take(self) -> tuple[Rows, int, Reservation | None]:
        """Empty the buffer, and return its rows, their size in bytes and their reservation."""
        part = self.rows, self._bytes, self._memory
        self.taken += len(self.rows)
        self._part_bytes = PART_BYTES
        self.rows, self._bytes, self._memory = [], 0, None
        return part

    async def fill(self, rows: Rows) -> Rows:
        """Add rows to a part of a streamed result, and return those that belong to the next."""
        fit = True
        while rows and fit and self._bytes < self._part_bytes:
            rows, fit = await self._add_leading(rows)
        if not self.rows:
            limit = self._run.limits.query_bytes_max
            raise TooLarge.beyond("query_bytes_max", limit, "a row is too large: return less")
        return rows

    async def add(self, rows: Rows) -> None:
        """Add rows to a result that is not streamed. Raises TooLarge."""
        while rows:
            rows, fit = await self._add_leading(rows)
            if not fit:
                detail = "the result is too large: return less, or stream the rows of a read"
                raise TooLarge.beyond("query_bytes_max", self._run.limits.query_bytes_max, detail)

    async def _add_leading(self, rows: Rows) -> tuple[Rows, bool]:
        """Add some rows. Return the rest, and False if the size limit has been reached."""
        leading, before = rows, self._bytes
        if (fitting := self._weigh_scalars(rows)) is None:
            leading = rows[: self._loaded_rows]
            if self._is_streamed and self._loaded_rows < _FIRST_LOADED_ROWS:
                leading = [list(map(_unshared, row)) for row in leading]
            if fitting := await self._load_and_weigh(leading):
                self._loaded_rows = 1 + LOADED_BYTES * fitting // (self._bytes - before)
        self.rows += leading[:fitting]
        if self._bytes // _STEP_BYTES > before // _STEP_BYTES:
            self._memory = self._memory or self._run.governor.memory.reserve("results")
            self._memory.resize(_COPIES * self._bytes)
        return rows[fitting:], fitting == len(leading)

    def _weigh_scalars(self, rows: Rows) -> int | None:
        """Return the number of rows that fit, or None if they must be weighed one by one."""
        room = self._run.limits.query_bytes_max - self._bytes
        if _SMALL.issuperset(map(type, chain.from_iterable(rows))):
            fitting = min(len(rows), room // (each := ITEM_BYTES * self._width))
            self._bytes += fitting * each
            return fitting
        if (size := _plain_bytes(rows)) is not None and size <= room:
            self._bytes += size
            return len(rows)
        return None

    async def _load_and_weigh(self, rows: Rows) -> int:
        """Load the rows' elements, and return the number of rows that fit."""
        run, room = self._run, self._run.limits.query_bytes_max - self._bytes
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
                    run.work += sizes[key] // WEIGHED_BYTES_PER_US
                self._bytes += sizes[key]
                run.work += 1
                if run.work > PAUSE_AFTER:
                    await run.pause()
            if self._bytes > run.limits.query_bytes_max:
                return count
        return len(weighed)


def _unshared(value: Datum) -> Datum:
    """Copy an unloaded element, or its batch would keep the record after it has been sent."""
    if type(value) not in _ELEMENTS or value.properties is not None or value.deleted:
        return value
    if type(value) is Node:
        return Node(value.id)
    return Relationship(value.id, value.type, value.source, value.target)


def _plain_bytes(rows: Rows) -> int | None:
    """Return the size of rows of numbers and strings, or None if they hold anything else."""
    values = list(chain.from_iterable(rows))
    if not (_SMALL | {str}).issuperset(map(type, values)):
        return None
    texts = list(filter(str.__instancecheck__, values))
    size_of_text = len if all(map(str.isascii, texts)) else text_bytes
    return ITEM_BYTES * len(values) + sum(map(size_of_text, texts))
