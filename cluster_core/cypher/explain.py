"""``EXPLAIN`` and ``PROFILE`` output: a plan as a tree of operators, rooted at the result."""

from collections.abc import Mapping, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from cluster_core.columns.shard import Traffic
from cluster_core.cypher.parser.fingerprints import without_values
from cluster_core.cypher.runtime.cached.fragments import Scatter
from cluster_core.cypher.runtime.cached.overlay import Overlay
from cluster_core.cypher.runtime.context import PieceUsage, ResourceUsage
from cluster_core.cypher.runtime.pipeline import Operator, Pipeline
from cluster_core.cypher.statements import Execution, PlanStep

__all__ = ["encoded_steps", "explained", "outline_of", "with_zero_estimates"]

DEPTH_MAX: Final = 100
"""Clients walk the tree recursively, so the first operators of a longer pipeline are omitted."""
_DETAILS_MAX: Final = 300
_OUTLINE_STEPS_MAX: Final = 60
_VARIABLES_MAX: Final = 10
_PIECES_MAX: Final = 64
"""Further pieces of a fragment are only counted in its totals."""

_decode_steps: Final = msgspec.msgpack.Decoder(list[PlanStep]).decode


def explained(
    pipeline: Pipeline,
    columns: Sequence[str],
    profile: Mapping[object, ResourceUsage] | None = None,
    rows: int | None = None,
    *,
    servers: Sequence[str] = (),
    gathered: Traffic | None = None,
) -> PlanStep:
    """Build the plan tree. The first child of a step is its input; the others are its subplans.

    ``servers`` are those that a fragment would be sent to.
    """
    below = _tree(pipeline, profile, DEPTH_MAX, servers) + _fetched("Gather", gathered)
    if profile is not None and None in profile:
        below += _fetched("Search", profile[None].searched)
    return PlanStep(
        name="Result",
        details=", ".join(columns)[:_DETAILS_MAX],
        variables=columns,
        estimated_rows=below[0].estimated_rows if below else 1.0,
        rows=rows,
        scanned=None if profile is None else 0,
        children=below,
    )


def outline_of(pipeline: Pipeline) -> bytes:
    """Encode a plan without the literals of its statement, in a bounded size."""
    room = _OUTLINE_STEPS_MAX

    def outlined(step: PlanStep) -> PlanStep:
        nonlocal room
        if (room := room - 1) < 0:
            return PlanStep(name="…")
        return replace(
            step,
            details=without_values(step.details),
            variables=[name for name in step.variables[:_VARIABLES_MAX] if name.isidentifier()],
            children=[outlined(child) for child in step.children if room >= 0],
        )

    return msgspec.msgpack.encode(outlined(explained(pipeline, (), servers=["its holders"])))


def encoded_steps(
    pipeline: Pipeline, profile: Mapping[object, ResourceUsage], gathered: Traffic | None
) -> bytes:
    """Encode the profile of a piece for its coordinator."""
    steps = _tree(pipeline, profile, DEPTH_MAX // 2) + _fetched("Gather", gathered)
    return msgspec.msgpack.encode(_without_estimates(steps))


def _without_estimates(steps: Sequence[PlanStep]) -> list[PlanStep]:
    """Remove the estimates, which are for the whole graph and not for one piece."""
    return [
        replace(step, estimated_rows=None, children=_without_estimates(step.children))
        for step in steps
    ]


def with_zero_estimates(step: PlanStep) -> PlanStep:
    """Return a plan for a restricted user. The estimates count hidden data."""
    return replace(step, estimated_rows=0.0, children=list(map(with_zero_estimates, step.children)))


def _fetched(name: str, traffic: Traffic | None) -> list[PlanStep]:
    if traffic is None or not traffic.servers:
        return []
    details = f"from {', '.join(sorted(traffic.servers))}: {traffic.size_bytes} bytes"
    return [PlanStep(name=name, details=details, rows=traffic.rows, scanned=0)]


def _tree(
    pipeline: Pipeline,
    profile: Mapping[object, ResourceUsage] | None,
    room: int,
    servers: Sequence[str] = (),
) -> list[PlanStep]:
    shown = pipeline[max(len(pipeline) - room, 0) :]
    below = []
    if left_out := len(pipeline) - len(shown):
        below = [PlanStep(name="…", details=f"{left_out} more operators")]
    for depth, operator in enumerate(shown, room - len(shown)):
        inner = [
            step for each in _subplans(operator, profile) for step in _tree(each, profile, depth)
        ]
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
        if spent is not None and spent.value_lookups and operator.name.endswith("Scan"):
            step = replace(step, details=f"{step.details}, by a value index of the cache")
        if operator.stage is Scatter and profile is not None:
            step = _with_pieces(step, profile.get(operator.inner[0][0], ResourceUsage()))
        elif operator.stage is Scatter:
            step = replace(step, details=f"{step.details}, on {', '.join(servers)}")
        below = [step]
    return below


def _subplans(
    operator: Operator, profile: Mapping[object, ResourceUsage] | None
) -> Sequence[Pipeline]:
    """Of an overlay's two plans, return those that have run, or else that for the cache."""
    if operator.stage is not Overlay:
        return operator.inner
    used = [plan for plan in operator.inner if any(step in (profile or ()) for step in plan)]
    return used or operator.inner[:1]


def _with_pieces(fragment: PlanStep, first: ResourceUsage) -> PlanStep:
    """Add the pieces that servers have answered. The own plan stays if a piece ran in it."""
    shown = first.pieces[:_PIECES_MAX]
    servers = ", ".join(sorted({it.server for it in first.pieces})) or "no server"
    size_bytes = sum(it.size_bytes for it in first.pieces)
    has_run_here = first.seconds or first.rows or not shown
    return replace(
        fragment,
        details=f"{fragment.details}, on {servers}: {size_bytes} bytes",
        scanned=(fragment.scanned or 0) - sum(it.answer.scanned for it in shown),
        children=[*map(_step_of, shown), *(fragment.children if has_run_here else ())],
    )


def _step_of(piece: PieceUsage) -> PlanStep:
    answer, noun = piece.answer, "partition" if piece.partitions == 1 else "partitions"
    outcome = f"{piece.size_bytes} bytes" if answer.outcome == "rows" else answer.outcome
    return PlanStep(
        name="Piece",
        details=f"{piece.partitions} {noun} on {piece.server}: {outcome}",
        rows=answer.rows,
        scanned=0,
        children=_decode_steps(answer.plan) if answer.plan else (),
    )


def _execution_of(spent: ResourceUsage) -> Execution | None:
    if spent.column_batches:
        return "both" if spent.row_loops else "columns"
    return "rows" if spent.row_loops else None
