"""``apoc.algo.dijkstra``: the cheapest paths between two nodes, read from the store as needed.

As in Neo4j, a search for k paths continues from each node at most k times, and no path repeats a
node. A path without a numeric weight costs NaN, and comes after all others.
"""

from collections import Counter
from contextlib import aclosing, suppress
from heapq import heappop, heappush
from itertools import count
from math import inf, isnan, nan
from typing import Final

from cluster_core.common.types import EntityId
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES, Adjacent
from cluster_core.cypher.procedures.apoc.path_filters import Sides, relationship_filter
from cluster_core.cypher.procedures.apoc.traversal import Branch, hops_from
from cluster_core.cypher.procedures.arguments import present
from cluster_core.cypher.procedures.signatures import Invocation, Pages, built_in
from cluster_core.cypher.values import Datum, Kind

__all__ = ["TABLE"]

_PREFETCHED: Final = 64
"""The top of the heap, whose relationships are read along with those that are needed."""

_Lists = dict[EntityId, list[tuple[Adjacent, Datum]]]
_Weights = dict[bytes, float | None]


async def _weighted_hops(
    call: Invocation, nodes: set[EntityId], sides: Sides, key: str, weights: _Weights
) -> _Lists:
    """``weights`` keeps those that are read, since a search may follow both directions."""
    lists: _Lists = {node: [] for node in nodes}
    async with aclosing(hops_from(call, sorted(nodes), sides)) as pages:
        async for page in pages:
            call.keep(ELEMENT_BYTES * len(page))
            unread = {
                hop.key: hop.relationship(call.store) for hop in page if hop.key not in weights
            }
            await call.load(unread.values())
            for name, relationship in unread.items():
                value = relationship.current_properties().get(key)
                weights[name] = None if value is None else _number(value)
            for hop in page:
                lists[hop.near].append((hop, weights[hop.key]))
    return lists


def _number(value: Datum) -> float:
    """Convert a number, or one in a string. Any other value becomes an invalid weight."""
    if type(value) is int or type(value) is float:
        return float(value)
    with suppress(ValueError):
        return float(value) if type(value) is str else -inf
    return -inf


async def _dijkstra(call: Invocation, start: Datum, end: Datum, *options: Datum) -> Pages:
    types, key, default, wanted = options
    sides, key = relationship_filter(types or ""), present(key, "weightPropertyName")
    default, wanted = nan if default is None else default, 1 if wanted is None else wanted
    if start is None or end is None:
        return
    lists: _Lists = {}
    weights: _Weights = {}
    visits, order = Counter[EntityId](), count()
    heap = [(0.0, next(order), 0.0, Branch.start(start.id))]
    while heap and visits[end.id] < wanted:
        _, _, cost, branch = heappop(heap)
        await call.spend(5)
        if visits[node := branch.hop.far] == wanted:
            continue
        visits[node] += 1
        if node == end.id:
            yield [[branch.path(call), cost]]
            continue
        if node not in lists:
            upcoming = {entry[-1].hop.far for entry in heap[:_PREFETCHED]}
            unread = {it for it in (node, *upcoming) if it not in lists and it != end.id}
            lists |= await _weighted_hops(call, unread, sides, key, weights)
        on_path = {it.hop.far for it in branch.backwards()} if wanted > 1 else set()
        await call.spend(len(on_path) // 4)
        for hop, stored in lists[node]:
            await call.spend(3)
            if (weight := default if stored is None else stored) < 0:
                raise argument_error(f"the weight `{key:.256}` must be a number, and not negative")
            if visits[hop.far] < wanted and hop.far not in on_path:
                call.keep(ELEMENT_BYTES)
                total, longer = cost + weight, Branch(hop, branch.depth + 1, branch)
                heappush(heap, (inf if isnan(total) else total, next(order), total, longer))


TABLE: Final = (
    built_in(
        "apoc.algo.dijkstra",
        {
            **dict.fromkeys(("startNode", "endNode"), Kind.NODE),
            **dict.fromkeys(("relTypesAndDirections", "weightPropertyName"), Kind.STRING),
            "defaultWeight": Kind.FLOAT,
            "numberOfWantedPaths": Kind.INTEGER,
        },
        {"path": Kind.PATH, "weight": Kind.FLOAT},
        _dijkstra,
        "Lists the paths between two nodes that have the least total weight.",
        *(nan, 1),
    ),
)
