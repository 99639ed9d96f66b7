"""Louvain community detection (Blondel et al., 2008), with the moves of many nodes at a time.

Each sweep shuffles the nodes with a fixed seed and moves them in batches. Neighbours in one batch
can spoil each other's gain, so a batch is a small share of the nodes, and a sweep that does not
raise the modularity is undone.
"""

from __future__ import annotations

from typing import Any, Final

import numpy as np

from cluster_core.algorithms.components import lowest_members
from cluster_core.algorithms.graph import EdgeList, compressed, firsts, shuffled
from cluster_core.algorithms.steps import STEP_ITEMS, Steps, array_work
from cluster_core.columns.arrays import Array

__all__ = ["louvain", "louvain_bytes"]

_BATCHES_MIN: Final = 32
_BATCH_WORK: Final = 400
_GAIN_MIN: Final = 1e-12
"""A smaller gain, as a share of the node's degree, may be a rounding error."""


def louvain_bytes(graph: EdgeList, levels_max: int) -> int:
    """This includes two more copies of the result."""
    return (128 + 24 * levels_max) * graph.nodes + 112 * graph.edges


def louvain(
    graph: EdgeList, levels_max: int, sweeps_max: int, tolerance: float
) -> Steps[list[Array]]:
    """Return the community of each node after each level, named after its lowest member.

    Direction is ignored. A level ends when a sweep gains at most ``tolerance`` in modularity, and
    the algorithm ends when a level does.
    """
    matrix = yield from _symmetric(graph)
    members, levels = np.arange(graph.nodes), list[Array]()
    while matrix.nnz and len(levels) < levels_max:
        communities, gain = yield from _move_nodes(matrix, sweeps_max, tolerance)
        if not gain:
            break
        numbers = (np.bincount(communities) > 0).cumsum() - 1
        communities = numbers.take(communities).astype(np.int32)
        members = communities.take(members)
        levels.append(lowest_members(members))
        if gain <= tolerance:
            break
        for _ in range(2):  # the columns, and then the rows
            matrix = _by_community(matrix, communities, int(numbers[-1]) + 1).T.tocsr()
            yield array_work(graph.edges)
    return levels or [members]


def _symmetric(graph: EdgeList) -> Steps[Any]:
    """Return the undirected weights, scaled so that they add up to 1."""
    matrix = (yield from compressed(graph)).matrix()
    matrix.sum_duplicates()
    yield array_work(graph.edges)
    matrix = matrix + matrix.T  # drops weights of 0
    matrix.data /= matrix.data.sum()
    return matrix


def _by_community(rows: Any, communities: Array, count: int) -> Any:
    """Add up the columns of each community. This overwrites ``rows``."""
    parts = rows.data, communities.take(rows.indices), rows.indptr
    summed = type(rows)(parts, shape=(rows.shape[0], count))
    summed.sum_duplicates()
    return summed


def _modularity(matrix: Any, degrees: Array, communities: Array) -> float:
    is_inner = communities.repeat(np.diff(matrix.indptr)) == communities.take(matrix.indices)
    return float(matrix.data[is_inner].sum() - np.square(np.bincount(communities, degrees)).sum())


def _move_nodes(matrix: Any, sweeps_max: int, tolerance: float) -> Steps[tuple[Array, float]]:
    """Return the communities of one level, and the modularity that they gain."""
    count, degrees, loops = matrix.shape[0], matrix.sum(axis=1), matrix.diagonal()
    communities = np.arange(count, dtype=np.int32)
    first = best = _modularity(matrix, degrees, communities)
    connected = (np.diff(matrix.indptr) > 0).nonzero()[0]
    batches = min(len(connected), max(_BATCHES_MIN, matrix.nnz // STEP_ITEMS))
    for sweep in range(sweeps_max):
        moved, totals = communities.copy(), np.bincount(communities, degrees, count)
        for batch in np.array_split(connected.take(shuffled(len(connected), sweep)), batches):
            nodes = np.sort(batch)
            links = _by_community(matrix[nodes], moved, count)
            own, degree = moved.take(nodes), degrees.take(nodes)
            moved[nodes] = chosen = _best_communities(links, own, degree, loops.take(nodes), totals)
            np.subtract.at(totals, own, degree)
            np.add.at(totals, chosen, degree)
            yield _BATCH_WORK + array_work(8 * links.nnz)
        gain = _modularity(matrix, degrees, moved) - best
        if gain > 0:
            communities, best = moved, best + gain
        if gain <= tolerance:
            break
    return communities, best - first


def _best_communities(links: Any, own: Array, degrees: Array, loops: Array, totals: Array) -> Array:
    """Choose a community for each row of ``links``: a node's weights toward the communities."""
    owners = np.arange(len(own)).repeat(np.diff(links.indptr))
    gains = links.data - degrees.take(owners) * totals.take(links.indices)
    staying = -loops - degrees * (totals.take(own) - degrees)
    at_home = (links.indices == own.take(owners)).nonzero()[0]
    staying[owners.take(at_home)] += links.data.take(at_home)
    gains[at_home] = -np.inf
    highest = np.maximum.reduceat(gains, links.indptr[:-1])
    places = (gains == highest.take(owners)).nonzero()[0]
    places = places[firsts(owners.take(places))]
    return np.where(highest > staying + _GAIN_MIN * degrees, links.indices.take(places), own)
