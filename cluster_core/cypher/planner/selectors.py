"""Planning of a path pattern with a selector, such as ``SHORTEST 3``.

The plan finds one end, or both, and searches from there. A condition is tested as early as its
slots allow: on the ends, on a step, on the node between two segments, or on a complete path.
"""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from cluster_core.columns.reads.read_log import Lists
from cluster_core.cypher.binder.bound_tree import Graph, Link
from cluster_core.cypher.binder.expressions import is_random, slots_of, substituted
from cluster_core.cypher.parser.expressions import (
    Call,
    Expression,
    ListOf,
    Quantifier,
    Selector,
    Slot,
)
from cluster_core.cypher.planner.access_paths import Find
from cluster_core.cypher.planner.conditions import Pattern
from cluster_core.cypher.planner.optimizer import Move, best_order
from cluster_core.cypher.planner.plan_builder import Demand, PlanBuilder
from cluster_core.cypher.planner.repetitions import PlanGraph, plan_step, split_body
from cluster_core.cypher.runtime.operators.hops import OPPOSITE
from cluster_core.cypher.runtime.paths.path_search import Segment
from cluster_core.cypher.runtime.paths.select_paths import SelectPaths
from cluster_core.cypher.runtime.pipeline import Pipeline

__all__ = ["plan_selection"]

_FAR_ENDS_MAX: Final = 10
"""So few far ends are looked up first, because the search can stop when it has reached them."""


def plan_selection(graph: Graph, selector: Selector, builder: PlanBuilder, plan: PlanGraph) -> None:
    _SelectionPlanner(graph, builder, plan).select(selector)


def _leading_back(links: list[Link], backwards: bool) -> Lists:
    """Return a direction and types that cover every hop of a search, in reverse."""
    hops = [hop for link in links for hop in (link.body.links if link.body else [link])]
    directions = {hop.direction if backwards else OPPOSITE[hop.direction] for hop in hops}
    types = tuple(sorted({name for hop in hops for name in hop.types or ()}))
    direction = directions.pop() if len(directions) == 1 else "both"
    return direction, None if any(hop.types is None for hop in hops) else types


