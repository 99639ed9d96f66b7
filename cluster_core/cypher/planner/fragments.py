"""Distributed planning: splits a bound query into a fragment and the clauses that merge its rows.

Every server has the whole topology and can gather any property, so it can run any clauses that
treat each row by itself. The fragment is the longest such prefix, and the partial form of the
projection that ends it:

================================  ===================================  ==========================
The projection                    Each piece returns                   The coordinator
================================  ===================================  ==========================
``count``, ``sum``, ``min``, …    A partial state for each group       Merges the states
An aggregate with ``DISTINCT``    Its arguments as further keys        Applies the aggregate
Any other aggregate               The keys and arguments of each row   Applies the aggregate
``DISTINCT``                      Its distinct rows                    Removes duplicates again
``LIMIT``                         Its first ``SKIP`` + ``LIMIT`` rows  Sorts, skips and limits
================================  ===================================  ==========================

The split depends only on the text, so every server arrives at the same one.

A random function, a procedure, ``LOAD CSV`` or a write ends the fragment. A statement has none if:

- it starts with a lookup by key or id, an ordered index scan, a path selector, or no ``MATCH``;
- it has a ``UNION`` or a guard such as ``apoc.util.validate``, or a procedure runs it;
- it cuts a page from its matches without ``ORDER BY``;
- pieces would read no property, or enumerate paths of which a later clause needs only the ends.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final

from cluster_core.cypher.binder.bound_tree import (
    Assignment,
    CallSubquery,
    Clause,
    Graph,
    Match,
    Projection,
    Query,
)
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.functions.aggregates import PHASES
from cluster_core.cypher.parser.clauses import SortKey
from cluster_core.cypher.parser.expressions import Constant, Expression, Parameter, Slot
from cluster_core.cypher.planner.demand import demand_at_end, demands_on, is_repeatable
from cluster_core.cypher.planner.dependencies import Dependencies
from cluster_core.cypher.planner.match_fusion import joined

__all__ = ["Split", "split_of"]

_CONSTANTS: Final = (Constant, Parameter)
"""A further argument of this kind, such as a percentile, is not sent with every row."""


@dataclass(frozen=True, slots=True)
class Split:
    fragment: list[Clause]
    candidates: set[int]
    """The slots of its first ``MATCH`` that a scan can bind. One of them is the anchor."""
    outputs: list[int]
    """The slots that a piece returns."""
    rest: list[Clause]
    """The coordinator's clauses, up to the statement's first write."""
    width: int
    """The number of slots, with those that the split has added."""
    computed: dict[int, Expression]
    """The expressions whose values the added slots hold, for ``EXPLAIN``."""


def split_of(query: Query, info: StatementInfo) -> Split | None:
    """Return None if the statement has no fragment."""
    if len(query.branches) > 1 or info.has_guards or info.has_element_parameters:
        return None
    (written,) = query.branches
    reading = info.prefix_clauses if query.writes else len(written)
    clauses = joined(written[:reading])
    first = clauses[0] if clauses else None
    if not isinstance(first, Match) or first.optional or first.graph.selector is not None:
        return None
    if not first.graph.declares.isdisjoint(info.segment_slots):
        page = clauses[1]
        if not isinstance(page, Projection) or page.limit is None:
            return None
        if not (page.is_first_page or page.distinct):
            return None  # every piece would send all rows that the page skips
        clauses = [first, replace(page, values=page.values or _passed(page.ties)), *clauses[2:]]
    if (end := _end_of_fragment(clauses)) is None:
        return None
    cut, prefix = clauses[end], clauses[:end]
    if not isinstance(cut, Projection):
        used = sorted(first.graph.declares.intersection(info.uses))
        cut, prefix = Projection(_passed(used)), [first]
    if not (cut.aggregates or cut.distinct) and any(map(_may_prune_paths, prefix)):
        last, dependencies = demand_at_end(query), Dependencies(query, info)
        if demands_on(clauses + written[reading:], last, dependencies)[end].distinct:
            return None  # the local plan visits each end once, where pieces would list all paths
    splitter = _Splitter(len(info.names))
    partial, merge = splitter.grouped(cut) if cut.aggregates else splitter.windowed(cut)
    outputs = dict.fromkeys(slot for slot, _ in (*partial[-1].values, *partial[-1].aggregates))
    rest = [merge, *clauses[end + 1 :]]
    fragment, candidates = [*prefix, *partial], _scannable(first.graph)
    return Split(fragment, candidates, list(outputs), rest, splitter.width, splitter.computed)


def _end_of_fragment(clauses: list[Clause]) -> int | None:
    """Return the index of the last projection that pieces can reach, or else of the ``MATCH``."""
    end = None
    for index, clause in enumerate(clauses):
        if not is_repeatable(Query([[clause]], False, {}, False)):
            break
        if isinstance(clause, Projection) and _is_for_paging(clause):
            break
        if index == 0 or isinstance(clause, Projection):
            end = index
        if isinstance(clause, Projection) and _is_blocking(clause):
            break
    return end


def _is_for_paging(projection: Projection) -> bool:
    """Such a projection passes on all slots, without listing them."""
    return projection.row_number is not None or bool(projection.ties and not projection.values)


def _scannable(graph: Graph) -> set[int]:
    single = (it for it in graph.links if it.length is None and not it.shortest)
    return {*graph.nodes, *(it.slot for it in single if len(it.types or ()) < 2)}


def _is_blocking(projection: Projection) -> bool:
    has_window = projection.skip is not None or projection.limit is not None
    return has_window or projection.distinct or bool(projection.aggregates or projection.order)


def _may_prune_paths(clause: Clause) -> bool:
    if isinstance(clause, Match):
        return any(link.length is not None for link in clause.graph.links)
    return isinstance(clause, CallSubquery)


def _passed(slots: list[int]) -> list[Assignment]:
    return [(slot, Slot(slot)) for slot in slots]


@dataclass
class _Splitter:
    """Splits a projection into partial ones and the merging one, which keeps its slots."""

    width: int
    computed: dict[int, Expression] = field(default_factory=dict)

    def _slot(self) -> int:
        self.width += 1
        return self.width - 1

    def _sent(self, value: Expression, values: list[Assignment]) -> Expression:
        """Add ``value`` to the ``values`` of a piece, and return the expression that reads it."""
        slot = next((slot for slot, known in values if known == value), None)
        if slot is None:
            if isinstance(value, Slot):
                slot = value.index
            else:
                self.computed[slot := self._slot()] = value
            values.append((slot, value))
        return Slot(slot, start=value.start)

    def grouped(self, projection: Projection) -> tuple[list[Projection], Projection]:
        partial, merged = Projection(list(projection.values)), []
        is_combined = all(it.distinct or it.name in PHASES for _, it in projection.aggregates)
        for slot, call in projection.aggregates:
            if is_combined and not call.distinct:
                first, second = PHASES[call.name]
                partial.aggregates.append((state := self._slot(), replace(call, name=first)))
                merged.append((slot, replace(call, name=second, arguments=[Slot(state)])))
            else:
                arguments = [
                    it if place and type(it) in _CONSTANTS else self._sent(it, partial.values)
                    for place, it in enumerate(call.arguments)
                ]
                merged.append((slot, replace(call, arguments=arguments)))
        partial.distinct = is_combined and not partial.aggregates
        keys = _passed([slot for slot, _ in projection.values])
        return [partial], replace(projection, values=keys, aggregates=merged)

    def windowed(self, projection: Projection) -> tuple[list[Projection], Projection]:
        """Send the sort keys too, so that the coordinator reads no property to sort."""
        columns = [slot for slot, _ in projection.values]
        partial, merge = replace(projection), replace(projection, values=_passed(columns))
        if projection.limit is None:
            partial.order, partial.ties, partial.skip = [], [], None
        partial.keeps_skipped = True
        merge.segment = None
        if projection.where is not None and (projection.skip or projection.limit):
            partial.where, columns = None, sorted({*columns, *slots_of(projection.where)})
        else:
            merge.where = None
        sent = Projection(_passed(list(dict.fromkeys(columns + projection.ties))))
        merge.order = [
            SortKey(self._sent(key.expression, sent.values), key.descending)
            for key in projection.order
        ]
        return [partial, sent], merge
