"""The relationship and label filters of APOC's traversals, such as ``KNOWS>|<OWNS``."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, Literal

from cluster_core.cypher.errors import argument_error
from cluster_core.scan.plan import Direction

__all__ = ["LabelFilter", "Verdict", "relationship_filter"]

Verdict = Literal["include", "pass", "last", "reject"]
"""A node is returned and expanded, only expanded, only returned, or neither."""

_CHARACTERS_MAX: Final = 10_000


def _terms(text: str) -> list[str]:
    if len(text) > _CHARACTERS_MAX:
        raise argument_error(f"a filter may have at most {_CHARACTERS_MAX:,} characters")
    if "," in text:
        raise argument_error("sequences of filters are not supported: use a quantified pattern")
    return [term for part in text.split("|") if (term := part.strip())]


def relationship_filter(text: str) -> dict[Direction, tuple[str, ...] | None]:
    """Return the types to follow in each direction. None stands for all."""
    names: dict[Direction, set[str]] = {"out": set(), "in": set()}
    for term in _terms(text) or [""]:
        name = term.strip("<>:` ")
        if "<" not in term or ">" in term:
            names["out"].add(name)
        if ">" not in term or "<" in term:
            names["in"].add(name)
    return {side: None if "" in it else tuple(sorted(it)) for side, it in names.items() if it}


class LabelFilter:
    """``-A`` rejects, ``/A`` ends a path, ``>A`` is returned, and ``+A`` or ``A`` is allowed."""

    def __init__(self, text: str) -> None:
        self._terms: dict[str, list[frozenset[str]]] = {sign: [] for sign in "-/>+"}
        for term in _terms(text):
            sign, name = (term[0], term[1:]) if term[0] in self._terms else ("+", term)
            labels = frozenset(it.strip("` ") for it in name.split(":")) - {"", "*"}
            self._terms[sign].append(labels)
        self.size = sum(map(len, self._terms.values()))
        self.has_ends = bool(self._terms["/"] or self._terms[">"])

    def verdict(self, labels: Collection[str]) -> Verdict:
        def has(sign: str) -> bool:
            return any(wanted.issubset(labels) for wanted in self._terms[sign])

        if has("-"):
            return "reject"
        if has("/"):
            return "last"
        if has(">"):
            return "include"
        if self._terms["+"] and not has("+"):
            return "reject"
        return "pass" if self.has_ends else "include"
