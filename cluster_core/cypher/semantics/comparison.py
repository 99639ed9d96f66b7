"""Value comparison: equality, comparability, equivalence and orderability (CIP2016-06-14).

=============  ============================  =================================================
equality       ``=``, ``<>``, ``IN``         null is unknown, NaN equals nothing
comparability  ``<``, ``<=``, ``>``, ``>=``  unknown across types; lists are lexicographic
equivalence    ``DISTINCT``, grouping        null is null, NaN is NaN
orderability   ``ORDER BY``, min, max        a total order over all values
=============  ============================  =================================================

In all four, 1 is the same as 1.0. Unlike in Python, it is not the same as true.
"""

import operator
from collections.abc import Callable, Hashable, Iterable, Sequence
from itertools import compress
from types import NoneType
from typing import Any, Final

from cluster_core.cypher.values import Datum, Node, Path, Relationship
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import (
    Date,
    DateTime,
    Duration,
    LocalDateTime,
    LocalTime,
    Time,
)
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Link
from cluster_core.graph.model.vectors import VectorValue

__all__ = [
    "BY_OPERATOR",
    "CHRONOLOGICAL",
    "Members",
    "equal",
    "equivalence_key",
    "equivalence_keys",
    "greater",
    "greater_or_equal",
    "is_in",
    "less",
    "less_or_equal",
    "sort_key",
    "sort_key_for",
    "unequal",
]

_NUMBERS: Final = frozenset((int, float))
_INSTANTS: Final = frozenset((Date, LocalTime, Time, LocalDateTime, DateTime))
_ORDERED: Final = frozenset((int, float, str, bool, bytes))
_STRUCTURAL: Final = frozenset((Node, Relationship, Path))
"""As in Neo4j, they compare by id, so that ``a < b`` keeps one of two mirrored matches."""


# Equality


def equal(left: Datum, right: Datum) -> bool | None:
    if left is None or right is None:
        return None
    kind = type(left)
    if kind is not type(right):
        return kind in _NUMBERS and type(right) in _NUMBERS and left == right
    if kind is list:
        return len(left) == len(right) and _all(map(equal, left, right))
    if kind is dict:
        return left.keys() == right.keys() and _all(equal(left[key], right[key]) for key in left)
    return left == right  # type: ignore[no-any-return]


def _all(truths: Iterable[bool | None]) -> bool | None:
    outcome: bool | None = True
    for truth in truths:
        if truth is None:
            outcome = None
        elif not truth:
            return False
    return outcome


def unequal(left: Datum, right: Datum) -> bool | None:
    same = equal(left, right)
    return None if same is None else not same


def is_in(value: Datum, items: Datum) -> bool | None:
    """``IN``. As in Neo4j, ``items`` that is no list and not null stands for a list of itself."""
    if items is None:
        return None
    if type(items) is not list:
        return equal(value, items)
    if value is None:
        return None if items else False
    kind = type(value)
    if kind is not list and kind is not dict:
        # Within one type, Python's equality agrees with Cypher's and is ten times as fast.
        kinds = _NUMBERS if kind in _NUMBERS else {kind}
        alike = compress(items, map(kinds.__contains__, map(type, items)))
        if equal(value, value) and value in alike:
            return True
        return None if NoneType in map(type, items) else False
    outcome: bool | None = False
    for item in items:
        same = equal(value, item)
        if same:
            return True
        if same is None:
            outcome = None
    return outcome


# Comparability


def _comparison(holds: Callable[[Any, Any], bool]) -> Callable[[Datum, Datum], bool | None]:
    def compare(left: Datum, right: Datum) -> bool | None:
        kind = type(left)
        if kind is not type(right):
            return holds(left, right) if kind in _NUMBERS and type(right) in _NUMBERS else None
        if kind in _ORDERED:
            return holds(left, right)
        if kind in _INSTANTS:
            return holds(left.order(), right.order())
        if kind in _STRUCTURAL:
            return holds(sort_key(left), sort_key(right))
        if kind is UuidValue:  # only <= and >= have an answer, and only for equal values
            return True if left == right and holds(0, 0) else None
        if kind is not list and kind is not dict:
            return None
        first, second = _difference(left, right) or (0, 0)
        return compare(first, second) if first == first and second == second else None  # noqa: PLR0124

    return compare


def _difference(left: Datum, right: Datum) -> tuple[Datum, Datum] | None:
    """Return the first pair of items not known to be equal, or else the lengths if unequal."""
    if type(left) is dict:
        left, right = _entries(left), _entries(right)
    for one, other in zip(left, right, strict=False):
        if type(one) is type(other) and type(one) in (list, dict):
            if found := _difference(one, other):
                return found
        elif not equal(one, other):
            return one, other
    return None if len(left) == len(right) else (len(left), len(right))


def _entries(value: dict[str, Datum]) -> list[Datum]:
    """Maps compare by size, then keys, then values."""
    names = sorted(value)
    return [len(names), *names, *map(value.get, names)]


less: Final = _comparison(operator.lt)
less_or_equal: Final = _comparison(operator.le)
greater: Final = _comparison(operator.gt)
greater_or_equal: Final = _comparison(operator.ge)
BY_OPERATOR: Final[dict[str, Callable[[Datum, Datum], Datum]]] = {
    "=": equal,
    "<>": unequal,
    "<": less,
    "<=": less_or_equal,
    ">": greater,
    ">=": greater_or_equal,
}


