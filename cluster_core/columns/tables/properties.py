"""Property columns: the values of one property for the rows of a table, decoded on demand.

A column is a tagged union, with a type tag and 64 bits for each row. A row is decoded when it is
first read, so a short statement never pays for a whole column, and one value of another type slows
down only the batch that it is in. Bytes, vectors, long strings, and long or mixed lists are
decoded on every read instead, because they would take too much of the budget.

Strings are dictionary-encoded until the dictionary has taken its share of the budget. It is then
*closed*: other strings are ``TEXT``, which is UTF-8 in one block for each chunk of rows, and other
objects are ``UNCACHED``. A string is thus either always a code or never.

A short list of numbers, booleans or dictionary strings has the tag ``LIST`` plus that of its items,
which take 64 bits each in the same block as the texts. An empty list has ``LIST + NULL``.

A chunk whose rows are all decoded is *saved* in the data file, after the dictionary entries that it
uses. From then on it can be evicted and read back, also after a restart, without decoding. One
with foreign rows is never saved: it stays in memory until the whole column is evicted.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import suppress
from hashlib import blake2b
from itertools import chain, count, filterfalse, repeat
from types import NoneType
from typing import Any, Final

import numpy as np

from cluster_core.columns.files import pages
from cluster_core.columns.files.data_file import DataFile, Extent, NoRoom
from cluster_core.columns.files.manifest import SavedColumn, SavedGeneration
from cluster_core.columns.files.pages import Paged, Pages
from cluster_core.columns.primitives import ticks
from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.graph.model.blocks import decode_properties, encode_properties
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.vectors import VectorValue

__all__ = [
    "BOOLEAN",
    "FLOAT",
    "INTEGER",
    "LIST",
    "LIST_ITEMS_MAX",
    "LIST_TAGS",
    "NULL",
    "OBJECT",
    "STRING",
    "STRING_CHARACTERS_MAX",
    "TEXT",
    "UNCACHED",
    "UNDECODED",
    "VALUE_BYTES",
    "PropertyColumn",
    "brief",
    "forget_oversized",
    "list_sizes",
    "text_lengths",
]

UNDECODED, NULL, INTEGER, FLOAT, BOOLEAN, STRING, OBJECT, UNCACHED, TEXT = range(9)
LIST: Final = 16
LIST_TAGS: Final = range(LIST + NULL, LIST + STRING + 1)

STRING_CHARACTERS_MAX: Final = 1_000
"""Longer strings are ``UNCACHED``."""
LIST_ITEMS_MAX: Final = 32
"""So are longer lists, which keeps embeddings out."""

_TAGS: Final = {
    NoneType: NULL,
    int: INTEGER,
    float: FLOAT,
    bool: BOOLEAN,
    str: STRING,
    list: LIST,
    bytes: UNCACHED,
    VectorValue: UNCACHED,
}
VALUE_BYTES: Final = 9
"""The tag and the data of a row."""
_ITEM_BYTES: Final = 8
_STRING_BYTES: Final = 100
"""The dictionary's overhead for a string."""
_OBJECT_BYTES: Final = 200
DICTIONARY_SHARE: Final = 4
"""The strings and objects of a column may take the budget divided by this."""
DICTIONARY_BYTES_MAX: Final = 512 << 20
"""And at most this: the event loop stops while a dictionary is resized or freed, and the first
statement after a restart loads all of it.
"""
_FOREIGN_SHARE: Final = 4
"""A column keeps foreign texts and lists until its unsaved rows take the budget divided by this."""
OVERSHOOT_BYTES: Final = 4 << 20
"""A dictionary is closed only between runs of rows, and so may exceed its share a little."""
_LENGTH_BITS: Final = 12
"""Enough for the UTF-8 of ``STRING_CHARACTERS_MAX`` characters."""
_SAVED_VALUES: Final = 2_000
_TAIL: Final = -1
"""Stands for a chunk in :attr:`PropertyColumn._texts`."""


def text_lengths(data: Array) -> Array:
    """Return the bytes of each text, given the data of ``TEXT`` rows."""
    return data & (1 << _LENGTH_BITS) - 1


def list_sizes(data: Array) -> Array:
    """Return the number of items of each list, given the data of lists. That of a null gives 0."""
    return text_lengths(data) // _ITEM_BYTES


