"""Planning of the repeated part of a pattern, as a subplan that takes one step from a node."""

from collections.abc import Callable, Set
from dataclasses import replace
from typing import Final, TypeAlias

from cluster_core.cypher.binder.bound_tree import Graph, Link
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.parser.expressions import (
    Binary,
    Call,
    Constant,
    Expression,
    ListOf,
    Quantifier,
    Slot,
    Subscript,
)
from cluster_core.cypher.planner.plan_builder import Demand, PlanBuilder
from cluster_core.cypher.planner.regret import Guarantees
from cluster_core.cypher.runtime.paths.repeat import Step

__all__ = ["PlanGraph", "plan_step", "split_body"]

PlanGraph: TypeAlias = Callable[[Graph, PlanBuilder, Demand], object]

_STEP_ROWS: Final = 100.0
"""The number of nodes that a step is assumed to start from at a time."""


def plan_step(body: Graph, backwards: bool, builder: PlanBuilder, plan: PlanGraph) -> Step:
    """Plan ``body`` as a subplan of the next operator. It is a path, or a test of one node."""
    links = body.links[:: -1 if backwards else 1]
    ends = (body.links[0].left, body.links[-1].right) if links else (body.nodes[0],) * 2
    near, far = reversed(ends) if backwards else ends
    relationships = tuple(it.slot for it in links)
    inner = builder.branch()
    inner.rows, inner.guarantees, inner.has_one_input = _STEP_ROWS, Guarantees(), False
    graph = replace(body, nodes=body.nodes if links else [], declares=body.declares - {near})
    plan(graph, inner, Demand(frozenset((far, *relationships))))
    return Step(inner.operators, near, far, relationships, builder.statement.slot())


def split_body(
    link: Link, body: Graph, unbound: Set[int], builder: PlanBuilder
) -> tuple[Graph, list[Expression]]:
    """Take out the conditions that read ``unbound`` slots, and restate them for the whole link."""
    ready, deferred = [], []
    for condition in body.conditions:
        if unbound.isdisjoint(slots_of(condition)):
            ready.append(condition)
        else:
            deferred.append(_for_all_repetitions(link, condition, Slot(builder.statement.slot())))
    return replace(body, conditions=ready), deferred


def _for_all_repetitions(link: Link, condition: Expression, index: Slot) -> Expression:
    for own in sorted(slots_of(condition) & link.groups.keys()):
        element = ListOf([Subscript(Slot(link.groups[own]), index)])
        condition = Quantifier("all", Slot(own), element, condition)
    last = Binary("-", Call("size", [Slot(min(link.groups.values()))]), Constant(1))
    return Quantifier("all", index, Call("range", [Constant(0), last]), condition)
