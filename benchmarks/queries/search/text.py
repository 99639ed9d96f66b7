"""Full-text search: the ten best of short texts, beside tantivy.

Words follow Zipf's law, in the texts and in the queries. tantivy has its default tokenizer and an
index in memory. Its time includes parsing the query and reading the ids of the hits.
"""

import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import numpy as np
import tantivy

from benchmarks.queries.search.bench import Bench, Measurement

__all__ = ["run", "sentences"]

_TEXTS: Final = 150_000
_VOCABULARY: Final = 50_000
_STOP_WORDS: Final = 30
"""The most frequent words, which queries leave out."""
_QUERIES: Final = 500
_TOP: Final = 10
_BATCH: Final = 5_000

_LOAD: Final = "UNWIND $rows AS row CREATE (:Note {id: row.id, text: row.text})"
_INDEX: Final = "CREATE FULLTEXT INDEX notes FOR (n:Note) ON EACH [n.text]"
_SEARCH: Final = f"""CALL db.index.fulltext.queryNodes('notes', $query, {{limit: {_TOP}}})
    YIELD node, score RETURN node.id, score"""
_FORMS: Final[Mapping[str, str]] = {
    "one word": "{0}",
    "any of three words": "{0} {1} {2}",
    "both of two words": "{0} AND {1}",
}


def sentences(count: int, lengths: range, seed: int, *, skipped: int = 0) -> list[str]:
    """Return texts of random words, without the ``skipped`` most frequent ones."""
    random, ranks = np.random.default_rng(seed), np.arange(skipped, _VOCABULARY)
    sizes, weights = random.integers(lengths.start, lengths.stop, count), 1 / (ranks + 1)
    words = iter(random.choice(ranks, sizes.sum(), p=weights / weights.sum()).tolist())
    return [" ".join(f"w{next(words):x}" for _ in range(size)) for size in sizes.tolist()]


def run(bench: Bench) -> Iterator[Measurement]:
    sizes, database, loaded = bench.sizes(_TEXTS), bench.database, 0
    texts = sentences(sizes[-1], range(5, 25), seed=1)
    database.start()
    database.constrain("Note")
    for size in sizes:
        database.execute("DROP INDEX notes IF EXISTS", {})
        bench.load(_LOAD, ({"id": it, "text": texts[it]} for it in range(loaded, size)), _BATCH)
        loaded, began = size, time.monotonic()
        database.execute(_INDEX, {})
        bench.wait_for_indexes()
        bench.say(f"Indexed {size:,} texts in {time.monotonic() - began:.1f} s")
        library = _library(texts[:size])
        for name, form in _FORMS.items():
            times = _times(bench, library, form, size)
            yield Measurement(f"full text, {name}, top 10", size, *times)


def _library(texts: Sequence[str]) -> tantivy.Index:
    fields = tantivy.SchemaBuilder().add_integer_field("id", fast=True).add_text_field("text")
    index = tantivy.Index(fields.build())
    with index.writer(num_threads=1) as writer:
        for number, text in enumerate(texts):
            writer.add_document(tantivy.Document(id=number, text=text))
    index.reload()
    return index


def _times(
    bench: Bench, library: tantivy.Index, form: str, size: int
) -> tuple[float, float, float]:
    triples = sentences(_QUERIES, range(3, 4), seed=2, skipped=_STOP_WORDS)
    queries, searcher = [form.format(*words.split()) for words in triples], library.searcher()

    def ours(run: int) -> Sequence[object]:
        return bench.database.execute(_SEARCH, {"query": queries[run % _QUERIES]})

    def bare(run: int) -> Sequence[object]:
        query = library.parse_query(queries[run % _QUERIES], ["text"])
        hits = searcher.search(query, _TOP, count=False).hits
        return searcher.fast_field_values("id", [address for _, address in hits])

    for run in range(0, _QUERIES, 10):
        if len(ours(run)) != len(bare(run)):
            raise RuntimeError(f"tantivy finds another number of hits for {queries[run]!r}")
    return bench.compare(ours, bare, "Note", size)
