"""The state of a pattern's plan: which slots are bound or still needed, and which filters wait.

Each filter and path is placed as soon as its slots are bound.
"""

from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from cluster_core.cypher.binder.bound_tree import Graph, Link, NamedPath
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Slot
from cluster_core.cypher.planner.conditions import Condition, Pattern
from cluster_core.cypher.planner.expressions import conjunction, evaluator_of
from cluster_core.cypher.planner.optimizer import Follow
from cluster_core.cypher.planner.plan_builder import Demand, PlanBuilder
from cluster_core.cypher.planner.repetitions import PlanGraph
from cluster_core.cypher.runtime.operators import expand
from cluster_core.cypher.runtime.operators.hops import OPPOSITE, HopSpec
from cluster_core.cypher.runtime.operators.rows import Filter, PatternFilter

__all__ = ["PatternState", "Supply", "overlap"]


class Supply(NamedTuple):
    """The shortcuts that a pattern's plan took in response to a :class:`Demand`."""

    counted: bool = False
    """The rows carry only their grouping keys."""
    times: int | None = None
    """The slot that holds a row's multiplicity."""
    as_set: bool = False
    """The slot of the counted node holds a set of ids."""
    presorted: int | None = None
    """The slot that is true if the rows arrive in the demanded order."""
    is_stable: bool = False
    """The rows are in the order of a page already."""


