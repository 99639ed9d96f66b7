"""Planning of a ``SEARCH`` whose pattern filters it (``binder/search.py``)."""

from collections.abc import Callable
from contextlib import nullcontext
from functools import partial

from cluster_core.cypher.binder.bound_tree import CallProcedure, Match, Projection, Query
from cluster_core.cypher.binder.expressions import conjuncts
from cluster_core.cypher.logical.analysis import free_slots, is_repeatable, operators_of
from cluster_core.cypher.parser.expressions import HasLabels, Slot
from cluster_core.cypher.planner.cardinality import LIST_ITEMS
from cluster_core.cypher.planner.expressions import evaluator_of
from cluster_core.cypher.planner.plan_builder import Demand, PlanBuilder
from cluster_core.cypher.planner.projections import plan_filter
from cluster_core.cypher.runtime.operators.search import FilteredSearch, SearchPattern
from cluster_core.search.conditions import FEW_CANDIDATES

__all__ = ["plan_search"]

_PlanQuery = Callable[[Query, PlanBuilder, Demand], object]


def plan_search(
    call: CallProcedure, candidates: Query, builder: PlanBuilder, plan_query: _PlanQuery
) -> None:
    statement, (slot,) = builder.statement, candidates.columns.values()
    arguments = [evaluator_of(argument, builder) for argument in call.arguments[:-1]]
    is_correlated = bool(free_slots(operators_of(candidates)))
    has_only_labels = not is_correlated and _has_only_labels(candidates)
    collecting = builder.branch()
    collecting.rows = collecting.inputs = 1.0
    collecting.is_lazy = True
    with statement.unpriced() if has_only_labels else nullcontext():
        plan_query(candidates, collecting, Demand(frozenset([slot]), distinct=True))
    builder.rows *= LIST_ITEMS if call.where else 1
    testing = builder.branch()
    testing.guarantees = testing.guarantees.after(set(dict(call.yields)), multiplies=True)
    if call.where is not None:
        plan_filter(conjuncts(call.where), testing)
    # The column cache shows quickly whether there are many, so it needs no estimate.
    expects_many = not statement.is_cached and collecting.rows > FEW_CANDIDATES
    pattern = SearchPattern(
        collecting.subplan(),
        slot,
        testing.operators,
        expects_many=expects_many and call.where is not None,
        has_only_labels=has_only_labels,
        is_shared=not (is_correlated or statement.writes) and is_repeatable(candidates),
    )
    statement.has_order = statement.is_ranked = True
    stage = partial(FilteredSearch, call.procedure, arguments, call.yields, pattern=pattern)
    builder.inner = [pipeline for pipeline in builder.inner if pipeline]
    builder.add("FilteredSearch", statement.formatter.name(slot), stage, binds=dict(call.yields))


def _has_only_labels(candidates: Query) -> bool:
    """Return True for a lone node or relationship with no condition but its labels or types."""
    match candidates.branches:
        case [[Match(graph), Projection([(_, Slot(element) as subject)])]]:
            is_alone = [it.slot for it in graph.links] == [element] or graph.nodes == [element]
            tests = (type(it) is HasLabels and it.subject == subject for it in graph.conditions)
            return is_alone and len(graph.nodes) > len(graph.links) and all(tests)
    return False
