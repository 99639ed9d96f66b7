"""Prefetch plans: the lookups of a pipeline that must run row by row, without its writes.

Such a plan first runs on a whole batch, and the store caches what it reads from the snapshot. Its
rows are discarded, so a lookup that it misses or adds affects only speed.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from itertools import takewhile
from typing import Any, Final, cast

from cluster_core.cypher.planner.plan_builder import Statement
from cluster_core.cypher.runtime.operators import calls, expand, merge, rows, scans, updates
from cluster_core.cypher.runtime.operators.joins import HashJoin
from cluster_core.cypher.runtime.operators.procedure_calls import ProcedureCall, ProcedureLookup
from cluster_core.cypher.runtime.pipeline import Operator, Pipeline, Subplan
from cluster_core.cypher.write_order.loop_scans import LoopScan

__all__ = ["prefetch_plan"]

_LOOKUPS: Final = (scans.Seek, expand.Connect)
_HOPS: Final = (expand.Expand, expand.ExpandJoin, expand.Degree)
_HOPS_MAX: Final = 4
_ROW_OPERATORS: Final = (rows.Filter, rows.PatternFilter, rows.Project, rows.Unwind)
_WRITES: Final = (updates.Write, updates.Delete)
_BINDING: Final = (merge.Merge, merge.KeyedMerge, calls.Apply, calls.Choose)
_NESTING: Final = (*_BINDING, calls.ApplyWrites, calls.Union)


def prefetch_plan(pipeline: Pipeline, statement: Statement, *, hops: bool = False) -> Pipeline:
    """With ``hops``, include subquery expressions, and the first hops of each pattern."""
    plan, needed, _ = _reads_of(pipeline, statement, _HOPS_MAX if hops else 0)
    return plan[:needed]


def _reads_of(
    pipeline: Pipeline, statement: Statement, hops: int
) -> tuple[list[Operator], int, bool]:
    """Return the reads, their number up to the last lookup, and True if none is left out."""
    plan: list[Operator] = []
    needed, has_called = 0, False
    for index, operator in enumerate(map(_as_prefetched, pipeline)):
        for branch in _branches(operator, hops):
            inner, lookups, is_whole = _reads_of(branch, statement, hops)
            binds = is_whole and operator.stage in _BINDING
            subplan = Subplan(inner if binds else inner[:lookups], statement.slot(), True)
            stage = partial(calls.Apply, calls.Application(subplan, binds, binds), False)
            plan.append(replace(operator, stage=calls.Apply, open=stage))
            needed = len(plan) if lookups else needed
        if operator.stage in _LOOKUPS:
            plan.append(operator)
            needed = len(plan)
        elif hops and operator.stage in _HOPS:
            reads, lookups, is_whole = _hop_reads(pipeline[index:], statement, hops)
            return plan + reads, len(plan) + lookups, is_whole
        elif operator.stage is ProcedureCall and (procedure := _arguments(operator)[0]).writes:
            lookup = partial(ProcedureLookup, *_arguments(operator))
            plan.append(replace(operator, stage=ProcedureLookup, open=lookup))
            needed, has_called = len(plan) if procedure.prefetch else needed, True
        elif operator.stage is rows.Filter and has_called:
            # It may test what the call writes. Without it, further hops could read far too much.
            hops = min(hops, 1)
        elif operator.stage in (*_ROW_OPERATORS, LoopScan) or _is_constant_scan(operator):
            plan.append(operator)
        elif operator.stage not in _WRITES + _NESTING:
            return plan, needed, False
    return plan, needed, True


def _as_prefetched(operator: Operator) -> Operator:
    """A join is prefetched only if it has a live table from the first row on."""
    if operator.stage is not LoopScan:
        return operator
    _, nested, _, row_spec, keys, _, limited_size = _arguments(operator)
    if keys is None:
        return replace(operator, stage=nested.func, open=nested)
    has_table = row_spec is None and limited_size is None
    return operator if has_table else replace(operator, stage=HashJoin)


def _branches(operator: Operator, hops: int) -> Sequence[Pipeline]:
    if operator.stage is calls.Union or (hops and operator.stage in _ROW_OPERATORS):
        return operator.inner
    return operator.inner[:1] if operator.stage in _NESTING else ()


def _hop_reads(
    pipeline: Pipeline, statement: Statement, hops: int
) -> tuple[list[Operator], int, bool]:
    """Like :func:`_reads_of`, for a pipeline that begins with a hop.

    The hop itself is needed only for later lookups, and for expressions, which load records.
    """
    hop, *following = pipeline
    stage = partial(expand.PrefetchLinks, _arguments(hop)[0])
    links = replace(hop, stage=expand.PrefetchLinks, open=stage)
    reads = [*takewhile(lambda step: step.stage in _ROW_OPERATORS and not step.inner, following)]
    needed, is_whole = len(reads), False
    if hops > 1 and hop.stage is not expand.Degree:
        reads, lookups, is_whole = _reads_of(following, statement, hops - 1)
        needed = max(needed, lookups)
    return [links, hop, *reads], 2 + needed if needed else 1, is_whole


def _arguments(operator: Operator) -> tuple[Any, ...]:
    return cast("partial[Any]", operator.open).args


def _is_constant_scan(operator: Operator) -> bool:
    if operator.stage is not scans.Scan:
        return False
    spec: scans.ScanSpec = _arguments(operator)[1]
    return not any(it.per_row for it in spec.conditions)
