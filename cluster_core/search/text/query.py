"""The tree of an analyzed full-text query.

A ``field`` is the position of an indexed property. The fields of a secondary analyzer follow.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

__all__ = [
    "Boolean",
    "Boost",
    "Everything",
    "Fuzzy",
    "Node",
    "Pattern",
    "Phrase",
    "Prefix",
    "Scan",
    "Term",
    "TextQuery",
]


class Term(NamedTuple):
    field: int
    word: str


@dataclass(slots=True)
class Phrase:
    """Terms at ``offsets`` from each other, which may be off by ``slop`` positions."""

    terms: list[Term]
    offsets: list[int]
    slop: int


@dataclass(slots=True)
class Prefix:
    field: int
    prefix: str


@dataclass(slots=True)
class Pattern:
    """Any word that passes a test. ``regex`` matches at least those words."""

    field: int
    accepts: Callable[[str], object]
    regex: str


class Fuzzy(NamedTuple):
    """Any word within ``edits`` insertions, deletions, replacements or swaps of neighbours."""

    field: int
    word: str
    edits: int


@dataclass(slots=True)
class Everything:
    """Every entry of the index."""


@dataclass(slots=True)
class Boost:
    node: Node
    factor: float


@dataclass(slots=True)
class Boolean:
    """A match needs all of ``must``, or one of ``should`` if there is no ``must``."""

    must: list[Node]
    should: list[Node]
    must_not: list[Node]
    takes_best: bool = False
    """Only the best score of ``should`` counts, and there are no other clauses."""


Scan: TypeAlias = Prefix | Pattern
"""A clause that matches any number of words, with a constant score."""
Node: TypeAlias = Term | Phrase | Fuzzy | Scan | Everything | Boost | Boolean


class TextQuery(NamedTuple):
    root: Node
    terms: list[Term]
    """The terms whose frequency the scores depend on."""
    scans: int
    """The number of clauses that can match any number of words."""
    fuzzy: list[Fuzzy]
