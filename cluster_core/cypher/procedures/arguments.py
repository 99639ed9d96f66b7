"""Validation of the arguments of built-in procedures: names, options, properties and elements."""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.functions.apoc.declaration import to_boolean
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.semantics.coercion import coerced
from cluster_core.cypher.semantics.property_values import are_short, stored
from cluster_core.cypher.semantics.sizes import weight
from cluster_core.cypher.store import Of, Store
from cluster_core.cypher.values import Datum, Element, Kind, Node, Relationship, kind_of
from cluster_core.errors import InvalidRequest, TooLarge
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.values import Value

__all__ = [
    "elements_of",
    "flag_option",
    "integer_option",
    "option",
    "preload",
    "present",
    "storable",
    "strings",
]

_ELEMENTS_AT_A_TIME: Final = 1_000
_FLAG: Final = Kind.BOOLEAN | Kind.NUMBER | Kind.STRING
_DECIMAL: Final = re.compile(r"[-+]?[0-9]{1,19}(\.[0-9]*)?")


def present(value: Datum, name: str) -> Datum:
    """Return the argument ``name``, or raise if it is null."""
    if value is None:
        raise argument_error(f"`{name}` cannot be null")
    return value


def strings(items: list[Datum] | None, name: str) -> list[str]:
    """Return a list of strings. Null is the empty list."""
    if not {str}.issuperset(map(type, items or ())):
        raise type_error(f"`{name}` must be a list of strings")
    return items or []


def option(config: Mapping[str, Datum] | None, name: str, kind: Kind, default: Datum) -> Datum:
    """Return an entry of a configuration map, or ``default`` if it is missing or null.

    A whole float is accepted for an integer, because JavaScript sends every number as a float.
    """
    if (value := (config or {}).get(name)) is None:
        return default
    if _is_whole(value):
        value = coerced(value, kind)
    if not kind_of(value) & kind:
        raise type_error(f"the option `{name}` takes {kind}, not {kind_of(value)}")
    return value


def integer_option(config: Mapping[str, Datum] | None, name: str, default: int) -> int:
    """Return an option as APOC reads an integer: a number, or one in a string, is truncated."""
    value = (config or {}).get(name)
    if value is None or type(value) is int:
        return default if value is None else value
    if type(value) is str and _DECIMAL.fullmatch(value):
        value = float(value)
    return int(option({name: coerced(value, Kind.INTEGER)}, name, Kind.INTEGER, default))


def flag_option(config: Mapping[str, Datum] | None, name: str, default: bool) -> bool:
    """Return an option as APOC reads a boolean, which may be a number or a string."""
    return to_boolean(option(config, name, _FLAG, default))


def _is_whole(value: Datum) -> bool:
    return type(value) is float and value.is_integer()


async def storable(call: Invocation, properties: Mapping[str, Datum] | None) -> dict[str, Value]:
    """Return a map of values that properties can hold. Null is the empty map."""
    given = dict(properties or {})
    await call.spend(10 + len(given) // 2)
    if not are_short(given.values()):
        await call.spend(weight(given) // 64)
        for value in given.values():
            stored(value)
    return given


async def preload(store: Store, elements: Iterable[Element]) -> None:
    """Load the elements of many calls together. If they are too large, each call loads its own."""
    with suppress(TooLarge):
        await store.load(elements)


async def elements_of(call: Invocation, of: Of, given: Datum) -> list[Datum]:
    """Return the loaded elements for an element, its id, its element id, or a list of these.

    Nulls are skipped. An id without an element is an error.
    """
    if given is None:
        return []
    cls = Node if of == "nodes" else Relationship
    if type(given) is cls and given.properties is not None:
        return [given]
    listed = given if type(given) is list else [given]
    is_short = len(listed) <= _ELEMENTS_AT_A_TIME
    if is_short and all(type(it) is cls and it.properties is not None for it in listed):
        await call.spend(len(listed))
        return listed.copy()
    items = [coerced(it, Kind.INTEGER) if _is_whole(it) else it for it in listed if it is not None]
    found: list[Element] = []
    for begin in range(0, len(items), _ELEMENTS_AT_A_TIME):
        some = await _resolved(call, of, items[begin : begin + _ELEMENTS_AT_A_TIME])
        await call.load(some)
        await call.spend(len(some))
        found += some
    return found


async def _resolved(call: Invocation, of: Of, items: list[Datum]) -> list[Element]:
    kind = Kind.NODE if of == "nodes" else Kind.RELATIONSHIP
    for given in dict.fromkeys(map(kind_of, items)):
        if not given & (kind | Kind.INTEGER | Kind.STRING):
            raise type_error(f"expected {kind} or its id, not {given}")
    known: dict[int | str, Element | None] = {}
    if numbers := [it for it in items if type(it) is int]:
        matches = await call.store.by_integer_id(of, numbers)
        known.update((it, some[0]) for it, some in zip(numbers, matches, strict=True) if some)
    if texts := [it for it in items if type(it) is str]:
        try:
            digests = list(map(parse_cid, texts))
        except InvalidRequest:
            raise argument_error(
                f"expected {kind} or its id, but the string is not an id"
            ) from None
        known.update(zip(texts, await call.store.by_digest(of, digests), strict=True))
    found = []
    for item in items:
        if (element := item if isinstance(item, Element) else known.get(item)) is None:
            raise argument_error(f"{item!r} is not the id of {kind}")
        found.append(element)
    return found
