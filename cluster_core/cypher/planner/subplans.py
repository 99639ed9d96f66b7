"""Planning of read-only subqueries: decides how many input rows share one pipeline."""

from collections.abc import Iterator
from functools import partial
from typing import Any, Final, cast

from cluster_core.cypher.binder.bound_tree import Query
from cluster_core.cypher.logical.analysis import is_barrier, is_repeatable, operators_of
from cluster_core.cypher.parser.expressions import Constant
from cluster_core.cypher.planner.plan_builder import PlanBuilder
from cluster_core.cypher.planner.projections import amount_of
from cluster_core.cypher.runtime.cached.expand import CachedDegree, CachedExpand
from cluster_core.cypher.runtime.cached.scans import CachedScan
from cluster_core.cypher.runtime.cached.shortest_path import CachedShortestFrom
from cluster_core.cypher.runtime.cached.var_length import CachedReach, CachedTrails
from cluster_core.cypher.runtime.grouped_subplan import GroupedSubplan
from cluster_core.cypher.runtime.operators.calls import Union
from cluster_core.cypher.runtime.operators.expand import Degree, Expand
from cluster_core.cypher.runtime.operators.hops import HopSpec
from cluster_core.cypher.runtime.operators.joins import HashJoin, UnionSeek
from cluster_core.cypher.runtime.operators.load_csv import LoadCsv
from cluster_core.cypher.runtime.operators.rows import Window
from cluster_core.cypher.runtime.operators.scans import Scan
from cluster_core.cypher.runtime.operators.semi_joins import FirstMatch
from cluster_core.cypher.runtime.paths.reach import Reach, RepeatReach
from cluster_core.cypher.runtime.paths.repeat import Repeat
from cluster_core.cypher.runtime.paths.select_paths import SelectPaths
from cluster_core.cypher.runtime.paths.var_length import Trails
from cluster_core.cypher.runtime.pipeline import Operator, Pipeline, Subplan
from cluster_core.cypher.write_order.loop_scans import LoopScan

__all__ = ["sharing_key", "subplan_of", "subplan_of_exists"]

_SEARCHES: Final = (
    *(Trails, Reach, CachedTrails, CachedReach, CachedShortestFrom),
    *(Repeat, RepeatReach, SelectPaths),
    LoadCsv,
)
"""Stages that may search far beyond the few rows that ``EXISTS`` or ``LIMIT`` needs."""
_SCANS: Final = (Scan, CachedScan, HashJoin, LoopScan, UnionSeek)
"""They may yield far more rows than those. A group's budget notices that."""
_HOPS: Final = (Expand, Degree, CachedExpand, CachedDegree)
_SOUGHT_ROWS_MAX: Final = 16
"""A scan that finds so few rows for each input row is a lookup by key."""


def sharing_key(builder: PlanBuilder) -> int | None:
    """Return the key under which an uncorrelated subquery may keep its result."""
    return None if builder.statement.writes else builder.statement.slot()


def subplan_of_exists(query: Query, builder: PlanBuilder) -> Subplan:
    """Like :func:`subplan_of`, so that each input row ends soon after its first match."""
    operators = builder.operators
    if not all(operator.stage.by_row and _is_bounded(operator, builder) for operator in operators):
        builder.add("Limit", "LIMIT 1", partial(Window, None, amount_of(Constant(1), "", builder)))
    elif not any(map(is_barrier, operators_of(query))):
        costly = [
            index
            for index, operator in enumerate(operators)
            if operator.stage in _HOPS or operator.inner
        ]
        stage = partial(FirstMatch, builder.tag_slot())
        for index in reversed(costly[1:]):
            rows = operators[index - 1].estimate
            operators.insert(index, Operator("FirstMatch", "", FirstMatch, stage, rows))
    return subplan_of(query, builder)


def _is_bounded(operator: Operator, builder: PlanBuilder) -> bool:
    if operator.stage in _SCANS:
        return operator.estimate <= _SOUGHT_ROWS_MAX * builder.inputs
    return operator.stage not in _SEARCHES


def subplan_of(query: Query, builder: PlanBuilder) -> Subplan:
    """Finish the subplan of ``query``, whose operators ``builder`` has."""
    subplan = builder.subplan()
    if subplan.together or not (_can_group(subplan.pipeline) and is_repeatable(query)):
        return subplan
    has_limit = any(it.name in ("Limit", "Top", "Page") for it in _with_subplans(subplan.pipeline))
    return GroupedSubplan(subplan.pipeline, subplan.tag, False, has_limit)


def _can_group(pipeline: Pipeline) -> bool:
    """A budget counts rows, so it cannot replace a ``LIMIT`` that ends a search with few."""
    is_searching = False
    for operator in pipeline:
        stage = operator.stage
        if not (stage.by_row or stage.by_outer_row) or (is_searching and operator.name == "Limit"):
            return False
        if stage is Union and not all(map(_can_group, operator.inner)):
            return False
        is_searching |= any(map(_hides_work, _with_subplans([operator])))
        is_searching &= not stage.is_blocking
    return True


def _hides_work(operator: Operator) -> bool:
    """A search that yields a row for each of its steps does not."""
    if operator.stage in (CachedTrails, CachedReach):
        hop: HopSpec = cast("partial[Any]", operator.open).args[0]
        return hop.closes or hop.least > 1
    return operator.stage in _SEARCHES


def _with_subplans(pipeline: Pipeline) -> Iterator[Operator]:
    for operator in pipeline:
        yield operator
        for inner in operator.inner:
            yield from _with_subplans(inner)
