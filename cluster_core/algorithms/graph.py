"""Graph representations: an edge list in any order, and sorted adjacency lists (CSR)."""

from typing import Any, Final, NamedTuple

import numpy as np

from cluster_core.algorithms.steps import Steps, array_work
from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.tables.adjacency import pair_keys

__all__ = [
    "WEIGHT_MAX",
    "Csr",
    "EdgeList",
    "Incoming",
    "compressed",
    "firsts",
    "incoming",
    "random_bits",
    "shuffled",
]

WEIGHT_MAX: Final = 1e150
"""No sum of such weights overflows."""


class EdgeList(NamedTuple):
    """A directed multigraph on the nodes 0 to ``nodes`` - 1. The ends are int32."""

    nodes: int
    sources: Array
    targets: Array
    weights: Array | None = None
    """From 0 to :data:`WEIGHT_MAX`. None stands for 1 everywhere."""

    @property
    def edges(self) -> int:
        return len(self.sources)

    def reversed(self) -> EdgeList:
        return self._replace(sources=self.targets, targets=self.sources)

    def undirected(self) -> EdgeList:
        """Return all edges, and then all in reverse."""
        ends = self.sources, self.targets
        weights = None if self.weights is None else np.concatenate([self.weights, self.weights])
        return EdgeList(self.nodes, np.concatenate(ends), np.concatenate(ends[::-1]), weights)

    def where(self, mask: Array) -> EdgeList:
        weights = None if self.weights is None else self.weights[mask]
        return EdgeList(self.nodes, self.sources[mask], self.targets[mask], weights)


class Csr(NamedTuple):
    """Adjacency lists. The edges of node ``n`` are at ``offsets[n]`` up to ``offsets[n + 1]``."""

    offsets: Array
    targets: Array
    weights: Array | None
    origins: Array | None
    """The index of each edge in the edge list, if weights or ``ids`` were given."""

    @property
    def nodes(self) -> int:
        return len(self.offsets) - 1

    def matrix(self, dtype: type = np.float64) -> Any:
        """Return a scipy matrix that shares these arrays."""
        from scipy.sparse import csr_array

        data = np.ones(len(self.targets), dtype) if self.weights is None else self.weights
        return csr_array((data, self.targets, self.offsets), shape=(self.nodes, self.nodes))


def compressed(graph: EdgeList, *, simple: bool = False, ids: Array | None = None) -> Steps[Csr]:
    """Sort the edges by source, target, weight and id.

    With ``simple``, only the first of parallel edges is kept. ``ids`` are those of the edges before
    :meth:`EdgeList.undirected`.
    """
    keys, origins = pair_keys(graph.sources, graph.targets), None
    if graph.weights is None and ids is None:
        keys.sort()
    else:
        origins = keys.argsort()
        keys = keys.take(origins)
        yield array_work(len(keys))
        _order_parallel_edges(keys, origins, graph.weights, ids)
    yield array_work(len(keys))
    if simple:
        is_first = firsts(keys)
        keys, origins = keys[is_first], None if origins is None else origins[is_first]
    targets = keys.astype(np.int32)
    keys >>= 32
    offsets = np.zeros(graph.nodes + 1, np.int32 if len(keys) < 1 << 31 else np.int64)
    offsets[1:] = np.bincount(keys, minlength=graph.nodes).cumsum()
    weights = None if graph.weights is None or origins is None else graph.weights.take(origins)
    return Csr(offsets, targets, weights, origins)


class Incoming(NamedTuple):
    """The transposed graph, with its nodes renumbered by descending in-degree.

    Neighbouring lists then have equal lengths, and hubs share cache lines. On a social graph that
    makes a pass over the lists about 1.7 times as fast.
    """

    lists: Csr
    ranks: Array
    """The new number of each node."""


def incoming(graph: EdgeList, *, simple: bool = False) -> Steps[Incoming]:
    order = (-np.bincount(graph.targets, minlength=graph.nodes)).argsort(kind="stable")
    ranks = np.empty(graph.nodes, np.int32)
    ranks[order] = np.arange(graph.nodes, dtype=np.int32)
    yield array_work(graph.edges)
    graph = graph._replace(sources=ranks.take(graph.targets), targets=ranks.take(graph.sources))
    yield array_work(graph.edges)
    lists = yield from compressed(graph, simple=simple)
    return Incoming(lists._replace(origins=None), ranks.astype(np.int64))


def _order_parallel_edges(
    keys: Array, origins: Array, weights: Array | None, ids: Array | None
) -> None:
    is_parallel = ~firsts(keys)
    is_parallel[:-1] |= is_parallel[1:]
    tied = origins[is_parallel]
    criteria = [it.take(tied, mode="wrap") for it in (ids, weights) if it is not None]
    origins[is_parallel] = tied.take(np.lexsort([*criteria, keys[is_parallel]]))


def firsts(values: Array) -> Array:
    """Return a mask of the first item in each run of equal ``values``."""
    mask = np.ones(len(values), np.bool_)
    np.not_equal(values[1:], values[:-1], out=mask[1:])
    return mask


def random_bits(seed: int) -> np.random.PCG64:
    """Return a generator. Unlike numpy's distributions, its raw bits never change by release."""
    return np.random.PCG64(seed % (1 << 64))


def shuffled(count: int, seed: int) -> Array:
    """Return a permutation."""
    order: Array = random_bits(seed).random_raw(count).argsort()
    return order
