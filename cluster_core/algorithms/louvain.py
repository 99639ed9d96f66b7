"""Louvain community detection (Blondel et al., 2008), with the moves of many nodes at a time.

Each sweep shuffles the nodes with a fixed seed and moves them in batches. Neighbours in one batch
can spoil each other's gain, so a batch is a small share of the nodes, and a sweep that does not
raise the modularity is undone.
"""

from typing import Any, Final

import numpy as np

from cluster_core.algorithms.components import lowest_members
from cluster_core.algorithms.graph import EdgeList, compressed, shuffled
from cluster_core.algorithms.steps import STEP_ITEMS, Steps, array_work
from cluster_core.columns.primitives.arrays import Array

__all__ = [
    "BATCH_WORK",
    "batches_of",
    "by_community",
    "consecutive",
    "contracted",
    "louvain",
    "louvain_bytes",
    "modularity",
    "move_nodes",
    "row_maxima",
    "symmetric",
]

_BATCHES_MIN: Final = 32
BATCH_WORK: Final = 400
_GAIN_MIN: Final = 1e-12
"""A smaller gain, as a share of the node's degree, may be a rounding error."""


def louvain_bytes(graph: EdgeList, levels_max: int) -> int:
    """This includes two more copies of the result."""
    return (128 + 24 * levels_max) * graph.nodes + 112 * graph.edges


def louvain(
    graph: EdgeList,
    levels_max: int,
    sweeps_max: int,
    tolerance: float,
    initial: Array | None = None,
) -> Steps[list[Array]]:
    """Return the community of each node after each level, named after its lowest member.

    Direction is ignored. A level ends when a sweep gains at most ``tolerance`` in modularity, and
    the algorithm ends when a level does. Nodes start alone, or in their ``initial`` communities.
    """
    matrix = yield from symmetric(graph)
    members, levels = np.arange(graph.nodes), list[Array]()
    while matrix.nnz and len(levels) < levels_max:
        start = np.arange(matrix.shape[0], dtype=np.int32) if initial is None else initial
        degrees = matrix.sum(axis=1)
        communities, gain = yield from move_nodes(matrix, degrees, start, sweeps_max, tolerance)
        if not gain and initial is None:
            break
        communities = consecutive(communities)
        members = communities.take(members)
        levels.append(lowest_members(members))
        if gain <= tolerance and initial is None:
            break
        matrix, initial = (yield from contracted(matrix, communities)), None
    return levels or [members if initial is None else lowest_members(initial)]


def modularity(graph: EdgeList, communities: Array, resolution: float = 1.0) -> float:
    """Return the modularity of the undirected graph, or 0 if it has no weight."""
    weights = np.ones(graph.edges) if graph.weights is None else graph.weights
    if not (total := weights.sum()):
        return 0.0
    one, other = communities.take(graph.sources), communities.take(graph.targets)
    degrees = np.bincount(one, weights, graph.nodes) + np.bincount(other, weights, graph.nodes)
    expected = np.square(degrees / (2 * total)).sum()
    return float(weights[one == other].sum() / total - resolution * expected)


def consecutive(communities: Array) -> Array:
    """Number the communities from 0, without gaps."""
    numbers = (np.bincount(communities) > 0).cumsum() - 1
    return numbers.take(communities).astype(np.int32)


def contracted(matrix: Any, communities: Array) -> Steps[Any]:
    """Merge each of the consecutive ``communities`` into one node. This overwrites ``matrix``."""
    count = int(communities.max()) + 1
    for _ in range(2):  # the columns, and then the rows
        work, matrix = array_work(matrix.nnz), by_community(matrix, communities, count).T.tocsr()
        yield work
    return matrix


def batches_of(nodes: Array, edges: int) -> list[Array]:
    """Split ``nodes`` into sorted batches, each of which moves at once."""
    count = min(len(nodes), max(_BATCHES_MIN, edges // STEP_ITEMS))
    return [np.sort(batch) for batch in np.array_split(nodes, count)] if count else []


def symmetric(graph: EdgeList) -> Steps[Any]:
    """Return the undirected weights, scaled so that they add up to 1."""
    matrix = (yield from compressed(graph)).matrix()
    matrix.sum_duplicates()
    yield array_work(graph.edges)
    matrix = matrix + matrix.T  # drops weights of 0
    matrix.data /= matrix.data.sum()
    return matrix


def by_community(rows: Any, communities: Array, count: int) -> Any:
    """Add up the columns of each community. This overwrites ``rows``."""
    parts = rows.data, communities.take(rows.indices), rows.indptr
    summed = type(rows)(parts, shape=(rows.shape[0], count))
    summed.sum_duplicates()
    return summed


def _modularity(matrix: Any, degrees: Array, communities: Array) -> float:
    is_inner = communities.repeat(np.diff(matrix.indptr)) == communities.take(matrix.indices)
    return float(matrix.data[is_inner].sum() - np.square(np.bincount(communities, degrees)).sum())


def move_nodes(
    matrix: Any,
    degrees: Array,
    communities: Array,
    sweeps_max: int,
    tolerance: float,
    seed: int = 0,
) -> Steps[tuple[Array, float]]:
    """Return the communities after the moves of one level, and the modularity that they gain.

    ``degrees`` are scaled by the square root of the resolution.
    """
    count, loops = matrix.shape[0], matrix.diagonal()
    first = best = _modularity(matrix, degrees, communities)
    connected = (np.diff(matrix.indptr) > 0).nonzero()[0]
    for sweep in range(sweeps_max):
        moved, totals = communities.copy(), np.bincount(communities, degrees, count)
        for nodes in batches_of(connected.take(shuffled(len(connected), seed + sweep)), matrix.nnz):
            links = by_community(matrix[nodes], moved, count)
            own, degree = moved.take(nodes), degrees.take(nodes)
            moved[nodes] = chosen = _best_communities(links, own, degree, loops.take(nodes), totals)
            np.subtract.at(totals, own, degree)
            np.add.at(totals, chosen, degree)
            yield BATCH_WORK + array_work(8 * links.nnz)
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
    highest, best = row_maxima(links, gains)
    return np.where(highest > staying + _GAIN_MIN * degrees, best, own)


def row_maxima(rows: Any, values: Array) -> tuple[Array, Array]:
    """Return the highest of ``values`` in each row, and its first column. No row may be empty."""
    highest = np.maximum.reduceat(values, rows.indptr[:-1])
    places = (values == highest.repeat(np.diff(rows.indptr))).nonzero()[0]
    return highest, rows.indices.take(places.take(places.searchsorted(rows.indptr[:-1])))
