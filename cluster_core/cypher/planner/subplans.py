"""Planning of read-only subqueries: decides how many input rows share one pipeline."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cluster_core.cypher.binder.bound_tree import Query
from cluster_core.cypher.logical.analysis import is_repeatable
from cluster_core.cypher.planner.plan_builder import PlanBuilder
from cluster_core.cypher.runtime.cached.scans import CachedScan
from cluster_core.cypher.runtime.cached.var_length import CachedReach, CachedTrails
from cluster_core.cypher.runtime.grouped_subplan import GroupedSubplan
from cluster_core.cypher.runtime.operators.calls import Union
from cluster_core.cypher.runtime.operators.load_csv import LoadCsv
from cluster_core.cypher.runtime.operators.scans import Scan
from cluster_core.cypher.runtime.paths.reach import Reach, RepeatReach
from cluster_core.cypher.runtime.paths.repeat import Repeat
from cluster_core.cypher.runtime.paths.select_paths import SelectPaths
from cluster_core.cypher.runtime.paths.var_length import Trails
from cluster_core.cypher.runtime.pipeline import Operator, Pipeline, Subplan

__all__ = ["UNBOUNDED", "subplan_of"]

UNBOUNDED: Final = (
    *(Scan, Trails, Reach),
    *(CachedScan, CachedTrails, CachedReach),
    *(Repeat, RepeatReach, SelectPaths),
    LoadCsv,
)
"""Stages that may search far beyond the few rows that ``EXISTS`` or ``LIMIT`` needs."""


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
        is_searching |= any(it.stage in UNBOUNDED for it in _with_subplans([operator]))
        is_searching &= not stage.is_blocking
    return True


def _with_subplans(pipeline: Pipeline) -> Iterator[Operator]:
    for operator in pipeline:
        yield operator
        for inner in operator.inner:
            yield from _with_subplans(inner)
