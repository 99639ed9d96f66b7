"""Size accounting and limits for values.

An operation on one value cannot yield to the event loop, and a short statement can double a value
sixty times. A list that contains another list twice takes no extra memory, but takes twice as long
to compare or send. The *weight* of a value is therefore its size as if nothing in it were shared.
"""

from collections.abc import Iterable, Mapping, Sequence, Set
from contextlib import AbstractContextManager, suppress
from contextvars import ContextVar
from itertools import chain, compress, filterfalse, repeat
from operator import add
from typing import Final

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.values import Datum, Path
from cluster_core.errors import TooLarge
from cluster_core.graph.model.vectors import VectorValue

__all__ = [
    "DEPTH_MAX",
    "INNER_BYTES",
    "ITEM_BYTES",
    "WEIGHED_BYTES_PER_US",
    "bounded",
    "character_bytes",
    "limiting_values",
    "limiting_values_to",
    "property_text_bytes",
    "require_room",
    "scalars_weight",
    "text_bytes",
    "weight",
]

ITEM_BYTES: Final = 32
"""The weight of each item of a list or map. A string also counts its bytes in memory."""
INNER_BYTES: Final = 96
"""The extra weight of a nested list or map, which takes as long to process as three items."""
WEIGHED_BYTES_PER_US: Final = 512
"""The speed of :func:`weight` on long lists."""
_bytes_max: Final = ContextVar("value_bytes_max", default=LimitConfig().cypher_value_bytes_max)
"""The limit of the running statement. Functions and operators receive only their operands."""
DEPTH_MAX: Final = 64
"""Maximum nesting depth of lists and maps, which are traversed recursively."""

_SMALL_ENTRIES_MAX: Final = 32
_SMALL_DEPTH_MAX: Final = 2
_EMBEDDING_ITEMS_MIN: Final = 64
_CHARACTER_BYTES_MAX: Final = 4
_TEXTS: Final = frozenset((str, bytes))
_NESTING: Final = frozenset((list, dict, Path))
_SIZED: Final = _TEXTS | _NESTING | {VectorValue}
_WIDE_HEADER_BYTES: Final = "\xe9".center(2).__sizeof__() - 3
"""The size of a non-ASCII string object without its characters and their terminator."""


def limiting_values(limits: LimitConfig) -> AbstractContextManager[object]:
    """Apply ``cypher_value_bytes_max`` to the block, and to the tasks that it starts."""
    return _bytes_max.set(limits.cypher_value_bytes_max)


def limiting_values_to(size_bytes: int) -> AbstractContextManager[object]:
    """Lower the limit for the block."""
    return _bytes_max.set(min(size_bytes, _bytes_max.get()))


def require_room(size_bytes: int) -> None:
    """Raise TooLarge if a value of this weight is not allowed. Call it before building one."""
    if size_bytes > (most := _bytes_max.get()):
        detail = (
            f"a value may have at most {most // ITEM_BYTES} items or {most} bytes: work on rows "
            "with UNWIND, not on one list or string"
        )
        raise TooLarge.beyond("cypher_value_bytes_max", most, detail)


def character_bytes(text: str) -> int:
    """Return the bytes that each character of ``text`` takes in memory: 1, 2 or 4.

    CPython stores all characters at the width of the widest, so one emoji quadruples a string.
    A copy is measured, because the size of the original includes a cached UTF-8 form, if any.
    """
    if text.isascii():
        return 1
    return ((text + " ").__sizeof__() - _WIDE_HEADER_BYTES) // (len(text) + 2)


def text_bytes(text: str | bytes) -> int:
    """Return the bytes that the contents of ``text`` take in memory."""
    if text.isascii() or isinstance(text, bytes):
        return len(text)
    return len(text) * character_bytes(text)


def _widening_bytes(values: Iterable[Datum]) -> int:
    """Return about what the strings take beyond a byte per character, at the speed of C."""
    wide = list(filterfalse(str.isascii, filter(str.__instancecheck__, values)))
    if not wide:
        return 0
    size = sum(map(str.__sizeof__, map(add, wide, repeat(" "))))
    return size - sum(map(len, wide)) - (_WIDE_HEADER_BYTES + 2) * len(wide)


def property_text_bytes(properties: Mapping[str, Datum]) -> int:
    """Return the bytes in memory of the strings, byte strings and vectors among properties."""
    size = 0
    for value in properties.values():
        if type(value) in _TEXTS:
            size += text_bytes(value)
        elif type(value) is list and value:
            size += _list_text_bytes(value)
        elif type(value) is VectorValue:
            size += len(value.data)
    return size


