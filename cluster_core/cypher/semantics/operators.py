"""Expression operators on values: logic, string predicates, property access and subscripts.

Null means *unknown*, and usually gives null. Comparisons are in
:mod:`cluster_core.cypher.semantics.comparison`.
"""

from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.semantics.arithmetic import (
    add,
    divide,
    integer,
    modulo,
    multiply,
    negate,
    plus,
    power,
    subtract,
)
from cluster_core.cypher.semantics.coercion import coerced
from cluster_core.cypher.temporal.components import component
from cluster_core.cypher.values import Datum, Element, Kind, kind_of, lacks_properties
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import Temporal

__all__ = [
    "add",
    "contains",
    "divide",
    "ends_with",
    "item_of",
    "modulo",
    "multiply",
    "negate",
    "not_",
    "plus",
    "power",
    "property_of",
    "slice_of",
    "starts_with",
    "subtract",
    "truth",
]


# Logic


def truth(value: Datum) -> bool | None:
    """Convert a condition's value. As in Neo4j, a map is true, and so is a list with items."""
    if value is None or type(value) is bool:
        return value
    if type(value) is list or type(value) is dict:
        return value != []
    raise type_error(f"a condition must be a boolean, not {kind_of(value)}")


def not_(value: Datum) -> bool | None:
    return None if value is None else not truth(value)


# Strings


def starts_with(text: Datum, part: Datum) -> bool | None:
    return text.startswith(part) if type(text) is str and type(part) is str else None


def ends_with(text: Datum, part: Datum) -> bool | None:
    return text.endswith(part) if type(text) is str and type(part) is str else None


def contains(text: Datum, part: Datum) -> bool | None:
    return part in text if type(text) is str and type(part) is str else None


# Property access and subscripts


def property_of(value: Datum, key: str) -> Datum:
    """``value.key``"""
    if isinstance(value, Element):
        return value.current_properties().get(key)
    if type(value) is dict:
        return value.get(key)
    if value is None:
        return None
    if not isinstance(value, Temporal | Point):
        raise type_error(lacks_properties(kind_of(value)))
    try:
        found = value.component(key) if isinstance(value, Point) else component(value, key)
    except ValueError as error:
        raise (argument_error if isinstance(value, Point) else type_error)(str(error)) from None
    return integer(found) if isinstance(found, int) else found


def item_of(value: Datum, index: Datum) -> Datum:
    """``value[index]``. A negative index counts from the end; a missing item is null."""
    if value is None or index is None:
        return None
    if type(value) is list:
        if type(index) is not int:
            raise type_error(f"a list index must be an integer, not {kind_of(index)}")
        return value[index] if -len(value) <= index < len(value) else None
    if not isinstance(value, dict | Element | Temporal | Point):
        raise type_error(f"{kind_of(value)} has no items")
    if type(index) is not str:
        message = f"a key must be a string, not {kind_of(index)}"
        raise type_error(message, "MapElementAccessByNonString")
    return property_of(value, index)


def slice_of(value: Datum, begin: Datum, end: Datum) -> Datum:
    """``value[begin..end]``, without the item at ``end``. A single value is a list of itself."""
    if value is None or begin is None or end is None:
        return None
    if type(value) is not list:
        value = [value]
    if type(begin) is not int or type(end) is not int:
        begin, end = coerced(begin, Kind.INTEGER), coerced(end, Kind.INTEGER)
        if type(begin) is not int or type(end) is not int:
            raise type_error("the bounds of a slice must be integers")
    return value[begin:end]
