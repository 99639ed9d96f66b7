"""Cardinality estimation from sampled statistics. A wrong estimate affects only speed."""

from __future__ import annotations

import math
from collections.abc import Iterable
from itertools import takewhile
from typing import Final

from cluster_core.cypher.binder.bound_tree import Link
from cluster_core.cypher.parser.expressions import Constant, ListOf
from cluster_core.cypher.planner.conditions import Compared
from cluster_core.cypher.store import Cardinality, GraphStatistics, Index, Of
from cluster_core.scan.plan import Comparison

__all__ = ["DEFAULT_SELECTIVITY", "LIST_ITEMS", "ROWS_MAX", "Estimates", "key_count", "unique_key"]

DEFAULT_SELECTIVITY: Final = 0.5
"""The selectivity of a predicate about which nothing is known."""
LIST_ITEMS: Final = 10
ROWS_MAX: Final = 1e18
_SELECTIVITIES: Final = {"starts_with": 0.05, "contains": 0.1, "exists": 0.9}
_RANGE_SELECTIVITY: Final = 0.3
_HOPS_MAX: Final = 6
"""Longer variable-length patterns are estimated as if they had this length."""
_WITHOUT_GRAPH_STATS: Final = 1_000.0
_SHARE_MIN: Final = 0.01
"""Edges written since they were counted may connect other labels."""


