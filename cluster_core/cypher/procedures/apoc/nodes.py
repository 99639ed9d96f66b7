"""``apoc.node``, ``apoc.nodes`` and ``apoc.algo.cover``: the relationships of given nodes.

All read through the store, which applies the read policy and the transaction's own writes.
"""

from collections.abc import Awaitable, Callable
from contextlib import aclosing
from functools import partial
from itertools import pairwise
from typing import Final

from cluster_core.cypher.functions.apoc.declaration import items_of
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES, adjacent
from cluster_core.cypher.procedures.apoc.path_filters import Term, filter_terms, relationship_filter
from cluster_core.cypher.procedures.arguments import elements_of, flag_option, present
from cluster_core.cypher.procedures.signatures import (
    Invocation,
    Pages,
    Procedure,
    Records,
    built_in,
)
from cluster_core.cypher.store import Of
from cluster_core.cypher.values import Datum, Kind, Node
from cluster_core.scan.plan import Direction

__all__ = ["FUNCTIONS", "TABLE"]

_READ_WORK: Final = 20
_SPELLINGS: Final = {"in": "<{}", "out": "{}>", "both": "{}"}


async def _count(call: Invocation, node: Node, term: Term, *, stops_early: bool = False) -> int:
    """Count the relationships of a term. With ``stops_early``, only 0 is exact."""
    (direction, name), count = term, 0
    await call.spend(_READ_WORK)
    expand = partial(call.store.expand, [node.id], direction, (name,) if name else None)
    async with aclosing(expand(first=1) if stops_early else expand()) as chunks:
        async for links in chunks:
            count += len(links.fars)
            if count and stops_early:
                break
    return count


async def _degree(call: Invocation, node: Node | None, types: Datum) -> Records:
    """As in APOC, a relationship counts once for each term that it matches."""
    if node is None:
        return []
    return [[sum([await _count(call, node, term) for term in filter_terms(types or "")])]]


async def _directed_degree(side: Direction, call: Invocation, node: Datum, type_: Datum) -> Records:
    return [] if node is None else [[await _count(call, node, (side, type_ or ""))]]


async def _matched(call: Invocation, node: Node, types: Datum) -> list[Term]:
    terms = filter_terms(types or "")
    return [term for term in terms if await _count(call, node, term, stops_early=True)]


async def _any_exists(call: Invocation, node: Node | None, types: Datum) -> Records:
    return [] if node is None else [[bool(await _matched(call, node, types))]]


async def _each_exists(call: Invocation, node: Node | None, types: Datum) -> Records:
    if node is None or not types:
        return []
    matched, terms = set(await _matched(call, node, types)), filter_terms(types)
    return [[{_SPELLINGS[side].format(name): (side, name) in matched for side, name in terms}]]


async def _types(call: Invocation, node: Node | None, types: Datum) -> Records:
    if node is None:
        return []
    names: list[str] = []
    for direction, name in await _matched(call, node, types):
        if name:
            names.append(name)
            continue
        async with aclosing(adjacent(call, [node.id], direction)) as pages:
            names += sorted({entry.type async for page in pages for entry in page})
    return [[names]]


async def _connected(call: Invocation, start: Datum, end: Datum, types: Datum) -> Records:
    """As in APOC, every node is connected to itself."""
    if None in (start, end):
        return [[False]]
    for direction, names in relationship_filter(types or "").items():
        ends = (start, end) if direction == "out" else (end, start)
        if start == end or any(await call.store.between([ends], names)):
            return [[True]]
    return [[False]]


async def _link(call: Invocation, nodes: Datum, type_: Datum, config: Datum) -> Records:
    avoids_duplicates = flag_option(config, "avoidDuplicates", False)
    for source, target in pairwise(items_of(nodes, Node)):
        types, pairs = (present(type_, "type"),), [(source, target), (target, source)]
        await call.spend(_READ_WORK)
        if avoids_duplicates and (source == target or any(await call.store.between(pairs, types))):
            continue
        call.store.create_relationship(type_, source, target, {})
    return []


async def _get(of: Of, call: Invocation, given: Datum) -> Records:
    return zip(await elements_of(call, of, given))


async def _cover(call: Invocation, nodes: Datum) -> Pages:
    ids = dict.fromkeys(node.id for node in await elements_of(call, "nodes", nodes))
    call.keep(ELEMENT_BYTES * len(ids))
    async with aclosing(adjacent(call, list(ids), "out")) as pages:
        async for page in pages:
            yield [[entry.relationship(call.store)] for entry in page if entry.far in ids]


def _of_node(
    name: str, gives: Kind, body: Callable[..., Awaitable[Records]], description: str
) -> Procedure:
    takes = {"node": Kind.NODE, "relTypes": Kind.STRING}
    return built_in(f"apoc.node.{name}", takes, {"value": gives}, body, description, "")


FUNCTIONS: Final = (
    _of_node("degree", Kind.INTEGER, _degree, "Counts the relationships that match a filter."),
    _of_node("degree.in", Kind.INTEGER, partial(_directed_degree, "in"), "Returns the in-degree."),
    _of_node(
        "degree.out", Kind.INTEGER, partial(_directed_degree, "out"), "Returns the out-degree."
    ),
    _of_node("relationship.exists", Kind.BOOLEAN, _any_exists, "Tests for a relationship."),
    _of_node("relationships.exist", Kind.MAP, _each_exists, "Tests each term of a filter."),
    _of_node("relationship.types", Kind.LIST, _types, "Lists the types of the relationships."),
    built_in(
        "apoc.nodes.connected",
        {"startNode": Kind.NODE, "endNode": Kind.NODE, "types": Kind.STRING},
        {"value": Kind.BOOLEAN},
        _connected,
        "Tests for a relationship between two nodes.",
        "",
    ),
)

_NODES: Final = {"nodes": Kind.ANY}
_REL: Final = {"rel": Kind.RELATIONSHIP}

TABLE: Final = (
    built_in(
        "apoc.nodes.link",
        {"nodes": Kind.LIST, "type": Kind.STRING, "config": Kind.MAP},
        {},
        _link,
        "Creates a relationship from each node to the next.",
        {},
        writes=True,
    ),
    built_in(
        "apoc.nodes.get", _NODES, {"node": Kind.NODE}, partial(_get, "nodes"), "Finds nodes by id."
    ),
    built_in(
        "apoc.nodes.rels",
        {"rels": Kind.ANY},
        _REL,
        partial(_get, "edges"),
        "Finds relationships by id.",
    ),
    built_in("apoc.algo.cover", _NODES, _REL, _cover, "Lists the relationships among the nodes."),
)
