"""Expansion of a fuzzy word into the similar words of an index, which score as in Lucene.

Each scores by BM25, times its similarity. They share the document frequency of the most frequent of
them, since a rare misspelling would otherwise outrank the word itself.
"""

from collections.abc import Iterable, Mapping
from itertools import islice
from typing import Final

from cluster_core.search.text.entries import GAP
from cluster_core.search.text.query import Fuzzy
from cluster_core.search.workers import Spend, unmetered

__all__ = ["BLENDED_WORDS", "blended_frequency", "similar_words"]

BLENDED_WORDS: Final = 50
"""The shared frequency is taken from this many of the closest words."""
_SIMILARITY_MIN: Final = 1e-6
"""That of a short word of which the edits leave nothing. Every match must score above 0."""
_WORDS_PER_CALL: Final = 4_096
_WORDS_PER_US: Final = 10


def similar_words(clause: Fuzzy, words: Iterable[str], spend: Spend) -> dict[str, float]:
    """Return the words that a clause matches, each with its similarity, the closest first.

    >>> similar_words(Fuzzy(0, "graph", 2), ["grip", "garph", "graph", "tree"], unmetered)
    {'graph': 1.0, 'garph': 0.8, 'grip': 0.5}
    """
    from rapidfuzz import process
    from rapidfuzz.distance import OSA

    found, remaining = dict[str, float](), iter(words)
    while chunk := list(islice(remaining, _WORDS_PER_CALL)):
        spend(len(chunk) / _WORDS_PER_US)
        for word, edits, _ in process.extract(
            clause.word, chunk, scorer=OSA.distance, score_cutoff=clause.edits, limit=None
        ):
            length = min(len(word), len(clause.word)) or 1
            found[word] = max(1 - edits / length, _SIMILARITY_MIN)
    found.pop(GAP, None)
    return dict(sorted(found.items(), key=lambda item: (-item[1], item[0])))


def blended_frequency(clause: Fuzzy, frequencies: Mapping[str, int]) -> int:
    """Return the document frequency of a clause, given at least those of its closest words."""
    closest = islice(similar_words(clause, frequencies, unmetered), BLENDED_WORDS)
    return max((frequencies[word] for word in closest), default=0)
