"""All-pairs shortest paths: the distance from each node to each node that it reaches.

The result may be quadratic, so it is computed one page at a time, as its reader asks for it.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

import numpy as np

from cluster_core.algorithms.dijkstra import dijkstra, dijkstra_bytes
from cluster_core.algorithms.graph import Csr, EdgeList, compressed
from cluster_core.algorithms.steps import Steps, array_work
from cluster_core.algorithms.traversal import WORD_SOURCES, Level, levels, levels_bytes
from cluster_core.columns.primitives.arrays import Array

__all__ = ["AllPairs", "Distances", "all_pairs", "all_pairs_bytes"]

_PAGE_PAIRS: Final = 8_192
_PAIR_BYTES: Final = 128
_PART_WORK: Final = 10


class Distances(NamedTuple):
    sources: Array
    targets: Array
    distances: Array


class AllPairs:
    """A search in progress. As in GDS, a node is paired with itself only if there are weights."""

    def __init__(self, lists: Csr) -> None:
        self._parts = _by_hops(lists) if lists.weights is None else _by_weight(lists)

    def next_page(self) -> Steps[Distances | None]:
        """Continue the search until a page is full. Return None once there are no more pairs."""
        page, size = np.empty((3, 2 * _PAGE_PAIRS)), 0
        for part in self._parts:
            if not isinstance(part, Distances):
                yield part
                continue
            page[:, size : (size := size + len(part.sources))] = part
            if size >= _PAGE_PAIRS:
                break
            yield _PART_WORK
        sources, targets = page[:2, :size].astype(np.int32)
        return Distances(sources, targets, page[2, :size]) if size else None


def all_pairs_bytes(graph: EdgeList) -> int:
    search = levels_bytes(graph) if graph.weights is None else dijkstra_bytes(graph)
    return search + 32 * graph.nodes + 2 * _PAGE_PAIRS * _PAIR_BYTES


def all_pairs(graph: EdgeList) -> Steps[AllPairs]:
    return AllPairs((yield from compressed(graph, simple=True)))


def _by_weight(lists: Csr) -> Iterator[int | Distances]:
    """Yield the work of each step, and between them up to a page of pairs."""
    for source in range(lists.nodes):
        tree = yield from dijkstra(lists, source, None)
        yield array_work(lists.nodes)
        for begin in range(0, len(tree.reached), _PAGE_PAIRS):
            targets = tree.reached[begin : begin + _PAGE_PAIRS]
            yield Distances(np.full(len(targets), source), targets, tree.costs.take(targets))


def _by_hops(lists: Csr) -> Iterator[int | Distances]:
    for step in levels(lists):
        if isinstance(step, Level):
            yield from _pairs_of(step)
        else:
            yield step


def _pairs_of(level: Level) -> Iterator[Distances]:
    size = _PAGE_PAIRS // WORD_SOURCES
    for begin in range(0, len(level.nodes), size):
        words = level.arrivals[begin : begin + size].astype("<u8").view(np.uint8)
        rows, bits = np.divmod(np.unpackbits(words, bitorder="little").nonzero()[0], WORD_SOURCES)
        targets = level.nodes.take(begin + rows)
        yield Distances(level.first_source + bits, targets, np.full(len(rows), level.depth))
