"""Degree centrality."""

import numpy as np

from cluster_core.algorithms.graph import EdgeList, compressed
from cluster_core.algorithms.steps import Steps, array_work
from cluster_core.columns.primitives.arrays import Array

__all__ = ["degrees", "degrees_bytes"]


def degrees_bytes(graph: EdgeList) -> int:
    return 48 * graph.nodes + (12 if graph.weights is None else 80) * graph.edges


def degrees(graph: EdgeList) -> Steps[Array]:
    """Return the number, or the total weight, of the outgoing edges of each node."""
    yield array_work(graph.edges)
    if graph.weights is None:
        return np.bincount(graph.sources, minlength=graph.nodes).astype(np.float64)
    lists = yield from compressed(graph)
    totals: Array = lists.matrix() @ np.ones(graph.nodes)
    return totals
