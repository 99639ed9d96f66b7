"""Row chunks: splits a result so that JSON and Bolt can encode many rows of scalars in one call."""

from collections.abc import Iterator, Sequence
from operator import itemgetter
from types import NoneType
from typing import Any, Final, NamedTuple

from kotoba_server.gateway.rendering.nested_json import BYTES_PER_TURN, VALUES_PER_TURN

__all__ = ["CHUNKED_ROWS_MIN", "Column", "row_chunks", "scalar_columns"]

CHUNKED_ROWS_MIN: Final = 4
"""Fewer rows are encoded faster value by value."""

_SCALARS: Final = frozenset((str, int, float, bool, NoneType))
_CHARACTERS_MAX: Final = 8 * BYTES_PER_TURN
"""Text in a chunk that is encoded without yielding, at about a nanosecond per character."""


class Column(NamedTuple):
    values: Sequence[Any]
    types: set[type]


def row_chunks(rows: Sequence[Sequence[Any]]) -> Iterator[Sequence[Sequence[Any]]]:
    """Split ``rows`` into chunks whose scalars can be encoded in one time slice."""
    size = 1 + VALUES_PER_TURN // (1 + len(rows[0])) if rows else 1
    for start in range(0, len(rows), size):
        yield rows[start : start + size]


def scalar_columns(chunk: Sequence[Sequence[Any]]) -> list[Column] | None:
    """Transpose ``chunk``. Return None if it has other values than scalars, or too much text."""
    columns, characters = [], 0
    for index in range(len(chunk[0])):
        values = list(map(itemgetter(index), chunk))  # zip(*chunk) takes twice as long
        types = set(map(type, values))
        if not types <= _SCALARS:
            return None
        if str in types:
            texts = values if len(types) == 1 else filter(str.__instancecheck__, values)
            characters += sum(map(len, texts))
        columns.append(Column(values, types))
    return columns if characters <= _CHARACTERS_MAX else None
