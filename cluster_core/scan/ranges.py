"""Index range derivation: the key ranges of one property that can satisfy a condition.

Ranges are over :func:`~cluster_core.graph.indexes.definitions.value_key`: disjoint, ascending, and
half-open (``begin <= key < end``). They include every value that satisfies the condition. If they
include no other value they are *exact*, and no record has to be checked.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple, cast

from cluster_core.graph.indexes.definitions import VALUE_BYTES_MAX, value_key
from cluster_core.graph.model.ordering import NAN_KEY, family_range, order_key
from cluster_core.graph.model.values import Value
from cluster_core.scan.plan import AllOf, AnyOf, Comparison, Negation, Where
from cluster_core.storage import keys

__all__ = [
    "EVERY_VALUE",
    "RANGES_MAX",
    "Bounds",
    "Range",
    "bounds_of",
    "composite_ranges",
    "covering",
    "is_single_value",
    "listed_keys",
    "required_substring",
]

Range = tuple[bytes, bytes]

EVERY_VALUE: Final[tuple[Range, ...]] = ((b"\1", b"\xff"),)
"""All keys: null is the smallest, and no family's tag is 255."""

_NOT_NULL: Final[tuple[Range, ...]] = ((b"\2", b"\xff"),)
_NULL: Final[tuple[Range, ...]] = ((b"\1", b"\2"),)

RANGES_MAX: Final = 256
"""Each range is a separate scan in each partition. More are replaced by one covering range."""


class Bounds(NamedTuple):
    """Key ranges for a property. ``ranges`` is None if the condition does not bound it."""

    ranges: tuple[Range, ...] | None
    exact: bool


_UNBOUND: Final = Bounds(None, False)
_TRUE: Final = Bounds(None, True)


def bounds_of(where: Where | None, name: str) -> Bounds:
    """Return the bounds that ``where`` puts on the property ``name``."""
    found = _TRUE if where is None else _bounds(where, name)
    if found.ranges is not None and len(found.ranges) > RANGES_MAX:
        return Bounds(covering(list(found.ranges)), False)
    return found


def listed_keys(where: Where | None, name: str) -> set[bytes] | None:
    """Return the full keys of the values to which ``eq`` and ``in`` restrict a property, if any."""
    if isinstance(where, Comparison) and where.property == name and where.op in ("eq", "in"):
        is_list = where.op == "in" and isinstance(where.value, list)
        return set(map(order_key, cast("list[Value]", where.value if is_list else [where.value])))
    parts = where.conditions if isinstance(where, AllOf) else ()
    listed = [found for part in parts if (found := listed_keys(part, name)) is not None]
    return set.intersection(*listed) if listed else None


def composite_ranges(where: Where | None, names: Sequence[str]) -> tuple[tuple[Range, ...], int]:
    """Return the ranges of a composite index, and the number of properties that narrow them.

    They combine the listed values of the leading properties with the bounds of the next one, as
    far as :data:`RANGES_MAX` allows. They are never exact.
    """
    prefixes, ranges, depth = [b""], EVERY_VALUE, 0
    for name in names:
        bounds = bounds_of(where, name).ranges
        if bounds is None or len(prefixes) * len(bounds) > RANGES_MAX:
            break
        ranges = _union(
            [_truncated(it + low, it + high) for it in prefixes for low, high in bounds]
        )
        depth += 1
        listed = listed_keys(where, name)
        if listed is None or len(prefixes) * len(listed) > RANGES_MAX:
            break
        prefixes = [it + key[:VALUE_BYTES_MAX] for it in prefixes for key in listed]
    return ranges, depth


def _truncated(begin: bytes, end: bytes) -> Range:
    """Widen a range of full keys to their truncated forms."""
    is_long = len(end) > VALUE_BYTES_MAX
    return begin[:VALUE_BYTES_MAX], keys.after(end[:VALUE_BYTES_MAX]) if is_long else end


def required_substring(where: Where | None, name: str) -> bytes:
    """Return bytes that the key of a string must contain to satisfy ``where``; empty if none."""
    if isinstance(where, Comparison) and where.op == "contains" and where.property == name:
        return order_key(where.value)[1:-2] if isinstance(where.value, str) else b""
    parts = where.conditions if isinstance(where, AllOf) else ()
    return max((required_substring(part, name) for part in parts), key=len, default=b"")