class Estimates:
    """Cardinality and selectivity estimator, with defaults for missing statistics."""

    def __init__(self, graph_stats: GraphStatistics | None, *, cached: bool = False) -> None:
        self.is_cached = cached
        self._graph_stats = graph_stats or GraphStatistics({}, {}, ())

    def _cardinality(self, of: Of, labels: Iterable[str]) -> Cardinality | None:
        """Return the statistics of the rarest label, or of all elements if none is known."""
        known = self._graph_stats.nodes if of == "nodes" else self._graph_stats.edges
        found = [known[label] for label in labels if label in known]
        return min(found, key=lambda it: it.count) if found else known.get(None)

    def count(self, of: Of, labels: Iterable[str] = ()) -> float:
        if (cached := self._graph_stats.cached) is not None:
            return max(cached.count(of == "nodes", labels), 1.0)
        return self._sampled_count(of, labels)

    def _sampled_count(self, of: Of, labels: Iterable[str]) -> float:
        cardinality = self._cardinality(of, labels)
        return _WITHOUT_GRAPH_STATS if cardinality is None else max(cardinality.count, 1.0)

    def selectivity(self, of: Of, labels: Iterable[str], compared: Compared) -> float:
        """Estimate the fraction of the elements with ``labels`` that satisfy ``compared``."""
        cardinality, value = self._cardinality(of, labels), compared.value
        count = self.count(of, labels)
        if compared.operator in ("eq", "in"):
            each = 1.0 if cardinality is None else cardinality.per_value(compared.property)
            guess = each * _value_count(compared) / count
        else:
            guess = _SELECTIVITIES.get(compared.operator, _RANGE_SELECTIVITY)
        literal = value.value if isinstance(value, Constant) else None
        if cardinality is not None and compared.operator != "in" and _is_plain(literal, compared):
            seen = cardinality.matching(Comparison(compared.property, compared.operator, literal))
            guess = seen / self._sampled_count(of, labels) or guess / 100
        return min(max(guess, 0.5 / count), 1.0)

    def index(self, of: Of, labels: Iterable[str], compared: list[Compared]) -> Index | None:
        """Return the best index for these comparisons, if any applies."""
        equal = {it.property for it in compared if it.operator == "eq"}
        listed = {it.property for it in compared if it.operator in ("eq", "in") and of == "nodes"}
        ranged = {it.property for it in compared if it.operator not in ("contains", "exists")}
        sought = {it.property for it in compared if it.operator == "contains"}

        def applies(index: Index) -> bool:
            if index.unique:
                return listed >= {*index.properties}
            is_sought = index.kind == "text" and index.properties[0] in sought
            return index.properties[0] in ranged or (is_sought and not self.is_cached)

        def merit(index: Index) -> tuple[bool, bool, int]:
            bounded = len(list(takewhile(ranged.__contains__, index.properties)))
            return index.unique, equal >= {*index.properties}, 1 if index.unique else bounded

        fitting = (it for it in self._graph_stats.indexes if it.label in labels and applies(it))
        return max(fitting, key=merit, default=None)

    def is_indexed(self, labels: Iterable[str], name: str) -> bool:
        """Return True if an index of the store can deliver the property in order."""
        ordered = (index for index in self._graph_stats.indexes if not index.unique)
        return any(index.label in labels and index.properties == (name,) for index in ordered)

    def declared(self, labels: Iterable[str]) -> dict[str, Index]:
        """Return the indexes and constraints on ``labels``, by their first properties."""
        return {it.properties[0]: it for it in self._graph_stats.indexes if it.label in labels}

    def _counted_ends(
        self, link: Link, is_left: bool, labels: Iterable[str]
    ) -> tuple[float, int] | None:
        """Return the share of a link's ends that have ``labels``, and the nodes they are among."""
        if (cached := self._graph_stats.cached) is None:
            return None
        sources = (
            (True, False) if link.direction == "both" else ((link.direction == "out") == is_left,)
        )
        return cached.ends.share(link.types, sources, labels)

    def label_selectivity(self, link: Link, is_left: bool, labels: Iterable[str]) -> float:
        """Estimate the fraction of a link's left or right ends that have ``labels``.

        Unless the cache has counted it, it may be 1, or as low as the fraction among all nodes. The
        estimate is then the geometric mean of both.
        """
        if (counted := self._counted_ends(link, is_left, labels)) is not None:
            return max(counted[0], _SHARE_MIN)
        return min(math.sqrt(self.count("nodes", labels) / self.count("nodes")), 1.0)

    def ends(self, link: Link, is_left: bool, labels: Iterable[str]) -> float:
        """Estimate over how many nodes a link is spread if that end has ``labels``."""
        counted = self._counted_ends(link, is_left, labels)
        nodes = self.count("nodes", labels) if labels or counted is None else max(counted[1], 1)
        return nodes / self.label_selectivity(link, is_left, labels)

    def relationships(self, link: Link) -> float:
        kinds = [(name,) for name in link.types] if link.types else [()]
        count = sum(self.count("edges", kind) for kind in kinds)
        return 2 * count if link.direction == "both" else count

    def fan_out(self, link: Link, is_left: bool, labels: Iterable[str]) -> float:
        """Estimate the relationships, or trails, that start at one node with ``labels``."""
        first = self.relationships(link) / self.ends(link, is_left, labels)
        if link.length is None:
            return first
        least, most = link.length
        among = self._counted_ends(link, is_left, ())
        further = self.relationships(link) / (self.count("nodes") if among is None else among[1])
        lengths = range(
            min(least, _HOPS_MAX), min(_HOPS_MAX if most is None else most, _HOPS_MAX) + 1
        )
        return sum(first * further ** (length - 1) if length else 1.0 for length in lengths)


def unique_key(index: Index, compared: list[Compared]) -> list[Compared]:
    """For each property of a unique index that applies, the ``=`` or ``IN`` that gives it."""
    listed = [it for it in compared if it.operator in ("eq", "in")]
    listed.sort(key=lambda it: (it.operator, _value_count(it)))
    return [next(it for it in listed if it.property == name) for name in index.properties]


def key_count(key: list[Compared]) -> int:
    """Estimate how many keys a lookup of ``key`` reads."""
    return math.prod(map(_value_count, key))


def _value_count(compared: Compared) -> int:
    if compared.operator != "in":
        return 1
    return len(compared.value.items) if isinstance(compared.value, ListOf) else LIST_ITEMS


def _is_plain(literal: object, compared: Compared) -> bool:
    if compared.operator in ("starts_with", "contains"):
        return isinstance(literal, str)
    return literal is not None and literal == literal  # noqa: PLR0124
