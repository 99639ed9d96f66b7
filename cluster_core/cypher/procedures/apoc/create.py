"""``apoc.create`` and ``db.create``: writes whose labels, types and keys are arguments."""

from collections.abc import Awaitable, Callable
from functools import partial
from math import isfinite
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.apoc.virtual import virtual_node, virtual_relationship
from cluster_core.cypher.functions.strings import random_uuid
from cluster_core.cypher.procedures.arguments import elements_of, present, storable, strings
from cluster_core.cypher.procedures.signatures import Invocation, Pages, Records, built_in
from cluster_core.cypher.semantics.coercion import coerced
from cluster_core.cypher.store import Intent, Of
from cluster_core.cypher.values import Datum, Element, Kind, kind_of

__all__ = ["TABLE"]


def _label_names(labels: Datum) -> list[str]:
    return strings([name for name in labels or () if name is not None], "labels")


async def _node(call: Invocation, labels: Datum, properties: Datum) -> Records:
    return [[call.store.create_node(_label_names(labels), await storable(call, properties))]]


async def _virtual_node(call: Invocation, labels: Datum, properties: Datum) -> Records:
    return [[virtual_node(call.functions, labels, await storable(call, properties))]]


async def _nodes(
    make: Callable[..., Awaitable[Records]], call: Invocation, labels: Datum, maps: Datum
) -> Pages:
    await call.load(item for item in maps or () if isinstance(item, Element))
    for item in maps or ():
        if not kind_of(properties := coerced(item, Kind.MAP)) & Kind.MAP:
            raise argument_error("`props` must be a list of maps")
        yield await make(call, labels, properties)


async def _relationship(
    call: Invocation, source: Datum, type_: Datum, properties: Datum, target: Datum
) -> Records:
    ends = present(source, "from"), present(target, "to")
    values = await storable(call, properties)
    return [[call.store.create_relationship(present(type_, "relType"), *ends, values)]]


async def _virtual_relationship(
    call: Invocation, source: Datum, type_: Datum, properties: Datum, target: Datum
) -> Records:
    await call.load([present(source, "from"), present(target, "to")])
    values, type_ = await storable(call, properties), present(type_, "relType")
    return [[virtual_relationship(call.functions, source, type_, values, target)]]


async def _uuids(call: Invocation, count: Datum) -> Pages:
    for row in range(present(count, "count")):
        yield [[row, random_uuid(call.functions)]]


async def _label(call: Invocation, nodes: Datum, labels: Datum, *, how: str) -> Pages:
    names = _label_names(labels)
    for node in await elements_of(call, "nodes", nodes):
        if how == "remove":
            call.store.set_labels(node, remove=names)
        else:
            others = set(node.current_labels()).difference(names) if how == "set" else ()
            call.store.set_labels(node, add=names, remove=others)
        await call.spend(10 + len(names))
        yield [[node]]


async def _set_all(
    of: Of,
    call: Invocation,
    elements: Datum,
    keys: Datum,
    values: Datum,
    intent: Intent | None = None,
) -> Pages:
    names, values = strings(keys, "keys"), values or []
    if len(names) != len(values):
        raise argument_error("`keys` and `values` must have the same length")
    for element in await elements_of(call, of, elements):
        properties = await storable(call, dict(zip(names, values, strict=True)))
        call.store.set_properties(element, properties, intent=intent or call.intent)
        yield [[element]]


def _set_one(of: Of, call: Invocation, elements: Datum, key: Datum, value: Datum) -> Pages:
    return _set_all(of, call, elements, [present(key, "key")], [value])


def _remove(of: Of, call: Invocation, elements: Datum, keys: Datum) -> Pages:
    return _set_all(of, call, elements, keys, [None] * len(keys or ()), Intent(is_removal=True))


