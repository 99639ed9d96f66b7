"""Collection statistics for BM25, over the rows that a snapshot sees.

The counts follow the searches: each one first adds and subtracts the rows by which its visibility
mask differs from the previous one. So a score depends on the snapshot alone, not on the versions
that a server still holds. If the masks differ by much, a search leaves most of that to maintenance,
and corrects only the counts of its own terms.

The *counts* of a search are one list for the fields of each analyzer: the documents of each field,
the words of each field, and the documents with each term. Those of disjoint rows add up, also
across servers.
"""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.errors import InvalidRequest
from cluster_core.search.structure import Counts
from cluster_core.search.text.entries import GAP, Entry, length_of, pass_us, unpack
from cluster_core.search.text.fuzzy import blended_frequency
from cluster_core.search.text.query import Fuzzy, Term, TextQuery
from cluster_core.search.workers import Spend

__all__ = ["Statistics", "Weights", "add_counts", "idf", "terms_in", "weights_of"]


def idf(frequency: int, documents: float) -> float:
    """Return the inverse document frequency of a word that ``frequency`` documents contain."""
    return math.log(1 + (max(documents - frequency, 0) + 0.5) / (frequency + 0.5))


class Weights(NamedTuple):
    """The statistics that one search needs."""

    idfs: dict[Term | Fuzzy, float]
    average_lengths: list[float]


def terms_in(query: TextQuery, fields: range) -> list[Term]:
    return [term for term in query.terms if term.field in fields]


def weights_of(query: TextQuery, groups: Sequence[range], totals: Counts) -> Weights:
    """``groups`` are the fields of each analyzer. Raises InvalidRequest for unfitting counts."""
    weights, documents = Weights({}, []), list[int]()
    if not query.terms:
        return weights
    for fields, counts in zip(groups, (totals.primary, totals.secondary), strict=False):
        terms, size = terms_in(query, fields), len(fields)
        if len(counts) != 2 * size + len(terms) or len(totals.expansions) != len(query.fuzzy):
            raise InvalidRequest("The statistics are those of another full-text query.")
        documents += counts[:size]
        for at in range(size):
            weights.average_lengths.append(counts[size + at] / (counts[at] or 1) or 1.0)
        for at, term in enumerate(terms, 2 * size):
            weights.idfs[term] = idf(counts[at], documents[term.field])
    for clause, frequencies in zip(query.fuzzy, totals.expansions, strict=True):
        weights.idfs[clause] = idf(blended_frequency(clause, frequencies), documents[clause.field])
    return weights


def add_counts(
    counts: list[int],
    fields: range,
    terms: Sequence[Term],
    entries: Sequence[Entry],
    sign: int,
    spend: Spend,
) -> None:
    """Add the counts of some entries, or with a ``sign`` of -1 subtract them."""
    passing_us = pass_us(entries)
    for at, field in enumerate(fields):
        spend(3 * passing_us)
        texts = [entry[field] for entry in entries if entry[field]]
        counts[at] += sign * len(texts)
        counts[len(fields) + at] += sign * sum(map(length_of, texts))
    for at, (field, word) in enumerate(terms, 2 * len(fields)):
        spend(passing_us)
        needle = f" {word} "
        counts[at] += sign * sum(needle in entry[field] for entry in entries)


class Statistics:
    """Counts for each field, over the entries of a list that the owner fills. Not thread-safe."""

    def __init__(self, field_count: int, entries: Sequence[Entry | None]) -> None:
        self._entries = entries
        self._is_counted: Array = np.zeros(0, np.bool_)
        self._documents = [0] * field_count
        self._lengths = [0] * field_count
        self._frequencies: list[Counter[str]] = [Counter() for _ in range(field_count)]
        self._unaligned: Array = EMPTY
        self._followed: Array | None = None

    @property
    def vocabulary_size(self) -> int:
        return sum(map(len, self._frequencies))

    @property
    def row_count(self) -> int:
        return len(self._entries)

    @property
    def backlog(self) -> int:
        """The number of rows by which the counts still differ from the last mask."""
        return len(self._unaligned)

    def frequency(self, term: Term) -> int:
        return self._frequencies[term.field].get(term.word, 0)

    def distinct_words(self, field: int) -> int:
        return len(self._frequencies[field])

    def length(self, field: int) -> int:
        return self._lengths[field]

    def vocabulary(self, field: int) -> tuple[list[str], Array]:
        """Return the counted words, and the rows of the last mask that may have others."""
        return list(self._frequencies[field]), self._unaligned

    def average_lengths(self) -> list[float]:
        return [n / max(count, 1) for n, count in zip(self._lengths, self._documents, strict=True)]

    def include(self, first_row: int) -> None:
        """Count the new entries, which start at a row."""
        self._followed = None
        if len(self._entries) > len(self._is_counted):
            grown = np.zeros(len(self._entries) * 3 // 2, np.bool_)
            grown[: len(self._is_counted)] = self._is_counted
            self._is_counted = grown
        for row in range(first_row, len(self._entries)):
            self._toggle(row)

    def exclude(self, rows: Iterable[int]) -> None:
        """Stop counting rows, before the owner drops their entries."""
        for row in rows:
            if self._is_counted[row]:
                self._toggle(row)

    def follow(self, is_visible: Array) -> None:
        """Make a mask the goal of :meth:`align`. The mask must not change afterwards."""
        if is_visible is self._followed:
            return
        self._followed, count = is_visible, len(self._entries)
        shared = min(count, len(is_visible))
        rows = (self._is_counted[:shared] != is_visible[:shared]).nonzero()[0]
        if shared < count:
            rows = np.concatenate((rows, self._is_counted[shared:count].nonzero()[0] + shared))
        self._unaligned = rows

    def align(self, characters: int) -> None:
        """Move the counts towards the last mask, by about this much text."""
        while characters > 0 and len(self._unaligned):
            characters -= self._toggle(int(self._unaligned[0])) + 16
            self._unaligned = self._unaligned[1:]

    def counts(self, fields: range, terms: Iterable[Term]) -> list[int]:
        """Return the counts of the counted rows."""
        part = slice(fields.start, fields.stop)
        return [*self._documents[part], *self._lengths[part], *map(self.frequency, terms)]

    def unaligned(self) -> tuple[list[Entry], list[Entry]]:
        """Return the entries that the counts lack for the last mask, and those in excess."""
        is_counted = self._is_counted[self._unaligned]
        lacking, excess = (
            list(filter(None, map(self._entries.__getitem__, self._unaligned[mask].tolist())))
            for mask in (~is_counted, is_counted)
        )
        return lacking, excess

    def _toggle(self, row: int) -> int:
        """Add a row to the counts, or subtract it if it is counted. Return its size."""
        entry = self._entries[row]
        if entry is None:
            return 0
        sign = -1 if self._is_counted[row] else 1
        self._is_counted[row] = sign > 0
        for field, text in enumerate(entry):
            if not text:
                continue
            self._documents[field] += sign
            self._lengths[field] += sign * length_of(text)
            frequencies, words = self._frequencies[field], set(unpack(text))
            words.discard(GAP)
            if sign > 0:
                frequencies.update(words)
                continue
            for word in words:
                frequencies[word] -= 1
                if not frequencies[word]:
                    frequencies.pop(word)
        return sum(map(len, entry))
