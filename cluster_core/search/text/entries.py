"""The packed form of analyzed text.

A property's words are one string, with a space on both sides of each word. That is compact,
``str.count`` finds a word's frequency in it, and tantivy's whitespace tokenizer reads it. Analyzers
never put a space or one of the markers below into a word.
"""

from collections.abc import Sequence
from itertools import chain
from typing import Final, TypeAlias

__all__ = ["FILLER", "GAP", "PROBE", "Entry", "length_of", "pack", "pass_us", "unpack"]

Entry: TypeAlias = tuple[str, ...]
"""The packed words of each indexed property, which is called a field."""

GAP: Final = "\x01"
"""Takes the position of a stop word, or separates the strings of a list."""
FILLER: Final = "\x02"
PROBE: Final = "\x03"
"""Words that occur only in tantivy's documents. See ``inverted_index.py``."""


def pack(words: Sequence[str]) -> str:
    return f" {'  '.join(words)} " if words else ""


def unpack(text: str) -> list[str]:
    return text[1:-1].split("  ") if text else []


def pass_us(entries: Sequence[Entry]) -> float:
    """Estimate the microseconds that looking for a word in one field of the entries takes."""
    fields = len(entries[0]) if entries else 1
    return len(entries) / 10 + sum(map(len, chain.from_iterable(entries))) / (500 * fields)


def length_of(text: str) -> int:
    """Count the words of packed text, without gaps."""
    return (text.count(" ") >> 1) - text.count(GAP)
