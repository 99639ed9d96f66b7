"""``coll.*`` and ``string.*``: the built-in successors of APOC's list and text functions.

Unlike APOC, they return null for a null argument, and refuse an index that is out of range.
"""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import compress, count, repeat, zip_longest
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions import apoc
from cluster_core.cypher.functions.apoc.declaration import items_of
from cluster_core.cypher.functions.apoc.text import joined
from cluster_core.cypher.functions.signatures import Function, Meter
from cluster_core.cypher.semantics.comparison import Members, equal, is_in, sort_key_for
from cluster_core.cypher.semantics.sizes import INNER_BYTES, ITEM_BYTES, require_room, weight
from cluster_core.cypher.values import Datum, Kind

__all__ = ["TABLE"]

_APOC: Final = {function.name: function.body for function in apoc.TABLE}


def _flatten(items: list[Datum], depth: int = 1) -> list[Datum]:
    if depth < 0:
        raise argument_error("the depth of coll.flatten() cannot be negative", "NumberOutOfRange")
    if not depth:
        return items
    flat: list[Datum] = []
    for item in items:
        flat += _flatten(item, depth - 1) if type(item) is list else (item,)
    return flat


def _index_of(items: list[Datum], value: Datum) -> int:
    return next(compress(count(), map(equal, items, repeat(value))), -1)


def _require_index(index: int, items: list[Datum], last: int) -> None:
    if not 0 <= index <= last:
        message = f"the index {index} is out of range for a list of {len(items)} item(s)"
        raise argument_error(message, "NumberOutOfRange")


def _insert(items: list[Datum] | None, index: int | None, value: Datum) -> list[Datum] | None:
    if items is None or index is None:
        return None
    _require_index(index, items, len(items))
    return [*items[:index], value, *items[index:]]


def _remove(items: list[Datum], index: int) -> list[Datum]:
    _require_index(index, items, len(items) - 1)
    return items[:index] + items[index + 1 :]


def _extreme(pick: Callable[..., Datum]) -> Callable[..., Datum]:
    """The order is that of ``ORDER BY``, so null is the greatest item."""
    return lambda items: pick(items, key=sort_key_for(items), default=None)


def _memberships(meter: Meter, items: list[Datum], values: list[Datum]) -> Iterator[bool | None]:
    """Yield ``value IN items`` for each value. Only one with a null inside needs a search."""
    members = Members(items)
    for value in values:
        is_known = equal(value, value)
        if searched := members.compared_with(value) if is_known else value is not None and items:
            meter.charge(weight(searched) // ITEM_BYTES)
        yield members.has(value) if is_known else is_in(value, items)


def _quantifier(name: str, *, deciding: bool, result: bool, names: tuple[str, str]) -> Function:
    """The function gives ``result`` as soon as a membership is ``deciding``."""

    def body(meter: Meter, items: list[Datum], values: list[Datum]) -> bool | None:
        outcome: bool | None = not result
        for membership in _memberships(meter, items, values):
            if membership is deciding:
                return result
            if membership is None:
                outcome = None
        return outcome

    return _by_item(name, (_L, _L), Kind.BOOLEAN, body=body, is_metered=True, argument_names=names)


def _zip(*lists: list[Datum]) -> list[Datum]:
    require_room((INNER_BYTES + ITEM_BYTES * len(lists)) * max(map(len, lists)))
    return list(map(list, zip_longest(*lists)))


def _join(items: list[Datum], delimiter: str) -> str:
    texts = [text for text in items_of(items, str, type(None)) if text is not None]
    return joined(texts, delimiter)


_L: Final = Kind.LIST
_S: Final = Kind.STRING
_I: Final = Kind.INTEGER
_by_item: Final = partial(Function, by_item=True)

TABLE: Final = (
    _by_item("coll.distinct", (_L,), _L, body=_APOC["apoc.coll.toSet"], argument_names=("list",)),
    _by_item(
        "coll.flatten", (_L, _I), _L, optional=1, body=_flatten, argument_names=("list", "depth")
    ),
    _by_item("coll.indexOf", (_L, Kind.ANY), _I, body=_index_of, argument_names=("list", "value")),
    Function(
        "coll.insert",
        (_L, _I, Kind.ANY),
        _L,
        body=_insert,
        takes_null=True,
        argument_names=("list", "index", "value"),
    ),
    Function("coll.remove", (_L, _I), _L, body=_remove, argument_names=("list", "index")),
    _by_item("coll.max", (_L,), Kind.ANY, body=_extreme(max), argument_names=("list",)),
    _by_item("coll.min", (_L,), Kind.ANY, body=_extreme(min), argument_names=("list",)),
    _by_item(
        "coll.sort",
        (_L,),
        _L,
        body=_APOC["apoc.coll.sort"],
        is_metered=True,
        argument_names=("list",),
    ),
    _quantifier("coll.hasAllOf", deciding=False, result=False, names=("list", "subset")),
    _quantifier("coll.hasAnyOf", deciding=True, result=True, names=("list1", "list2")),
    _quantifier("coll.hasNoneOf", deciding=True, result=False, names=("list1", "list2")),
    _by_item("coll.zip", (_L, _L), _L, variadic=True, body=_zip, argument_names=("list1", "list2")),
    Function("string.indexOf", (_S, _S), _I, body=str.find, argument_names=("input", "value")),
    _by_item("string.join", (_L, _S), _S, body=_join, argument_names=("input", "delimiter")),
    Function(
        "string.regexReplace",
        (_S, _S, _S),
        _S,
        body=_APOC["apoc.text.replace"],
        is_metered=True,
        argument_names=("original", "regex", "replacement"),
    ),
)
