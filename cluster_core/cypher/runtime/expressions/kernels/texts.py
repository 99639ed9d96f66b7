"""Kernels on many strings, mostly Arrow's. Where Arrow differs from Cypher, it is not used:

- Its case mapping differs for some letters, such as ``ß``, so it maps only ASCII strings.
- Its white space differs, so trimming names the characters.
- Its regular expressions search, so they are anchored. Patterns that need padding decline.
- It reads ``0x1f`` as a number and ``+1`` as none, so it converts only plain decimals.
- An empty separator, or an empty string to replace, declines.

Lone surrogates decline, because UTF-8 has none. So do lengths, separators and patterns that differ
between rows, because Arrow takes them as constants.
"""

import operator
from collections.abc import Callable
from functools import partial
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.functions.strings import FEW_MAX, WHITE_SPACE
from cluster_core.cypher.regex import linear, matching
from cluster_core.cypher.runtime.context import BATCH, BatchTooLong
from cluster_core.cypher.runtime.expressions.kernels.limits import values_max
from cluster_core.cypher.runtime.expressions.kernels.operands import Table
from cluster_core.cypher.runtime.expressions.kernels.text_slices import (
    SLICE_BYTES,
    TEXT_BYTES_MAX,
    Declined,
    TextCall,
    constant_text,
    is_text,
    making,
    text_kernel,
    texts_of,
)
from cluster_core.cypher.runtime.vectors import (
    Lists,
    Numbers,
    Scalar,
    TextBuffer,
    Texts,
    Vector,
    arrow,
    narrowed,
)
from cluster_core.cypher.values import Datum

__all__ = ["TABLE", "split"]

_ITEMS_MAX: Final = 1_000
"""The longest list for ``IN``, which Arrow hashes again for each slice."""
_SCANNED_BYTES_MAX: Final = 16
"""The longest substring that is sought byte by byte, which is three times as fast as Arrow."""
_STEPS_MAX: Final = linear.STEPS_MAX // 8
"""Bytes of a slice times instructions of the pattern."""
_MATCHED_BYTES_MIN: Final = 8 << 10
"""Arrow compiles the pattern for each slice, which does not pay for shorter ones."""
_PARSED_BYTES: Final = SLICE_BYTES // 4
"""A slice of numbers, each of which may take the function 2 µs."""
_REPLACED_GROWTH_MAX: Final = 8
_UPPER_GROWTH: Final = 6
"""An upper-case letter has up to three times the bytes, and is copied once."""
_SPLIT_GROWTH: Final = 24
"""Each byte may become an item with an offset, which is copied once, and an index."""
_INTEGER_BYTES: Final = 64
"""Up to 20 characters in a buffer that doubles, an offset and an index."""


def _natural(vector: Vector) -> int:
    if type(vector) is not Scalar or type(number := vector.value) is not int or number < 0:
        raise Declined
    return min(number, TEXT_BYTES_MAX)


def _measuring(name: str, **options: Any) -> Callable[..., Vector]:
    return lambda *buffers: Numbers(
        arrow.numbers_in(arrow.call(name, *map(TextBuffer.as_arrow, buffers), **options))
    )


# Predicates.


async def _compare(name: str, call: TextCall, left: Vector, right: Vector) -> Vector:
    return await call.mapped([left, right], _measuring(name))


async def _find(
    holds: Callable[[str, str], bool], name: str, call: TextCall, vector: Vector, part: Vector
) -> Vector:
    def pairwise(texts: TextBuffer, parts: TextBuffer) -> Vector:
        return Numbers(np.frombuffer(bytes(map(holds, texts.values(), parts.values())), np.bool_))

    if type(part) is not Scalar:
        return await call.mapped([vector, part], pairwise, growth=_UPPER_GROWTH)
    sought = constant_text(part).encode()
    if holds is operator.contains and 0 < len(sought) <= _SCANNED_BYTES_MAX:
        return await call.mapped([vector], partial(_scanned, sought), growth=_SPLIT_GROWTH)
    return await call.mapped([vector], _measuring(name, pattern=sought))


def _scanned(sought: bytes, texts: TextBuffer) -> Vector:
    """Narrow the positions in all strings at once to those where ``sought`` begins."""
    data, count = texts.data, max(len(texts.data) - len(sought) + 1, 0)
    starts = ((data[:count] == sought[0]) & (data[len(sought) - 1 :] == sought[-1])).nonzero()[0]
    for at in range(1, len(sought) - 1):
        starts = starts[data[at:].take(starts) == sought[at]]
    following = texts.offsets.searchsorted(starts, "right")
    found = np.zeros(len(texts), np.bool_)
    found[following[starts + len(sought) <= texts.offsets.take(following)] - 1] = True
    return Numbers(found)


