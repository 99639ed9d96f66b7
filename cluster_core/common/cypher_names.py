"""Quoting of names in Cypher text: labels, types, keys, variables, indexes and users."""

from __future__ import annotations

__all__ = ["backticked", "backticked_if_needed"]


def backticked(name: str) -> str:
    return f"`{name.replace('`', '``')}`"


def backticked_if_needed(name: str) -> str:
    """Leave only an ASCII identifier bare, since parsers disagree about other letters."""
    return name if name.isascii() and name.isidentifier() else backticked(name)
