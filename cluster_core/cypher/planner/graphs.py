"""The entry point of pattern planning: chooses the planner for a query graph."""

from cluster_core.cypher.binder.bound_tree import Graph
from cluster_core.cypher.planner.cached_patterns import CachedGraphPlanner
from cluster_core.cypher.planner.or_expansion import plan_alternatives
from cluster_core.cypher.planner.pattern_state import Supply
from cluster_core.cypher.planner.patterns import GraphPlanner
from cluster_core.cypher.planner.plan_builder import Demand, PlanBuilder
from cluster_core.cypher.planner.selectors import plan_selection
from cluster_core.cypher.planner.semi_joins import plan_from_subquery

__all__ = ["plan_graph"]


def plan_graph(
    graph: Graph, builder: PlanBuilder, demand: Demand, *, merging: bool = False
) -> Supply:
    if graph.selector is not None:
        plan_selection(graph, graph.selector, builder, plan_graph)
        return Supply()
    if graph.semi_joins and (supply := plan_from_subquery(graph, builder, demand, plan_graph)):
        return supply
    if not merging and plan_alternatives(graph, builder, demand, _plan_in_order):
        return Supply()
    return _plan_in_order(graph, builder, demand, merging=merging)


def _plan_in_order(
    graph: Graph, builder: PlanBuilder, demand: Demand, *, merging: bool = False
) -> Supply:
    planner = CachedGraphPlanner if builder.statement.is_cached else GraphPlanner
    return planner(graph, builder, demand, plan_graph).plan(merging)