async def _match(call: TextCall, vector: Vector, pattern: Vector) -> Vector:
    if (anchored := matching.anchored(text := constant_text(pattern))) is None:
        raise Declined
    await call.run.spend(matching.compiling_work(text))
    translation, instructions = anchored
    if (slice_bytes := min(_STEPS_MAX // instructions, SLICE_BYTES)) < _MATCHED_BYTES_MIN:
        raise Declined
    compute = _measuring("match_substring_regex", pattern=translation)
    return await call.mapped([vector], compute, slice_bytes=slice_bytes)


async def _is_in(call: TextCall, vector: Vector, right: Vector) -> Vector:
    if type(right) is not Scalar or type(items := right.value) is not list:
        raise Declined
    if len(items) > _ITEMS_MAX or set(map(type, items)) != {str}:
        raise Declined
    if sum(map(len, items)) > TEXT_BYTES_MAX or not is_text(vector):
        raise Declined
    await arrow.load()
    members = TextBuffer.of(items).as_arrow()
    return await call.mapped([vector], _measuring("is_in", value_set=members))


# Functions.


async def _size(call: TextCall, vector: Vector) -> Vector:
    return await call.mapped([vector], _measuring("utf8_length"))


async def _case(name: str, convert: Callable[[str], str], call: TextCall, vector: Vector) -> Vector:
    def converted(texts: TextBuffer) -> Vector:
        array = arrow.call(name, texts.as_arrow())
        if texts.data.max(initial=0) < 0x80:
            return texts_of(array)
        is_other = arrow.call("invert", arrow.call("string_is_ascii", array))
        others = list(map(convert, texts.decoded(arrow.numbers_in(is_other).nonzero()[0])))
        replacements = TextBuffer.of(others).as_arrow()
        return texts_of(arrow.call("replace_with_mask", array, is_other, replacements))

    return await call.mapped([vector], converted, growth=_UPPER_GROWTH)


async def _trim(name: str, call: TextCall, vector: Vector, given: Vector | None = None) -> Vector:
    characters = WHITE_SPACE if given is None else constant_text(given)
    if len(characters) > FEW_MAX:
        raise Declined
    return await call.mapped([vector], making(name, characters=characters))


async def _sliced(call: TextCall, vector: Vector, start: int, stop: int) -> Vector:
    compute = making("utf8_slice_codeunits", start=start, stop=stop)
    return await call.mapped([vector], compute)


async def _substring(
    call: TextCall, vector: Vector, begin: Vector, length: Vector | None = None
) -> Vector:
    start = _natural(begin)
    stop = start + (TEXT_BYTES_MAX if length is None else _natural(length))
    return await _sliced(call, vector, start, stop)


async def _left(call: TextCall, vector: Vector, length: Vector) -> Vector:
    return await _sliced(call, vector, 0, _natural(length))


async def _right(call: TextCall, vector: Vector, length: Vector) -> Vector:
    count = _natural(length)
    return await _sliced(call, vector, -count, TEXT_BYTES_MAX if count else 0)


async def _replace(
    call: TextCall, vector: Vector, sought: Vector, given: Vector, *limit: Vector
) -> Vector:
    old, new = constant_text(sought).encode(), constant_text(given).encode()
    if limit or not old or (growth := 1 + len(new) // len(old)) > _REPLACED_GROWTH_MAX:
        raise Declined
    compute = making("replace_substring", pattern=old, replacement=new)
    return await call.mapped([vector], compute, growth=2 * growth)


async def _split(call: TextCall, vector: Vector, by: Vector) -> Vector:
    if not (separator := constant_text(by)):
        raise Declined
    return await split(call, vector, "split_pattern", separator)


async def split(
    call: TextCall, vector: Vector, name: str, pattern: str, slice_bytes: int = SLICE_BYTES
) -> Vector:
    """Split with Arrow's function ``name``."""

    def compute(texts: TextBuffer) -> Vector:
        lists = arrow.call(name, texts.as_arrow(), pattern=pattern)
        return Lists.of(texts_of(lists.values), np.diff(arrow.numbers_in(lists.offsets)))

    result = await call.mapped([vector], compute, growth=_SPLIT_GROWTH, slice_bytes=slice_bytes)
    if type(result) is Lists and _has_many_items(result, values_max(call.run)):
        raise BatchTooLong if len(result) > BATCH else Declined
    return result


def _has_many_items(lists: Lists, most: int) -> bool:
    """Return True if a short batch of these rows, which may become objects, can exceed ``most``."""
    return bool(min(BATCH * lists.sizes.max(), len(lists.items)) > most)


async def _add(call: TextCall, left: Vector, right: Vector) -> Vector:
    """``+`` also takes an integer on one side."""
    if is_text(left):
        return await _concatenate(call, left, await _to_string(call, right))
    if is_text(right):
        return await _concatenate(call, await _to_string(call, left), right)
    raise Declined


async def _concatenate(call: TextCall, left: Vector, right: Vector) -> Vector:
    def joined(one: TextBuffer, other: TextBuffer) -> Vector:
        nothing = TextBuffer.of([""]).as_arrow()[0]
        parts = one.as_arrow(), other.as_arrow(), nothing
        return texts_of(arrow.call("binary_join_element_wise", *parts))

    return await call.mapped([left, right], joined)


# Conversions.


async def _to_string(call: TextCall, vector: Vector) -> Vector:
    if is_text(vector):
        return vector
    if type(vector) is Scalar and type(vector.value) is int:
        return Scalar(str(vector.value), len(vector))
    if type(numbers := narrowed(vector)) is not Numbers or numbers.data.dtype.kind != "i":
        raise Declined
    call.reserve(_INTEGER_BYTES * len(numbers))
    await arrow.load()
    written = TextBuffer.of_arrow(arrow.cast(arrow.integers(numbers.data), "large_string"))
    await call.run.spend(len(numbers) // 32)
    return Texts(written, np.arange(len(numbers)), numbers.mask)


async def _to_number(name: str, dtype: str, plain: str, call: TextCall, vector: Vector) -> Vector:
    """Arrow converts the strings that match ``plain``, and the function all others."""

    def converted(texts: TextBuffer) -> Vector:
        array = texts.as_arrow()
        matches = arrow.call("match_substring_regex", array, pattern=rf"\A{plain}\z")
        data, is_plain = np.zeros(len(texts), dtype), arrow.numbers_in(matches)
        if is_plain.any():
            data[is_plain] = arrow.numbers_in(
                arrow.cast(arrow.call("filter", array, matches), dtype)
            )
        if is_plain.all():
            return Numbers(data)
        return _completed(data, ~is_plain, FUNCTIONS[name].call, texts)

    return await call.mapped([vector], converted, growth=_UPPER_GROWTH, slice_bytes=_PARSED_BYTES)


def _completed(
    data: Array, mask: Array, convert: Callable[[str], Datum], texts: TextBuffer
) -> Numbers:
    """Convert the strings under ``mask``, which then remains only where there is no number."""
    rows = mask.nonzero()[0]
    try:
        numbers = list(map(convert, texts.decoded(rows)))
    except CypherError:
        raise Declined from None
    data[rows] = [0 if number is None else number for number in numbers]
    mask[rows] = [number is None for number in numbers]
    return Numbers(data, mask)


_BODIES: Final[dict[str, Callable[..., Any]]] = {
    "=": partial(_compare, "equal"),
    "<>": partial(_compare, "not_equal"),
    "<": partial(_compare, "less"),
    "<=": partial(_compare, "less_equal"),
    ">": partial(_compare, "greater"),
    ">=": partial(_compare, "greater_equal"),
    "STARTS WITH": partial(_find, str.startswith, "starts_with"),
    "ENDS WITH": partial(_find, str.endswith, "ends_with"),
    "CONTAINS": partial(_find, operator.contains, "match_substring"),
    "=~": _match,
    "IN": _is_in,
    "+": _add,
    "||": _concatenate,
    **dict.fromkeys(("size", "char_length", "character_length"), _size),
    **dict.fromkeys(("tolower", "lower"), partial(_case, "ascii_lower", str.lower)),
    **dict.fromkeys(("toupper", "upper"), partial(_case, "ascii_upper", str.upper)),
    **dict.fromkeys(("trim", "btrim"), partial(_trim, "utf8_trim")),
    "ltrim": partial(_trim, "utf8_ltrim"),
    "rtrim": partial(_trim, "utf8_rtrim"),
    "substring": _substring,
    "left": _left,
    "right": _right,
    "replace": _replace,
    "split": _split,
    "tostring": _to_string,
    "tointeger": partial(_to_number, "tointeger", "int64", "-?[0-9]{1,18}"),
    "tofloat": partial(_to_number, "tofloat", "float64", r"-?[0-9]{1,30}(?:\.[0-9]{1,30})?"),
}

TABLE: Final[Table] = {name: text_kernel(body) for name, body in _BODIES.items()}
