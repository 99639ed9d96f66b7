"""Betweenness centrality (Brandes, 2001), on frontier arrays and for several sources at a time.

Each source of a batch searches its own copy of the graph: node ``n`` of copy ``c`` is the *state*
``c * nodes + n``. A search yields the edges of all shortest paths in topological order. One pass
over them counts the paths, and a pass in reverse adds up the dependencies.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

import numpy as np

from cluster_core.algorithms.graph import Csr, EdgeList, compressed
from cluster_core.algorithms.steps import STEP_ITEMS, Steps, array_work
from cluster_core.algorithms.traversal import expand
from cluster_core.columns.primitives.arrays import EMPTY, Array, distinct

__all__ = ["TooManyPaths", "betweenness", "betweenness_bytes"]

_PATHS_MAX: Final = 1e290
_BATCH_ITEMS: Final = 4 * STEP_ITEMS
_LAYER_BYTES: Final = 300


class TooManyPaths(Exception):
    """The number of shortest paths between two nodes does not fit a float."""


class _Hops(NamedTuple):
    """Edges between states."""

    tails: Array
    heads: Array


def _batch_size(graph: EdgeList) -> int:
    return max(1, min(graph.nodes, _BATCH_ITEMS // max(graph.nodes + graph.edges, 1)))


def betweenness_bytes(graph: EdgeList) -> int:
    size = _batch_size(graph)
    search = size * (48 * graph.nodes + 24 * graph.edges) + 64 * min(size * graph.edges, STEP_ITEMS)
    lists = (8 if graph.weights is None else 48) * graph.edges
    return (32 + _LAYER_BYTES) * graph.nodes + lists + search


def betweenness(graph: EdgeList, sources: Array, *, simple: bool = True) -> Steps[Array]:
    """Return, for each node, its shares of the shortest paths from ``sources`` to other nodes.

    With ``simple``, parallel edges make one path, and otherwise one each. Raises TooManyPaths.
    """
    lists = yield from compressed(graph, simple=simple)
    search = _breadth_first
    if lists.weights is not None:  # rounding must not absorb a weight, or paths could form cycles
        weights = np.maximum(lists.weights, lists.weights.sum() * 2.0**-52)
        lists, search = lists._replace(weights=weights, origins=None), _weighted
    scores, size = np.zeros(graph.nodes), _batch_size(graph)
    for begin in range(0, len(sources), size):
        some = sources[begin : begin + size]
        starts, states = some + graph.nodes * np.arange(len(some)), len(some) * graph.nodes
        layers = yield from search(lists, starts, states)
        dependencies = yield from _dependencies(layers, starts, states)
        scores += dependencies.reshape(len(some), graph.nodes).sum(axis=0)
        yield array_work(states)
    return scores


def _breadth_first(lists: Csr, frontier: Array, states: int) -> Steps[list[_Hops]]:
    layers, is_new = list[_Hops](), np.ones(states, np.bool_)
    while len(frontier):
        is_new[frontier], reached = False, [EMPTY]
        for tails, heads, _ in expand(lists, frontier):
            onward = is_new.take(heads).nonzero()[0]
            layers.append(_Hops(tails.take(onward), heads.take(onward)))
            reached.append(distinct(layers[-1].heads))
            yield array_work(3 * len(heads))
        frontier = distinct(np.concatenate(reached))
    return layers


def _distances(lists: Csr, weights: Array, frontier: Array, states: int) -> Steps[Array]:
    """Bellman-Ford, which relaxes only the edges of the states that have just improved."""
    distances = np.full(states, np.inf)
    distances[frontier] = 0
    while len(frontier):
        improved = [EMPTY]
        for tails, heads, places in expand(lists, frontier):
            offered = distances.take(tails) + weights.take(places)
            better = (offered < distances.take(heads)).nonzero()[0]
            np.minimum.at(distances, heads.take(better), offered.take(better))
            improved.append(distinct(heads.take(better)))
            yield array_work(3 * len(heads))
        frontier = distinct(np.concatenate(improved))
    return distances


def _weighted(lists: Csr, frontier: Array, states: int) -> Steps[list[_Hops]]:
    """Find the distances, and then sort the edges that attain them (Kahn's algorithm)."""
    weights = lists.weights
    assert weights is not None
    distances = yield from _distances(lists, weights, frontier, states)

    def shortest(origins: Array) -> Iterator[tuple[_Hops, int]]:
        for tails, heads, places in expand(lists, origins):
            is_tight = distances.take(tails) + weights.take(places) == distances.take(heads)
            yield _Hops(tails[is_tight], heads[is_tight]), array_work(3 * len(heads))

    layers, waiting = list[_Hops](), np.zeros(states, np.int64)
    for hops, work in shortest(np.isfinite(distances).nonzero()[0]):
        np.add.at(waiting, hops.heads, 1)
        yield work
    while len(frontier):
        ready = [EMPTY]
        for hops, work in shortest(frontier):
            layers.append(hops)
            np.subtract.at(waiting, hops.heads, 1)
            ready.append(distinct(hops.heads[waiting.take(hops.heads) == 0]))
            yield work
        frontier = np.concatenate(ready)
    return layers


def _dependencies(layers: list[_Hops], starts: Array, states: int) -> Steps[Array]:
    paths, dependencies = np.zeros(states), np.zeros(states)
    paths[starts] = 1
    for tails, heads in layers:
        if (arriving := paths.take(tails)).max(initial=0) > _PATHS_MAX:
            raise TooManyPaths
        np.add.at(paths, heads, arriving)
        yield array_work(len(heads))
    while layers:
        tails, heads = layers.pop()
        shares = paths.take(tails) / paths.take(heads) * (1 + dependencies.take(heads))
        np.add.at(dependencies, tails, shares)
        yield array_work(2 * len(heads))
    dependencies[starts] = 0
    return dependencies