class PatternState:
    """The bookkeeping that all operators of one pattern share while it is planned."""

    def __init__(
        self,
        graph: Graph,
        builder: PlanBuilder,
        demand: Demand,
        plan_body: PlanGraph,
    ) -> None:
        self.plan_body = plan_body
        """Plans the body of a quantified path pattern."""
        self.builder = builder
        self.demand = demand
        self.formatter = builder.statement.formatter
        self.pattern = Pattern(graph)
        self.unbound = set(graph.declares)
        for slot in graph.declares:  # a subquery in a condition may be planned twice
            builder.statement.lengths.pop(slot, None)
        self.anchor = anchor if (anchor := builder.statement.anchor) in graph.declares else None
        self.leader = min(graph.declares & builder.statement.segment_slots.keys(), default=None)
        """The slot whose scan order the rows should have (``paging.py``)."""
        self.fan_out = 1.0
        self.input_rows = builder.rows
        """The estimated input of the current move."""
        self.pending = self.pattern.conditions
        each = replace(graph, links=self.pattern.links).link_conditions
        self.needed_by_links = set().union(*map(slots_of, each))
        self.paths = [path for path in graph.paths if self._is_wanted(path.slot)]
        self.walked: list[Link] = []
        self.dead: set[int] = set()
        """The nodes that cause no duplicate rows, as they are unique or were deduplicated."""
        self.supply = Supply(demand.counted)
        self.error_slot: int | None = None
        """Set while rows may carry a deferred error (:class:`PatternFilter`)."""
        self.pushed: tuple[int, set[Condition]] | None = None
        """For the filter after a scan: its :attr:`~scans.Scan.exact`, and its conditions."""

    # Slot liveness

    def _is_consumed(self, slot: int) -> bool:
        """Return True if a later clause may need more of the slot than its least length.

        If the demand names no slots, any reference in the statement counts.
        """
        if (slots := self.demand.slots) is None:
            return self.builder.statement.uses[slot] > 0
        return slot in slots or slot in self.demand.minimized

    def _is_demanded(self, slot: int) -> bool:
        """Return True if a later clause may need the slot, if only its least length."""
        return self._is_consumed(slot) or slot in self.demand.measured

    def _is_wanted(self, slot: int) -> bool:
        """Like :meth:`_is_demanded`, but pending conditions and those of links count too."""
        return self._is_read(slot) or slot in self.demand.measured

    def _is_read(self, slot: int) -> bool:
        """Like :meth:`_is_consumed`, but pending conditions and those of links count too."""
        return (
            self._is_consumed(slot)
            or slot in self.needed_by_links
            or any(slot in it.needs for it in self.pending)
        )

    def _needs_relationships(self, link: Link) -> bool:
        """Return True if the link's relationships are needed, if only for uniqueness checks."""
        return (
            self._is_wanted(link.slot)
            or any(link.slot in path.links for path in self.paths)
            or self._overlaps_later(link)
        )

    def _overlaps_later(self, link: Link) -> bool:
        later = (it for it in self.pattern.links if it is not link and it not in self.walked)
        return any(overlap(link, other) for other in later)

    def _is_unreferenced(self, way: HopSpec) -> bool:
        return way.slot is None and not (self.pending or self.paths or self._is_demanded(way.far))

    # Conditions and paths

    def _settle(self, rows: float) -> None:
        """Add the filters and paths whose slots are now bound."""
        self._filter_ready(rows)
        self.pushed = None
        if self._make_paths(self.builder):
            self._filter_ready()

    def _filter_ready(self, rows: float | None = None) -> None:
        builder, ready = self.builder, self._take_ready()
        fallible = [it for it in ready if it.may_fail]
        last = (
            not self.pending
            and len(self.walked) == len(self.pattern.links)
            and self.unbound.isdisjoint(self.pattern.graph.nodes)
        )
        if not fallible or (last and len(ready) == 1):
            self._filter(ready, builder, rows)
            return
        safe = [it.expression for it in ready if not it.may_fail]
        evaluators = [conjunction(safe, builder)] if safe else []
        evaluators += [conjunction([it.expression], builder) for it in fallible]
        slot = builder.statement.slot() if self.error_slot is None else self.error_slot
        self.error_slot = None if last else slot
        builder.rows = builder.rows / 2 if rows is None else rows
        details = self.formatter.all_of((it.expression for it in ready), " AND ")
        builder.add("Filter", details, partial(PatternFilter, evaluators, slot, last))

    def _take_ready(self) -> list[Condition]:
        ready = [it for it in self.pending if not it.random and it.needs.isdisjoint(self.unbound)]
        self._drop(ready)
        return ready

    def _drop(self, conditions: list[Condition]) -> None:
        dropped = set(conditions)
        self.pending = [it for it in self.pending if it not in dropped]

    def _filter(
        self, conditions: list[Condition], builder: PlanBuilder, rows: float | None = None
    ) -> None:
        if conditions:
            builder.rows = builder.rows / 2 if rows is None else rows
            expressions = [condition.expression for condition in conditions]
            exact, pushed = self.pushed or (None, set())
            proven = exact if pushed.issuperset(conditions) else None
            stage = partial(Filter, conjunction(expressions, builder), proven)
            builder.add("Filter", self.formatter.all_of(expressions, " AND "), stage)

    def _make_paths(self, builder: PlanBuilder) -> list[NamedPath]:
        ready = [path for path in self.paths if self.unbound.isdisjoint((path.first, *path.links))]
        if ready:
            slots = [path.slot for path in ready]
            details = ", ".join(self.formatter.named(slots))
            builder.add("Path", details, partial(expand.MakePaths, ready), binds=slots)
            self.paths = [path for path in self.paths if path not in ready]
            self.unbound.difference_update(slots)
        return ready

    # Hops

    def _hop_spec(self, follow: Follow, *, each: bool = True) -> HopSpec:
        link, backwards = follow.link, follow.backwards
        near, far = (link.right, link.left) if backwards else (link.left, link.right)
        conditions = []
        for slot, condition in link.each:
            if each and self.unbound.isdisjoint(slots_of(condition)):
                conditions.append((slot, evaluator_of(condition, self.builder)))
            else:
                whole = tree.Quantifier("all", Slot(slot), Slot(link.slot), condition)
                self.pending.append(Condition(whole, slots_of(whole) & self.pattern.graph.declares))
        way = HopSpec(
            near,
            far,
            OPPOSITE[link.direction] if backwards else link.direction,
            link.types,
            link.slot if self._needs_relationships(link) else None,
            tuple(other.slot for other in self.walked if overlap(link, other)),
            far not in self.unbound,
            backwards,
            *(link.length or (1, 1)),
            tuple(conditions),
            link.mode,
        )
        self.walked.append(link)
        return way

    def _add(self, name: str, follow: Follow, stage: partial[Any], more: str = "") -> None:
        link = follow.link
        binds = [slot for slot in (link.left, link.slot, link.right) if slot in self.unbound]
        details = self.formatter.link(link, backwards=follow.backwards) + more
        self.builder.add(name, details, stage, binds=dict.fromkeys(binds))


def overlap(one: Link, other: Link) -> bool:
    """Return True if both links could match one relationship, and Cypher forbids that."""
    if one.clause != other.clause or one.mode == "walk" or one.shortest or other.shortest:
        return False
    return one.types is None or other.types is None or not {*one.types}.isdisjoint(other.types)
