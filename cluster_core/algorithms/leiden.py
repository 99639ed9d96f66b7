"""Leiden community detection (Traag et al., 2019), on the batched moves of ``louvain.py``.

After the moves of a level, each community is *refined* into connected parts. The parts become the
nodes of the next level and start in their community, so a later level can still move them out.
"""

from typing import Any, Final, NamedTuple

import numpy as np

from cluster_core.algorithms.components import weak_components
from cluster_core.algorithms.graph import EdgeList, firsts, random_bits, shuffled
from cluster_core.algorithms.louvain import (
    BATCH_WORK,
    batches_of,
    by_community,
    consecutive,
    contracted,
    louvain_bytes,
    move_nodes,
    symmetric,
)
from cluster_core.algorithms.steps import Steps, array_work
from cluster_core.columns.primitives.arrays import Array

__all__ = ["Hierarchy", "leiden", "leiden_bytes"]

_SWEEPS_MAX: Final = 10


class Hierarchy(NamedTuple):
    levels: list[Array]
    """The community of each node after each level that gained, named after its lowest member."""
    has_converged: bool


def leiden_bytes(graph: EdgeList, levels_max: int) -> int:
    return louvain_bytes(graph, levels_max) + 64 * graph.nodes + 32 * graph.edges


def leiden(
    graph: EdgeList,
    levels_max: int,
    tolerance: float,
    resolution: float,
    theta: float,
    seed: int,
    initial: Array | None = None,
) -> Steps[Hierarchy]:
    """Return connected communities. Direction is ignored.

    ``theta`` is the randomness of the refinement, in units of weight. Nodes start alone, or in
    their ``initial`` communities.
    """
    matrix = yield from symmetric(graph)
    total = graph.edges if graph.weights is None else float(np.sort(graph.weights).sum())
    members, levels = np.arange(graph.nodes), list[Array]()
    communities = np.arange(graph.nodes, dtype=np.int32) if initial is None else initial
    for level in range(levels_max if matrix.nnz else 0):
        degrees, level_seed = matrix.sum(axis=1) * resolution**0.5, seed + level * _SWEEPS_MAX
        moves = move_nodes(matrix, degrees, communities, _SWEEPS_MAX, tolerance, level_seed)
        communities, gain = yield from moves
        if gain or (initial is not None and not levels):
            levels.append((yield from _connected(graph, communities.take(members))))
        temperature = min(theta / (2 * total), 1.0)
        parts = yield from _refined(matrix, degrees, communities, temperature, level_seed)
        count = int(parts.max()) + 1
        if gain <= tolerance and count == len(parts):
            break
        following = np.empty(count, np.int32)
        following[parts] = consecutive(communities)
        members, communities = parts.take(members), following
        matrix = yield from contracted(matrix, parts)
    else:
        return Hierarchy(levels or [np.arange(graph.nodes)], has_converged=not matrix.nnz)
    return Hierarchy(levels or [np.arange(graph.nodes)], has_converged=True)


def _connected(graph: EdgeList, communities: Array) -> Steps[Array]:
    """Split the communities that moves have disconnected. That never lowers the modularity."""
    is_inner = communities.take(graph.sources) == communities.take(graph.targets)
    return (yield from weak_components(graph._replace(weights=None).where(is_inner)))


def _refined(
    matrix: Any, degrees: Array, communities: Array, temperature: float, seed: int
) -> Steps[Array]:
    """Return consecutively numbered parts of the communities.

    A node that is still alone, and well connected to its community, joins a neighbouring part. The
    part is drawn with a probability proportional to exp(gain / temperature).
    """
    count, bits = len(communities), random_bits(seed)
    owners = np.arange(count, dtype=np.int32).repeat(np.diff(matrix.indptr))
    inner = matrix.copy()
    inner.data[communities.take(owners) != communities.take(matrix.indices)] = 0
    inner.data[owners == matrix.indices] = 0
    inner.eliminate_zeros()
    yield array_work(matrix.nnz)
    others = np.bincount(communities, degrees).take(communities) - degrees
    movable = ((np.diff(inner.indptr) > 0) & (inner.sum(axis=1) >= degrees * others)).nonzero()[0]
    parts, totals, is_alone = np.arange(count, dtype=np.int32), degrees.copy(), np.ones(count, bool)
    for batch in batches_of(movable.take(shuffled(len(movable), seed)), inner.nnz):
        nodes = batch[is_alone.take(batch)]
        links = by_community(inner[nodes], parts, count)
        movers = nodes.repeat(np.diff(links.indptr))
        gains = links.data - degrees.take(movers) * totals.take(links.indices)
        uniform = ((bits.random_raw(len(gains)) >> np.uint64(12)) + 0.5) / 2.0**52
        order = np.lexsort([temperature * np.log(-np.log(uniform)) - gains, movers])  # Gumbel-max
        order = order[gains.take(order) >= 0]
        order = order[firsts(movers.take(order))]
        movers, chosen = movers.take(order), links.indices.take(order)
        is_alone[chosen] = False  # a node that is joined stays, so that its part is connected
        movers, chosen = movers[is_free := is_alone.take(movers)], chosen[is_free]
        parts[movers] = chosen
        np.add.at(totals, chosen, degrees.take(movers))
        yield BATCH_WORK + array_work(16 * links.nnz)
    return consecutive(parts)
