"""``EXPLAIN`` and ``PROFILE`` output: a plan as a tree of operators, rooted at the result."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from cluster_core.cypher.runtime.context import ResourceUsage
from cluster_core.cypher.runtime.pipeline import Pipeline
from cluster_core.cypher.statements import Execution, PlanStep

__all__ = ["explained"]

DEPTH_MAX: Final = 100
"""Clients walk the tree recursively, so the first operators of a longer pipeline are omitted."""
_DETAILS_MAX: Final = 300


def explained(
    pipeline: Pipeline,
    columns: Sequence[str],
    profile: Mapping[object, ResourceUsage] | None = None,
    rows: int | None = None,
) -> PlanStep:
    """Build the plan tree. The first child of a step is its input; the others are its subplans."""
    below = _tree(pipeline, profile, DEPTH_MAX)
    return PlanStep(
        name="Result",
        details=", ".join(columns)[:_DETAILS_MAX],
        variables=columns,
        estimated_rows=below[0].estimated_rows if below else 1.0,
        rows=rows,
        scanned=None if profile is None else 0,
        children=below,
    )


def _tree(
    pipeline: Pipeline, profile: Mapping[object, ResourceUsage] | None, room: int
) -> list[PlanStep]:
    shown = pipeline[max(len(pipeline) - room, 0) :]
    below = []
    if left_out := len(pipeline) - len(shown):
        below = [PlanStep(name="…", details=f"{left_out} more operators")]
    for depth, operator in enumerate(shown, room - len(shown)):
        inner = [step for each in operator.inner for step in _tree(each, profile, depth)]
        spent = None if profile is None else profile.get(operator, ResourceUsage())
        step = PlanStep(
            name=operator.name,
            details=operator.details[:_DETAILS_MAX],
            variables=operator.variables,
            estimated_rows=round(operator.estimate, 1),
            rows=None if spent is None else spent.rows,
            scanned=None if spent is None else spent.scanned,
            children=below + inner,
            time_ms=None if spent is None else round(1000 * spent.seconds, 3),
            execution=None if spent is None else _execution_of(spent),
        )
        below = [step]
    return below


def _execution_of(spent: ResourceUsage) -> Execution | None:
    if spent.column_batches:
        return "both" if spent.row_loops else "columns"
    return "rows" if spent.row_loops else None
