"""Triangle counting by masked sparse matrix products, triangle listing, and clustering."""

from collections.abc import Iterator
from itertools import repeat
from typing import Any, Final

import numpy as np

from cluster_core.algorithms.graph import Csr, EdgeList, compressed
from cluster_core.algorithms.steps import STEP_ITEMS, Steps, array_work
from cluster_core.columns.primitives.arrays import Array, cuts, spread
from cluster_core.columns.tables.adjacency import pair_keys

__all__ = ["clustering_coefficients", "triangle_counts", "triangle_counts_bytes", "triangle_pages"]

_PAGE_PATHS: Final = 2_000


def triangle_counts_bytes(graph: EdgeList) -> int:
    return 160 * graph.nodes + 64 * graph.edges + 48 * min(graph.edges**2, STEP_ITEMS)


def triangle_counts(graph: EdgeList, degree_max: int | None = None) -> Steps[Array]:
    """Count the triangles at each node, ignoring direction, self-loops and parallel edges.

    A node with more than ``degree_max`` neighbours is left out, and gets -1. Each edge is directed
    toward its end of higher degree, so that no node has more than √(2 · edges) outgoing ones.
    """
    lists, is_excluded = yield from _upward(graph, degree_max)
    upward = lists.matrix(np.int32)
    counts = np.zeros(graph.nodes, np.int64)
    for rows, closed in _closed_paths(upward, upward):  # the lowest and the highest corner
        counts[rows] += closed.sum(axis=1)
        np.add.at(counts, closed.indices, closed.data.astype(np.int64))
        yield array_work(4 * STEP_ITEMS)
    for rows, closed in _closed_paths(upward.T.tocsr(), upward):  # the middle corner
        counts[rows] += closed.sum(axis=1)
        yield array_work(4 * STEP_ITEMS)
    counts[is_excluded] = -1
    return counts


def clustering_coefficients(graph: EdgeList, counts: Array | None = None) -> Steps[Array]:
    """Return the share of the pairs of each node's neighbours that are neighbours themselves.

    ``counts`` are the triangles, if they are known. A node that they leave out gets NaN.
    """
    if counts is None:
        counts = yield from triangle_counts(graph)
    degrees = _degrees((yield from _simple(graph)))
    pairs = np.maximum(degrees * (degrees - 1), 1)
    coefficients: Array = np.where(counts < 0, np.nan, 2 * counts / pairs)
    return coefficients


def triangle_pages(graph: EdgeList, degree_max: int | None = None) -> Steps[Iterator[Array]]:
    """Return lazy pages with the sorted corners of each triangle. A page may be empty."""
    lists, _ = yield from _upward(graph, degree_max)
    degrees = np.diff(lists.offsets)
    sources = np.arange(graph.nodes, dtype=np.int32).repeat(degrees)
    keys, onward = pair_keys(sources, lists.targets), degrees.take(lists.targets)

    def page(edges: slice) -> Array:
        owners, places = spread(lists.offsets.take(lists.targets[edges]), onward[edges])
        lowest, highest = sources[edges].take(owners), lists.targets.take(places)
        closing = pair_keys(lowest, highest)
        is_closed = keys.take(keys.searchsorted(closing), mode="clip") == closing
        corners = np.column_stack([lowest, lists.targets[edges].take(owners), highest])
        return np.sort(corners[is_closed])

    return map(page, cuts(onward, repeat(_PAGE_PATHS)))


def _upward(graph: EdgeList, degree_max: int | None) -> Steps[tuple[Csr, Array]]:
    """Return the edges toward higher degrees, and a mask of the nodes that are left out."""
    graph = yield from _simple(graph)
    degrees = _degrees(graph)
    is_excluded = np.greater(degrees, graph.nodes if degree_max is None else degree_max)
    graph = graph.where(~(is_excluded.take(graph.sources) | is_excluded.take(graph.targets)))
    yield array_work(graph.edges)
    is_upward = np.take(degrees, graph.sources) <= np.take(degrees, graph.targets)
    lower = np.where(is_upward, graph.sources, graph.targets)
    higher = np.where(is_upward, graph.targets, graph.sources)
    return (yield from compressed(EdgeList(graph.nodes, lower, higher))), is_excluded


def _degrees(graph: EdgeList) -> Array:
    outgoing = np.bincount(graph.sources, minlength=graph.nodes)
    return outgoing + np.bincount(graph.targets, minlength=graph.nodes)


def _simple(graph: EdgeList) -> Steps[EdgeList]:
    """Return one edge for each pair of neighbours, from the lower number to the higher."""
    graph = graph.where(graph.sources != graph.targets)
    ends = np.minimum(graph.sources, graph.targets), np.maximum(graph.sources, graph.targets)
    lists = yield from compressed(EdgeList(graph.nodes, *ends), simple=True)
    sources = np.arange(graph.nodes, dtype=np.int32).repeat(np.diff(lists.offsets))
    return EdgeList(graph.nodes, sources, lists.targets)


def _closed_paths(first: Any, upward: Any) -> Iterator[tuple[slice, Any]]:
    """For runs of rows, count the paths along ``first`` and ``upward`` beside each upward edge."""
    paths = first @ np.diff(upward.indptr).astype(np.int64)
    for rows in cuts(paths, repeat(max(STEP_ITEMS, len(paths)))):
        yield rows, (first[rows] @ upward).multiply(upward[rows])