def _chronological(
    holds: Callable[[Any, Any], bool], key: Callable[[Datum], object], *, otherwise: bool | None
) -> Callable[[Datum, Datum], bool | None]:
    """``otherwise`` is the result for all but two instants of one type."""

    def compare(left: Datum, right: Datum) -> bool | None:
        if type(left) is type(right) and type(left) in _INSTANTS:
            return holds(key(left), key(right))
        return None if left is None or right is None else otherwise

    return compare


def _instant(value: Datum) -> object:
    """Return the sort key without the offset and the zone, which only break ties."""
    return value.order()[0] if type(value) in (Time, DateTime) else value.order()


CHRONOLOGICAL: Final = {
    "IS BEFORE": _chronological(operator.lt, _instant, otherwise=None),
    "IS AFTER": _chronological(operator.gt, _instant, otherwise=None),
    "IS SAME INSTANT": _chronological(operator.eq, _instant, otherwise=False),
    "IS SAME REPRESENTATION": _chronological(operator.eq, lambda it: it, otherwise=False),
}


# Equivalence

_TRUE: Final = object()
_FALSE: Final = object()
_NAN: Final = object()
_NESTED: Final = object()
_OWN_KEY: Final = frozenset((NoneType, int, str, Node, Relationship))


def equivalence_key(value: Datum) -> Hashable:
    """Return a key that is equal exactly for equivalent values. Pass a row as a list."""
    kind = type(value)
    if kind in _OWN_KEY:
        return value  # type: ignore[no-any-return]
    if kind is list and _OWN_KEY.issuperset(map(type, value)):
        return tuple(value)
    if kind is list and {list, dict}.isdisjoint(map(type, value)):
        return tuple(map(equivalence_key, value))
    if kind is list or kind is dict:
        return _NESTED, sort_key(value)
    if kind is bool:
        return _TRUE if value else _FALSE
    return _NAN if kind is float and value != value else value  # noqa: PLR0124


def equivalence_keys(values: Sequence[Datum]) -> Sequence[Hashable]:
    """Return the :func:`equivalence_key` of each value."""
    return values if _OWN_KEY.issuperset(map(type, values)) else [*map(equivalence_key, values)]


class Members:
    """A list as a hash set, for many searches."""

    def __init__(self, items: list[Datum]) -> None:
        self.keys: Final = frozenset(equivalence_keys(items))
        self._partly_null = [it for it in items if type(it) in (list, dict) and not equal(it, it)]

    def compared_with(self, value: Datum) -> list[Datum]:
        """Return the items that :meth:`has` may compare with ``value`` one by one."""
        return self._partly_null if type(value) in (list, dict) else []

    def has(self, value: Datum) -> bool | None:
        """``IN``, for a value that equals itself."""
        if equivalence_key(value) in self.keys:
            return True
        if None in self.keys:
            return None
        return is_in(value, items) if (items := self.compared_with(value)) else False


# Orderability

_END, _MAP, _LIST, _NUMBER, _NAN_RANK = -1, 0, 3, 18, 19

_SELF_ORDERED: Final = ({str}, {int})
_SORTED_BY: Final[dict[type, tuple[int, Callable[[Any], Any]]]] = {
    Node: (1, lambda node: node.id),
    Relationship: (2, lambda relationship: (relationship.id, relationship.source.id)),
    Path: (4, lambda path: (path.nodes[0].id, *(each.id for each in path.relationships))),
    VectorValue: (5, VectorValue.order),
    Point: (6, Point.order),
    DateTime: (7, DateTime.order),
    LocalDateTime: (8, LocalDateTime.order),
    Date: (9, Date.order),
    Time: (10, Time.order),
    LocalTime: (11, LocalTime.order),
    Duration: (12, Duration.order),
    Link: (13, bytes),
    bytes: (14, bytes),
    str: (15, str),
    bool: (16, bool),
    UuidValue: (17, bytes),
    NoneType: (20, bool),
}


def sort_key(value: Datum) -> tuple[Any, ...]:
    """Return a key that sorts as ``value`` does in ``ORDER BY``.

    The key is flat, because Python compares nested tuples again at each level.
    """
    kind = type(value)
    if kind in _NUMBERS:
        return (_NUMBER, value) if value == value else (_NAN_RANK,)  # noqa: PLR0124
    if kind is list or kind is dict:
        return tuple(_flattened(value, []))
    rank, key = _SORTED_BY[kind]
    return rank, key(value)


def sort_key_for(values: Iterable[Datum]) -> Callable[[Datum], Any] | None:
    """Return :func:`sort_key`, or None for strings or integers, which Python orders alike."""
    return None if set(map(type, values)) in _SELF_ORDERED else sort_key


def _flattened(value: Datum, key: list[Any]) -> list[Any]:
    """Append the sort key of ``value`` to ``key``. Maps sort by size, then keys, then values."""
    if type(value) is dict:
        names = sorted(value)
        key += (_MAP, len(names), *names)
        items = [value[name] for name in names]
    elif type(value) is list:
        key.append(_LIST)
        items = value
    else:
        key += sort_key(value)
        return key
    for item in items:
        _flattened(item, key)
    key.append(_END)
    return key
