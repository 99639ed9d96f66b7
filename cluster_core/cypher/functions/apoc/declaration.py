"""Declaration of an APOC function by its signature, and the argument checks that they share."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import reduce
from operator import or_
from typing import Final

from cluster_core.cypher.errors import type_error
from cluster_core.cypher.functions.signatures import Function
from cluster_core.cypher.values import Datum, Element, Kind, kind_of

__all__ = ["apoc", "entries_of", "items_of"]

_KEYED: Final = Kind.MAP | Kind.ELEMENT


def apoc(signature: str, body: Callable[..., Datum], description: str, **flags: bool) -> Function:
    """Declare a function as in ``coll.flatten(coll LIST, recursive BOOLEAN?) LIST``.

    ``?`` marks an optional argument. A node or a relationship is accepted for a map.
    """
    name, listed, gives = re.split("[()]", signature)
    arguments = dict(it.rstrip("?").split() for it in listed.split(", ") if it)
    takes = tuple(_KEYED if it == "MAP" else _kind(it) for it in arguments.values())
    return Function(
        f"apoc.{name}",
        takes,
        _kind(gives.strip()),
        optional=listed.count("?"),
        by_item=True,
        description=description,
        argument_names=tuple(arguments),
        body=body,
        reads_records=True,
        **flags,
    )


def _kind(text: str) -> Kind:
    return reduce(or_, (Kind[name] for name in text.split("|")))


def entries_of(value: Datum) -> dict[str, Datum]:
    """Return a map, or the properties of an element. Null is the empty map."""
    if isinstance(value, Element):
        return value.current_properties()
    if value is not None and type(value) is not dict:
        raise type_error(f"expected a map, not {kind_of(value)}")
    return value or {}


def items_of(items: Datum, *types: type) -> list[Datum]:
    """Return a list whose items all have one of ``types``. Null is the empty list."""
    for item in items or ():
        if type(item) not in types:
            raise type_error(
                f"this list cannot contain {'null' if item is None else kind_of(item)}"
            )
    return items or []
