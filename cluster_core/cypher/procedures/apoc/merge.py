"""``apoc.merge``: ``MERGE`` of a node or a relationship whose labels or type are arguments."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from itertools import chain, compress
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.apoc.dynamic import changes_since
from cluster_core.cypher.procedures.arguments import preload, present, storable, strings
from cluster_core.cypher.procedures.signatures import (
    Calls,
    Invocation,
    Procedure,
    Records,
    built_in,
)
from cluster_core.cypher.semantics.comparison import equal
from cluster_core.cypher.semantics.property_values import equals_nothing
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Datum, Element, Kind, Node
from cluster_core.graph.model.values import Value

__all__ = ["TABLE"]


async def _identity(call: Invocation, given: Datum) -> dict[str, Value]:
    """A value with null or NaN equals nothing, so each merge of it would create a duplicate."""
    identity = await storable(call, given)
    if any(map(equals_nothing, identity.values())):
        raise argument_error("an identifying property cannot be null or NaN, or contain them")
    return identity


async def _update(call: Invocation, matches: Sequence[Element], given: Datum) -> None:
    for element in matches if given else ():
        call.store.set_properties(element, await storable(call, given), intent=call.intent)


def _lookup(labels: Datum, identity: Datum) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the labels and property names in a fixed order, in which the store caches them."""
    if not identity:
        raise argument_error("apoc.merge.node() needs at least one identifying property")
    return tuple(sorted(set(strings(labels, "labels")))), tuple(sorted(identity))


async def _node(
    call: Invocation, labels: Datum, given: Datum, on_create: Datum, on_match: Datum
) -> Records:
    identity = await _identity(call, given)
    labels, names = _lookup(labels, identity)
    (matches,) = await call.store.seek(labels, names, [[identity[name] for name in names]])
    await _update(call, matches, on_match)
    if not matches:
        matches = [call.store.create_node(labels, identity | await storable(call, on_create))]
    return [[node] for node in matches]


async def _prefetch_nodes(store: Store, calls: Calls) -> dict[int, Datum]:
    wanted: dict[tuple[tuple[str, ...], tuple[str, ...]], dict[int, list[Datum]]] = {}
    for index, (given, identity, *_) in enumerate(calls):
        labels, names = _lookup(given, identity)
        wanted.setdefault((labels, names), {})[index] = [identity[name] for name in names]
    found: dict[int, Datum] = {}
    for (labels, names), values in wanted.items():
        matches = await store.seek(labels, names, list(values.values()))
        found |= {index: nodes[0] for index, nodes in zip(values, matches, strict=True) if nodes}
    return found


async def _relationship(call: Invocation, *arguments: Datum) -> Records:
    source, type_, given, on_create, target, on_match = arguments
    identity, type_ = await _identity(call, given), present(type_, "relType")
    ends = present(source, "startNode"), present(target, "endNode")
    (candidates,) = await call.store.between([ends], (type_,))
    await call.load(candidates if identity or on_match else ())
    matches = []
    for it in candidates:
        if all(equal(it.current_properties().get(key), identity[key]) for key in identity):
            matches.append(it)
        await call.spend(1 + len(identity))
    await _update(call, matches, on_match)
    if not matches:
        properties = identity | await storable(call, on_create)
        matches = [call.store.create_relationship(type_, *ends, properties)]
    return [[relationship] for relationship in matches]


async def _prefetch_relationships(store: Store, calls: Calls) -> None:
    """Find the candidates of each call, and load those whose properties it will compare or set."""
    wanted: dict[str, dict[tuple[Node, Node], bool]] = {}
    for source, type_, identity, _, target, on_match in calls:
        if None not in (source, type_, target):
            loads, ends = wanted.setdefault(type_, {}), (source, target)
            loads[ends] = loads.get(ends) or bool(identity or on_match)
    for type_, loads in wanted.items():
        candidates = await store.between(list(loads), (type_,))
        await preload(store, chain.from_iterable(compress(candidates, loads.values())))


def _with_statistics(plain: Procedure, merge: Callable[..., Awaitable[Records]]) -> Procedure:
    async def counted(call: Invocation, *arguments: Datum) -> Records:
        before = call.store.counters()
        records = await merge(call, *arguments)
        changes = changes_since(call, before)
        return ([changes, *record] for record in records)

    gives = {"stats": Kind.MAP, **plain.gives}
    return replace(plain, name=f"{plain.name}WithStats", gives=gives, body=counted)


_M: Final = Kind.MAP

_PLAIN: Final = (
    built_in(
        "apoc.merge.node",
        {"labels": Kind.LIST, "identProps": _M, "onCreateProps": _M, "onMatchProps": _M},
        {"node": Kind.NODE},
        _node,
        "Finds the nodes with these labels and identifying properties, or creates one.",
        {},
        {},
        writes=True,
        prefetch=_prefetch_nodes,
    ),
    built_in(
        "apoc.merge.relationship",
        {
            "startNode": Kind.NODE,
            "relType": Kind.STRING,
            "identProps": _M,
            "onCreateProps": _M,
            "endNode": Kind.NODE,
            "onMatchProps": _M,
        },
        {"rel": Kind.RELATIONSHIP},
        _relationship,
        "Finds the relationships with this type and identifying properties, or creates one.",
        {},
        writes=True,
        prefetch=_prefetch_relationships,
    ),
)

TABLE: Final = tuple(
    replace(procedure, name=procedure.name + suffix)
    for procedure in (*_PLAIN, *map(_with_statistics, _PLAIN, (_node, _relationship)))
    for suffix in ("", ".eager")  # see write_order/procedure_effects.py
)
