"""Property values in writes and lookups: hash keys, and a quick test for the common kinds."""

from collections.abc import Hashable, Iterable, Mapping, Sequence
from itertools import islice
from math import isfinite
from types import NoneType
from typing import Final

from cluster_core.cypher.errors import type_error
from cluster_core.cypher.values import Datum, kind_of
from cluster_core.graph.model.non_finite import has_nan
from cluster_core.graph.model.ordering import order_key
from cluster_core.graph.model.values import INT_MAX, INT_MIN, Value, problem_of
from cluster_core.graph.model.vectors import VectorValue

__all__ = [
    "are_short",
    "equals_nothing",
    "key_bytes",
    "lookup_key",
    "mixes_numbers",
    "stored",
    "values_key",
    "with_float_lists",
]

_SHORT_CHARACTERS: Final = 200
_NUMBER_BYTES: Final = 8
_OWN_KEYS: Final = frozenset((int, str, float))
"""A single value of these types is its own lookup key."""


def are_short(values: Iterable[Datum]) -> bool:
    """Return True if all are nulls, booleans, finite numbers or short storable strings.

    Such values need no further validation, and their number bounds their size.
    """
    for value in values:
        kind = type(value)
        if kind is int:
            if not INT_MIN <= value <= INT_MAX:
                return False
        elif kind is str:
            if len(value) > _SHORT_CHARACTERS or not (value.isascii() or value.isprintable()):
                return False
        elif not (value is None or kind is bool or (kind is float and isfinite(value))):
            return False
    return True


def equals_nothing(value: Value) -> bool:
    """Return True if ``value`` is or contains null or NaN, and so does not even equal itself."""
    return value is None or (type(value) is list and None in value) or has_nan(value)


def lookup_key(values: Sequence[Value]) -> Hashable:
    """Return a key that is equal for equal storable values: 1 equals 1.0, but not true."""
    if len(values) == 1 and type(values[0]) in _OWN_KEYS:
        return values[0]  # type: ignore[return-value]
    return b"".join(map(order_key, values))


def values_key(properties: Mapping[str, Value], names: Sequence[str]) -> Hashable:
    """Return the :func:`lookup_key` of these properties."""
    if len(names) == 1 and type(value := properties.get(names[0])) in _OWN_KEYS:
        return value  # type: ignore[return-value]
    return lookup_key([*map(properties.get, names)])


def key_bytes(key: Hashable) -> int:
    """Return the approximate size of a :func:`lookup_key`."""
    return len(key) if type(key) is str or type(key) is bytes else _NUMBER_BYTES


def mixes_numbers(value: Datum) -> bool:
    """Return True for a list of both integers and floats, with nothing else but nulls."""
    return type(value) is list and set(map(type, value)) - {NoneType} == {int, float}


def with_float_lists(properties: Mapping[str, Datum]) -> Mapping[str, Value]:
    """Return ``properties`` with only floats in each list that mixes numbers, as Neo4j stores it.

    A list stays as it is if one of its integers equals no float. So the result always equals the
    argument, and has the same keys in indexes and constraints.
    """
    if list not in map(type, properties.values()):
        return properties
    return {name: _widened(it) if mixes_numbers(it) else it for name, it in properties.items()}


def _widened(numbers: list[Datum]) -> list[Datum]:
    floats = [float(it) if type(it) is int and INT_MIN <= it <= INT_MAX else it for it in numbers]
    return floats if floats == numbers else numbers


def stored(value: Datum) -> Value:
    """Return ``value`` if a property can store it; otherwise raise a type error."""
    if problem_of(value) is None:
        return value  # type: ignore[no-any-return]
    items = value if type(value) is list else [value]
    unfit = next(item for item in items if type(item) in (list, VectorValue) or problem_of(item))
    message = (
        f"a property cannot hold {kind_of(unfit)!s}{' in a list' if unfit is not value else ''}"
    )
    wording = "Property values can only be of primitive types or arrays thereof."
    if type(unfit) is dict:
        wording += f" Encountered: Map{{{', '.join(f'{key:.40}' for key in islice(unfit, 5))}}}."
    raise type_error(message, "InvalidPropertyType").worded(wording)
