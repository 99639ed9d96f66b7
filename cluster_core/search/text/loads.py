"""The time and memory that tantivy needs for a query, estimated before it is called.

A call cannot be interrupted, and holds the automata of all its clauses at once. The estimates are
upper bounds for ordinary text, from measurements of tantivy 0.27.

A query above ``CALL_MAX`` is searched in several calls, whose scores are added up. If one automaton
is too large, each word of the vocabulary is tested instead. For a phrase that repeats a frequent
word many times, tantivy only requires the words, and the exact scoring checks their order.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Final, NamedTuple

from cluster_core.search.text.patterns import unrolled_size
from cluster_core.search.text.query import (
    Boolean,
    Boost,
    Everything,
    Fuzzy,
    Node,
    Pattern,
    Phrase,
    Prefix,
    Scan,
    Term,
)
from cluster_core.search.text.statistics import Statistics

__all__ = ["CALL_MAX", "Load", "has_small_automaton", "load_of", "total"]

_AUTOMATON_BYTES_MAX: Final = 8 << 20
_REGEX_BYTES: Final = 4 << 20
"""tantivy gives up at 1,000 states of 4 KiB."""
_REGEX_SIZE_MAX: Final = 400
_REGEX_US: Final = 500
"""For each unit of size. tantivy holds the interpreter lock meanwhile."""
_LETTER_BYTES: Final = (2_000, 6_000, 22_000)
"""The states of a Levenshtein automaton for one letter, by the number of edits."""
_BYTES_PER_US: Final = 500
_TERM_BYTES: Final = 4_000
_POSTING_US: Final = 0.01
_PATTERN_WORD_US: Final = 0.4
_FUZZY_WORD_US: Final = 0.05
"""For each word of the vocabulary."""


class Load(NamedTuple):
    time_us: float
    size_bytes: int

    @property
    def fits(self) -> bool:
        return self.time_us <= CALL_MAX.time_us and self.size_bytes <= CALL_MAX.size_bytes


CALL_MAX: Final = Load(1_000_000, 32 << 20)
"""The most for one call. Only a single clause that reads much of a large index can take longer."""


def total(loads: Iterable[Load]) -> Load:
    time_us, size_bytes = 0.0, 0
    for load in loads:
        time_us += load.time_us
        size_bytes += load.size_bytes
    return Load(time_us, size_bytes)


def load_of(node: Node, statistics: Statistics) -> Load:
    if isinstance(node, Term):
        return Load(_POSTING_US * statistics.frequency(node), _TERM_BYTES)
    if isinstance(node, Boost):
        return load_of(node.node, statistics)
    if isinstance(node, Boolean):
        return total(
            load_of(child, statistics) for child in node.must + node.should + node.must_not
        )
    if isinstance(node, Everything):
        return Load(_POSTING_US * statistics.row_count, _TERM_BYTES)
    if isinstance(node, Phrase):
        # Each word's positions are read once for each time that the phrase has it.
        positions = max(Counter(node.terms).values()) * statistics.length(node.terms[0].field)
        return Load(_POSTING_US * positions / 3, _TERM_BYTES * len(node.terms))
    if isinstance(node, Pattern):
        size_bytes, word_us = _REGEX_BYTES, _PATTERN_WORD_US
        building_us = _REGEX_US * min(unrolled_size(node.regex), _REGEX_SIZE_MAX)
    else:
        size_bytes, word_us = min(_levenshtein_bytes(node), _AUTOMATON_BYTES_MAX), _FUZZY_WORD_US
        building_us = size_bytes // _BYTES_PER_US
    reading_us = word_us * statistics.distinct_words(node.field)
    reading_us += _POSTING_US * statistics.row_count
    return Load(building_us + reading_us, size_bytes + statistics.row_count // 8)


def has_small_automaton(node: Scan | Fuzzy) -> bool:
    """Return False if the automaton of one clause could take too much memory or time to build."""
    if isinstance(node, Pattern):
        return unrolled_size(node.regex) <= _REGEX_SIZE_MAX
    return _levenshtein_bytes(node) <= _AUTOMATON_BYTES_MAX


def _levenshtein_bytes(node: Fuzzy | Prefix) -> int:
    """The automaton reads bytes, so each state is repeated for every unfinished UTF-8 sequence."""
    word, edits = (node.word, node.edits) if isinstance(node, Fuzzy) else (node.prefix, 0)
    sequences = map(str.encode, set(word))
    unfinished = {sequence[:end] for sequence in sequences for end in range(1, len(sequence))}
    return _LETTER_BYTES[edits] * (len(word) + 1) * (len(unfinished) + 2)
