"""Label propagation (Raghavan et al., 2007), in the shuffled batches of ``louvain.py``.

If all nodes changed at once, two neighbours could swap their labels for ever.
"""

from typing import NamedTuple

import numpy as np

from cluster_core.algorithms.graph import EdgeList, compressed, shuffled
from cluster_core.algorithms.louvain import BATCH_WORK, batches_of, by_community, row_maxima
from cluster_core.algorithms.steps import Steps, array_work
from cluster_core.columns.primitives.arrays import Array

__all__ = ["Labelling", "label_propagation", "label_propagation_bytes"]


class Labelling(NamedTuple):
    labels: Array
    iterations: int
    has_converged: bool


def label_propagation_bytes(graph: EdgeList) -> int:
    return 160 * graph.nodes + 80 * graph.edges


def label_propagation(
    graph: EdgeList, initial: Array, iterations_max: int, node_weights: Array | None = None
) -> Steps[Labelling]:
    """Give each node the label with the most weight among its targets, and of equals the lowest.

    The ``initial`` labels are below the number of nodes. A vote weighs as much as its edge times
    its target.
    """
    matrix, labels = (yield from compressed(graph)).matrix(), initial.astype(np.int32)
    if node_weights is not None:
        matrix.data *= node_weights.take(matrix.indices)
    voters = np.diff(matrix.indptr).nonzero()[0]
    for iteration in range(1, iterations_max + 1):
        before = labels.copy()
        for nodes in batches_of(voters.take(shuffled(len(voters), iteration)), matrix.nnz):
            votes = by_community(matrix[nodes], labels, graph.nodes)
            labels[nodes] = row_maxima(votes, votes.data)[1]
            yield BATCH_WORK + array_work(8 * votes.nnz)
        if np.array_equal(labels, before):
            return Labelling(labels, iteration, has_converged=True)
    return Labelling(labels, iterations_max, has_converged=False)
