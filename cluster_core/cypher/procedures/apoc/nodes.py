"""``apoc.node``, ``apoc.nodes`` and ``apoc.algo.cover``: the relationships of given nodes.

All read through the store or the view, which apply the read policy and the transaction's own
writes. The functions read for a batch of rows at once.
"""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing
from functools import partial
from itertools import accumulate, chain, compress, pairwise
from typing import Final

import numpy as np

from cluster_core.columns.reads.traversal import Traversal
from cluster_core.common.types import EntityId
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions.apoc.declaration import items_of
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES, adjacent
from cluster_core.cypher.procedures.apoc.path_filters import Term, filter_terms, relationship_filter
from cluster_core.cypher.procedures.arguments import elements_of, flag_option, present
from cluster_core.cypher.procedures.signatures import (
    Calls,
    Invocation,
    Output,
    Pages,
    Procedure,
    Records,
    batch_function,
    built_in,
)
from cluster_core.cypher.semantics.sizes import ITEM_BYTES
from cluster_core.cypher.store import Of
from cluster_core.cypher.values import Datum, Kind, Node
from cluster_core.errors import TooLarge

__all__ = ["FUNCTIONS", "TABLE"]

_READ_WORK: Final = 20
_SPELLINGS: Final = {"in": "<{}", "out": "{}>", "both": "{}"}
_LINKS_PER_NODE: Final = 16
"""A test for relationships reads about so many for each node, and then asks the others singly."""

type _Measure = Callable[[Invocation, list[EntityId], Term], Awaitable[Sequence[Datum]]]
"""Returns a value for the relationships of a term at each of some nodes."""


async def _degrees(call: Invocation, nodes: list[EntityId], term: Term) -> Sequence[int]:
    return await call.store.degrees(nodes, term[0], (term[1],) if term[1] else None)


async def _have_any(call: Invocation, nodes: list[EntityId], term: Term) -> Sequence[bool]:
    if call.view is not None:
        return list(map(bool, await _degrees(call, nodes, term)))
    distinct = list(dict.fromkeys(nodes))
    linked, is_complete = await _linked(call, distinct, term)
    for node in () if is_complete else distinct:
        if node not in linked:
            linked |= (await _linked(call, [node], term))[0]
    return list(map(linked.__contains__, nodes))


async def _linked(
    call: Invocation, nodes: list[EntityId], term: Term
) -> tuple[set[EntityId], bool]:
    """Return nodes that have a relationship, and False if a hub has cut the search short."""
    linked, left = set[EntityId](), 1 + _LINKS_PER_NODE * (len(nodes) - 1)
    await call.spend(_READ_WORK)
    chunks = call.store.expand(nodes, term[0], (term[1],) if term[1] else None, first=left)
    async with aclosing(chunks):
        async for links in chunks:
            linked.update(compress(links.nodes, links.counts))
            if (left := left - len(links.fars)) <= 0:
                return linked, False
    return linked, True


