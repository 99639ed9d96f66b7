"""The ``algo.*`` procedures. Each checks its options, loads a subgraph, and streams the results."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import closing
from functools import partial
from typing import Final, NamedTuple, TypeAlias

import numpy as np

from cluster_core.algorithms.betweenness import TooManyPaths, betweenness, betweenness_bytes
from cluster_core.algorithms.components import (
    strong_components,
    strong_components_bytes,
    strong_components_layout,
    weak_components,
    weak_components_bytes,
)
from cluster_core.algorithms.dijkstra import PathTree, dijkstra, dijkstra_bytes, dijkstra_layout
from cluster_core.algorithms.graph import EdgeList, shuffled
from cluster_core.algorithms.louvain import louvain, louvain_bytes
from cluster_core.algorithms.pagerank import pagerank, pagerank_bytes, pagerank_layout
from cluster_core.algorithms.steps import Steps, array_work, run_steps
from cluster_core.algorithms.triangles import triangle_counts, triangle_counts_bytes
from cluster_core.columns.arrays import Array, compute, gather
from cluster_core.columns.data_file import CacheFailed
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES
from cluster_core.cypher.procedures.algo.from_cache import cached_subgraph
from cluster_core.cypher.procedures.algo.from_store import stored_subgraph
from cluster_core.cypher.procedures.algo.options import WEIGHTS, Options, Selection
from cluster_core.cypher.procedures.algo.subgraph import Subgraph
from cluster_core.cypher.procedures.arguments import option
from cluster_core.cypher.procedures.signatures import (
    Invocation,
    NodeColumns,
    Pages,
    Procedure,
    built_in,
    graph_scan_cost,
)
from cluster_core.cypher.values import Datum, Kind, Path

__all__ = ["TABLE"]

_PAGE: Final = 1_000
_EDGE_BYTES: Final = 16
_HOP_WORK: Final = 15
_NODE_OR_ID: Final = Kind.NODE | Kind.INTEGER | Kind.STRING

_Algorithm: TypeAlias = Callable[[Invocation, Datum], Awaitable["_Result"]]


class _Result(NamedTuple):
    """A value for each node in each of ``columns``. A two-dimensional column holds lists."""

    subgraph: Subgraph
    columns: Sequence[Array | None]
    """None is a column of nulls."""
    shown: Array | None = None
    """A mask of the nodes that get a row."""


async def _pages(algorithm: _Algorithm, call: Invocation, config: Datum) -> Pages:
    subgraph, columns, shown = await algorithm(call, config)
    view = call.view if all(it is None or it.ndim == 1 for it in columns) else None
    size = _PAGE if view is None else view.batch_rows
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


async def _load(call: Invocation, selection: Selection) -> Subgraph:
    """Read from the column cache if it can serve the transaction, and otherwise from the store."""
    if (view := call.view) is not None:
        try:
            return await cached_subgraph(call, selection, view)
        except CacheFailed as error:
            view.tolerate(error)
        subgraph = await stored_subgraph(call, selection)
        subgraph.numbers = view.generation.numbers_of(subgraph.ids(subgraph.node_words))
        return subgraph
    store = call.store  # the plan reads the store, as it does from the first write on
    stats = await store.graph_stats((), ())
    cost = graph_scan_cost(stats.nodes[None].count, stats.edges[None].count)
    view = await store.columns(cost, (), call.spend) if store.wants_columns(cost) else None
    if view is not None:
        with closing(view):
            try:
                return await cached_subgraph(call, selection, view)
            except CacheFailed:
                view.generation.file.budget.count_fallback()
    return await stored_subgraph(call, selection)


async def _run(call: Invocation, size_bytes: int, steps: Steps[Datum]) -> Datum:
    """Run an algorithm, whose memory is counted before its first step and until the call ends."""
    call.keep(size_bytes)
    return await run_steps(steps)


async def _oriented(call: Invocation, subgraph: Subgraph, orientation: str) -> EdgeList:
    graph = subgraph.graph
    if orientation != "UNDIRECTED":
        return graph.reversed() if orientation == "REVERSE" else graph

    def undirected() -> Steps[EdgeList]:
        yield array_work(graph.edges)
        return graph.undirected()

    size_bytes = (1 if graph.weights is None else 2) * _EDGE_BYTES * graph.edges
    both: EdgeList = await _run(call, size_bytes, subgraph.layout(orientation, undirected()))
    return both


def _renumbered(groups: Array, is_consecutive: bool) -> Array:
    """Number groups, which are named after their lowest members, from 0 if that is wanted."""
    if not is_consecutive:
        return groups
    return gather((groups == np.arange(len(groups))).cumsum() - 1, groups)


async def _large_enough(groups: Array, size_min: int) -> Array | None:
    if size_min == 1:
        return None
    return await compute(len(groups), lambda: np.bincount(groups).take(groups) >= size_min)


# Centrality.


async def _page_rank(call: Invocation, config: Datum) -> _Result:
    own = "dampingFactor", "maxIterations", "tolerance", "sourceNodes"
    options = Options(config, *WEIGHTS, "orientation", *own)
    damping, orientation = options.number("dampingFactor", 0.85, 1), options.orientation()
    limits = options.count("maxIterations", 20), options.number("tolerance", 1e-7)
    given = option(config, "sourceNodes", Kind.LIST | _NODE_OR_ID, [])
    subgraph = await _load(call, options.selection())
    sources = None if given == [] else await subgraph.indexes_of(call, given, "sourceNodes")
    graph = await _oriented(call, subgraph, orientation)

    def scores() -> Steps[Array]:
        layout = yield from subgraph.layout((pagerank, orientation), pagerank_layout(graph))
        return (yield from pagerank(layout, damping, *limits, sources))

    return _Result(subgraph, [await _run(call, pagerank_bytes(graph), scores())])


async def _betweenness(call: Invocation, config: Datum) -> _Result:
    options = Options(config, *WEIGHTS, "orientation", "samplingSize", "samplingSeed")
    size, orientation = options.count("samplingSize", None), options.orientation()
    seed = option(config, "samplingSeed", Kind.INTEGER, 0)
    subgraph = await _load(call, options.selection())
    graph = await _oriented(call, subgraph, orientation)

    def scores() -> Steps[Array]:
        if graph.weights is not None and not graph.weights.all():
            raise argument_error("algo.betweenness() needs weights above 0")
        found = yield from betweenness(graph, np.sort(shuffled(graph.nodes, seed)[:size]))
        return found / 2 if orientation == "UNDIRECTED" else found

    try:
        return _Result(subgraph, [await _run(call, betweenness_bytes(graph), scores())])
    except TooManyPaths:
        raise argument_error("two nodes have too many shortest paths to count them") from None


# Communities.


async def _wcc(call: Invocation, config: Datum) -> _Result:
    options = Options(config, *WEIGHTS, "threshold", "consecutiveIds", "minComponentSize")
    threshold, size_min = options.number("threshold", None), options.count("minComponentSize", 1)
    is_consecutive = options.flag("consecutiveIds")
    subgraph = await _load(call, options.selection())
    whole = subgraph.graph

    def components() -> Steps[Array]:
        graph = whole if threshold is None else whole.where(whole.weights > threshold)
        return _renumbered((yield from weak_components(graph)), is_consecutive)

    filtered_bytes = 0 if threshold is None else (1 + _EDGE_BYTES) * whole.edges
    groups = await _run(call, weak_components_bytes(whole) + filtered_bytes, components())
    return _Result(subgraph, [groups], await _large_enough(groups, size_min))


async def _scc(call: Invocation, config: Datum) -> _Result:
    options = Options(config, "consecutiveIds", "minComponentSize")
    is_consecutive, size_min = options.flag("consecutiveIds"), options.count("minComponentSize", 1)
    subgraph = await _load(call, options.selection())

    def components() -> Steps[Array]:
        build = strong_components_layout(subgraph.graph)
        layout = yield from subgraph.layout(strong_components, build)
        return _renumbered((yield from strong_components(layout)), is_consecutive)

    groups = await _run(call, strong_components_bytes(subgraph.graph), components())
    return _Result(subgraph, [groups], await _large_enough(groups, size_min))


async def _louvain(call: Invocation, config: Datum) -> _Result:
    own = "maxLevels", "maxIterations", "tolerance", "includeIntermediateCommunities"
    options = Options(config, *WEIGHTS, *own, "consecutiveIds", "minCommunitySize")
    levels_max, size_min = options.count("maxLevels", 10), options.count("minCommunitySize", 1)
    limits = options.count("maxIterations", 10), options.number("tolerance", 1e-4)
    is_consecutive = options.flag("consecutiveIds")
    with_levels = options.flag("includeIntermediateCommunities")
    subgraph = await _load(call, options.selection())

    def communities() -> Steps[list[Array | None]]:
        levels = yield from louvain(subgraph.graph, levels_max, *limits)
        levels = [_renumbered(it, is_consecutive) for it in levels]
        return [levels[-1], np.stack(levels, axis=1) if with_levels else None]

    columns = await _run(call, louvain_bytes(subgraph.graph, levels_max), communities())
    return _Result(subgraph, columns, await _large_enough(columns[0], size_min))


async def _triangle_count(call: Invocation, config: Datum) -> _Result:
    options = Options(config, "maxDegree")
    degree_max = options.count("maxDegree", None)
    subgraph = await _load(call, options.selection())
    steps = triangle_counts(subgraph.graph, degree_max)
    return _Result(subgraph, [await _run(call, triangle_counts_bytes(subgraph.graph), steps)])


# Paths.


async def _dijkstra(call: Invocation, config: Datum) -> Pages:
    options = Options(config, *WEIGHTS, "orientation", "sourceNode", "targetNode", "targetNodes")
    orientation, selection = options.orientation(), options.selection()
    if (start := option(config, "sourceNode", _NODE_OR_ID, None)) is None:
        raise argument_error("algo.dijkstra() needs the option `sourceNode`")
    named = [it for it in ("targetNode", "targetNodes") if it in options.given]
    if len(named) > 1:
        raise argument_error("algo.dijkstra() takes `targetNode` or `targetNodes`, not both")
    subgraph = await _load(call, selection._replace(with_relationships=True))
    source = int((await subgraph.indexes_of(call, start, "sourceNode"))[0])
    targets = await subgraph.indexes_of(call, config[named[0]], named[0]) if named else None
    graph = await _oriented(call, subgraph, orientation)

    def paths() -> Steps[PathTree]:
        build = dijkstra_layout(graph, subgraph.relationship_words)
        layout = yield from subgraph.layout((dijkstra, orientation), build)
        return (yield from dijkstra(layout, source, targets))

    tree: PathTree = await _run(call, dijkstra_bytes(graph), paths())
    (first,) = subgraph.nodes(call, [source])
    has_paths = not call.yielded.isdisjoint(("costs", "path"))
    page: list[tuple[Datum, ...]] = []
    held = 0
    for index, target in enumerate(map(int, tree.reached)):
        costs, path = await _path_to(call, subgraph, tree, target) if has_paths else ([], None)
        (last,) = subgraph.nodes(call, [target])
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


def _by_node(name: str, algorithm: _Algorithm, gives: Mapping[str, Kind], text: str) -> Procedure:
    body, outputs = partial(_pages, algorithm), {"node": Kind.NODE, **gives}
    return built_in(name, {"config": Kind.MAP}, outputs, body, text, {}, scans_graph=True)


_SCORE: Final = {"score": Kind.FLOAT}
_COMPONENT: Final = {"componentId": Kind.INTEGER}
_COMMUNITY: Final = {"communityId": Kind.INTEGER, "intermediateCommunityIds": Kind.LIST}
_TRIANGLES: Final = {"triangleCount": Kind.INTEGER}
_PATHS: Final = {
    "index": Kind.INTEGER,
    "sourceNode": Kind.NODE,
    "targetNode": Kind.NODE,
    "totalCost": Kind.FLOAT,
    "costs": Kind.LIST,
    "path": Kind.PATH,
}

TABLE: Final = (
    _by_node("algo.pageRank", _page_rank, _SCORE, "The PageRank of each node."),
    _by_node("algo.betweenness", _betweenness, _SCORE, "The betweenness centrality of each node."),
    _by_node("algo.wcc", _wcc, _COMPONENT, "The weakly connected component of each node."),
    _by_node("algo.scc", _scc, _COMPONENT, "The strongly connected component of each node."),
    _by_node("algo.louvain", _louvain, _COMMUNITY, "The Louvain community of each node."),
    _by_node("algo.triangleCount", _triangle_count, _TRIANGLES, "The triangles at each node."),
    built_in(
        "algo.dijkstra",
        {"config": Kind.MAP},
        _PATHS,
        _dijkstra,
        "The cheapest paths from one node.",
        scans_graph=True,
    ),
)
