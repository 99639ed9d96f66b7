"""The tantivy index, which finds the candidates of a query.

A query is translated so that tantivy matches *at least* the entries that ``scoring.py`` matches,
and gives each *at least* its exact score. A search can therefore stop reading candidates once their
scores fall below its worst hit. Boosts replace tantivy's word statistics by the snapshot's.

The index is in memory, so it opens no file. A writer exists only during an update: an idle index
has no threads and no buffers. Freeing an open writer would hold the interpreter lock for 0.3 s.
"""

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any, Final, NamedTuple

import numpy as np
import tantivy
from tantivy import Occur, Query

from cluster_core.columns.primitives.arrays import Array
from cluster_core.search.text.entries import FILLER, GAP, PROBE, Entry
from cluster_core.search.text.loads import has_small_automaton
from cluster_core.search.text.query import (
    Boolean,
    Boost,
    Everything,
    Fuzzy,
    Node,
    Phrase,
    Prefix,
    Scan,
    Term,
)
from cluster_core.search.text.scoring import K1, boosted, word_test
from cluster_core.search.text.statistics import Weights, idf
from cluster_core.search.workers import Spend

__all__ = ["Candidates", "InvertedIndex", "Reader", "Translation"]

_WRITER_BYTES: Final = 15_000_000
"""The smallest buffer that tantivy accepts."""
_MAX_FILLERS: Final = 32
_CLAUSE_US: Final = 10
_PROBE_ROW: Final = -1
_LISTED_WORDS_MAX: Final = 32_768
"""A clause that needs a longer list of words makes every entry a candidate."""


class Candidates(NamedTuple):
    rows: list[int]
    bound: float
    """No other candidate scores higher."""
    total: int


class Translation(NamedTuple):
    """What the translation of a query needs from its search."""

    weights: Weights
    vocabulary: Callable[[int], Iterable[str]]
    """Returns at least the visible words of a field."""
    similar: Mapping[Fuzzy, Mapping[str, float]]
    """At least the visible words that each fuzzy word matches, with their similarity."""
    spend: Spend


class InvertedIndex:
    """The writing side. Updates must not overlap."""

    def __init__(self, field_count: int) -> None:
        self._names = [f"f{field}" for field in range(field_count)]
        builder = tantivy.SchemaBuilder()
        builder.add_integer_field("row", indexed=True, fast=True)
        for name in self._names:
            builder.add_text_field(name, tokenizer_name="packed")
        self._schema = builder.build()
        self._index = tantivy.Index(self._schema)
        self._index.config_reader("manual")
        words = tantivy.TextAnalyzerBuilder(tantivy.Tokenizer.whitespace())
        without_gaps = words.filter(tantivy.Filter.custom_stopword([GAP]))
        self._index.register_tokenizer("packed", without_gaps.build())
        self.update([(_PROBE_ROW, (PROBE,) * field_count)], [], [0.0] * field_count)

    def update(
        self, added: Sequence[tuple[int, Entry]], removed: list[int], lengths: Sequence[float]
    ) -> Reader:
        """Apply changes and return a reader of the result. ``lengths`` are the fields' averages."""
        # tantivy averages a field's length over all documents, even those without the field.
        # Filling missing fields keeps its average near the exact one, and so its scores.
        fillers = [f"{FILLER} " * min(round(length), _MAX_FILLERS) for length in lengths]
        writer = self._index.writer(_WRITER_BYTES, 1)
        try:
            for row, entry in added:
                document = tantivy.Document()
                document.add_integer("row", row)
                for name, text, filler in zip(self._names, entry, fillers, strict=True):
                    document.add_text(name, text or filler)
                writer.add_document(document)
            if removed:
                writer.delete_documents_by_query(Query.term_set_query(self._schema, "row", removed))
            writer.commit()
        finally:
            writer.wait_merging_threads()
        self._index.reload()
        return Reader(self._index.searcher(), self._schema, self._names)


