"""A plan as ``EXPLAIN`` and ``PROFILE`` answer it: a tree whose root gives the result."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from cluster_core.cypher.runtime.context import ResourceUsage
from cluster_core.cypher.runtime.pipeline import Pipeline
from cluster_core.cypher.statements import PlanStep

__all__ = ["explained"]

DEPTH_MAX: Final = 100
"""Whoever shows a tree walks it recursively: the beginning of a longer pipeline is left out."""
_DETAILS_MAX: Final = 300


def explained(
    pipeline: Pipeline,
    columns: Sequence[str],
    profile: Mapping[object, ResourceUsage] | None = None,
    rows: int | None = None,
) -> PlanStep:
    """The first child of a step feeds it; the others are what it runs for its rows."""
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
        )
        below = [step]
    return below
