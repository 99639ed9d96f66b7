"""The search structure of a full-text index.

It keeps every entry in a list by row. The rows below a boundary are also in tantivy; a search scans
the rest. A saved copy holds the entries alone, and loading it indexes them again without analysis.

With a secondary analyzer, an entry has a second field for each property. A *reduced* structure does
without them, and takes half the memory.
"""

import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, compress
from pathlib import Path
from typing import ClassVar, Final, NamedTuple
from unicodedata import unidata_version

import msgspec
import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.values import Value
from cluster_core.search.conditions import Condition
from cluster_core.search.structure import NO_COUNTS, Counts, Hits, mask_of
from cluster_core.search.text.analyzers import Analyzer, analyzer_named
from cluster_core.search.text.candidates import CandidateSearch
from cluster_core.search.text.config import ANALYZER, text_config
from cluster_core.search.text.entries import GAP, Entry, length_of, pack, unpack
from cluster_core.search.text.fuzzy import BLENDED_WORDS, similar_words
from cluster_core.search.text.inverted_index import InvertedIndex, Reader, Translation
from cluster_core.search.text.loads import CALL_MAX, load_of
from cluster_core.search.text.parser import parse_query
from cluster_core.search.text.query import Fuzzy, Term, TextQuery
from cluster_core.search.text.scoring import score
from cluster_core.search.text.statistics import (
    Statistics,
    Weights,
    add_counts,
    terms_in,
    weights_of,
)
from cluster_core.search.workers import Spend, unmetered

__all__ = ["TextStructure"]

MIN_BACKLOG: Final = 32
MIN_BACKLOG_CHARACTERS: Final = 16_000
"""A backlog below both sizes stays: scanning it is cheaper than another tantivy segment."""
STEP_ROWS: Final = 100_000
STEP_CHARACTERS: Final = 8_000_000
"""The most that one call of ``maintain`` indexes. Each call adds at least one segment, and each
segment adds to the time of a search.
"""
STEP_REMOVALS: Final = 5_000
ALIGN_CHARACTERS: Final = 50_000
"""The most text by which a search moves the statistics. ``maintain`` does the rest."""
SMALL_INDEX: Final = 256
"""Up to this size all candidates are scored, so that ties do not depend on tantivy's segments."""
TOLERANCE: Final = 1.01
"""A match beyond the limit may score this much above the last hit, so that ties end a search."""

_AUTOMATON_US: Final = 5_000
"""Compiling a pattern or a fuzzy word can take tens of milliseconds, however small the index."""
_CANDIDATE_BYTES: Final = 160
_ROW_WORDS: Final = 8
"""Fetching a row from tantivy takes as long as testing this many words."""
_LOCKED_ROWS: Final = 128
_FILE: Final = "entries"
_FILE_VERSION: Final = 2
"""A copy's version is this plus the revision of its analyzer, negated if it is reduced."""
_UNICODE_FILE: Final = "unicode"
"""Has the version of Unicode that split and folded a copy's words. Copies before 0.9.0 lack it."""
_FRAME_ROWS: Final = 4096
_FRAME_CHARACTERS: Final = 1 << 20
"""A frame of a saved copy ends at either size. Only one is in memory at a time."""


class _Indexed(NamedTuple):
    """The state of tantivy's index, which holds the rows below ``end``."""

    reader: Reader | None
    end: int