def brief(value: Value) -> Value:
    """Return empty bytes for a value that is too large for a column. Both are ``UNCACHED``."""
    if type(value) is list:
        is_large = len(value) > LIST_ITEMS_MAX or any(brief(it) is not it for it in value)
    else:
        is_large = type(value) in (bytes, VectorValue) or (
            type(value) is str and len(value) > STRING_CHARACTERS_MAX
        )
    return b"" if is_large else value


def forget_oversized(saved: SavedGeneration, bytes_max: int) -> None:
    """Remove the columns whose dictionaries were filled under a larger budget than ``bytes_max``.

    Each statement would load such a dictionary again. Value indexes have its codes, so the derived
    structures go too.
    """
    limit = bytes_max // DICTIONARY_SHARE + OVERSHOOT_BYTES
    for key in [key for key, column in saved.columns.items() if column.dictionary_bytes > limit]:
        del saved.columns[key]
        saved.structures.clear()


class PropertyColumn:
    """The decoded values of one property. A decoded row never changes.

    Call :meth:`load` first. Only one column at a time may use ``saved``, which it extends.
    """

    def __init__(self, file: DataFile, saved: SavedColumn, base_end: int, capacity: int) -> None:
        self.pages: Final = Pages(file, (np.uint8, np.int64), base_end, capacity, saved.chunks)
        self.tags: Final = Paged(self.pages, 0)
        self.data: Final = Paged(self.pages, 1)
        """An integer, the bits of a float, 0 or 1, an index into the strings or the objects, or the
        start and the length of a text or a list in its block."""
        self.strings: Final[list[str | None]] = [None]
        self.codes: Final[dict[str, int]] = {}
        self.is_closed = saved.is_closed
        self.gathering_cost: Final = Counter[int]()
        """By kind: the cost of the gathers that statements have waited for, in rows."""
        self._objects: list[Value] = []
        self._texts: dict[int, bytearray] = defaultdict(bytearray)
        """The blocks of unsaved chunks, and that of the tail."""
        self._dictionary_bytes = 0
        self._unsaved_bytes = 0
        self._file = file
        self._saved = saved
        self._saved_counts = [1, 0]
        """The saved lengths of the strings and of the objects."""
        self._saving = asyncio.Lock()
        self._base_end = base_end
        self.pages.arrays[0][0] = NULL

    @property
    def size_bytes(self) -> int:
        return self._dictionary_bytes + self._unsaved_bytes + self.pages.size_bytes

    # Decoding.

    def undecoded(self, rows: Array) -> Array:
        """Return a mask of the rows that are not decoded, without reading the file."""
        mask: Array = self.pages.arrays[0].take(rows) == UNDECODED
        return mask & ~self.pages.are_saved(rows) if self.pages.absent else mask

    def rest_of(self, chunk: int) -> Array:
        """Return the undecoded rows of a chunk, if they are at most half of it."""
        rows = self.pages.rows_of(chunk)
        tags = self.pages.arrays[0][rows]
        if chunk in self.pages.extents or 2 * np.count_nonzero(tags) < len(tags):
            return EMPTY
        rest: Array = (tags == UNDECODED).nonzero()[0] + rows.start
        return rest

    def fill(self, rows: Array, values: Sequence[Value], *, are_foreign: bool = False) -> None:
        """Store the ``values`` of ``rows``. Rows that are decoded already stay as they are."""
        tags = np.frombuffer(bytearray(map(_TAGS.get, map(type, values), repeat(OBJECT))), np.uint8)
        for at in (tags == OBJECT).nonzero()[0].tolist():
            tags[at] = ticks.tag_of(values[at]) or OBJECT
        texts = (tags == STRING).nonzero()[0]
        lengths = np.fromiter(map(len, filter(str.__instancecheck__, values)), np.int64)  # type: ignore[arg-type]
        tags[texts[lengths > STRING_CHARACTERS_MAX]] = UNCACHED
        share_bytes = self._file.budget.bytes_max // DICTIONARY_SHARE
        if self._dictionary_bytes > min(share_bytes, DICTIONARY_BYTES_MAX):
            self.is_closed = True
        if self.is_closed:
            tags[tags == OBJECT] = UNCACHED
            texts = (tags == STRING).nonzero()[0]
            tags[[at for at in texts.tolist() if values[at] not in self.codes]] = TEXT
        lists = (tags == LIST).nonzero()[0]
        tags[lists] = list(map(self._list_tag, map(values.__getitem__, lists.tolist())))
        if are_foreign and self._unsaved_bytes * _FOREIGN_SHARE > self._file.budget.bytes_max:
            tags[(tags == TEXT) | ((tags > LIST + NULL) & (tags < LIST_TAGS.stop))] = UNCACHED
        tags[~self.undecoded(rows)] = UNDECODED
        all_tags, all_data = self.pages.arrays
        for tag in set(tags.tolist()) - {UNDECODED}:
            chosen = (tags == tag).nonzero()[0]
            all_tags[filled := rows.take(chosen)] = tag
            self._unsaved_bytes += VALUE_BYTES * len(chosen)
            if tag not in (NULL, UNCACHED, LIST + NULL):
                some = map(values.__getitem__, chosen.tolist())
                all_data[filled] = self._encoded(tag, filled, some)

    def fill_data(self, rows: Array, tag: int, data: Array) -> None:
        """Like :meth:`fill`, for numbers or booleans in the form of :attr:`data`."""
        all_tags, all_data = self.pages.arrays
        rows, data = rows[is_new := self.undecoded(rows)], data[is_new]
        all_tags[rows], all_data[rows] = tag, data
        self._unsaved_bytes += VALUE_BYTES * len(rows)

    def fill_nulls(self, rows: Array) -> None:
        """Like :meth:`fill`, for rows that lack the property."""
        self.pages.arrays[0][rows := rows[self.undecoded(rows)]] = NULL
        self._unsaved_bytes += VALUE_BYTES * len(rows)

    def _list_tag(self, items: Any) -> int:
        if not items:
            return LIST + NULL
        if len(items) > LIST_ITEMS_MAX or len(set(map(type, items))) > 1:
            return UNCACHED
        tag = _TAGS.get(type(items[0]))
        if tag == STRING and self.is_closed:
            return LIST + STRING if all(map(self.codes.__contains__, items)) else UNCACHED
        if tag == STRING:
            return LIST + STRING if max(map(len, items)) <= STRING_CHARACTERS_MAX else UNCACHED
        return LIST + tag if tag in (INTEGER, FLOAT, BOOLEAN) else UNCACHED

    def _encoded(self, tag: int, rows: Array, values: Iterable[Any]) -> Array:
        if tag == FLOAT:
            return np.fromiter(values, np.float64).view(np.int64)
        if tag >= ticks.FIRST_TAG:
            return ticks.ticks_of(tag, values)
        if tag == STRING:
            values = list(values)
            self._append(list(filterfalse(self.codes.__contains__, dict.fromkeys(values))))
            values = map(self.codes.__getitem__, values)
        elif tag == TEXT:
            values = map(self._place_of, self._chunks_of(rows).tolist(), map(str.encode, values))
        elif tag in LIST_TAGS:
            lists = list(values)
            items = self._encoded(tag - LIST, EMPTY, chain.from_iterable(lists)).tobytes()
            ends = (_ITEM_BYTES * np.fromiter(map(len, lists), np.int64).cumsum()).tolist()
            contents = map(items.__getitem__, map(slice, [0, *ends], ends))
            values = map(self._place_of, self._chunks_of(rows).tolist(), contents)
        elif tag == OBJECT:
            first = len(self._objects)
            self._objects += values
            self._dictionary_bytes += _OBJECT_BYTES * (len(self._objects) - first)
            values = range(first, len(self._objects))
        return np.fromiter(values, np.int64)

    def _append(self, new: list[str]) -> None:
        """Add distinct strings to the dictionary."""
        self.codes.update(zip(new, count(len(self.strings)), strict=False))
        self.strings.extend(new)
        self._dictionary_bytes += _STRING_BYTES * len(new) + sum(map(str.__sizeof__, new))

    def _chunks_of(self, rows: Array) -> Array:
        return np.where(rows < self._base_end, rows >> pages.CHUNK_BITS, _TAIL)

    def _place_of(self, chunk: int, text: bytes) -> int:
        block = self._texts[chunk]
        block += text
        self._unsaved_bytes += len(text)
        return len(block) - len(text) << _LENGTH_BITS | len(text)

    # Saving and loading.

    async def save(self, chunk: int) -> None:
        """Save a chunk if it is complete, and the disk has room."""
        if chunk in self.pages.extents or not self.pages.arrays[0][self.pages.rows_of(chunk)].all():
            return
        with suppress(NoRoom):
            await self.save_dictionary()
            async with self._saving:
                if chunk not in self.pages.extents:
                    await self._save(chunk)

    async def _save(self, chunk: int) -> None:
        texts = bytes(self._texts.get(chunk, b""))
        extent, block = await self._file.append([self.pages.content(chunk), texts])
        self.pages.save(chunk, extent)
        self._unsaved_bytes -= extent.size + block.size
        self._texts.pop(chunk, None)
        if texts:
            self._saved.texts[chunk] = block
            self._file.keep(block, texts)

    async def save_dictionary(self) -> None:
        """Make the present codes last as long as the generation. Raises NoRoom."""
        lists: list[tuple[list[Any], list[Extent]]] = [
            (self.strings, self._saved.strings),
            (self._objects, self._saved.objects),
        ]
        async with self._saving:
            is_closed, counts = self.is_closed, self._saved_counts
            self._saved.dictionary_bytes = self._dictionary_bytes
            for at, (values, extents) in enumerate(lists):
                end = len(values)
                while counts[at] < end:
                    some = values[counts[at] : counts[at] + _SAVED_VALUES]
                    extents.extend(await self._file.append([encode_properties({"": some})]))
                    counts[at] += len(some)
            self._saved.is_closed = is_closed

    async def load(self) -> None:
        """Read the saved dictionary. Raises CacheFailed."""
        for extent in self._saved.strings:
            self._append(await self._values_in(extent))
        for extent in self._saved.objects:
            self._objects += (objects := await self._values_in(extent))
            self._dictionary_bytes += _OBJECT_BYTES * len(objects)
        self._saved_counts = [len(self.strings), len(self._objects)]

    async def _values_in(self, extent: Extent) -> Any:
        self._file.budget.make_room(self._dictionary_bytes + extent.size)
        (content,) = [content async for content in self._file.read([extent])]
        return decode_properties(content)[""]

    # Reading.

    def key_of(self, text: str) -> int:
        """Return a string's key in a value index: its code, a negative hash, or -1 for no row."""
        code = self.codes.get(text, -1)
        if code < 0 and self.is_closed:
            digest = blake2b(text.encode(errors="surrogatepass"), digest_size=8).digest()
            return -2 - (int.from_bytes(digest) >> 2)
        return code

    def entries_for(self, values: Sequence[Value]) -> tuple[Array, Array]:
        """Return tags and data for values of no row. Any that would take room is ``UNCACHED``."""
        tags = np.fromiter(map(self._tag_without_room, values), np.uint8)
        data = np.zeros(len(tags), np.int64)
        for tag in set(tags.tolist()) - {NULL, UNCACHED}:
            chosen = (tags == tag).nonzero()[0]
            data[chosen] = self._encoded(tag, EMPTY, map(values.__getitem__, chosen.tolist()))
        return tags, data

    def _tag_without_room(self, value: Value) -> int:
        tag = _TAGS.get(type(value)) or ticks.tag_of(value) or UNCACHED
        return UNCACHED if tag == LIST or (tag == STRING and value not in self.codes) else tag

    async def text_blocks(
        self, rows: Array, data: Array
    ) -> AsyncGenerator[tuple[Array, bytes, Array, Array]]:
        """Locate texts or non-empty lists, given their data. They come in ascending order.

        Yields indexes into ``rows``, their block, and their starts and lengths in it.
        """
        chunks = self._chunks_of(rows)
        order = rows.argsort(kind="stable")
        for places in np.split(order, np.diff(chunks.take(order)).nonzero()[0] + 1):
            if not len(places):
                return
            found, chunk = data.take(places), int(chunks[places[0]])
            starts, lengths = found >> _LENGTH_BITS, text_lengths(found)
            if (extent := self._saved.texts.get(chunk)) is not None:
                (block,) = await self._file.blocks([extent])
            else:
                block = self._texts.get(chunk, b"")  # type: ignore[assignment]
            yield places, block, starts, lengths

    def values(self, tag: int, data: Array) -> list[Value]:
        """Return the Python values for entries of :attr:`data` that all have ``tag``."""
        if tag in (STRING, OBJECT):
            known: Sequence[Value] = self.strings if tag == STRING else self._objects
            return list(map(known.__getitem__, data.tolist()))
        if tag >= ticks.FIRST_TAG:
            return ticks.values_of(tag, data)
        typed = data.view(np.float64) if tag == FLOAT else data != 0 if tag == BOOLEAN else data
        values: list[Value] = typed.tolist()
        return values
