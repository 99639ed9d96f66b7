"""The ``algo.*`` procedures. Each checks its options, loads a subgraph, and streams the results."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

import numpy as np

from cluster_core.algorithms.dijkstra import PathTree
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES
from cluster_core.cypher.procedures.algo.jobs import Algorithm, page_rows, run_job
from cluster_core.cypher.procedures.algo.loading import load_subgraph, require_names
from cluster_core.cypher.procedures.algo.options import COMMON, Options
from cluster_core.cypher.procedures.algo.subgraph import Subgraph
from cluster_core.cypher.procedures.algo.table import BY_NODE, DIJKSTRA, NODE_SIMILARITY
from cluster_core.cypher.procedures.signatures import (
    Invocation,
    NodeColumns,
    Pages,
    Procedure,
    built_in,
)
from cluster_core.cypher.values import Datum, Kind, Path

__all__ = ["TABLE"]

_PAGE: Final = 1_000
_HOP_WORK: Final = 15


async def _run(algorithm: Algorithm, call: Invocation, config: Datum) -> tuple[Subgraph, Any]:
    options = Options(config, *COMMON, *algorithm.options)
    job = algorithm.plan(options)
    selection = options.selection()._replace(with_relationships=algorithm is DIJKSTRA)
    await require_names(call, "nodes", selection.labels or ())
    await require_names(call, "edges", selection.types or ())
    subgraph = await load_subgraph(call, selection)
    return subgraph, await run_job(call, job, subgraph)


async def _node_values(algorithm: Algorithm, call: Invocation, config: Datum) -> Pages:
    subgraph, (columns, _, shown) = await _run(algorithm, call, config)
    view = call.view if all(it is None or it.ndim == 1 for it in columns) else None
    size = page_rows(columns) if view is None else view.batch_rows
    for begin in range(0, subgraph.graph.nodes, size):
        page = slice(begin, begin + size)
        some = page if shown is None else shown[page].nonzero()[0] + begin
        values = [None if it is None else it[some] for it in columns]
        if view is not None:
            yield NodeColumns(subgraph.numbers[some].astype(np.int64), values)
            continue
        await call.spend(_PAGE)
        nulls = [None] * len(subgraph.node_words[some])
        nodes = subgraph.nodes(call, some) if "node" in call.yielded else nulls
        yield zip(nodes, *(nulls if it is None else it.tolist() for it in values), strict=True)


async def _similar_pairs(algorithm: Algorithm, call: Invocation, config: Datum) -> Pages:
    subgraph, pairs = await _run(algorithm, call, config)
    for begin in range(0, len(pairs.firsts), _PAGE):
        firsts, seconds, similarities = (column[begin : begin + _PAGE] for column in pairs[:3])
        await call.spend(2 * _PAGE)
        nodes = subgraph.nodes(call, firsts), subgraph.nodes(call, seconds)
        yield zip(*nodes, similarities.tolist(), strict=True)


async def _paths(algorithm: Algorithm, call: Invocation, config: Datum) -> Pages:
    subgraph, tree = await _run(algorithm, call, config)
    has_paths = not call.yielded.isdisjoint(("costs", "path"))
    page: list[tuple[Datum, ...]] = []
    held = 0
    for index, target in enumerate(map(int, tree.reached)):
        costs, path = await _path_to(call, subgraph, tree, target) if has_paths else ([], None)
        first, last = subgraph.nodes(call, [tree.source, target])
        page.append((index, first, last, tree.costs.item(target), costs, path))
        await call.spend(_HOP_WORK)
        if (held := held + len(costs)) + len(page) >= _PAGE or index + 1 == len(tree.reached):
            yield page
            call.keep(-2 * ELEMENT_BYTES * held)
            page, held = [], 0


async def _path_to(
    call: Invocation, subgraph: Subgraph, tree: PathTree, node: int
) -> tuple[list[float], Path]:
    """Return the cost at each node of a path, and the path. Its memory is counted."""
    costs, nodes, relationships = [], [], []
    while node >= 0:
        call.keep(2 * ELEMENT_BYTES)
        costs.append(tree.costs.item(node))
        nodes += subgraph.nodes(call, [node])
        if (edge := tree.edges.item(node)) >= 0:
            relationships.append(subgraph.relationship(call, edge % subgraph.graph.edges))
        node = tree.parents.item(node)
        await call.spend(_HOP_WORK)
    return costs[::-1], Path(nodes[::-1], relationships[::-1])


def _procedure(
    algorithm: Algorithm, gives: Mapping[str, Kind], pages: Callable[..., Pages]
) -> Procedure:
    name, body = f"algo.{algorithm.name}", partial(pages, algorithm)
    defaults: list[Datum] = [] if algorithm is DIJKSTRA else [{}]
    return built_in(
        name, {"config": Kind.MAP}, gives, body, algorithm.description, *defaults, scans_graph=True
    )


_PAIRS: Final = {"node1": Kind.NODE, "node2": Kind.NODE, "similarity": Kind.FLOAT}
_PATHS: Final = {
    "index": Kind.INTEGER,
    "sourceNode": Kind.NODE,
    "targetNode": Kind.NODE,
    "totalCost": Kind.FLOAT,
    "costs": Kind.LIST,
    "path": Kind.PATH,
}

TABLE: Final = (
    *(_procedure(row, {"node": Kind.NODE, **row.columns}, _node_values) for row in BY_NODE),
    _procedure(NODE_SIMILARITY, _PAIRS, _similar_pairs),
    _procedure(DIJKSTRA, _PATHS, _paths),
)
