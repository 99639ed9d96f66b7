"""``apoc.atomic`` and ``apoc.lock``: protection against concurrent changes of an element.

An element that these procedures change or lock stays locked until the transaction ends. The
statement runs again if another transaction has changed it first, so ``retryAttempts`` has nothing
to do.
"""

from collections.abc import Callable
from contextlib import aclosing
from functools import partial
from typing import Final

from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.procedures.apoc.inner_statements import results
from cluster_core.cypher.procedures.arguments import elements_of, present, storable
from cluster_core.cypher.procedures.signatures import Invocation, Records, built_in
from cluster_core.cypher.semantics import arithmetic
from cluster_core.cypher.store import Of
from cluster_core.cypher.values import Datum, Kind, kind_of

__all__ = ["TABLE"]


async def _current(call: Invocation, element: Datum, name: Datum, kind: Kind) -> Datum:
    await call.load([present(element, "container")])
    if (value := element.current_properties().get(present(name, "propertyName"))) is None:
        raise argument_error(f"there is no property `{name}`")
    if not kind_of(value) & kind:
        raise type_error(f"the property `{name}` must be {kind}, not {kind_of(value)}")
    return value


async def _change(
    kind: Kind, compute: Callable[..., Datum], call: Invocation, *arguments: Datum
) -> Records:
    element, name, *operands, _retry_attempts = arguments
    old = await _current(call, element, name, kind)
    new = compute(old, *(present(operand, "an operand") for operand in operands))
    call.store.set_properties(element, await storable(call, {name: new}))
    return [[element, name, old, new]]


async def _update(
    call: Invocation, element: Datum, name: Datum, operation: Datum, _retry_attempts: Datum
) -> Records:
    old = await _current(call, element, name, Kind.ANY)
    text = f"WITH $container AS n SET n[$name] = {present(operation, 'operation')}"
    async with aclosing(results(call, text, {"container": element, "name": name})) as parts:
        await anext(parts)
    return [[element, name, old, element.current_properties().get(name)]]


def _concatenated(old: Datum, text: str) -> Datum:
    return arithmetic.add(arithmetic.text_of(old), text)


def _inserted(old: Datum, position: int, value: Datum) -> list[Datum]:
    items = old if type(old) is list else [old]
    if position < 0:
        raise argument_error("`position` cannot be negative")
    return [*items[:position], value, *items[position:]]


def _removed(items: list[Datum], position: int) -> list[Datum]:
    if not 0 <= position < len(items):
        raise argument_error(f"position {position} is out of range for {len(items)} items")
    return items[:position] + items[position + 1 :]


async def _lock(kinds: tuple[Of, ...], is_shared: bool, call: Invocation, *lists: Datum) -> Records:
    for of, given in zip(kinds, lists, strict=True):
        for element in await elements_of(call, of, given):
            element.current_properties()  # raises if it is deleted
            call.store.lock(element, is_shared=is_shared)
    return []


_NUMBER: Final = {"number": Kind.NUMBER}
_POSITION: Final = {"position": Kind.INTEGER}
_ATOMIC: Final = (
    ("add", _NUMBER, partial(_change, Kind.NUMBER, arithmetic.add), "Adds a number to"),
    ("subtract", _NUMBER, partial(_change, Kind.NUMBER, arithmetic.subtract), "Subtracts from"),
    (
        "concat",
        {"string": Kind.STRING},
        partial(_change, Kind.STRING | Kind.NUMBER | Kind.BOOLEAN, _concatenated),
        "Appends a string to",
    ),
    (
        "insert",
        {**_POSITION, "value": Kind.ANY},
        partial(_change, Kind.ANY, _inserted),
        "Inserts an item into",
    ),
    ("remove", _POSITION, partial(_change, Kind.LIST, _removed), "Removes an item from"),
    ("update", {"operation": Kind.STRING}, _update, "Assigns an expression on `n` to"),
)
_LOCKS: Final[dict[str, tuple[Of, ...]]] = {
    **dict.fromkeys(("nodes", "read.nodes"), ("nodes",)),
    **dict.fromkeys(("rels", "read.rels"), ("edges",)),
    "all": ("nodes", "edges"),
}

TABLE: Final = (
    *(
        built_in(
            f"apoc.atomic.{name}",
            {
                "container": Kind.ELEMENT,
                "propertyName": Kind.STRING,
                **operands,
                "retryAttempts": Kind.INTEGER,
            },
            {
                "container": Kind.ELEMENT,
                "property": Kind.STRING,
                "oldValue": Kind.ANY,
                "newValue": Kind.ANY,
            },
            body,
            f"{action} a property, without losing a concurrent change.",
            5,
            writes=True,
            loads_arguments=True,
        )
        for name, operands, body, action in _ATOMIC
    ),
    *(
        built_in(
            f"apoc.lock.{name}",
            {"nodes" if of == "nodes" else "rels": Kind.LIST for of in kinds},
            {},
            partial(_lock, kinds, name.startswith("read.")),
            "Locks the elements against changes until the transaction ends.",
            writes=not name.startswith("read."),
            is_guard=True,
            loads_arguments=True,
        )
        for name, kinds in _LOCKS.items()
    ),
)
