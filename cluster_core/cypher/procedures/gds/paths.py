"""Paths in a named graph, as GDS streams and writes them.

A projected relationship need not be stored, so a path consists of virtual ones.
"""

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from functools import partial
from itertools import pairwise, repeat
from typing import Final

import numpy as np

from cluster_core.algorithms.dijkstra import PathTree
from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.functions.apoc.virtual import virtual_relationship
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES
from cluster_core.cypher.procedures.gds import stored
from cluster_core.cypher.procedures.gds.graph import Selected
from cluster_core.cypher.procedures.signatures import Invocation, Pages
from cluster_core.cypher.values import Datum, Kind, Node, Path

__all__ = ["COLUMNS", "stream", "stream_visits", "write"]

COLUMNS: Final = {
    **dict.fromkeys(("index", "sourceNode", "targetNode"), Kind.INTEGER),
    "totalCost": Kind.FLOAT,
    "nodeIds": Kind.LIST,
    "costs": Kind.LIST,
    "path": Kind.PATH,
}
_PAGE_HOPS: Final = 1_000
_HOP_WORK: Final = 15
_ID_BYTES: Final = 48


async def _routes(
    call: Invocation, tree: PathTree, *, is_whole: bool
) -> AsyncGenerator[list[list[int]]]:
    """Yield pages of paths as lists of nodes. Unless ``is_whole``, a path has only its ends."""
    page, hops = list[list[int]](), 0
    for number, target in enumerate(map(int, tree.reached), 1):
        route = [target] if is_whole else [target, tree.source]
        while (parent := tree.parents.item(route[-1])) >= 0:
            route.append(parent)
            await call.spend(1)
        call.keep(2 * ELEMENT_BYTES * len(route))
        page.append(route[::-1])
        await call.spend(_HOP_WORK)
        if (hops := hops + len(route)) >= _PAGE_HOPS or number == len(tree.reached):
            yield page
            call.keep(-2 * ELEMENT_BYTES * hops)
            page, hops = [], 0


async def _stored(
    call: Invocation, subgraph: Selected, indexes: set[int]
) -> dict[int, Node | None]:
    wanted = sorted(indexes)
    nodes = await stored.nodes_at(
        call, subgraph.whole, subgraph.nodes_in_whole.take(np.array(wanted))
    )
    return dict(zip(wanted, nodes, strict=True))


async def stream(call: Invocation, subgraph: Selected, tree: PathTree) -> Pages:
    is_whole, index = not call.yielded.isdisjoint(("nodeIds", "costs", "path")), 0
    async with aclosing(_routes(call, tree, is_whole=is_whole)) as pages:
        async for routes in pages:
            has_path = "path" in call.yielded
            nodes = await _stored(call, subgraph, set().union(*routes)) if has_path else {}
            records: list[tuple[Datum, ...]] = []
            for route in routes:
                ids, costs = subgraph.node_ids.take(route).tolist(), tree.costs.take(route).tolist()
                hops = ({"cost": after - before} for before, after in pairwise(costs))
                path = await _path(call, list(map(nodes.get, route)), f"PATH_{index}", hops)
                records.append((index, ids[0], ids[-1], costs[-1], ids, costs, path))
                index += 1
            yield records


async def stream_visits(call: Invocation, subgraph: Selected, visits: Array) -> Pages:
    """Yield the only row of a traversal, whose path links the nodes in the order of the visits."""
    call.keep(_ID_BYTES * len(visits))
    ids, path = subgraph.node_ids.take(visits).tolist(), None
    if "path" in call.yielded:
        call.keep(2 * ELEMENT_BYTES * len(visits))
        nodes: list[Node | None] = []
        for begin in range(0, len(visits), _PAGE_HOPS):
            page = subgraph.nodes_in_whole.take(visits[begin : begin + _PAGE_HOPS])
            nodes += await stored.nodes_at(call, subgraph.whole, page)
        path = await _path(call, nodes, "NEXT", repeat({}))
    yield [(ids[0], ids, path)]


async def _path(
    call: Invocation, found: list[Node | None], name: str, hops: Iterable[dict[str, Datum]]
) -> Path | None:
    """Return None if a node is not in the database."""
    if len(nodes := [node for node in found if node is not None]) < len(found):
        return None
    relationships = []
    for (source, target), properties in zip(pairwise(nodes), hops, strict=False):
        relationships.append(virtual_relationship(call.functions, source, name, properties, target))
        await call.spend(_HOP_WORK)
    return Path(nodes, relationships)


async def write(
    call: Invocation,
    subgraph: Selected,
    tree: PathTree,
    name: str,
    with_ids: bool,
    with_costs: bool,
) -> int:
    """Create a relationship from the source to each target, and return their number."""

    async def connect(routes: list[list[int]], call: Invocation) -> int:
        nodes = await _stored(call, subgraph, {tree.source, *(route[-1] for route in routes)})
        written = 0
        for route in routes:
            values: dict[str, Datum] = {"totalCost": tree.costs.item(route[-1])}
            values |= {"nodeIds": subgraph.node_ids.take(route).tolist()} if with_ids else {}
            values |= {"costs": tree.costs.take(route).tolist()} if with_costs else {}
            written += await stored.connect(call, name, nodes[route[0]], nodes[route[-1]], values)
        return written

    total = 0
    async with aclosing(_routes(call, tree, is_whole=with_ids or with_costs)) as pages:
        async for routes in pages:
            total += await stored.in_batch(call, partial(connect, routes), len(routes))
    return total