class TextStructure:
    """Implements :class:`cluster_core.search.structure.Structure` for text."""

    saves_maintenance: ClassVar = False

    def __init__(
        self, properties: Sequence[str], config: Mapping[str, Value], *, reduces: bool = False
    ) -> None:
        self._properties = tuple(properties)
        name = text_config(config)[ANALYZER]
        self._analyzer = analyzer_named(name)
        version = _FILE_VERSION + self._analyzer.revision
        self._whole_header = msgspec.msgpack.encode([version, name, self._properties])
        self._reduced_header = msgspec.msgpack.encode([-version, name, self._properties])
        self._unicode_version = unidata_version
        self._index: InvertedIndex | None = None
        self._indexed = _Indexed(None, 0)
        self._lock = threading.Lock()  # Guards changes to what follows.
        self._entries: list[Entry | None] = []
        self._removed: list[int] = []
        self._live_rows = self._characters = 0
        self._choose_analyzers(reduces=reduces)

    def _choose_analyzers(self, *, reduces: bool) -> None:
        """There must be no entries yet."""
        primary, secondary = self._analyzer, self._analyzer.secondary
        self.is_stale = self.is_reduced = reduces and secondary is not None
        if self.is_reduced:
            primary, secondary = replace(primary, secondary=None), None
        self._analyzers = [primary, secondary] if secondary else [primary]
        count = len(self._properties)
        self._groups = [range(at * count, (at + 1) * count) for at in range(len(self._analyzers))]
        """The fields of each analyzer."""
        self._field_count = count * len(self._analyzers)
        self._statistics = Statistics(self._field_count, self._entries)

    @property
    def size_bytes(self) -> int:
        """An estimate, since tantivy does not report its memory."""
        objects = self._live_rows * (56 + 50 * self._field_count) + 10 * len(self._entries)
        return objects + self._characters * 3 // 2 + 110 * self._statistics.vocabulary_size

    @property
    def backlog(self) -> int:
        end = self._indexed.end
        changes = len(self._entries) - end + len(self._removed)
        if changes < MIN_BACKLOG and _size(self._entries[end:]) < MIN_BACKLOG_CHARACTERS:
            changes = 0
        return changes + self._statistics.backlog

    def entry_of(self, properties: Mapping[str, Value]) -> Entry | None:
        values = [properties.get(name) for name in self._properties]
        entry = tuple([_packed(value, it) for it in self._analyzers for value in values])
        return entry if any(entry) else None

    def parse(
        self, query: Value, analyzer: str | None = None, where: Sequence[Condition] = ()
    ) -> TextQuery:
        """Parse a query, with another analyzer than the index's if one is named."""
        if not isinstance(query, str):
            raise InvalidRequest("A full-text query must be a string.")
        chosen = self._analyzers[0] if analyzer is None else analyzer_named(analyzer)
        analyzers = [chosen, chosen.secondary or chosen][: len(self._analyzers)]
        return parse_query(query, self._properties, analyzers)

    def add(self, first_row: int, entries: Sequence[Entry | None]) -> None:
        for at in range(0, len(entries), _LOCKED_ROWS):
            part = entries[at : at + _LOCKED_ROWS]
            with self._lock:
                self._entries += [None] * (first_row + at - len(self._entries))
                self._entries += part
                self._statistics.include(first_row + at)
                self._live_rows += len(part) - part.count(None)
                self._characters += _size(part)

    def remove(self, rows: Array) -> None:
        for at in range(0, len(rows), _LOCKED_ROWS):
            with self._lock:
                given = dict.fromkeys(rows[at : at + _LOCKED_ROWS].tolist())
                part = [row for row in given if row < len(self._entries) and self._entries[row]]
                self._statistics.exclude(part)
                self._live_rows -= len(part)
                self._characters -= _size([self._entries[row] for row in part])
                self._removed += part
                for row in part:
                    self._entries[row] = None

    def maintain(self) -> None:
        for _ in range(STEP_CHARACTERS // ALIGN_CHARACTERS):
            with self._lock:
                self._statistics.align(ALIGN_CHARACTERS)
        with self._lock:
            end, removed = self._indexed.end, self._removed[:STEP_REMOVALS]
            pending = self._entries[end : end + STEP_ROWS]
            lengths = self._statistics.average_lengths()
        if not pending and not removed:
            return
        added, characters = [], 0
        for entry in pending:
            if entry is not None:
                added.append((end, entry))
                characters += sum(map(len, entry))
            end += 1
            if characters >= STEP_CHARACTERS:
                break
        self._index = self._index or InvertedIndex(self._field_count)
        self._indexed = _Indexed(self._index.update(added, removed, lengths), end)
        with self._lock:
            del self._removed[: len(removed)]

    def cost(self, query: TextQuery, limit: int | None) -> int:
        postings = sum(map(self._statistics.frequency, query.terms))
        matches = self._live_rows if query.scans else min(postings, self._live_rows)
        scored = matches if limit is None else min(matches, 2 * limit)
        scored += len(self._entries) - self._indexed.end + self._statistics.backlog
        # Scoring reads an entry once for each term, and tests each of its words for a pattern.
        size = self._characters / max(self._live_rows, 1)
        per_entry = 1 + (len(query.terms) * (0.1 + size / 500)) + query.scans * size / 5
        scans = query.scans and query.scans * (
            _AUTOMATON_US + self._statistics.vocabulary_size // 4
        )
        # Ties and invisible rows can make a search score every match. Charging for a tenth of
        # that keeps large searches off the event loop.
        scored += matches // 10
        return int(100 + 30 * len(query.terms) + postings / 50 + scans + scored * per_entry)

    def working_bytes(self, query: TextQuery, limit: int | None) -> int:
        load = load_of(query.root, self._statistics)
        candidates = self._live_rows
        if load.fits and limit is not None:
            candidates = min(candidates, limit + len(self._entries) - self._indexed.end)
        listed = 8 * self._statistics.vocabulary_size * bool(query.fuzzy)
        return min(load.size_bytes, CALL_MAX.size_bytes) + _CANDIDATE_BYTES * candidates + listed

    def counts(
        self, query: TextQuery, is_visible: Array, extra: Sequence[Entry], spend: Spend = unmetered
    ) -> Counts:
        similar = self._similar(query, is_visible, extra, spend)
        return self._shared(self._counts(query, similar, is_visible, extra, spend))

    def _shared(self, counts: Counts) -> Counts:
        """Other servers expand the fuzzy words of the secondary analyzer too."""
        return Counts(counts.primary, [], []) if self.is_reduced else counts

    def _similar(
        self, query: TextQuery, is_visible: Array, extra: Sequence[Entry], spend: Spend
    ) -> dict[Fuzzy, dict[str, float]]:
        """Return at least the visible words that each fuzzy word matches."""
        found = {}
        for clause in dict.fromkeys(query.fuzzy):
            words = chain(self._words_near(clause, is_visible), _words_of(extra, clause.field))
            found[clause] = similar_words(clause, words, spend)
        return found

    def _words_near(self, clause: Fuzzy, is_visible: Array) -> Iterator[str]:
        """Return the words of the rows that may match, or the vocabulary if that is shorter."""
        (reader, end), field, count = self._indexed, clause.field, len(self._entries)
        row_words = self._statistics.average_lengths()[field] + _ROW_WORDS
        limit = int(self._statistics.distinct_words(field) / row_words) - (count - end)
        if reader is None or (rows := reader.rows_with(clause, limit)) is None:
            return self._vocabulary(is_visible, field)
        return _words_of(map(self._entries.__getitem__, chain(rows, range(end, count))), field)

    def _counts(
        self,
        query: TextQuery,
        similar: Mapping[Fuzzy, Mapping[str, float]],
        is_visible: Array,
        extra: Sequence[Entry],
        spend: Spend,
    ) -> Counts:
        if not query.terms:
            return NO_COUNTS
        count = partial(self._count, is_visible, extra, spend)
        counts = Counts([], [], [])
        for fields, numbers in zip(self._groups, (counts.primary, counts.secondary), strict=False):
            numbers.extend(count(fields, terms_in(query, fields)))
        for clause in query.fuzzy:
            counts.expansions.append(closest := dict[str, int]())
            for words in in_chunks(list(similar[clause]), BLENDED_WORDS):
                frequencies = count(range(0), [Term(clause.field, word) for word in words])
                closest.update(compress(zip(words, frequencies, strict=True), frequencies))
                if len(closest) >= BLENDED_WORDS:
                    break
        return counts

    def _count(
        self,
        is_visible: Array,
        extra: Sequence[Entry],
        spend: Spend,
        fields: range,
        terms: list[Term],
    ) -> list[int]:
        statistics = self._statistics
        with self._lock:
            statistics.follow(is_visible)
            statistics.align(ALIGN_CHARACTERS)
            counts = statistics.counts(fields, terms)
            lacking, excess = statistics.unaligned() if statistics.backlog else ([], [])
        if lacking or extra:
            add_counts(counts, fields, terms, [*lacking, *extra], 1, spend)
        if excess:
            add_counts(counts, fields, terms, excess, -1, spend)
        return counts

    def search(
        self,
        query: TextQuery,
        limit: int | None,
        is_visible: Array,
        extra: Sequence[Entry],
        spend: Spend = unmetered,
        totals: Counts = NO_COUNTS,
        among: Array | None = None,
    ) -> Hits:
        if limit == 0:
            return Hits(EMPTY, np.zeros(0))
        is_candidate = is_visible if among is None else mask_of(among, len(is_visible))
        (reader, end), visible = self._indexed, is_candidate.data
        counts = totals = self._shared(totals)
        similar = self._similar(query, is_visible, extra, spend)
        needed = True, len(self._groups) > 1, bool(query.fuzzy)
        if not all(compress(totals, needed)):  # There are none, or only reduced ones.
            own = self._counts(query, similar, is_visible, extra, spend)
            counts = Counts(
                totals.primary or own.primary,
                totals.secondary or own.secondary,
                totals.expansions or own.expansions,
            )
        weights = weights_of(query, self._groups, counts)
        recent = list(compress(range(end, len(self._entries)), visible[end:]))
        if reader is None:
            return self._best(query, weights, limit, recent, extra, spend)
        translation = Translation(weights, partial(self._vocabulary, is_visible), similar, spend)
        ranking = CandidateSearch(reader, end, self._statistics, translation).ranking(query.root)
        count = reader.size if reader.size <= SMALL_INDEX else 1024 if limit is None else limit + 6
        if totals.primary or among is not None:  # most rows may be no candidates of this search
            count = count * self._live_rows // max(int(np.count_nonzero(is_candidate)), 1) or count
        while True:
            if among is not None and len(among) <= count:  # fewer than tantivy would return
                return self._best(query, weights, limit, among.tolist(), extra, spend)
            spend(min(count, reader.size))
            rows, bound, total = ranking(count)
            if limit is None and total > count:
                count = total
                continue
            rows = sorted([row for row in rows if row < len(visible) and visible[row]])
            hits = self._best(query, weights, limit, rows + recent, extra, spend)
            if total <= count or (len(hits.rows) == limit and hits.scores[-1] * TOLERANCE >= bound):
                return hits
            count *= 8

    def _vocabulary(self, is_visible: Array, field: int) -> Iterator[str]:
        with self._lock:
            self._statistics.follow(is_visible)
            words, uncounted = self._statistics.vocabulary(field)
        yield from words
        yield from _words_of(map(self._entries.__getitem__, uncounted), field)

    def _best(
        self,
        query: TextQuery,
        weights: Weights,
        limit: int | None,
        rows: list[int],
        extra: Sequence[Entry],
        spend: Spend,
    ) -> Hits:
        """Score ascending rows and extra entries. Of equal scores, the lower row comes first."""
        nothing = ("",) * self._field_count
        entries = [self._entries[row] or nothing for row in rows]
        if extra:
            entries += extra
            rows = [*rows, *range(~0, ~len(extra), -1)]
        scores = score(query.root, entries, weights, spend)
        matches = compress(range(len(scores)), scores)
        order = sorted(matches, key=scores.__getitem__, reverse=True)[:limit]
        return Hits(
            np.array([rows[it] for it in order], np.int64), np.array([scores[it] for it in order])
        )

    def save(self, folder: Path) -> None:
        entries = self._entries.copy()
        (folder / _UNICODE_FILE).write_text(self._unicode_version)
        with (folder / _FILE).open("wb") as file:
            file.write(self._reduced_header if self.is_reduced else self._whole_header)
            for part in _frames(entries):
                frame = msgspec.msgpack.encode(part)
                file.writelines((len(frame).to_bytes(8, "big"), frame))

    def load(self, folder: Path, row_count: int) -> None:
        decoder = msgspec.msgpack.Decoder(list[Entry | None])
        try:
            with (folder / _FILE).open("rb") as file:
                header = file.read(len(self._whole_header))
                if header not in (self._whole_header, self._reduced_header):
                    raise ValueError("The saved full-text index has another format or definition.")
                self._choose_analyzers(reduces=header == self._reduced_header)
                self._unicode_version = _unicode_version_in(folder)
                self.is_stale |= self._unicode_version != unidata_version
                size = (folder / _FILE).stat().st_size
                while (row := len(self._entries)) < row_count:
                    frame = file.read(min(int.from_bytes(file.read(8), "big"), size))
                    self.add(row, decoder.decode(frame)[: row_count - row])
        except (OSError, msgspec.DecodeError) as error:
            raise ValueError(f"The saved full-text index is unusable: {error}") from error


def _unicode_version_in(folder: Path) -> str:
    path = folder / _UNICODE_FILE
    return path.read_text() if path.exists() else "unknown"


def _packed(value: Value, analyzer: Analyzer) -> str:
    words: list[str] = []
    for item in value if isinstance(value, list | tuple) else (value,):
        if isinstance(item, str):
            if words:
                words.append(GAP)
            words += analyzer.words(item)
    text = pack(words)
    return text if length_of(text) else ""


def _words_of(entries: Iterable[Entry | None], field: int) -> Iterator[str]:
    return chain.from_iterable(unpack(entry[field]) for entry in entries if entry)


def _frames(entries: list[Entry | None]) -> Iterator[list[Entry | None]]:
    begin = characters = 0
    for end, entry in enumerate(entries, 1):
        characters += sum(map(len, entry or ()))
        if characters >= _FRAME_CHARACTERS or end in (begin + _FRAME_ROWS, len(entries)):
            yield entries[begin:end]
            begin, characters = end, 0


def _size(entries: Sequence[Entry | None]) -> int:
    return sum(len(text) for entry in entries if entry for text in entry)
