"""Cardinality estimation from samples and the cache's counts. A wrong one affects only speed."""

import math
from collections.abc import Hashable, Iterable
from itertools import islice, takewhile
from typing import Final

from cluster_core.cypher.binder.bound_tree import Link
from cluster_core.cypher.parser.expressions import (
    Binary,
    Call,
    Constant,
    Expression,
    ListOf,
    LiteralType,
    Parameter,
)
from cluster_core.cypher.planner.conditions import Compared, Facts
from cluster_core.cypher.planner.sniffing import KeyDegree, ListLength, Probe
from cluster_core.cypher.store import Cardinality, GraphStatistics, Index, Of
from cluster_core.scan.plan import Comparison

__all__ = [
    "DEFAULT_SELECTIVITY",
    "LIST_ITEMS",
    "ROWS_MAX",
    "Estimates",
    "is_skewed",
]

DEFAULT_SELECTIVITY: Final = 0.5
"""The selectivity of a predicate about which nothing is known."""
LIST_ITEMS: Final = 10
ROWS_MAX: Final = 1e18
_SELECTIVITIES: Final = {"starts_with": 0.05, "contains": 0.1, "exists": 0.9}
_RANGE_SELECTIVITY: Final = 0.3
_HOPS_MAX: Final = 6
"""Longer variable-length patterns are estimated as if they had this length."""
_WITHOUT_GRAPH_STATS: Final = 1_000.0
_FREQUENT_SHARE: Final = 0.001
_SHARE_MIN: Final = 0.01
"""Edges written since they were counted may connect other labels."""
_COUNTED_MIN: Final = 1_000
"""Fewer relationships have no costly hub, and their counts are soon outdated."""
_MEASURED_MIN: Final = 32
"""Fewer elements tell nothing about the values of those that a load may add."""


