"""Kernels that write and read temporal values in a constant date pattern.

Writing takes any pattern: each field's text is made once for each of its distinct numbers. Reading
takes a whole date whose digits have fixed places, as in ``dd.MM.yyyy HH:mm``. For such text, and
valid values, the strict and the lenient parser agree.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.cypher.runtime.expressions.kernels.operands import Kernel, Table
from cluster_core.cypher.runtime.expressions.kernels.temporal_constructors import (
    converted,
    from_components,
)
from cluster_core.cypher.runtime.expressions.kernels.temporals import component_of
from cluster_core.cypher.runtime.expressions.kernels.text_slices import (
    Declined,
    TextCall,
    constant_text,
    text_kernel,
)
from cluster_core.cypher.runtime.vectors import (
    Scalar,
    Temporals,
    TextBuffer,
    Texts,
    Vector,
    arrow,
    temporals_of,
)
from cluster_core.cypher.temporal.components import Parts
from cluster_core.cypher.temporal.patterns import (
    DURATION_COMPONENTS,
    Field,
    Item,
    Missing,
    Padded,
    Pattern,
    pattern_of,
    zone_text,
)
from cluster_core.graph.model.temporal import Date, DateTime, Duration, LocalDateTime

__all__ = ["TABLE", "accepted", "formatted", "parsed", "pattern_kernel"]

_SLICE_ROWS: Final = 4_096
_COLUMN_WORK: Final = 50
_ROWS_PER_WORK: Final = 20
_PARSING_GROWTH: Final = 16
_LETTERS: Final = "yMdHmsS"
_WIDTHS: Final = {"y": 4, "u": 4, "millis": 3, **dict.fromkeys("MdHms", 2)}
_SYNONYMS: Final = {"u": "y", "millis": "S"}


def accepted[T](value: T | None) -> T:
    if value is None:
        raise Declined
    return value


def pattern_kernel(body: Callable[..., Any]) -> Kernel:
    """Like ``text_kernel``. An invalid pattern or unit declines, as does a constant subject."""

    async def declining(call: TextCall, subject: Vector, *others: Vector) -> Vector:
        if type(subject) is Scalar:
            raise Declined
        try:
            result: Vector = await body(call, subject, *others)
        except ValueError:
            raise Declined from None
        return result

    return text_kernel(declining)


# Writing.


class _Column(NamedTuple):
    """A piece of each row's text: ``text(numbers[row])``."""

    numbers: Array
    text: Callable[[int], str]


async def formatted(call: TextCall, values: Temporals, pattern: Pattern) -> Texts:
    """Format instants, or durations as APOC does."""
    await arrow.load()
    buffers = []
    for begin in range(0, len(values), _SLICE_ROWS):
        some = values.take(np.arange(begin, min(begin + _SLICE_ROWS, len(values))))
        pieces = []
        for numbers, text in _columns(
            (*(pattern.items or [""]), ""), some
        ):  # ends with a separator
            ids, firsts = DenseIds().assign(numbers)
            texts = TextBuffer.of(list(map(text, numbers.take(firsts).tolist())))
            call.reserve(3 * int(texts.sizes(ids).sum()) + ids.nbytes)  # joining and chaining copy
            pieces.append(texts.copied(ids).as_arrow())
            await call.run.spend(_COLUMN_WORK + len(firsts) + len(ids) // _ROWS_PER_WORK)
        buffers.append(TextBuffer.of_arrow(arrow.call("binary_join_element_wise", *pieces)))
    return Texts(TextBuffer.chained(buffers), np.arange(len(values)), values.mask)


def _columns(items: tuple[Item, ...], values: Temporals) -> Iterator[_Column]:
    for item in items:
        if isinstance(item, str):
            yield _Column(np.zeros(len(values), np.int64), [item].__getitem__)
        elif isinstance(item, Field):
            yield (_duration_column if values.kind is Duration else _instant_column)(item, values)
        elif isinstance(item, Padded):
            raise Declined
        else:
            with suppress(Missing):
                yield from list(_columns(item, values))


def _instant_column(field: Field, values: Temporals) -> _Column:
    source = "offset_s" if field.read is None else "days" if field.is_date else "nanos"
    if source not in values.fields or (field.letter == "R" and not values.zone):
        raise Missing
    if field.read is not None:
        return _Column(field.read(values.fields[source]), field.text)
    if field.letter == "z" and values.zone:  # the abbreviation depends on the date
        raise Declined
    return _Column(
        values.fields[source],
        lambda offset_s: zone_text(field, Parts(zone=values.zone or offset_s, offset_s=offset_s)),
    )


def _duration_column(field: Field, values: Temporals) -> _Column:
    if field.letter in "Sf":
        return _Column(values.fields["nanos"], field.text)
    if field.letter not in DURATION_COMPONENTS:
        raise Missing
    numbers = accepted(component_of(values, DURATION_COMPONENTS[field.letter]))
    return _Column(numbers.data, f"%0{field.width}d".__mod__)


async def _format(call: TextCall, vector: Vector, *pattern: Vector) -> Vector:
    if not pattern or (values := accepted(temporals_of(vector))).kind is Duration:
        raise Declined
    return await formatted(call, values, pattern_of(constant_text(pattern[0]), built_in=True))


# Reading.


async def parsed(call: TextCall, vector: Vector, pattern: Pattern) -> Temporals:
    """Return local datetimes, or dates if the pattern has no hour."""
    template, places = b"", {}
    for item in pattern.items:
        if isinstance(item, str) and not item[0].isdigit():
            template += item.encode()
            continue
        if not isinstance(item, Field):
            raise Declined
        letter = _SYNONYMS.get(item.letter, item.letter)
        width = min(item.width, 9) if item.letter == "S" else _WIDTHS.get(item.letter)
        if item.width != width or letter in places:
            raise Declined
        places[letter] = slice(len(template), len(template) + item.width)
        template += b"0" * item.width
    if places.keys() != set(_LETTERS[: max(len(places), 3)]):
        raise Declined
    values = await call.mapped([vector], partial(_read, template, places), growth=_PARSING_GROWTH)
    return accepted(temporals_of(values))


def _read(template: bytes, places: dict[str, slice], texts: TextBuffer) -> Vector:
    if (np.diff(texts.offsets) != len(template)).any():
        raise Declined
    digits = texts.data.reshape(len(texts), -1) - np.frombuffer(template, np.uint8)
    highest = np.zeros(len(template), np.uint8)
    for place in places.values():
        highest[place] = 9
    if (digits > highest).any():  # a lower byte has wrapped around
        raise Declined

    def number(place: slice, width: int) -> Array:
        total: Array = digits[:, place] @ 10 ** (width - 1 - np.arange(place.stop - place.start))
        return total

    numbers = [number(places[it], _WIDTHS[it]) for it in _LETTERS[:-1] if it in places]
    if not numbers[0].all():  # the calendar of eras has no year 0
        raise Declined
    fraction = number(places["S"], 9) if "S" in places else 0
    return accepted(
        from_components(LocalDateTime if "H" in places else Date, numbers, None, fraction)
    )


async def _constructed(kind: type, call: TextCall, vector: Vector, *pattern: Vector) -> Vector:
    if not pattern:
        raise Declined
    values = await parsed(call, vector, pattern_of(constant_text(pattern[0]), built_in=True))
    return accepted(converted(kind, values))


TABLE: Final[Table] = {
    "format": pattern_kernel(_format),
    **{
        it.name: pattern_kernel(partial(_constructed, it)) for it in (Date, LocalDateTime, DateTime)
    },
}
