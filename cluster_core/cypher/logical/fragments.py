"""Distributed planning: splits a logical plan into a fragment and the clauses that merge its rows.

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

The split depends only on the text, so every server of a release arrives at the same one. A server
refuses the fragments of another release, whose rules may differ.

A random function, a procedure, ``LOAD CSV`` or a write ends the fragment. A statement has none if:

- it starts with a lookup by key or id, an ordered index scan, a path selector, or no ``MATCH``;
- it has a ``UNION`` or a guard such as ``apoc.util.validate``, or a procedure runs it;
- it cuts a page from its matches without ``ORDER BY``;
- pieces would read no property, or enumerate paths of which a later clause needs only the ends.
"""

from dataclasses import dataclass, field, replace
from itertools import takewhile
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
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.functions.aggregates import PHASES
from cluster_core.cypher.logical.analysis import is_pure, live_slots
from cluster_core.cypher.logical.demand import demand_at_end, demands_on
from cluster_core.cypher.logical.dependencies import Dependencies
from cluster_core.cypher.parser.clauses import SortKey
from cluster_core.cypher.parser.expressions import Constant, Expression, Parameter, Slot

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
    (operators,) = query.branches
    clauses = operators[: info.prefix_clauses]
    first = clauses[0] if clauses else None
    if not isinstance(first, Match) or first.optional or first.graph.selector is not None:
        return None
    prefix = list(takewhile(_is_by_row, clauses))
    if not prefix:
        return None
    end = len(prefix)
    cut = _divisible(clauses[end]) if end < len(clauses) else None
    if not first.graph.declares.isdisjoint(info.segment_slots):
        if end > 1 or cut is None or cut.limit is None or not (cut.is_first_page or cut.distinct):
            return None  # every piece would send all rows that the page skips
    elif cut is not None and cut.ties and not (cut.order or cut.is_grouping):
        cut = None
    cut, end = (Projection(), end) if cut is None else (cut, end + 1)
    if not cut.is_grouping and any(map(_may_prune_paths, prefix)):
        last, dependencies = demand_at_end(query), Dependencies(query, info)
        if demands_on(operators, last, dependencies)[end - 1].distinct:
            return None  # the local plan visits each end once, where pieces would list all paths
    splitter, live = _Splitter(len(info.names)), live_slots(operators[end:], query.columns.values())
    partial, merge = splitter.grouped(cut) if cut.aggregates else splitter.windowed(cut, live)
    outputs = dict.fromkeys(slot for slot, _ in (*partial[-1].values, *partial[-1].aggregates))
    rest = [merge, *clauses[end:]]
    fragment, candidates = [*prefix, *partial], _scannable(first.graph)
    return Split(fragment, candidates, list(outputs), rest, splitter.width, splitter.computed)


def _is_by_row(clause: Clause) -> bool:
    is_blocking = isinstance(clause, Projection) and not clause.is_map
    return not is_blocking and is_pure(clause)


def _divisible(clause: Clause) -> Projection | None:
    """Return ``clause`` if it is a projection that has a partial form."""
    if isinstance(clause, Projection) and clause.row_number is None and is_pure(clause):
        return clause
    return None


def _scannable(graph: Graph) -> set[int]:
    single = (it for it in graph.links if it.length is None and not it.shortest)
    return {*graph.nodes, *(it.slot for it in single if len(it.types or ()) < 2)}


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

    def windowed(
        self, projection: Projection, live: set[int]
    ) -> tuple[list[Projection], Projection]:
        """Send the sort keys too, so that the coordinator reads no property to sort."""
        columns = [slot for slot, _ in projection.values] if projection.distinct else sorted(live)
        partial, merge = replace(projection), replace(projection, values=_passed(columns))
        if projection.limit is None:
            partial.order, partial.ties, partial.skip = [], [], None
        partial.keeps_skipped = True
        merge.segment = None
        sent = Projection(_passed(list(dict.fromkeys(columns + projection.ties))))
        merge.order = [
            SortKey(self._sent(key.expression, sent.values), key.descending)
            for key in projection.order
        ]
        return [partial, sent], merge
