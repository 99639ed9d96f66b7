"""Declaration of an APOC function by its signature, and the argument checks that they share."""

import re
from collections.abc import Callable
from functools import reduce
from itertools import compress
from operator import or_
from types import NoneType
from typing import Final

from cluster_core.cypher.errors import type_error
from cluster_core.cypher.functions.signatures import Function, defaults_of, literals
from cluster_core.cypher.values import Datum, Element, Kind, NotLoaded, kind_of

__all__ = ["apoc", "entries_of", "items_of", "reading_all", "to_boolean"]

_KEYED: Final = Kind.MAP | Kind.ELEMENT
_FALSE_TEXTS: Final = ("", "0", "false", "no")


def apoc(signature: str, body: Callable[..., Datum], description: str, **flags: bool) -> Function:
    """Declare a function as in ``coll.flatten(coll LIST, recursive BOOLEAN?) LIST``.

    ``?`` marks an optional argument, whose default is that of ``body``.
    A node or a relationship is accepted for a map.
    A null argument makes the result null, unless its type ends in ``|NULL``, or ``takes_null``
    is set for all of them.
    """
    name, listed, gives = re.split("[()]", signature)
    arguments = dict(it.rstrip("?").split() for it in listed.split(", ") if it)
    declared = [text.removesuffix("|NULL") for text in arguments.values()]
    takes = tuple(_KEYED if text == "MAP" else _kind(text) for text in declared)
    defaults = defaults_of(body, listed.count("?"))
    if "|NULL" in listed:
        is_strict = [not text.endswith("|NULL") for text in arguments.values()]
        leading = [False] * (flags.get("needs_context", False) + flags.get("is_metered", False))
        body, flags["takes_null"] = _propagating_null(body, leading + is_strict), True
    return Function(
        f"apoc.{name}",
        takes,
        _kind(gives.strip()),
        optional=len(defaults),
        by_item=True,
        description=description,
        argument_names=tuple(arguments),
        default_texts=literals(defaults),
        body=body,
        reads_records=True,
        **flags,
    )


def _propagating_null(body: Callable[..., Datum], is_strict: list[bool]) -> Callable[..., Datum]:
    def call(*arguments: Datum) -> Datum:
        has_null = NoneType in map(type, compress(arguments, is_strict))
        return None if has_null else body(*arguments)

    return call


def _kind(text: str) -> Kind:
    return reduce(or_, (Kind[name] for name in text.split("|")))


def entries_of(value: Datum) -> dict[str, Datum]:
    """Return a map, or the properties of an element. Null is the empty map."""
    if type(value) is dict:
        return value
    if isinstance(value, Element):
        return value.current_properties()
    if value is not None:
        raise type_error(f"expected a map, not {kind_of(value)}")
    return {}


def items_of(items: Datum, *types: type) -> list[Datum]:
    """Return a list whose items all have one of ``types``. Null is the empty list."""
    for item in items or ():
        if type(item) not in types:
            raise type_error(
                f"this list cannot contain {'null' if item is None else kind_of(item)}"
            )
    return items or []


def reading_all(read: Callable[[Datum], str], value: Datum) -> str:
    """Return ``read(value)``, which reads all its elements and the ends of its relationships."""
    try:
        return read(value)
    except NotLoaded as missing:
        missing.within = value
        raise


def to_boolean(value: Datum) -> bool:
    """Read a flag as APOC does: false are null, a number that truncates to 0, and some words."""
    if type(value) is str:
        return value.lower() not in _FALSE_TEXTS
    return abs(value) >= 1 if type(value) is float else bool(value)