async def _type_names(call: Invocation, nodes: list[EntityId], term: Term) -> list[list[str]]:
    if name := term[1]:
        return [[name] * has_any for has_any in await _have_any(call, nodes, term)]
    names: dict[EntityId, set[str]] = {node: set() for node in nodes}
    async with aclosing(call.store.expand(list(names), term[0], None, typed=True)) as chunks:
        async for links in chunks:
            ends = pairwise(accumulate(links.counts, initial=0))
            for node, (begin, end) in zip(links.nodes, ends, strict=False):
                names[node].update(links.types[begin:end])
            await call.spend(len(links.counts) + len(links.types) // 16)
    return [sorted(names[node]) for node in nodes]


async def _by_term(
    measure: _Measure,
    combine: Callable[[Sequence[Datum], list[Term]], Datum],
    terms_of: Callable[[str], list[Term]],
    call: Invocation,
    calls: Calls,
) -> list[Datum]:
    """Measure each term of a filter for all nodes with this filter, and combine the results."""
    groups: defaultdict[str, dict[int, EntityId]] = defaultdict(dict)
    for index, (node, text) in enumerate(calls):
        if node is not None:
            groups[text or ""][index] = node.id
    values: list[Datum] = [None] * len(calls)
    for text, group in groups.items():
        terms, nodes = terms_of(text), list(group.values())
        measured: dict[Term, Sequence[Datum]] = {}
        for term in dict.fromkeys(terms):
            call.keep(ITEM_BYTES * len(nodes))
            await call.spend(_READ_WORK + len(nodes))
            measured[term] = await measure(call, nodes, term)
        by_node = zip(*map(measured.__getitem__, terms), strict=True)
        for index, results in zip(group, by_node, strict=False):
            values[index] = combine(results, terms)
            if len(terms) > 1:
                await call.spend(len(terms) // 4)
        call.keep(-ITEM_BYTES * len(nodes) * len(measured))
    return values


def _total(degrees: Sequence[int], terms: list[Term]) -> int:
    """As in APOC, a relationship counts once for each term that it matches."""
    return sum(degrees)


def _by_spelling(have_any: Sequence[bool], terms: list[Term]) -> dict[str, bool]:
    spellings = (_SPELLINGS[side].format(name) for side, name in terms)
    return dict(zip(spellings, have_any, strict=True))


async def _connected(call: Invocation, calls: Calls) -> list[Datum]:
    """As in APOC, every node is connected to itself."""
    groups: defaultdict[str, list[int]] = defaultdict(list)
    for index, (start, end, text) in enumerate(calls):
        if start is not None and end is not None:
            groups[text or ""].append(index)
    are_connected = [False] * len(calls)
    for text, group in groups.items():
        for direction, names in relationship_filter(text).items():
            for index in group:
                are_connected[index] |= calls[index][0] == calls[index][1]
            rest = [index for index in group if not are_connected[index]]
            source, target = (0, 1) if direction == "out" else (1, 0)
            pairs = [(calls[index][source], calls[index][target]) for index in rest]
            await call.spend(_READ_WORK + 2 * len(group))
            for index in compress(rest, await _are_linked(call, pairs, names) if pairs else ()):
                are_connected[index] = True
    return list(are_connected)


async def _are_linked(
    call: Invocation, pairs: list[tuple[Node, Node]], types: tuple[str, ...] | None
) -> Sequence[object]:
    """Return a true value for each pair with a relationship from its first node to its second."""
    if (view := call.view) is None or len(pairs) == 1:
        return await call.store.between(pairs, types)
    traversal = await Traversal.of(view, "out", types)
    sources, targets = (view.generation.numbers_of(it[end].id for it in pairs) for end in (0, 1))
    are_linked = np.zeros(len(pairs), np.bool_)
    for hops in await traversal.between(sources, targets, view.sizes()):
        are_linked[hops.owners] = True
        await call.spend(_READ_WORK + len(hops.owners) // 20)
    return list(are_linked)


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


async def _get_ahead(of: Of, call: Invocation, calls: Calls) -> list[Output | None]:
    """Look up the ids of the calls that have just one."""
    ids = {index: given for index, (given,) in enumerate(calls) if type(given) in (int, str)}
    try:
        found = dict(zip(ids, await elements_of(call, of, list(ids.values())), strict=True))
    except CypherError, TooLarge:  # raised again if a call fails alone
        return []
    return [[[found[index]]] if index in found else None for index in range(len(calls))]


async def _cover(call: Invocation, nodes: Datum) -> Pages:
    ids = dict.fromkeys(node.id for node in await elements_of(call, "nodes", nodes))
    call.keep(ELEMENT_BYTES * len(ids))
    async with aclosing(adjacent(call, list(ids), "out")) as pages:
        async for page in pages:
            yield [[entry.relationship(call.store)] for entry in page if entry.far in ids]


def _of_node(
    name: str,
    gives: Kind,
    description: str,
    measure: _Measure = _degrees,
    combine: Callable[[Sequence[Datum], list[Term]], Datum] = _total,
    terms_of: Callable[[str], list[Term]] = filter_terms,
) -> Procedure:
    takes = {"node": Kind.NODE, "relTypes": Kind.STRING}
    values = partial(_by_term, measure, combine, terms_of)
    return batch_function(f"apoc.node.{name}", takes, gives, values, description, "")


FUNCTIONS: Final = (
    _of_node("degree", Kind.INTEGER, "Counts the relationships that match a filter."),
    _of_node("degree.in", Kind.INTEGER, "Returns the in-degree.", terms_of=lambda it: [("in", it)]),
    _of_node(
        "degree.out", Kind.INTEGER, "Returns the out-degree.", terms_of=lambda it: [("out", it)]
    ),
    _of_node(
        "relationship.exists",
        Kind.BOOLEAN,
        "Tests for a relationship.",
        _have_any,
        lambda have_any, _: any(have_any),
    ),
    _of_node(
        "relationships.exist",
        Kind.MAP,
        "Tests each term of a filter.",
        _have_any,
        _by_spelling,
        lambda text: filter_terms(text) if text else [],
    ),
    _of_node(
        "relationship.types",
        Kind.LIST,
        "Lists the types of the relationships.",
        _type_names,
        lambda names, _: list(chain.from_iterable(names)),
    ),
    batch_function(
        "apoc.nodes.connected",
        {"startNode": Kind.NODE, "endNode": Kind.NODE, "types": Kind.STRING},
        Kind.BOOLEAN,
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
        "apoc.nodes.get",
        _NODES,
        {"node": Kind.NODE},
        partial(_get, "nodes"),
        "Finds nodes by id.",
        ahead=partial(_get_ahead, "nodes"),
        loads_arguments=True,
    ),
    built_in(
        "apoc.nodes.rels",
        {"rels": Kind.ANY},
        _REL,
        partial(_get, "edges"),
        "Finds relationships by id.",
        ahead=partial(_get_ahead, "edges"),
        loads_arguments=True,
    ),
    built_in("apoc.algo.cover", _NODES, _REL, _cover, "Lists the relationships among the nodes."),
)