def _list_text_bytes(items: list[Datum]) -> int:
    if type(items[0]) is str:
        with suppress(TypeError):  # an item is no string
            if all(map(str.isascii, items)):
                return sum(map(len, items))
    elif _are_numbers(items):
        return 0
    return sum(len(item) for item in items if type(item) in _TEXTS) + _widening_bytes(items)


def _are_numbers(items: list[Datum]) -> bool:
    """Adding up an embedding is five times as fast as testing the type of each item."""
    try:
        sum(items)
    except TypeError:
        return False
    return True


def bounded[T](value: T) -> T:
    """Return ``value``, or raise TooLarge if it is too large or too deeply nested."""
    if not isinstance(value, str) or _CHARACTER_BYTES_MAX * len(value) > _bytes_max.get():
        require_room(weight(value) - ITEM_BYTES)
    return value


def weight(value: Datum) -> int:
    """Return the approximate size of ``value`` in bytes.

    Raises TooLarge as soon as the limit is passed, which also bounds the time this takes.
    """
    kind = type(value)
    if kind not in _SIZED:
        return ITEM_BYTES
    if kind not in _NESTING:
        return ITEM_BYTES + (text_bytes(value) if kind in _TEXTS else len(value.data))
    path_bytes = ITEM_BYTES * (1 + len(value)) if kind is Path else 0
    if small := path_bytes or _small_weight(value, _SMALL_DEPTH_MAX):
        require_room(small)
        return small
    total, level, kinds = ITEM_BYTES, [value], {kind}
    for _ in range(DEPTH_MAX):
        total += ITEM_BYTES * sum(map(len, level))
        require_room(total)
        items = _contents(level, kinds)
        kinds = set(map(type, items))
        if not kinds.isdisjoint(_TEXTS):
            texts = _of_types(items, _TEXTS, kinds)
            total += sum(map(len, texts))
            require_room(total)  # first, because measuring the widths copies the strings
            total += _widening_bytes(texts)
            require_room(total)
        if VectorValue in kinds:
            total += sum(len(vector.data) for vector in _of_types(items, {VectorValue}, kinds))
            require_room(total)
        if kinds.isdisjoint(_NESTING):
            return total
        level, kinds = _of_types(items, _NESTING, kinds), kinds & _NESTING
        total += INNER_BYTES * len(level)
    detail = f"lists and maps may be nested at most {DEPTH_MAX} deep: flatten the value"
    raise TooLarge(detail, limit=DEPTH_MAX)


def scalars_weight(values: list[Datum]) -> int | None:
    """Return the total :func:`weight` of scalars with ASCII text; None if there is any other."""
    kinds = set(map(type, values))
    texts: list[str] = list(filter(str.__instancecheck__, values)) if str in kinds else []
    if not _SIZED.isdisjoint(kinds - {str}) or not all(map(str.isascii, texts)):
        return None
    return ITEM_BYTES * len(values) + sum(map(len, texts))


def _small_weight(value: list[Datum] | dict[str, Datum], depth: int) -> int:
    """Weigh a few values with ASCII text, such as a row of a batch; return 0 for any other."""
    if len(value) > _SMALL_ENTRIES_MAX:
        return 0
    total = ITEM_BYTES * (1 + len(value))
    items: Sequence[Datum] = (*value, *value.values()) if isinstance(value, dict) else value
    for item in items:
        if (kind := type(item)) is str and item.isascii():
            total += len(item)
        elif kind in _SIZED:
            is_small = depth and (kind is list or kind is dict)
            if not (inner := is_small and _small_weight(item, depth - 1)):
                return 0
            total += inner - ITEM_BYTES + INNER_BYTES
    return total


def _of_types(values: list[Datum], wanted: Set[type], present: Set[type]) -> list[Datum]:
    if present <= wanted:
        return values
    if present.isdisjoint(wanted):
        return []
    return list(compress(values, map(wanted.__contains__, map(type, values))))


def _contents(level: list[Datum], kinds: Set[type]) -> list[Datum]:
    """Return the items, keys and values of lists and maps. A long list of numbers has no more."""
    lists, maps = _of_types(level, {list}, kinds), _of_types(level, {dict}, kinds)
    if max(map(len, lists), default=0) >= _EMBEDDING_ITEMS_MIN:
        lists = list(filterfalse(_are_numbers, lists))
    return list(chain.from_iterable(chain(lists, maps, map(dict.values, maps))))
