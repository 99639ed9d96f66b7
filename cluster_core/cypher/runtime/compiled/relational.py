"""Selection, grouping and top-k for compiled reads, on short lists of values."""

from collections.abc import Hashable, Sequence
from itertools import compress
from operator import eq, ge, gt, le, lt, ne
from types import NoneType
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.semantics.comparison import BY_OPERATOR, equivalence_key, sort_key
from cluster_core.cypher.semantics.sizes import weight
from cluster_core.cypher.values import Datum

__all__ = [
    "Declined",
    "by_tag",
    "compared",
    "counted",
    "grouped",
    "missing",
    "ordered",
    "passing",
    "require_at_most",
    "taken",
]

_TRUTHS: Final = frozenset((bool, NoneType))
_NESTED: Final = frozenset((list, dict))
_NESTED_BYTES_MAX: Final = 64 << 10
_OWN_KEYS: Final = ({int}, {str})
"""Python compares the values of one of these types as Cypher does."""
_PYTHON_COMPARISONS: Final = {"=": eq, "<>": ne, "<": lt, "<=": le, ">": gt, ">=": ge}


class Declined(Exception):
    """This run is left to the operators."""


def require_at_most(count: int, limit: int) -> None:
    if count > limit:
        raise Declined


def missing(tags: Array, count: int) -> Array:
    """Return the indexes of those of ``count`` input rows for which a subquery has no output."""
    return np.flatnonzero(np.bincount(tags, minlength=count) == 0)


def by_tag(tags: Array, count: int) -> Array | None:
    """Return the indexes that sort the output for ``count`` input rows, or None if it is sorted."""
    return None if count == 1 or (tags[1:] >= tags[:-1]).all() else tags.argsort(kind="stable")


def passing(*conditions: list[Datum]) -> Array | None:
    """Return the indexes of the rows for which all conditions are true, or None for all rows."""
    for values in conditions:
        if not _TRUTHS.issuperset(map(type, values)):
            raise Declined
    if all(map(all, conditions)):
        return None
    verdicts = map(all, zip(*conditions, strict=True))
    return np.fromiter(compress(range(len(conditions[0])), verdicts), np.int64)


def compared(operator: str, left: list[Datum], right: list[Datum]) -> list[Datum]:
    functions = _PYTHON_COMPARISONS if _are_own_keys(left + right) else BY_OPERATOR
    return list(map(functions[operator], left, right))


def taken(values: list[Datum], indexes: Array) -> list[Datum]:
    return [values[index] for index in indexes.tolist()]


def _are_own_keys(values: list[Datum]) -> bool:
    """Large lists and maps are declined, since comparing them does not yield."""
    types = set(map(type, values))
    if not _NESTED.isdisjoint(types) and weight(values) > _NESTED_BYTES_MAX:
        raise Declined
    return types in _OWN_KEYS


def grouped(columns: list[list[Datum]]) -> tuple[Array, Array]:
    """Return the group of each row, and the first row of each group."""
    keys = [values if _are_own_keys(values) else map(equivalence_key, values) for values in columns]
    known: dict[Hashable, int] = {}
    groups, firsts = [], list[int]()
    for index, key in enumerate(zip(*keys, strict=True)):
        groups.append(group := known.setdefault(key, len(firsts)))
        if group == len(firsts):
            firsts.append(index)
    return np.array(groups, np.int64), np.array(firsts, np.int64)


def counted(groups: Array, count: int) -> list[int]:
    """Return the number of rows in each of ``count`` groups."""
    sizes: list[int] = np.bincount(groups, minlength=count).tolist()
    return sizes


def _sort_keys(column: list[Datum] | Array) -> list[Any]:
    values = column if isinstance(column, list) else column.tolist()
    return values if _are_own_keys(values) else list(map(sort_key, values))


def ordered(columns: list[list[Datum] | Array], descending: Sequence[bool], window: slice) -> Array:
    """Return a window of the indexes of a stable sort. Later keys are read only to break ties."""
    first = _sort_keys(columns[0])
    order = sorted(range(len(first)), key=first.__getitem__, reverse=descending[0])
    if end := window.stop:
        while end < len(order) and first[order[end]] == first[order[end - 1]]:
            end += 1
        del order[end:]
    if len({first[index] for index in order}) < len(order):
        for place in reversed(range(len(columns))):
            keys = _sort_keys(columns[place]) if place else first
            order.sort(key=keys.__getitem__, reverse=descending[place])
    return np.array(order[window], np.int64)