class Reader:
    """An immutable state of the index, which any number of threads may search."""

    def __init__(
        self, searcher: tantivy.Searcher, schema: tantivy.Schema, names: list[str]
    ) -> None:
        self._searcher = searcher
        self._schema = schema
        self._names = names
        self.size = searcher.num_docs
        probes = [self._probe(name) for name in names]
        self._documents = probes[0]["N"]
        self._average_lengths = [probe["avgdl"] for probe in probes]

    def candidates(self, query: Query, count: int) -> Candidates:
        """Return the best ``count`` candidates."""
        result: Any = self._searcher.search(query, min(count, self.size))
        hits = result.hits
        found: Any = self._searcher.fast_field_values("row", [address for _, address in hits])
        rows = [row for row in found if row != _PROBE_ROW]
        return Candidates(rows, hits[-1][0] if hits else 0.0, result.count)

    def rows_with(self, clause: Fuzzy, limit: int) -> list[int] | None:
        """Return the rows with a word that a clause matches, or None if there may be too many."""
        if limit < 1 or not has_small_automaton(clause):
            return None
        name = self._names[clause.field]
        query = Query.fuzzy_term_query(self._schema, name, clause.word, clause.edits)
        rows, _, total = self.candidates(query, limit)
        return rows if total <= limit else None

    def scores(self, query: Query, end: int) -> Array:
        """Return the score of each row below ``end``, which is 0 unless it matches."""
        hits: Any = self._searcher.search(query, self.size, count=False).hits
        rows: Any = self._searcher.fast_field_values("row", [address for _, address in hits])
        scores = np.zeros(end + 1, np.float32)  # The last place is that of the probe's row.
        scores[rows] = [score for score, _ in hits]
        return scores[:end]

    def translate(self, node: Node, translation: Translation, boost: float = 1.0) -> Query:
        """Translate a query without slop or fuzzy words, in which only terms exclude."""
        assert not isinstance(node, Fuzzy)
        weights = translation.weights
        translation.spend(_CLAUSE_US)
        if isinstance(node, Term):
            return self._weighted(self._term(node), [node], weights, boost)
        if isinstance(node, Boost):
            return self.translate(node.node, translation, boosted(boost, node.factor))
        if isinstance(node, Boolean) and node.takes_best:
            return Query.disjunction_max_query(
                [self.translate(child, translation, boost) for child in node.should]
            )
        if isinstance(node, Boolean):
            kinds = (
                (Occur.Must, node.must),
                (Occur.Should, node.should),
                (Occur.MustNot, node.must_not),
            )
            return Query.boolean_query(
                [
                    (occur, self.translate(child, translation, boost))
                    for occur, children in kinds
                    for child in children
                ]
            )
        if isinstance(node, Phrase):
            words: list[Any] = list(zip(node.offsets, (t.word for t in node.terms), strict=True))
            phrase = Query.phrase_query(self._schema, self._names[node.terms[0].field], words)
            return self._weighted(phrase, node.terms, weights, boost)
        matches = (
            Query.all_query() if isinstance(node, Everything) else self._scan(node, translation)
        )
        return Query.const_score_query(matches, boost)

    def _term(self, term: Term) -> Query:
        return Query.term_query(self._schema, self._names[term.field], term.word, "freq")

    def _weighted(self, query: Query, terms: list[Term], weights: Weights, boost: float) -> Query:
        field, exact, own = terms[0].field, 0.0, 0.0
        for term in terms:
            exact += weights.idfs[term]
            own += idf(self._searcher.doc_freq(self._names[field], term.word), self._documents)
        # A greater average length raises a score by at most the same factor.
        slack = max(weights.average_lengths[field] / self._average_lengths[field], 1)
        return Query.boost_query(query, boost * slack * exact / (own * (K1 + 1)))

    def _scan(self, node: Scan, translation: Translation) -> Query:
        """Match by an automaton, or else by a list of the words that pass the clause's test."""
        name = self._names[node.field]
        if has_small_automaton(node):
            if isinstance(node, Prefix):
                return Query.fuzzy_term_query(self._schema, name, node.prefix, 0, prefix=True)
            with suppress(ValueError):  # tantivy's automata have at most 1,000 states.
                return Query.regex_query(self._schema, name, node.regex)
        accepted = filter(word_test(node, translation.spend), translation.vocabulary(node.field))
        words = list(islice(accepted, _LISTED_WORDS_MAX + 1))
        if len(words) > _LISTED_WORDS_MAX:
            return Query.all_query()
        return Query.term_set_query(self._schema, name, words)

    def _probe(self, name: str) -> dict[str, float]:
        """Read tantivy's statistics of a field, which only the explanation of a score reveals."""
        query = Query.term_query(self._schema, name, PROBE)
        [(_, address)] = self._searcher.search(query, 1).hits
        pending, values = [json.loads(query.explain(self._searcher, address).to_json())], {}
        while pending:
            part = pending.pop()
            values[part["description"].partition(",")[0]] = part["value"]
            pending += part.get("details", ())
        return values
