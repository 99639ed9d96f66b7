"""The search for candidates, in tantivy calls of bounded time and memory (``loads.py``).

Most queries fit in one call. A larger one is searched in parts, whose scores are added up by row,
so that it holds the automata of one part at a time and can stop after any of them.
"""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.search.text.inverted_index import Candidates, Reader, Translation
from cluster_core.search.text.loads import Load, load_of, total
from cluster_core.search.text.query import Boolean, Boost, Everything, Fuzzy, Node, Phrase, Term
from cluster_core.search.text.scoring import boosted
from cluster_core.search.text.statistics import Statistics

__all__ = ["CandidateSearch"]

_EXPANDED_WORDS_MAX: Final = 8_192
"""If a fuzzy word stands for more, every entry is a candidate for the less similar ones."""


class CandidateSearch:
    """One search of a reader, whose rows are below ``end``."""

    def __init__(
        self, reader: Reader, end: int, statistics: Statistics, translation: Translation
    ) -> None:
        self._reader = reader
        self._end = end
        self._statistics = statistics
        self._translation = translation

    def ranking(self, root: Node) -> Callable[[int], Candidates]:
        """Return a function that finds any number of the best candidates."""
        root = self._relaxed(root)
        if load_of(root, self._statistics).fits:
            query = self._reader.translate(root, self._translation)
            return partial(self._reader.candidates, query)
        return partial(_best, self._scores(root, 1.0))

    def _relaxed(self, node: Node) -> Node:
        """Return a query that tantivy can run, and that matches at least what ``node`` does."""
        if isinstance(node, Boost):
            return Boost(self._relaxed(node.node), node.factor)
        if isinstance(node, Boolean):
            must, should = (list(map(self._relaxed, nodes)) for nodes in (node.must, node.should))
            return Boolean(must, should, list(_terms(node.must_not)), node.takes_best)
        if isinstance(node, Fuzzy):
            return self._expanded(node)
        # tantivy measures slop differently.
        if isinstance(node, Phrase) and (node.slop or not load_of(node, self._statistics).fits):
            return Boolean([*node.terms], [], [])
        return node

    def _expanded(self, node: Fuzzy) -> Node:
        """Return the similar words, each with a boost that replaces its weight by the clause's."""
        similar, idfs = self._translation.similar[node], self._translation.weights.idfs
        boosts: list[Node] = []
        if len(similar) > _EXPANDED_WORDS_MAX:
            highest = next(islice(similar.values(), _EXPANDED_WORDS_MAX, None))
            distant = sum(similarity for similarity in similar.values() if similarity <= highest)
            boosts.append(Boost(Everything(), idfs[node] * distant))
            similar = {word: it for word, it in similar.items() if it > highest}
        for word, similarity in similar.items():
            term = Term(node.field, word)
            boosts.append(Boost(term, similarity * idfs[node] / idfs.setdefault(term, idfs[node])))
        return Boolean([], boosts, [])

    def _scores(self, node: Node, boost: float) -> Array:
        """Return tantivy's score of each row, which is 0 unless it matches."""
        if isinstance(node, Boost):
            return self._scores(node.node, boosted(boost, node.factor))
        if not isinstance(node, Boolean) or load_of(node, self._statistics).fits:
            query = self._reader.translate(node, self._translation, boost)
            return self._reader.scores(query, self._end)
        scores = np.zeros(self._end, np.float32)
        for part in self._parts(node.should, lambda nodes: Boolean([], nodes, [])):
            scores += self._scores(part, boost)
        for part in self._parts(node.must, lambda nodes: Boolean(nodes, [], [])):
            required = self._scores(part, boost)
            scores += np.where(required > 0, required, -np.inf)
        for part in self._parts(node.must_not, lambda nodes: Boolean([], nodes, [])):
            scores[self._scores(part, 1.0) > 0] = 0
        return scores.clip(min=0)

    def _parts(self, nodes: list[Node], join: Callable[[list[Node]], Node]) -> Iterator[Node]:
        """Join as many nodes as fit in a call. A node that does not fit stays alone."""
        groups: list[list[Node]] = []
        joined = Load(0, 0)
        for node in nodes:
            load = load_of(node, self._statistics)
            if not (joined := total((joined, load))).fits or not groups:
                groups.append([])
                joined = load
            groups[-1].append(node)
        return (group[0] if len(group) == 1 else join(group) for group in groups)


def _best(scores: Array, count: int) -> Candidates:
    matches = scores.nonzero()[0]
    rows = matches.take(np.argsort(-scores.take(matches), kind="stable")[:count])
    return Candidates(rows.tolist(), scores.item(rows[-1]) if len(rows) else 0.0, len(matches))


def _terms(nodes: list[Node]) -> Iterator[Term]:
    """Yield the terms that are enough to match one of the nodes.

    Only those can exclude candidates: the translation of other nodes may match too much.
    """
    for node in nodes:
        if isinstance(node, Term):
            yield node
        elif isinstance(node, Boolean) and not node.must and not node.must_not:
            yield from _terms(node.should)