def covering(ranges: list[Range]) -> tuple[Range, ...]:
    """Return at most ``RANGES_MAX`` sorted ranges that cover ``ranges``."""
    merged = _union(ranges)
    return ((merged[0][0], merged[-1][1]),) if len(merged) > RANGES_MAX else merged


def _bounds(where: Where, name: str) -> Bounds:
    match where:
        case Comparison():
            return _compared(where) if where.property == name else _UNBOUND
        case Negation():
            return _UNBOUND
        case AllOf():
            return _all_of([_bounds(condition, name) for condition in where.conditions])
        case AnyOf():
            return _any_of([_bounds(condition, name) for condition in where.conditions])


def _all_of(parts: list[Bounds]) -> Bounds:
    ranges: tuple[Range, ...] | None = None
    for part in parts:
        if part.ranges is not None:
            ranges = part.ranges if ranges is None else _intersection(ranges, part.ranges)
    return Bounds(ranges, all(part.exact for part in parts))


def _any_of(parts: list[Bounds]) -> Bounds:
    every: list[Range] = []
    for part in parts:
        if part.ranges is None:
            return Bounds(None, part.exact)
        every += part.ranges
    return Bounds(_union(every), all(part.exact for part in parts))


def _compared(comparison: Comparison) -> Bounds:
    op, value = comparison.op, comparison.value
    match op:
        case "eq":
            return _points([value])
        case "in":
            assert isinstance(value, list)
            return _points(value)
        case "exists":
            return Bounds(_NULL if value is False else _NOT_NULL, True)
        case "ne":
            return Bounds(_NOT_NULL, value is None)
        case "contains":
            return Bounds(_NOT_NULL, False)
        case "starts_with":
            assert isinstance(value, str | bytes)
            return _beginning(value)
        case _:
            return _ordered(op, value)


def _points(values: Sequence[Value]) -> Bounds:
    ranges = [(key, keys.after(key)) for key in map(value_key, values)]
    return Bounds(_union(ranges), all(len(begin) < VALUE_BYTES_MAX for begin, _ in ranges))


def _beginning(value: str | bytes) -> Bounds:
    begin = order_key(value)[:-2][:VALUE_BYTES_MAX]  # without the two-byte terminator
    return Bounds(((begin, keys.after(begin)),), len(begin) < VALUE_BYTES_MAX)


def _ordered(op: str, value: Value) -> Bounds:
    """Bound a comparison within the family of ``value``. A truncated key is always included."""
    low, high = family_range(value)
    if (key := value_key(value)) == NAN_KEY:
        return Bounds((), True)
    exact = len(key) < VALUE_BYTES_MAX
    if op in ("lt", "le"):
        end = key if op == "lt" and exact else keys.after(key)
        return Bounds(_union([(low, end)]), exact)
    begin = keys.after(key) if op == "gt" and exact else key
    return Bounds(_union([(begin, high)]), exact)


def is_single_value(one: Range) -> bool:
    """Return True if the range covers one value, whose entries are then in id order."""
    begin, end = one
    if end != keys.after(begin) or len(begin) >= VALUE_BYTES_MAX:
        return False
    if len(begin) == 1:
        return begin < b"\4"  # null, false or true; otherwise a whole family
    # A string, bytes or link key without its two-byte terminator is only a prefix.
    return begin[0] not in b"\5\6\7" or begin.endswith(b"\0\0")


def _union(ranges: list[Range]) -> tuple[Range, ...]:
    merged: list[Range] = []
    for begin, end in sorted(ranges):
        if begin >= end:
            continue
        if merged and begin <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
        else:
            merged.append((begin, end))
    return tuple(merged)


def _intersection(first: tuple[Range, ...], second: tuple[Range, ...]) -> tuple[Range, ...]:
    """Intersect in one merge pass, since each side may have thousands of ranges."""
    found: list[Range] = []
    left, right = 0, 0
    while left < len(first) and right < len(second):
        (begin, end), (other_begin, other_end) = first[left], second[right]
        low, high = max(begin, other_begin), min(end, other_end)
        if low < high:
            found.append((low, high))
        if end <= other_end:
            left += 1
        else:
            right += 1
    return tuple(found)
