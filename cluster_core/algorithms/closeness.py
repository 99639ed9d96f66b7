"""Closeness centrality, by a breadth-first search from every node."""

import numpy as np

from cluster_core.algorithms.graph import EdgeList, compressed
from cluster_core.algorithms.steps import Steps
from cluster_core.algorithms.traversal import Level, levels, levels_bytes
from cluster_core.columns.primitives.arrays import Array

__all__ = ["closeness", "closeness_bytes"]


def closeness_bytes(graph: EdgeList) -> int:
    return 48 * graph.nodes + levels_bytes(graph)


def closeness(graph: EdgeList, *, is_scaled: bool = False) -> Steps[Array]:
    """Return the inverse of the mean number of hops to each node, from the others that reach it.

    ``is_scaled`` multiplies that by their share of all other nodes (Wasserman and Faust).
    """
    lists = yield from compressed(graph._replace(weights=None), simple=True)
    reaching, hops = np.zeros((2, graph.nodes))
    for step in levels(lists):
        if not isinstance(step, Level):
            yield step
            continue
        counts = np.bitwise_count(step.arrivals).astype(np.float64)
        reaching[step.nodes] += counts
        hops[step.nodes] += step.depth * counts
    scores: Array = reaching / np.maximum(hops, 1)
    return scores * reaching / max(graph.nodes - 1, 1) if is_scaled else scores
