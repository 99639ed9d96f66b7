"""The four ways in which Cypher holds two values against each other (CIP2016-06-14).

=============  ==========================  =====================================================
equality       ``=``, ``<>``, ``IN``       null is unknown, NaN equals nothing
comparability  ``<``, ``<=``, ``>``, ``>=``  unknown between types; lists as in a dictionary
equivalence    ``DISTINCT``, grouping      null is null, NaN is NaN
orderability   ``ORDER BY``, min, max      one order over all values
=============  ==========================  =====================================================

In all four 1 is 1.0, and is not true, as it is for Python.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Hashable, Iterable
from types import NoneType
from typing import Any, Final

from cluster_core.cypher.errors import type_error
from cluster_core.cypher.values import Datum, Node, Path, Relationship, kind_of
from cluster_core.graph.temporal import Date, DateTime, Duration, LocalDateTime, LocalTime, Time
from cluster_core.graph.values import Link

__all__ = [
    "equal",
    "equivalence_key",
    "greater",
    "greater_or_equal",
    "is_in",
    "less",
    "less_or_equal",
    "sort_key",
    "unequal",
]

_NUMBERS: Final = frozenset((int, float))
_INSTANTS: Final = frozenset((Date, LocalTime, Time, LocalDateTime, DateTime))
_ORDERED: Final = frozenset((int, float, str, bool, bytes))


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
    if items is None:
        return None
    if type(items) is not list:
        raise type_error(f"IN looks into a list, not into {kind_of(items)}")
    if value is None:
        return None if items else False
    kind = type(value)
    if kind is str or (kind is int and not 0 <= value <= 1):  # Python's equality is ours there
        return value in items or (None if None in items else False)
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
        if kind is not list:
            return None
        for one, other in zip(left, right, strict=False):
            if not equal(one, other):
                return compare(one, other)
        return holds(len(left), len(right))

    return compare


less: Final = _comparison(operator.lt)
less_or_equal: Final = _comparison(operator.le)
greater: Final = _comparison(operator.gt)
greater_or_equal: Final = _comparison(operator.ge)


# Equivalence

_TRUE: Final = object()
_FALSE: Final = object()
_NAN: Final = object()
_OWN_KEY: Final = frozenset((NoneType, int, str, Node, Relationship))


def equivalence_key(value: Datum) -> Hashable:
    """Equal for Python exactly where the values are equivalent. A row is a list."""
    kind = type(value)
    if kind in _OWN_KEY:
        return value  # type: ignore[no-any-return]
    if kind is list:
        plain = _OWN_KEY.issuperset(map(type, value))
        return tuple(value if plain else map(equivalence_key, value))
    if kind is dict:
        return frozenset(zip(value, map(equivalence_key, value.values()), strict=True))
    if kind is bool:
        return _TRUE if value else _FALSE
    return _NAN if kind is float and value != value else value  # noqa: PLR0124


# Orderability

_NUMBER: Final = 15
_NAN_KEY: Final = (16,)

_SORTED_BY: Final[dict[type, tuple[int, Callable[[Any], Any]]]] = {
    dict: (0, lambda it: (len(it), sorted(it), [sort_key(it[key]) for key in sorted(it)])),
    Node: (1, lambda node: node.id),
    Relationship: (2, lambda relationship: (relationship.id, relationship.source.id)),
    list: (3, lambda items: list(map(sort_key, items))),
    Path: (4, lambda path: (path.nodes[0].id, [each.id for each in path.relationships])),
    DateTime: (5, DateTime.order),
    LocalDateTime: (6, LocalDateTime.order),
    Date: (7, Date.order),
    Time: (8, Time.order),
    LocalTime: (9, LocalTime.order),
    Duration: (10, Duration.order),
    Link: (11, bytes),
    bytes: (12, bytes),
    str: (13, str),
    bool: (14, bool),
    NoneType: (17, bool),
}


def sort_key(value: Datum) -> tuple[Any, ...]:
    """Sorts for Python as ``value`` does for ``ORDER BY``."""
    kind = type(value)
    if kind in _NUMBERS:
        return (_NUMBER, value) if value == value else _NAN_KEY  # noqa: PLR0124
    rank, key = _SORTED_BY[kind]
    return rank, key(value)