async def _set_vector(call: Invocation, element: Datum, key: Datum, vector: Datum) -> Records:
    are_numbers = vector and {int, float}.issuperset(map(type, vector))
    if not are_numbers or not all(map(isfinite, vector)):
        raise argument_error("a vector must be a non-empty list of finite numbers")
    await call.load([present(element, "the node or relationship")])
    properties: dict[str, Datum] = {present(key, "key"): list(map(float, vector))}
    call.store.set_properties(element, properties, intent=call.intent)
    await call.spend(10 + len(vector) // 4)
    return []


async def _set_node_vector(call: Invocation, node: Datum, key: Datum, vector: Datum) -> Records:
    await _set_vector(call, node, key, vector)
    return [(node,)]


_S, _L, _M = Kind.STRING, Kind.LIST, Kind.MAP
_NODE: Final = {"node": Kind.NODE}
_REL: Final = {"rel": Kind.RELATIONSHIP}
_SUBJECTS: Final[tuple[tuple[Of, str, str, str, dict[str, Kind]], ...]] = (
    ("nodes", "", "nodes", "nodes", _NODE),
    ("edges", "Rel", "rels", "relationships", _REL),
)
_writing: Final = partial(built_in, writes=True)
_updating: Final = partial(_writing, loads_arguments=True)

TABLE: Final = (
    _writing("apoc.create.node", {"labels": _L, "props": _M}, _NODE, _node, "Creates a node."),
    _writing(
        "apoc.create.nodes",
        {"labels": _L, "props": _L},
        _NODE,
        partial(_nodes, _node),
        "Creates a node per map.",
    ),
    _writing(
        "apoc.create.relationship",
        {"from": Kind.NODE, "relType": _S, "props": _M, "to": Kind.NODE},
        _REL,
        _relationship,
        "Creates a relationship.",
    ),
    built_in(
        "apoc.create.vNode",
        {"labels": _L, "props": _M},
        _NODE,
        _virtual_node,
        "Returns a node that is not stored.",
    ),
    built_in(
        "apoc.create.vNodes",
        {"labels": _L, "props": _L},
        _NODE,
        partial(_nodes, _virtual_node),
        "Returns a node that is not stored for each map.",
    ),
    built_in(
        "apoc.create.uuids",
        {"count": Kind.INTEGER},
        {"row": Kind.INTEGER, "uuid": _S},
        _uuids,
        "Returns numbered UUIDs, as strings.",
    ),
    built_in(
        "apoc.create.vRelationship",
        {"from": Kind.NODE, "relType": _S, "props": _M, "to": Kind.NODE},
        _REL,
        _virtual_relationship,
        "Returns a relationship that is not stored.",
        loads_arguments=True,
    ),
    *(
        _updating(
            f"apoc.create.{how}Labels",
            {"nodes": Kind.ANY, "labels": _L},
            _NODE,
            partial(_label, how=how),
            f"{verb} labels of nodes.",
        )
        for how, verb in (("add", "Adds to the"), ("set", "Replaces the"), ("remove", "Removes"))
    ),
    *(
        _updating(
            f"apoc.create.{name.format(infix)}",
            {argument: Kind.ANY, **takes},
            gives,
            partial(body, of),
            f"{action} of {noun}.",
        )
        for of, infix, argument, noun, gives in _SUBJECTS
        for name, takes, body, action in (
            ("set{}Property", {"key": _S, "value": Kind.ANY}, _set_one, "Sets a property"),
            ("set{}Properties", {"keys": _L, "values": _L}, _set_all, "Sets properties"),
            ("remove{}Properties", {"keys": _L}, _remove, "Removes properties"),
        )
    ),
    *(
        _updating(
            f"db.create.set{noun.title()}VectorProperty",
            {noun: kind, "key": _S, "vector": _L},
            {},
            _set_vector,
            f"Stores a list of numbers as floats in a property of a {noun}.",
        )
        for noun, kind in (("node", Kind.NODE), ("relationship", Kind.RELATIONSHIP))
    ),
    _updating(
        "db.create.setVectorProperty",
        {"node": Kind.NODE, "key": _S, "vector": _L},
        _NODE,
        _set_node_vector,
        "Like db.create.setNodeVectorProperty, and returns the node.",
    ),
)
