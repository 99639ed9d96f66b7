"""The filters of ``apoc.path``: which relationships a path follows, and where it may end.

Commas make a filter a sequence, which repeats along the path. So every decision depends only on a
node and its depth.
"""

import re
from collections.abc import Collection, Mapping
from functools import lru_cache
from itertools import chain, repeat
from typing import Final, Literal, TypeAlias

from cluster_core.common.types import EntityId
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.arguments import (
    elements_of,
    flag_option,
    integer_option,
    option,
)
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.values import Datum, Kind
from cluster_core.scan.plan import Direction

__all__ = ["PathFilters", "Sides", "Term", "filter_terms", "relationship_filter"]

Sides: TypeAlias = Mapping[Direction, tuple[str, ...] | None]
"""The types to follow in each direction. None stands for all."""
Term: TypeAlias = tuple[Direction, str]
"""An alternative of a relationship filter. The empty type stands for all."""

_NODE_OPTIONS: Final = (
    ("allowlistNodes", "whitelistNodes"),
    ("denylistNodes", "blacklistNodes"),
    ("endNodes",),
    ("terminatorNodes",),
)

_Verdict = Literal["include", "pass", "last", "stop", "reject"]
"""A node is returned and expanded, only expanded, only returned, or neither (the last two).

Before ``minLevel``, only a rejected node ends a path.
"""

_FILTER_CHARACTERS_MAX: Final = 10_000
_PARSED_MAX: Final = 32
_LABEL_SEPARATOR: Final = re.compile(r"(?<!\\):")


def _split(text: str, separator: str) -> list[str]:
    if len(text) > _FILTER_CHARACTERS_MAX:
        raise argument_error(f"a filter may have at most {_FILTER_CHARACTERS_MAX:,} characters")
    return [part.strip() for part in text.rstrip(separator).split(separator)]


def filter_terms(text: str) -> list[Term]:
    """Parse a filter such as ``KNOWS>|<OWNS``. An empty one follows every relationship."""
    return [
        ("in" if "<" in term else "out" if ">" in term else "both", term.strip("<>:` "))
        for term in list(filter(None, _split(text, "|"))) or [""]
    ]


@lru_cache(_PARSED_MAX)
def relationship_filter(text: str) -> Sides:
    """Group the terms of a filter by direction."""
    names: dict[Direction, set[str]] = {"out": set(), "in": set()}
    for direction, name in filter_terms(text):
        for side, types in names.items():
            if direction in (side, "both"):
                types.add(name)
    return {side: None if "" in it else tuple(sorted(it)) for side, it in names.items() if it}


class _LabelFilter:
    """``-A`` rejects, ``/A`` ends a path, ``>A`` is returned, and ``+A`` or ``A`` is allowed."""

    def __init__(self, text: str) -> None:
        self._terms: dict[str, list[frozenset[str]]] = {sign: [] for sign in "-/>+"}
        for term in filter(None, _split(text, "|")):
            sign, name = (term[0], term[1:]) if term[0] in self._terms else ("+", term)
            parts = _LABEL_SEPARATOR.split(name)
            labels = frozenset(part.strip("` ").replace("\\:", ":") for part in parts) - {"", "*"}
            self._terms[sign].append(labels)
        self.size = sum(map(len, self._terms.values()))
        self.has_ends = bool(self._terms["/"] or self._terms[">"])

    def verdict(self, labels: Collection[str], otherwise: _Verdict) -> _Verdict:
        if not self.size:
            return otherwise

        def has(sign: str) -> bool:
            return any(map(frozenset.issubset, self._terms[sign], repeat(labels)))

        if has("-"):
            return "reject"
        if has("/"):
            return "last"
        if has(">"):
            return "include"
        return "reject" if self._terms["+"] and not has("+") else otherwise


_label_filter: Final = lru_cache(_PARSED_MAX)(_LabelFilter)


class PathFilters:
    """The filters and levels in the options of one call."""

    def __init__(self, config: Mapping[str, Datum]) -> None:
        self._config = config
        self._skipped = skipped = int(not flag_option(config, "beginSequenceAtStart", True))
        """1 if the sequences begin after the first relationship."""
        sequence, types, labels = (
            _split(option(config, name, Kind.STRING, ""), ",")
            for name in ("sequence", "relationshipFilter", "labelFilter")
        )
        if sequence != [""]:
            labels, types = sequence[skipped::2] or [""], sequence[1 - skipped :: 2] or [""]
        self.steps = list(map(relationship_filter, types))
        self._labels = list(map(_label_filter, labels))
        self.label_terms = max(it.size for it in self._labels)
        self._allowed: _Verdict = "pass" if any(it.has_ends for it in self._labels) else "include"
        self._filters_start = flag_option(config, "filterStartNode", False)
        self._min_level = integer_option(config, "minLevel", -1)
        self.max_level = integer_option(config, "maxLevel", -1)
        self.listed: list[set[EntityId]] = []
        """The allowed, denied, end and terminator nodes, after :meth:`find_listed`."""

    async def find_listed(self, call: Invocation) -> None:
        for names in _NODE_OPTIONS:
            if self._config.keys().isdisjoint(names):
                self.listed.append(set())
                continue
            current, *older = [
                await elements_of(call, "nodes", self._config.get(it)) for it in names
            ]
            self.listed.append({node.id for node in current or chain(*older)})

    def sides(self, depth: int) -> Sides:
        """Return the relationships that continue a path of this length."""
        repeated, position = self.steps[self._skipped :] or self.steps, depth - self._skipped
        return self.steps[0] if position < 0 else repeated[position % len(repeated)]

    def outcome(self, node: EntityId, labels: Collection[str], depth: int) -> tuple[bool, bool]:
        """Return whether a path to this node is returned, and whether it is continued."""
        verdict = self._verdict(node, labels, depth)
        if depth < self._min_level:
            return False, verdict != "reject" and depth != self.max_level
        is_continued = verdict in ("include", "pass") and depth != self.max_level
        return verdict in ("include", "last"), is_continued

    def _verdict(self, node: EntityId, labels: Collection[str], depth: int) -> _Verdict:
        allowed, denied, ends, terminators = self.listed
        verdict = self._allowed
        if not (depth or self._filters_start):
            return "pass" if ends or terminators else verdict
        if (position := depth - self._skipped) >= 0:
            verdict = self._labels[position % len(self._labels)].verdict(labels, verdict)
        is_end = node in ends or node in terminators
        if verdict == "reject" or node in denied:
            return "reject"
        if allowed and not is_end and node not in allowed:
            return "reject"
        is_returned = verdict != "pass" and (is_end or not (ends or terminators))
        if verdict == "last" or node in terminators:
            return "last" if is_returned else "stop"
        return "include" if is_returned else "pass"
