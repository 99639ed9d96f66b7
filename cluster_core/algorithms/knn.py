"""K-nearest neighbours: the most similar nodes of each node, by the mean score of its properties.

Scoring all pairs is exact, and takes quadratic time. In a large graph, one property alone can
propose a few *candidates* for each node instead:

- For a number, they are the adjacent nodes in sorted order, which is exact too.
- For a vector, they come from an HNSW graph. Its search is widened until it reaches the wanted
  recall on a sample of nodes. If that would cost more than scoring all pairs, all are scored.

Candidates are scored like any other pair, so an approximate result has exact scores.

A filtered search finds neighbours only for its *sources*, and only among its *targets*. The caller
numbers the targets first, so that they are a slice of each property.

Ties go by a seeded hash of the pair. Were they to go to the same nodes, those would become hubs.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple, Protocol, TypeAlias

import numpy as np

from cluster_core.algorithms.graph import random_bits, shuffled
from cluster_core.algorithms.property_similarity import Measure, Numbers, Vectors, pages
from cluster_core.algorithms.steps import STEP_ITEMS, Steps, array_work
from cluster_core.columns.primitives.arrays import EMPTY, Array, spread

__all__ = ["NO_NEIGHBOURS", "Neighbours", "Scope", "Search", "knn", "knn_bytes", "neighbours_bytes"]

_SEARCH_WIDTH: Final = 64
"""The least number of neighbours that a search of the index keeps (HNSW's ``ef``)."""
_PAIRS_PER_CANDIDATE: Final = 128
"""Each unit of a search's width, with its share of the index, costs about so many scored pairs."""
_SAMPLE_NODES: Final = 256
_BLOCK_NODES: Final = 32
_BLOCK_PAIRS: Final = 1 << 20
"""With the previous, bounds the nodes that are scored against all others at a time."""
_STEP_US: Final = 4_000

_Best: TypeAlias = tuple[Array, Array]
"""A row of neighbours for each of some nodes, best first, and their scores. A gap scores -1."""


class VectorIndex(Protocol):
    """An empty index for Euclidean distance, as ``search/vector_graph.py`` has it."""

    @property
    def step_size(self) -> int: ...
    def cost(self, count: int) -> float: ...
    def add(self, keys: Array, vectors: Array) -> None: ...
    def nearest_to_each(self, vectors: Array, count: int) -> Array: ...


class Search(NamedTuple):
    per_node: int
    cutoff: float
    """Less similar pairs are left out."""
    recall: float
    seed: int
    new_index: Callable[[int], VectorIndex]
    """Takes the number of dimensions."""


class Scope(NamedTuple):
    """The pairs that a search compares."""

    sources: Array
    targets: int
    """The targets are the nodes below this number."""

    @property
    def pairs(self) -> int:
        return len(self.sources) * self.targets - int((self.sources < self.targets).sum())

    def repays_index(self, width: int) -> bool:
        """Weigh scoring all pairs against adding each target and searching for each source."""
        sources = len(self.sources)
        return 2 * sources * self.targets > _PAIRS_PER_CANDIDATE * width * (sources + self.targets)


class Neighbours(NamedTuple):
    firsts: Array
    seconds: Array
    similarities: Array
    compared: int
    """The number of nodes."""
    considered: int
    """The number of pairs that the result was chosen from."""


NO_NEIGHBOURS: Final = Neighbours(EMPTY, EMPTY, np.zeros(0), 0, 0)


def knn_bytes(nodes: int, count: int, widths: Sequence[int]) -> int:
    """``widths`` has the numbers in each property. This omits measures, index and result."""
    count = min(count, nodes)
    block = min(min(nodes, _BLOCK_NODES) * nodes, _BLOCK_PAIRS + nodes)
    node_items = min(2 * count + 1, nodes) * max(widths)
    candidates = min(nodes * node_items, STEP_ITEMS + node_items)
    return 192 * nodes + 56 * block + 32 * candidates


def neighbours_bytes(sources: int, targets: int, count: int) -> int:
    return 64 * sources * min(count, targets)


def knn(
    measures: Sequence[Measure], nodes: int, search: Search, scope: Scope | None = None
) -> Steps[Neighbours]:
    """Return pairs in the order of the sources, and then by rank."""
    sources, targets = scope = scope or Scope(np.arange(nodes), nodes)
    if not scope.pairs:
        return NO_NEIGHBOURS
    count = min(search.per_node, targets - int(sources.max() < targets))
    ties = _Ties(*random_bits(search.seed).random_raw((2, nodes)) | 1)
    shortlist = yield from _shortlist(measures, ties, scope, search)
    if shortlist is None:
        best = yield from _among_all(measures, ties, targets, sources, count)
    else:
        best = yield from _among_candidates(shortlist, ties, sources, count)
    seconds, scores = best
    is_kept = scores >= search.cutoff
    firsts = sources.astype(np.int32).repeat(is_kept.sum(axis=1))
    considered = scope.pairs if shortlist is None else len(sources) * shortlist.size
    return Neighbours(firsts, seconds[is_kept], scores[is_kept], nodes, considered)


# Ranking.


class _Ties(NamedTuple):
    """Two random odd numbers for each node. Their product is a multiplicative hash of a pair."""

    as_first: Array
    as_second: Array

    def ranks(self, firsts: Array | int, seconds: Array) -> Array:
        ranks: Array = self.as_first[firsts] * self.as_second[seconds]
        return ranks

    def offsets(self, nodes: Array, bounds: Array) -> Array:
        """Return a random number below each of ``bounds``, which is the same in every call."""
        offsets: Array = (self.as_first[nodes] >> 1).astype(np.int64) % np.maximum(bounds, 1)
        return offsets

    def sorted_by(self, values: Array) -> Array:
        """Return the first nodes in the order of their ``values``, and equal ones shuffled."""
        return np.lexsort([self.as_second[: len(values)], values])


def _among_all(
    measures: Sequence[Measure], ties: _Ties, targets: int, chosen: Array, count: int
) -> Steps[_Best]:
    seconds, best = np.empty((len(chosen), count), np.int32), np.empty((len(chosen), count))
    size = min(1 + _BLOCK_PAIRS // targets, _BLOCK_NODES)
    for begin in range(0, len(chosen), size):
        block = chosen[page := slice(begin, begin + size)]
        scores = yield from measures[0].score_all(block)
        for measure in measures[1:]:
            scores += yield from measure.score_all(block)
        scores /= len(measures)
        rows = (block < targets).nonzero()[0]
        scores[rows, block[rows]] = -1
        seconds[page], best[page] = _highest(ties, block, scores, count)
        yield array_work(scores.size + 10 * count * len(block))
    return seconds, best


def _highest(ties: _Ties, block: Array, scores: Array, count: int) -> _Best:
    """Return the columns of each row's highest scores, and those."""
    least = np.partition(scores, -count, axis=1)[:, -count, None]
    is_chosen = scores >= least
    for row in ((excess := is_chosen.sum(axis=1) - count) > 0).nonzero()[0].tolist():
        tied = (scores[row] == least[row]).nonzero()[0]
        losers = ties.ranks(block[row], tied).argpartition(-excess[row])[-excess[row] :]
        is_chosen[row, tied[losers]] = False
    columns = (np.flatnonzero(is_chosen) % scores.shape[1]).reshape(-1, count)
    return _ranked(ties, block, columns, np.take_along_axis(scores, columns, axis=1), count)


def _ranked(ties: _Ties, block: Array, others: Array, scores: Array, count: int) -> _Best:
    order = np.lexsort([ties.ranks(block[:, None], others), -scores])[:, :count]
    return np.take_along_axis(others, order, axis=1), np.take_along_axis(scores, order, axis=1)


# Candidates.


class _Shortlist(NamedTuple):
    measure: Numbers | Vectors
    candidates: Callable[[Array], Array]
    """Returns a row for each node, which is filled up with that node."""
    size: int
    """The candidates of a node, besides itself."""
    node_us: float


def _among_candidates(
    shortlist: _Shortlist, ties: _Ties, chosen: Array, count: int
) -> Steps[_Best]:
    seconds, best = np.empty((len(chosen), count), np.int32), np.empty((len(chosen), count))
    items = (1 + shortlist.size) * shortlist.measure.values[0].size
    for page in pages(len(chosen), max(items, int(STEP_ITEMS * shortlist.node_us / _STEP_US))):
        others = shortlist.candidates(block := chosen[page])
        scores = shortlist.measure.score(block, others)
        scores[others == block[:, None]] = -1
        seconds[page], best[page] = _ranked(ties, block, others, scores, count)
        yield int(len(block) * shortlist.node_us)
    return seconds, best


def _shortlist(
    measures: Sequence[Measure], ties: _Ties, scope: Scope, search: Search
) -> Steps[_Shortlist | None]:
    """Return None if all pairs are to be scored."""
    width = max(_SEARCH_WIDTH, 3 * search.per_node)
    match measures:
        case [Numbers() as numbers] if scope.targets > width:
            return _adjacent(numbers, ties, scope.targets, search.per_node)
        case [Vectors() as vectors] if scope.repays_index(width):
            return (yield from _indexed(vectors, ties, scope, search, width))
    return None


def _adjacent(numbers: Numbers, ties: _Ties, targets: int, count: int) -> _Shortlist:
    """A node with more equals than candidates gets a window anywhere among them."""
    ordered = numbers.values.take(order := ties.sorted_by(numbers.values[:targets]))
    ranks = np.full(len(numbers.values), -1)
    ranks[order] = np.arange(len(order))
    window = np.arange(2 * count + 1)

    def candidates(nodes: Array) -> Array:
        values = numbers.values[nodes]
        equals_begin = ordered.searchsorted(values)
        equals = ordered.searchsorted(values, "right") - equals_begin
        among_equals = equals_begin + ties.offsets(nodes, equals)
        centres = np.where(nodes < targets, ranks[nodes], among_equals)
        starts, slack = (centres - count).clip(0, targets - len(window)), equals - len(window)
        starts = np.where(slack > 0, equals_begin + ties.offsets(nodes, slack + 1), starts)
        others: Array = order.take(starts[:, None] + window)
        return others

    return _Shortlist(numbers, candidates, 2 * count, len(window) / 8)


def _indexed(
    vectors: Vectors, ties: _Ties, scope: Scope, search: Search, width: int
) -> Steps[_Shortlist | None]:
    """Double ``width`` until the sample has the wanted recall. A tie counts as found."""
    index, count = search.new_index(vectors.dimensions), search.per_node
    groups = yield from _equal_points(vectors, ties, scope.targets)
    for begin in range(0, len(groups.starts), index.step_size):
        keys = np.arange(begin, min(begin + index.step_size, len(groups.starts)))
        index.add(keys, vectors.points(groups.members[groups.starts[keys]]))
        yield _STEP_US
    sample = scope.sources[shuffled(len(scope.sources), search.seed)[:_SAMPLE_NODES]]
    _, exact = yield from _among_all([vectors], ties, scope.targets, sample, count)
    least = exact[:, -1:] * (1 - 1e-12)

    def candidates(width: int, block: Array) -> Array:
        found = index.nearest_to_each(vectors.points(block), width)
        return groups.some_members(ties, block, found[:, : count + 1], count + 1)

    while scope.repays_index(width):
        shortlist = _Shortlist(vectors, partial(candidates, width), count, index.cost(width))
        _, scores = yield from _among_candidates(shortlist, ties, sample, count)
        if (scores >= least).mean() >= search.recall:
            return shortlist
        width *= 2
    return None


class _Groups(NamedTuple):
    """Targets with equal points. The index has each point once, since copies fill up its links."""

    of_node: Array
    """-1 for a node that is no target."""
    members: Array
    """By group, and shuffled within each."""
    starts: Array
    sizes: Array

    def some_members(self, ties: _Ties, nodes: Array, found: Array, count: int) -> Array:
        """Return ``count`` members of each node's own group and then of its ``found`` groups."""
        own = self.of_node[nodes, None]
        groups = np.hstack([own, found])
        sizes = self.sizes[groups]
        sizes[groups < 0] = 0
        sizes[:, 1:][found == own] = 0
        taken = (count - sizes.cumsum(axis=1) + sizes).clip(0, sizes)
        owners, places = spread(ties.offsets(nodes[:, None], sizes).ravel(), taken.ravel())
        places = self.starts[groups].ravel()[owners] + places % sizes.ravel()[owners]
        members = nodes[:, None].repeat(count, axis=1)
        members[np.arange(count) < taken.sum(axis=1, keepdims=True)] = self.members[places]
        return members


def _equal_points(vectors: Vectors, ties: _Ties, targets: int) -> Steps[_Groups]:
    """Group by a hash. Its order is random, which suits the construction of the index."""
    factors = np.random.default_rng(0).integers(1 << 63, size=vectors.dimensions) | 1
    hashes = np.empty(targets, np.int64)
    for page in pages(targets, vectors.dimensions):
        hashes[page] = vectors.points(np.arange(*page.indices(targets))).view(np.int32) @ factors
        yield array_work(STEP_ITEMS)
    _, of_target, sizes = np.unique(hashes, return_inverse=True, return_counts=True)
    of_node = np.pad(of_target, (0, len(vectors.values) - targets), constant_values=-1)
    return _Groups(of_node, ties.sorted_by(of_target), sizes.cumsum() - sizes, sizes)
