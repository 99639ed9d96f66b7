"""Exact evaluation of a query over entries: the definition of matches and scores.

Terms, phrases and fuzzy words score by BM25 in Lucene's form. Other clauses score 1. Every match
scores above 0, so 0 stands for no match. Scores are rounded to 32-bit floats, as Lucene's are.

It uses lists: most searches score under 20 entries, for which numpy takes several times as long.
"""

from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Sequence
from functools import cache
from math import inf
from operator import add
from typing import Final

from cluster_core.common.floats import plain_sum
from cluster_core.search.text.entries import GAP, Entry, length_of, pass_us, unpack
from cluster_core.search.text.fuzzy import similar_words
from cluster_core.search.text.query import (
    Boolean,
    Boost,
    Fuzzy,
    Node,
    Pattern,
    Phrase,
    Prefix,
    Scan,
    Term,
)
from cluster_core.search.text.statistics import Weights
from cluster_core.search.workers import Spend

__all__ = ["K1", "boosted", "score", "word_test"]

K1: Final = 1.2
_B: Final = 0.75
_EXACT_LENGTHS: Final = 40
_TEST_US: Final = 5
_CHARACTERS_PER_US: Final = 50
"""The speed of a loop over the words of a text."""


def score(root: Node, entries: Sequence[Entry], weights: Weights, spend: Spend) -> list[float]:
    return array("f", _Scorer(entries, weights, spend).score(root, 1.0)).tolist()


def word_test(node: Scan, spend: Spend) -> Callable[[str], bool]:
    """Return the test of whether a clause matches a word."""

    def test(word: str) -> bool:
        spend(_TEST_US)
        if isinstance(node, Pattern):
            return word != GAP and bool(node.accepts(word))
        return word.startswith(node.prefix)

    return test


def boosted(boost: float, factor: float) -> float:
    """Combine nested boosts, within bounds that keep every score finite and above 0."""
    return min(max(boost * factor, 1e-9), 1e9)


def _rounded(length: int) -> int:
    """Round a length down to the one-byte scale on which Lucene and tantivy store it."""
    shift = (length - 24).bit_length() - 4
    return 24 + ((length - 24) >> shift << shift)


class _Scorer:
    def __init__(self, entries: Sequence[Entry], weights: Weights, spend: Spend) -> None:
        self._entries = entries
        self._weights = weights
        self._spend = spend
        self._pass_us = pass_us(entries)
        self._norms: dict[int, list[float]] = {}

    def score(self, node: Node, boost: float) -> list[float]:
        self._spend(self._pass_us)
        if isinstance(node, Term):
            field, needle = node.field, f" {node.word} "
            counts = [entry[field].count(needle) for entry in self._entries]
            return self._bm25(field, counts, boost * self._weights.idfs[node])
        if isinstance(node, Fuzzy):
            return self._fuzzy(node, boost * self._weights.idfs[node])
        if isinstance(node, Boolean):
            return self._boolean(node, boost)
        if isinstance(node, Boost):
            return self.score(node.node, boosted(boost, node.factor))
        if isinstance(node, Phrase):
            field = node.terms[0].field
            texts = (entry[field] for entry in self._entries)
            frequencies = [_phrase_frequency(node, text, self._spend) for text in texts]
            weight = plain_sum(self._weights.idfs[term] for term in node.terms)
            return self._bm25(field, frequencies, boost * weight)
        return [boost * it for it in self._matches(node)]

    def _matches(self, node: Node) -> list[bool]:
        if isinstance(node, Prefix):
            needle = f" {node.prefix}"
            return [needle in entry[node.field] for entry in self._entries]
        if isinstance(node, Pattern):
            test = cache(word_test(node, self._spend))
            return [self._has_word(entry[node.field], test) for entry in self._entries]
        return [True] * len(self._entries)

    def _has_word(self, text: str, test: Callable[[str], bool]) -> bool:
        self._spend(len(text) / _CHARACTERS_PER_US)
        return any(map(test, unpack(text)))

    def _fuzzy(self, node: Fuzzy, weight: float) -> list[float]:
        texts, words = [entry[node.field] for entry in self._entries], set[str]()
        for text in texts:
            self._spend(len(text) / _CHARACTERS_PER_US)
            words.update(unpack(text))
        if not (similar := similar_words(node, words, self._spend)):
            return [0.0] * len(texts)
        scores = []
        for text, norm in zip(texts, self._norms_of(node.field), strict=True):
            self._spend(len(text) / _CHARACTERS_PER_US)
            counts = Counter(filter(similar.__contains__, unpack(text))).items()
            scores.append(weight * sum(similar[word] * n / (n + norm) for word, n in counts))
        return scores

    def _boolean(self, node: Boolean, boost: float) -> list[float]:
        totals = [0.0] * len(self._entries)
        for child in node.should:
            totals = list(map(max if node.takes_best else add, totals, self.score(child, boost)))
        for child in node.must:
            totals = list(map(add, totals, [it or -inf for it in self.score(child, boost)]))
        for child in node.must_not:
            totals = list(map(add, totals, [it and -inf for it in self.score(child, 1.0)]))
        return [it if it > 0 else 0.0 for it in totals] if node.must or node.must_not else totals

    def _bm25(self, field: int, frequencies: Sequence[float], weight: float) -> list[float]:
        if not any(frequencies):
            return [0.0] * len(frequencies)
        pairs = zip(frequencies, self._norms_of(field), strict=True)
        return [it and weight * it / (it + norm) for it, norm in pairs]

    def _norms_of(self, field: int) -> list[float]:
        if field not in self._norms:
            lengths = [length_of(entry[field]) for entry in self._entries]
            base, slope = K1 * (1 - _B), K1 * _B / self._weights.average_lengths[field]
            self._norms[field] = [
                base + slope * (it if it <= _EXACT_LENGTHS else _rounded(it)) for it in lengths
            ]
        return self._norms[field]


def _phrase_frequency(phrase: Phrase, text: str, spend: Spend) -> float:
    """Count a phrase's occurrences. One that is off by ``n`` positions counts ``1 / (1 + n)``."""
    places: dict[str, list[int]] = {term.word: [] for term in phrase.terms}
    for word in places:
        if f" {word} " not in text:
            return 0
        spend(len(text) / _CHARACTERS_PER_US / 10)
    spend(len(text) / _CHARACTERS_PER_US)
    for at, word in enumerate(unpack(text)):
        if word in places:
            places[word].append(at)
    words = [(term.word, at) for term, at in zip(phrase.terms, phrase.offsets, strict=True)]
    starts: set[int] = set()
    for word, offset in words if phrase.slop else words[:1]:
        spend(len(places[word]) / 10)
        starts.update([at - offset for at in places[word]])
    frequency = 0.0
    for start in sorted(starts):
        spend(len(words) / 2)
        if (distance := _distance(words, places, start, phrase.slop)) is not None:
            frequency += 1 / (1 + min(distance, 1000))
    return min(frequency, *map(len, places.values()))


def _distance(
    words: list[tuple[str, int]], places: dict[str, list[int]], start: int, slop: int
) -> int | None:
    """Return how far the words lag behind a phrase at ``start``, if within ``slop``.

    At least one word must be in its place, so that an occurrence counts for one start only.
    """
    used: dict[str, int] = {}
    lags = []
    for word, offset in words:
        at = used[word] = bisect_left(places[word], start + offset, used.get(word, -1) + 1)
        if at == len(places[word]) or (lag := places[word][at] - start - offset) > slop:
            return None
        lags.append(lag)
    return None if min(lags) else max(lags)
