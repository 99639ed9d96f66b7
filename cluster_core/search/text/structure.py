"""The search structure of a full-text index.

It keeps every entry in a list by row. The rows below a boundary are also in tantivy; a search scans
the rest. A saved copy holds the entries alone, and loading it indexes them again without analysis.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import compress
from pathlib import Path
from typing import ClassVar, Final, NamedTuple

import msgspec
import numpy as np

from cluster_core.columns.arrays import EMPTY, Array
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.values import Value
from cluster_core.search.conditions import Condition
from cluster_core.search.structure import Hits
from cluster_core.search.text.analyzers import analyzer_named
from cluster_core.search.text.candidates import CandidateSearch
from cluster_core.search.text.config import ANALYZER, text_config
from cluster_core.search.text.entries import GAP, Entry, length_of, pack, unpack
from cluster_core.search.text.inverted_index import InvertedIndex, Reader, Translation
from cluster_core.search.text.loads import CALL_MAX, load_of
from cluster_core.search.text.parser import parse_query
from cluster_core.search.text.query import TextQuery
from cluster_core.search.text.scoring import score
from cluster_core.search.text.statistics import Statistics, Weights, add_counts, weights_of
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
_LOCKED_ROWS: Final = 128
_FILE: Final = "entries"
_FILE_VERSION: Final = 2
"""Raise it when an analyzer's output changes, so that saved copies are rebuilt."""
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
    is_stale = False

    def __init__(self, properties: Sequence[str], config: Mapping[str, Value]) -> None:
        self._properties = tuple(properties)
        name = text_config(config)[ANALYZER]
        self._analyzer = analyzer_named(name)
        self._header = msgspec.msgpack.encode([_FILE_VERSION, name, self._properties])
        self._index: InvertedIndex | None = None
        self._indexed = _Indexed(None, 0)
        self._lock = threading.Lock()  # Guards changes to what follows.
        self._entries: list[Entry | None] = []
        self._statistics = Statistics(len(properties), self._entries)
        self._removed: list[int] = []
        self._live_rows = self._characters = 0

    @property
    def size_bytes(self) -> int:
        """An estimate, since tantivy does not report its memory."""
        objects = self._live_rows * (56 + 50 * len(self._properties)) + 10 * len(self._entries)
        return objects + self._characters * 3 // 2 + 110 * self._statistics.vocabulary_size

    @property
    def backlog(self) -> int:
        end = self._indexed.end
        changes = len(self._entries) - end + len(self._removed)
        if changes < MIN_BACKLOG and _size(self._entries[end:]) < MIN_BACKLOG_CHARACTERS:
            changes = 0
        return changes + self._statistics.backlog

    def entry_of(self, properties: Mapping[str, Value]) -> Entry | None:
        entry = tuple([self._packed(properties.get(name)) for name in self._properties])
        return entry if any(entry) else None

    def _packed(self, value: Value) -> str:
        words: list[str] = []
        for item in value if isinstance(value, list | tuple) else (value,):
            if isinstance(item, str):
                if words:
                    words.append(GAP)
                words += self._analyzer.words(item)
        text = pack(words)
        return text if length_of(text) else ""

    def parse(
        self, query: Value, analyzer: str | None = None, where: Sequence[Condition] = ()
    ) -> TextQuery:
        """Parse a query, with another analyzer than the index's if one is named."""
        if not isinstance(query, str):
            raise InvalidRequest("A full-text query must be a string.")
        chosen = self._analyzer if analyzer is None else analyzer_named(analyzer)
        return parse_query(query, self._properties, chosen)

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
        self._index = self._index or InvertedIndex(len(self._properties))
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
        return min(load.size_bytes, CALL_MAX.size_bytes) + _CANDIDATE_BYTES * candidates

    def counts(
        self, query: TextQuery, is_visible: Array, extra: Sequence[Entry], spend: Spend = unmetered
    ) -> list[int]:
        if not query.terms:
            return []
        statistics = self._statistics
        with self._lock:
            statistics.follow(is_visible)
            statistics.align(ALIGN_CHARACTERS)
            counts = statistics.counts(query.terms)
            lacking, excess = statistics.unaligned() if statistics.backlog else ([], [])
        if lacking or extra:
            add_counts(counts, query.terms, [*lacking, *extra], 1, spend)
        if excess:
            add_counts(counts, query.terms, excess, -1, spend)
        return counts

    def search(
        self,
        query: TextQuery,
        limit: int | None,
        is_visible: Array,
        extra: Sequence[Entry],
        spend: Spend = unmetered,
        totals: Sequence[int] = (),
    ) -> Hits:
        if limit == 0:
            return Hits(EMPTY, np.zeros(0))
        if totals and len(totals) != 2 * len(self._properties) + len(query.terms):
            raise InvalidRequest("The statistics are those of another full-text query.")
        (reader, end), visible = self._indexed, is_visible.data
        weights = weights_of(query.terms, totals or self.counts(query, is_visible, extra, spend))
        recent = list(compress(range(end, len(self._entries)), visible[end:]))
        if reader is None:
            return self._best(query, weights, limit, recent, extra, spend)
        translation = Translation(weights, partial(self._vocabulary, is_visible), spend)
        ranking = CandidateSearch(reader, end, self._statistics, translation).ranking(query.root)
        count = reader.size if reader.size <= SMALL_INDEX else 1024 if limit is None else limit + 6
        if totals:  # most rows may be those of partitions that other servers search
            count = count * self._live_rows // max(int(np.count_nonzero(is_visible)), 1) or count
        while True:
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
        for row in uncounted:
            if entry := self._entries[row]:
                yield from unpack(entry[field])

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
        nothing = ("",) * len(self._properties)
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
        with (folder / _FILE).open("wb") as file:
            file.write(self._header)
            for part in _frames(entries):
                frame = msgspec.msgpack.encode(part)
                file.writelines((len(frame).to_bytes(8, "big"), frame))

    def load(self, folder: Path, row_count: int) -> None:
        decoder = msgspec.msgpack.Decoder(list[Entry | None])
        try:
            with (folder / _FILE).open("rb") as file:
                if file.read(len(self._header)) != self._header:
                    raise ValueError("The saved full-text index has another format or definition.")
                size = (folder / _FILE).stat().st_size
                while (row := len(self._entries)) < row_count:
                    frame = file.read(min(int.from_bytes(file.read(8), "big"), size))
                    self.add(row, decoder.decode(frame)[: row_count - row])
        except (OSError, msgspec.DecodeError) as error:
            raise ValueError(f"The saved full-text index is unusable: {error}") from error


def _frames(entries: list[Entry | None]) -> Iterator[list[Entry | None]]:
    begin = characters = 0
    for end, entry in enumerate(entries, 1):
        characters += sum(map(len, entry or ()))
        if characters >= _FRAME_CHARACTERS or end in (begin + _FRAME_ROWS, len(entries)):
            yield entries[begin:end]
            begin, characters = end, 0


def _size(entries: Sequence[Entry | None]) -> int:
    return sum(len(text) for entry in entries if entry for text in entry)
