"""OR expansion: plans a pattern once for each alternative of ``a.id = 1 OR b.id = 1``.

Each branch can then start at its own key. It still tests the whole condition, and a match belongs
to the first alternative that it satisfies. The alternatives on one element need only a union of
access paths (``access_paths.py``).
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from cluster_core.cypher.binder.bound_tree import Graph, IdComparison, Match
from cluster_core.cypher.binder.expressions import conjuncts, slots_of
from cluster_core.cypher.binder.ids import bind_comparison
from cluster_core.cypher.logical.analysis import is_barrier, nested_in
from cluster_core.cypher.logical.operators import Prefilter
from cluster_core.cypher.parser.expressions import (
    Binary,
    Connective,
    Expression,
    ListOf,
)
from cluster_core.cypher.planner.conditions import Pattern
from cluster_core.cypher.planner.expressions import evaluator_of
from cluster_core.cypher.planner.optimizer import best_order
from cluster_core.cypher.planner.plan_builder import Demand, PlanBuilder
from cluster_core.cypher.planner.semi_joins import plan_inner
from cluster_core.cypher.runtime.operators.calls import Union
from cluster_core.cypher.runtime.operators.joins import UnionSeek

__all__ = ["plan_alternatives"]

_ALTERNATIVES_MAX: Final = 8
_PRICED_MAX: Final = 32
"""Bounds the planning time of a statement: each branch plans the pattern's subqueries again."""
_GAIN_MIN: Final = 2


def plan_alternatives(
    graph: Graph,
    builder: PlanBuilder,
    demand: Demand,
    plan: Callable[[Graph, PlanBuilder, Demand], object],
) -> bool:
    """Plan the pattern as a union, and return True, if that is cheaper."""
    statement = builder.statement
    condition = next((it for it in graph.conditions if _is_expandable(it, graph)), None)
    if condition is None or statement.anchor in graph.declares or not _may_split(graph):
        return False
    statement.priced_alternatives += len(alternatives := _alternatives(condition))
    if statement.priced_alternatives > _PRICED_MAX:
        return False
    searches = [list(map(Prefilter, conjuncts(alternative))) for alternative in alternatives]
    others = [other for other in graph.conditions if other is not condition]
    cost, rows = _price(graph, builder)
    prices = [_price(replace(graph, conditions=[*others, *search]), builder) for search in searches]
    found = sum(rows for _, rows in prices)
    if demand.first is not None and demand.order is None and not demand.reads_all:
        cost *= min(demand.first * builder.rows / max(found, 1), 1)
    if _GAIN_MIN * sum(cost for cost, _ in prices) >= cost:
        return False
    branches = []
    for alternative, search in zip(alternatives, searches, strict=True):
        branch = builder.branch()
        branch.feeds_writes = builder.feeds_writes
        searched = replace(graph, conditions=[*search, *graph.conditions], live=None)
        plan_inner(searched, branch, _of_branch(demand, condition), plan)
        branches.append((partial(Union, [branch.operators]), [evaluator_of(alternative, builder)]))
    builder.rows = min(rows, found)
    stage = partial(UnionSeek, branches, order_tag=statement.order_tag())
    builder.add("UnionSeek", statement.formatter.of(condition), stage, binds=sorted(graph.declares))
    return True


def _may_split(graph: Graph) -> bool:
    """A condition on a shortest path selects the path, so each branch would find its own."""
    is_fixed = graph.hints or graph.post_filters or any(link.shortest for link in graph.links)
    return graph.declares.issuperset(graph.nodes) and not (is_fixed or is_barrier(Match(graph)))


def _alternatives(condition: Expression) -> list[Expression]:
    """Return conditions of which one is true whenever ``condition`` is."""
    match condition:
        case Prefilter(tested):
            return _alternatives(tested)
        case Connective("OR" | "XOR", operands):
            return [alternative for operand in operands for alternative in _alternatives(operand)]
        case Binary("IN", item, ListOf(items) as listed) if slots_of(listed) - slots_of(item):
            tests = [Binary("=", candidate, item) for candidate in items]
            accepts_cid = isinstance(condition, IdComparison) and not condition.is_alias
            return [bind_comparison(test) if accepts_cid else test for test in tests]
    return [condition]


def _is_expandable(condition: Expression, graph: Graph) -> bool:
    """Return True if each alternative has something to search by, but no one access path serves."""
    if not 1 < len(alternatives := _alternatives(condition)) <= _ALTERNATIVES_MAX:
        return False
    has_ids, starts = False, []
    for alternative in () if nested_in([condition]) else alternatives:
        facts = Pattern(Graph(conditions=conjuncts(alternative), declares=graph.declares)).facts
        own = [(slot, facts[slot]) for slot in graph.declares.intersection(facts)]
        starts.append({slot for slot, known in own if known.compared or known.identified})
        has_ids |= any(known.identified for _, known in own)
    return bool(starts) and all(starts) and (has_ids or not set.intersection(*starts))


def _price(graph: Graph, builder: PlanBuilder) -> tuple[float, float]:
    """Return the cost of a pattern, and its rows."""
    moves = best_order(Pattern(graph), builder.statement.estimates, builder.rows, seeks=False)
    return sum(move.cost for move in moves), moves[-1].rows


def _of_branch(demand: Demand, condition: Expression) -> Demand:
    """All branches must fill the same slots, so none may count, or only measure a path."""
    if not demand.distinct or demand.slots is None:
        return Demand()
    counted = () if demand.counted_node is None else (demand.counted_node,)
    slots = demand.slots.union(demand.minimized, demand.measured, counted, slots_of(condition))
    return Demand(slots, distinct=True)