class _SelectionPlanner:
    def __init__(self, graph: Graph, builder: PlanBuilder, plan: PlanGraph) -> None:
        pattern = Pattern(graph)
        self.graph = replace(graph, links=pattern.links)
        self.builder = builder
        self.plan = plan
        self.pending = [
            it.expression for it in pattern.conditions if it not in pattern.post_filters
        ]
        self.unbound = set(graph.declares)
        self.in_search: list[Expression] = []
        """The conditions that the steps of the search evaluate."""

    def select(self, selector: Selector) -> None:
        graph, builder, statement = self.graph, self.builder, self.builder.statement
        near, far = graph.links[0].left, graph.links[-1].right
        counts = {end: self._count(end) for end in (near, far)}
        if backwards := counts[far] < counts[near]:
            near, far = far, near
        is_read = any(far in slots_of(it) for it in graph.link_conditions)
        closes = near == far or (counts[far] <= _FAR_ENDS_MAX and self._is_sure(far)) or is_read
        ends = list(dict.fromkeys([near, far] if closes else [near]))
        self.plan(self._graph_of(ends, self._take(set(ends))), builder, Demand(frozenset(ends)))
        self.unbound.difference_update(ends)

        links = graph.links[:: -1 if backwards else 1]
        if closes:  # steps must not overwrite the far end, which their conditions may read
            last, copy = links[-1], statement.slot()
            links[-1] = replace(last, left=copy) if backwards else replace(last, right=copy)
        segments = [self._segment(link, backwards) for link in links]
        inputs = set().union(*map(slots_of, self.in_search))
        is_repeatable = not any(map(is_random, self.in_search))
        stage = partial(
            SelectPaths,
            selector,
            links[0].mode,
            segments,
            self._test(),
            near,
            far if closes else None,
            backwards,
            tuple(inputs) if is_repeatable else None,
            _leading_back(links, backwards) if is_repeatable and statement.is_cached else None,
        )
        builder.rows *= 1 if closes else counts[far]
        details = ", ".join(statement.formatter.link(it, backwards=backwards) for it in graph.links)
        count = f"${selector.count}" if isinstance(selector.count, str) else selector.count
        details = f"SHORTEST {count}{' GROUPS' * selector.groups} {details}"
        binds = sorted(self.unbound - {path.slot for path in graph.paths})
        builder.add("SelectPaths", details, stage, binds=binds)
        self.plan(self._paths_with(graph.post_filters), builder, Demand())

    def _graph_of(self, ends: list[int], conditions: list[Expression]) -> Graph:
        declares = self.graph.declares.intersection(ends)
        return Graph(ends, conditions=conditions, declares=declares, hints=self.graph.hints)

    def _paths_with(self, conditions: list[Expression]) -> Graph:
        paths = self.graph.paths
        return Graph(paths=paths, conditions=conditions, declares={it.slot for it in paths})

    def _lookup(self, end: int) -> list[Move]:
        """Return the move that finds ``end``, unless it is known."""
        own = [it for it in self.pending if slots_of(it) & self.unbound == {end}]
        pattern = Pattern(self._graph_of([end], own))
        return best_order(pattern, self.builder.statement.estimates, 1.0, seeks=False)

    def _count(self, end: int) -> float:
        """Estimate the number of nodes that ``end`` matches. A known one counts as none."""
        return sum(move.rows for move in self._lookup(end))

    def _is_sure(self, end: int) -> bool:
        """Return False if a low count of ``end`` may only mean that the graph is still empty."""
        estimates = self.builder.statement.estimates
        return all(
            isinstance(move.what, Find) and move.what.equalities for move in self._lookup(end)
        ) or all(map(estimates.has_measured_degrees, self.graph.links))

    def _take(self, slots: set[int]) -> list[Expression]:
        """Remove and return the pending conditions that read no unbound slot but ``slots``."""
        others = self.unbound - slots
        taken = [it for it in self.pending if others.isdisjoint(slots_of(it))]
        self.pending = [it for it in self.pending if not others.isdisjoint(slots_of(it))]
        return taken

    def _segment(self, link: Link, backwards: bool) -> Segment:
        far = link.left if backwards else link.right
        on_far = self._take({far})
        body = self._body_of(link)
        if len(self.graph.links) > 1:  # those of a single link are in its body already
            body = replace(body, conditions=[*body.conditions, *self._implied(body)])
        self.in_search += [*body.conditions, *on_far]
        self.builder.statement.count_hop(link)
        step = plan_step(body, backwards, self.builder, self.plan)
        test = None
        if on_far:
            test = plan_step(Graph([far], conditions=on_far), False, self.builder, self.plan)
        length, (least, most) = len(body.links), link.length or (1, 1)
        most = None if most is None else most // length
        return Segment(step, least // length, most, test, link.slot, link.length is not None, far)

    def _body_of(self, link: Link) -> Graph:
        """Return the query graph of one step along ``link``."""
        if link.body is not None:
            body, deferred = split_body(link, link.body, self.unbound, self.builder)
            self.pending += deferred
            return body
        if link.length is None:
            slots = {link.left, link.slot, link.right}
            return Graph([link.left, link.right], [link], [], self._take(slots), slots)
        left, slot, right = (self.builder.statement.slot() for _ in range(3))
        one = Link(slot, left, right, link.direction, link.types)
        body = Graph([left, right], [one], declares={left, slot, right})
        for own, condition in link.each:
            if not self.unbound.isdisjoint(slots_of(condition)):
                self.pending.append(Quantifier("all", Slot(own), Slot(link.slot), condition))
                continue
            on_one = Quantifier("all", Slot(own), ListOf([Slot(slot)]), condition)
            body.conditions.append(substituted(condition, {own: Slot(slot)}) or on_one)
        return body

    def _implied(self, body: Graph) -> Iterator[Expression]:
        """Yield what conditions on all nodes or relationships of the path demand of one step."""
        members = {"nodes": body.nodes, "relationships": [it.slot for it in body.links]}
        paths = [[Slot(it.slot)] for it in self.graph.paths if it.group is None]
        for it in self.pending:
            match it:
                case Quantifier("all" | "none", _, Call(name, arguments)) if arguments in paths:
                    is_local = self.unbound.isdisjoint(slots_of(it.condition))
                    for slot in members.get(name, ()) if is_local and not is_random(it) else ():
                        yield replace(it, source=ListOf([Slot(slot)]))

    def _test(self) -> Pipeline:
        if not self.pending:
            return ()
        inner = self.builder.branch()
        self.plan(self._paths_with(self.pending), inner, Demand(frozenset()))
        return inner.operators