class Estimates:
    """Cardinality and selectivity estimator, with defaults for missing statistics."""

    def __init__(self, graph_stats: GraphStatistics | None, *, cached: bool = False) -> None:
        self.is_cached = cached
        self._graph_stats = graph_stats or GraphStatistics({}, {}, ())
        self.has_creation_order = self._graph_stats.has_creation_order
        self._counts: dict[Hashable, float] = {}
        self._ends: dict[Hashable, tuple[float, int] | None] = {}

    def _factor(self, probe: Probe) -> float:
        factors = self._graph_stats.factors
        return 1.0 if factors is None else factors.setdefault(probe, 1.0)

    def items(self, source: Expression | None) -> float:
        """Estimate the length of a list."""
        match source:
            case Parameter(_, LiteralType(length=length)):
                return max(length, 1)
            case Parameter(name):
                return LIST_ITEMS * self._factor(ListLength(name, LIST_ITEMS))
            case Binary("+", first, Call("coalesce", [Parameter(_, LiteralType()) as second, _])):
                return self.items(first) + self.items(second)  # the joined alternatives of an OR
        return len(source.items) if isinstance(source, ListOf) else LIST_ITEMS

    def values(self, compared: Compared) -> float:
        return self.items(compared.value) if compared.operator == "in" else 1

    def unique_key(self, index: Index, compared: list[Compared]) -> list[Compared]:
        """For each property of a unique index that applies, the ``=`` or ``IN`` that gives it."""
        listed = [it for it in compared if it.operator in ("eq", "in")]
        listed.sort(key=lambda it: (it.operator, self.values(it)))
        return [next(it for it in listed if it.property == name) for name in index.properties]

    def _cardinality(self, of: Of, labels: Iterable[str]) -> Cardinality | None:
        """Return the statistics of the rarest label, or of all elements if none is known."""
        known = self._graph_stats.nodes if of == "nodes" else self._graph_stats.edges
        found = [known[label] for label in labels if label in known]
        return min(found, key=lambda it: it.count) if found else known.get(None)

    def count(self, of: Of, labels: Iterable[str] = ()) -> float:
        if not self.is_cached or (cached := self._graph_stats.cached) is None:
            return self._sampled_count(of, labels)
        if (key := (of, *labels)) not in self._counts:
            self._counts[key] = max(cached.count(of == "nodes", labels), 1.0)
        return self._counts[key]

    def _sampled_count(self, of: Of, labels: Iterable[str]) -> float:
        cardinality = self._cardinality(of, labels)
        return _WITHOUT_GRAPH_STATS if cardinality is None else max(cardinality.count, 1.0)

    def is_measured(self, of: Of, labels: Iterable[str] = ()) -> bool:
        """Return True if there are enough elements to tell a selective property from another."""
        return self.count(of, labels) >= _MEASURED_MIN

    def is_selective(self, of: Of, labels: Iterable[str], share: float) -> bool:
        """Return True if ``share`` of the elements is at most about the square root of them."""
        return share * share * self.count(of, labels) <= 2

    def has_measured_degrees(self, link: Link) -> bool:
        return self.relationships(link) >= _MEASURED_MIN and self.is_measured("nodes")

    def selectivity(self, of: Of, labels: Iterable[str], compared: Compared) -> float:
        """Estimate the fraction of the elements with ``labels`` that satisfy ``compared``."""
        cardinality, value = self._cardinality(of, labels), compared.value
        count = self.count(of, labels)
        if compared.operator in ("eq", "in"):
            each = 1.0 if cardinality is None else cardinality.per_value(compared.property)
            guess = each * self.values(compared) / count
        else:
            guess = _SELECTIVITIES.get(compared.operator, _RANGE_SELECTIVITY)
        literal = value.value if isinstance(value, Constant) else None
        may_sample = compared.operator != "in" and not self._graph_stats.is_restricted
        if cardinality is not None and may_sample and _is_plain(literal, compared):
            seen = cardinality.matching(Comparison(compared.property, compared.operator, literal))
            guess = seen / self._sampled_count(of, labels) or guess / 100
        return min(max(guess, 0.5 / count), 1.0)

    def index(self, of: Of, labels: Iterable[str], compared: list[Compared]) -> Index | None:
        """Return the best index, if any applies. Among equals, an earlier comparison decides."""
        names = [it.property for it in compared]
        equal = {it.property for it in compared if it.operator == "eq"}
        listed = {it.property for it in compared if it.operator in ("eq", "in") and of == "nodes"}
        ranged = {it.property for it in compared if it.operator not in ("contains", "exists")}
        sought = {it.property for it in compared if it.operator == "contains"}

        def applies(index: Index) -> bool:
            if index.unique:
                return listed >= {*index.properties}
            is_sought = index.kind == "text" and index.properties[0] in sought
            return index.properties[0] in ranged or (is_sought and not self.is_cached)

        def merit(index: Index) -> tuple[bool, bool, int, int]:
            bounded = len(list(takewhile(ranged.__contains__, index.properties)))
            is_equal, place = equal >= {*index.properties}, names.index(index.properties[0])
            return index.unique, is_equal, 1 if index.unique else bounded, -place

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
        if (key := (link.types, _sources(link, is_left), tuple(labels))) not in self._ends:
            is_used = self.is_cached or self.relationships(link) >= _COUNTED_MIN
            self._ends[key] = cached.ends.share(*key) if is_used else None
        return self._ends[key]

    def label_selectivity(self, link: Link, is_left: bool, labels: Iterable[str]) -> float:
        """Estimate the fraction of a link's left or right ends that have ``labels``.

        Unless the cache has counted it, it may be 1, or as low as the fraction among all nodes. The
        estimate is then the geometric mean of both.
        """
        if (counted := self._counted_ends(link, is_left, labels)) is not None:
            return max(counted[0], _SHARE_MIN)
        return min(math.sqrt(self.count("nodes", labels) / self.count("nodes")), 1.0)

    def end_nodes(self, link: Link, is_left: bool, labels: Iterable[str]) -> float:
        """Estimate the nodes with ``labels`` that can be at one end of a link."""
        counted = self._counted_ends(link, is_left, labels)
        return self.count("nodes", labels) if labels or counted is None else max(counted[1], 1)

    def _degree(self, link: Link, is_left: bool, labels: Iterable[str]) -> float:
        ends = self.relationships(link) * self.label_selectivity(link, is_left, labels)
        return ends / self.end_nodes(link, is_left, labels)

    def relationships(self, link: Link) -> float:
        kinds = [(name,) for name in link.types] if link.types else [()]
        count = sum(self.count("edges", kind) for kind in kinds)
        return 2 * count if link.direction == "both" else count

    def fan_out(self, link: Link, is_left: bool, labels: Iterable[str]) -> float:
        """Estimate the relationships, or trails, that start at one node with ``labels``."""
        return self.walks(link, is_left, labels, ())[0]

    def walks(
        self, link: Link, is_left: bool, near: Iterable[str], far: Iterable[str]
    ) -> tuple[float, float]:
        """Return :meth:`fan_out`, and the share of it that ends at the labels ``far``.

        A variable-length link is estimated level by level, so a hierarchy ends where it does. No
        level counts for more than all relationships.
        """
        count, share = self.relationships(link), self.label_selectivity(link, not is_left, far)
        first = self._degree(link, is_left, near)
        if link.length is None:
            return first, share
        among, cached = self._counted_ends(link, is_left, ()), self._graph_stats.cached
        further = count / (self.count("nodes") if among is None else among[1])
        least, most = (_HOPS_MAX if hops is None else min(hops, _HOPS_MAX) for hops in link.length)
        levels = [(further, share)] * most
        if cached is not None and among is not None and link.body is None:
            counted = cached.ends.levels(link.types, _sources(link, is_left), near, far)
            levels = list(islice(counted, most)) or levels
        walks, total, matching = 1.0, float(least == 0), share * (least == 0)
        for length, (growth, level_share) in enumerate(levels, 1):
            walks = min(walks * growth if length > 1 else first, count)
            total += walks
            matching += walks * level_share * (length >= least)
        return total, max(matching / (total or 1), _SHARE_MIN)

    def skew(self, link: Link, is_left: bool, near: Facts, far: Facts) -> float:
        """Estimate how many times the average degree the node has that ``near`` names by a key."""
        labels, count = tuple(near.labels), self.relationships(link)
        for compared in near.compared if count >= _COUNTED_MIN else ():
            if compared.operator != "eq" or not isinstance(
                value := compared.value, Parameter | Constant
            ):
                continue
            if self.selectivity("nodes", labels, compared) * self.count("nodes", labels) >= 2:
                continue
            stats = self._graph_stats
            if self.is_cached and stats.cached is not None and not stats.is_restricted:
                probe = KeyDegree(
                    labels,
                    compared.property,
                    parameter=value.name if isinstance(value, Parameter) else None,
                    constant=value.value if isinstance(value, Constant) else None,
                    types=link.types,
                    sources=_sources(link, is_left),
                    expected=self._degree(link, is_left, labels),
                )
                return self._factor(probe)
            is_unknown = link.types and self._counted_ends(link, is_left, labels) is None
            if is_unknown and self.count("nodes", far.labels) <= 1:
                # Starting at an empty label risks nothing, so assume the worst of this end.
                return 1 / self.label_selectivity(link, is_left, labels)
        return 1.0


def is_skewed(graph_stats: GraphStatistics, name: str) -> bool:
    """Return True if a property has frequent values, so that its estimates depend on the value."""
    samples = *graph_stats.nodes.values(), *graph_stats.edges.values()
    return any(sample.per_value(name) > 2 + _FREQUENT_SHARE * sample.count for sample in samples)


def _sources(link: Link, is_left: bool) -> tuple[bool, ...]:
    """For each direction of a link, True if that end is the source."""
    return (True, False) if link.direction == "both" else ((link.direction == "out") == is_left,)


def _is_plain(literal: object, compared: Compared) -> bool:
    if compared.operator in ("starts_with", "contains"):
        return isinstance(literal, str)
    return literal is not None and literal == literal  # noqa: PLR0124
