"""Semi-join planning: decides by cost whether a decorrelated subquery's own pattern runs first."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from cluster_core.cypher.binder.bound_tree import Graph, Match, Nested, SemiJoin
from cluster_core.cypher.parser.expressions import HasLabels, Slot
from cluster_core.cypher.planner.cardinality import DEFAULT_SELECTIVITY
from cluster_core.cypher.planner.conditions import Pattern
from cluster_core.cypher.planner.optimizer import best_order
from cluster_core.cypher.planner.plan_builder import Demand, PlanBuilder, Statement
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.operators.rows import Project
from cluster_core.cypher.runtime.operators.semi_joins import HashSemiJoin, SemiJoinSeek
from cluster_core.cypher.runtime.pipeline import Pipeline

__all__ = ["hashed_if_cheaper", "plan_from_subquery", "plan_inner"]

type _Planner[T] = Callable[[Graph, PlanBuilder, Demand], T]

_GAIN_MIN: Final = 2
"""The written order ends at the first match, so another must seem this much cheaper."""
_PRICED_MAX: Final = 32
"""Bounds the planning time of a statement: a subquery may be planned twice at each level."""
_HASHED_ROWS_MIN: Final = 64
_MATCHES_PER_PROBE_MAX: Final = 8
"""With more, a row finds its first match sooner than a table lists them all."""


class _Choice(NamedTuple):
    cost: float
    rows: float
    join: SemiJoin | None = None
    """The semi-join at which the pattern starts."""


def plan_from_subquery[T](
    graph: Graph, builder: PlanBuilder, demand: Demand, plan_graph: _Planner[T]
) -> T | None:
    """Plan a pattern from the nodes that one of its subqueries finds, if that is cheaper."""
    statement = builder.statement
    if statement.anchor in graph.declares:
        return None
    wanted = None if demand.reads_all else demand.first
    if (join := _cheapest(graph, builder.rows, statement, wanted).join) is None:
        return None
    (node,), tag = join.reads & graph.declares, statement.slot()
    branches = [builder.branch() for _ in join.patterns]
    builder.rows = 0.0
    for pattern, branch in zip(join.patterns, branches, strict=True):
        branch.tag = tag
        plan_inner(_binding(pattern, node, graph), branch, _nodes_in(node), plan_graph)
        builder.rows += branch.rows
    labels = tuple(Pattern(graph).facts[node].labels)
    pipelines: list[Pipeline] = [branch.operators for branch in branches]
    is_rechecked = join.proves is None
    stage = partial(SemiJoinSeek, node, labels, pipelines, tag, statement.order_tag(), is_rechecked)
    builder.add("SemiJoinSeek", statement.formatter.name(node), stage, binds=[node])
    return plan_inner(_rest(graph, join), builder, demand, plan_graph)


def hashed_if_cheaper(
    subquery: Nested, correlated: Evaluator, builder: PlanBuilder, plan_graph: _Planner[object]
) -> Evaluator:
    statement, node, rows = builder.statement, subquery.join_node, builder.rows
    if node is None or statement.writes or rows < _HASHED_ROWS_MIN or not _may_price(statement):
        return correlated
    ((match,),) = subquery.query.branches
    assert isinstance(match, Match)
    pattern = _binding(match.graph, node, Graph())
    build, probe = _cheapest(pattern, 1, statement), _cheapest(match.graph, rows, statement)
    if _GAIN_MIN * build.cost >= probe.cost or build.rows > _MATCHES_PER_PROBE_MAX * rows:
        return correlated
    inner = builder.branch()
    inner.rows = inner.inputs = 1.0
    plan_inner(pattern, inner, _nodes_in(node), plan_graph)
    inner.add("HashSemiJoin", statement.formatter.name(node), partial(Project, []))
    probes_min = int(rows * build.cost / probe.cost)
    return HashSemiJoin(node, inner.operators, correlated, probes_min, statement.slot())


def _may_price(statement: Statement) -> bool:
    statement.priced_subqueries += 1
    return statement.priced_subqueries <= _PRICED_MAX


def _cheapest(
    graph: Graph, rows: float, statement: Statement, wanted: int | None = None
) -> _Choice:
    """Price a pattern with its semi-joins, of which ``wanted`` matches are read for each row."""
    estimates = statement.estimates
    moves = best_order(Pattern(graph), estimates, rows, seeks=False)
    cost, choices = sum(move.cost for move in moves), []
    for join in graph.semi_joins:
        node, *others = join.reads & graph.declares or (None,)
        binding = next((move for move in moves if node in move.binds), None)
        if others or node is None or binding is None or node not in graph.nodes:
            continue
        patterns = join.patterns
        probes = min(binding.rows / DEFAULT_SELECTIVITY, binding.found)
        if probes <= _GAIN_MIN * rows or not _may_price(statement):
            continue
        probing = sum(_in_order(pattern, probes, statement).cost for pattern in patterns)
        cost += probing
        sides = [_cheapest(_binding(side, node, graph), rows, statement) for side in patterns]
        if _GAIN_MIN * (found := sum(side.rows for side in sides)) <= probes:
            rest = _in_order(_rest(graph, join), found, statement)
            total = rest.cost + sum(side.cost for side in sides)
            choices.append(_Choice(total + probing * found / probes, rest.rows, join))
    if not choices:
        return _Choice(cost, moves[-1].rows if moves else rows)
    best = min(choices, key=lambda choice: choice.cost)
    share = 1.0 if wanted is None else min(wanted * rows / max(best.rows, 1), 1.0)
    return best if _GAIN_MIN * best.cost < share * cost else _Choice(cost, best.rows)


def _in_order(graph: Graph, rows: float, statement: Statement) -> _Choice:
    """Price a pattern without its subqueries."""
    return _cheapest(replace(graph, semi_joins=[]), rows, statement)


def _binding(pattern: Graph, node: int, outer: Graph) -> Graph:
    """Return a subquery's pattern so that it binds ``node``, with its labels in ``outer``."""
    labels = [
        condition
        for condition in outer.conditions
        if isinstance(condition, HasLabels) and condition.subject == Slot(node)
    ]
    return replace(
        pattern,
        nodes=list(dict.fromkeys([*pattern.nodes, node])),
        conditions=[*pattern.conditions, *labels],
        declares=pattern.declares | {node},
        live=frozenset([node]),
    )


def _rest(graph: Graph, join: SemiJoin) -> Graph:
    return replace(
        graph,
        conditions=[condition for condition in graph.conditions if condition is not join.proves],
        declares=graph.declares - join.reads,
        semi_joins=[other for other in graph.semi_joins if other is not join],
    )


def _nodes_in(slot: int) -> Demand:
    return Demand(frozenset([slot]), distinct=True)


def plan_inner[T](graph: Graph, builder: PlanBuilder, demand: Demand, plan_graph: _Planner[T]) -> T:
    """Plan a pattern that does not start its statement, so it leads no fragment and no page."""
    statement = builder.statement
    saved = statement.anchor, statement.scan_starts, statement.segment_slots
    leaders = {slot: segment for slot, segment in saved[2].items() if slot not in graph.declares}
    statement.anchor, statement.scan_starts, statement.segment_slots = None, [], leaders
    supply = plan_graph(graph, builder, demand)
    statement.anchor, statement.scan_starts, statement.segment_slots = saved
    return supply
