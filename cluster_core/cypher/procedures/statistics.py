"""Procedures for the statement statistics."""

from collections.abc import Callable
from operator import attrgetter
from typing import Any, Final

from cluster_core.common.reports.statement_statistics import StatementSummary
from cluster_core.cypher.procedures.signatures import Procedure, Records
from cluster_core.cypher.semantics.sizes import DEPTH_MAX
from cluster_core.cypher.store import Services
from cluster_core.cypher.values import Datum, Kind

__all__ = ["TABLE"]

_PLAN_DEPTH_MAX: Final = DEPTH_MAX // 2 - 4
"""A step nests a map and a list. Some levels are left for the statement that collects plans."""

_COLUMNS: Final[dict[str, tuple[Kind, Callable[[StatementSummary], Datum]]]] = {
    "statement": (Kind.STRING, attrgetter("statement")),
    "calls": (Kind.INTEGER, attrgetter("calls")),
    "totalMs": (Kind.FLOAT, attrgetter("total_ms")),
    "meanMs": (Kind.FLOAT, attrgetter("mean_ms")),
    "p99Ms": (Kind.FLOAT, attrgetter("p99_ms")),
    "waitMs": (Kind.FLOAT, attrgetter("wait_ms")),
    "rowsRead": (Kind.INTEGER, attrgetter("rows_read")),
    "rowsReturned": (Kind.INTEGER, attrgetter("rows_returned")),
    "retries": (Kind.INTEGER, attrgetter("retries")),
    "errors": (Kind.INTEGER, attrgetter("errors")),
    "lastRunAt": (Kind.STRING, attrgetter("last_run_at")),
    "advice": (Kind.LIST, attrgetter("advice")),
    "plan": (Kind.MAP, lambda summary: summary.plan and _pruned(summary.plan, _PLAN_DEPTH_MAX)),
}


def _pruned(step: dict[str, Any], depth: int) -> dict[str, Any]:
    """Cut a plan to ``depth`` levels. As in ``EXPLAIN``, "…" stands for the first operators."""
    if depth == 1 and step["children"]:
        return step | {"name": "…", "details": "", "variables": [], "children": []}
    return step | {"children": [_pruned(child, depth - 1) for child in step["children"]]}


async def _statements(store: Services) -> Records:
    report = await store.statement_statistics()
    return (
        [*(value_of(summary) for _, value_of in _COLUMNS.values()), list(report.unreachable)]
        for summary in report.statements
    )


async def _reset(store: Services) -> Records:
    return [[await store.reset_statement_statistics()]]


TABLE: Final = (
    Procedure(
        "kotoba.statements",
        {},
        {name: kind for name, (kind, _) in _COLUMNS.items()} | {"unreachable": Kind.LIST},
        _statements,
        "Lists the database's statements by total time, with the indexes that they lack.",
        privilege="access",
    ),
    Procedure(
        "kotoba.resetStatements",
        {},
        {"unreachable": Kind.LIST},
        _reset,
        "Resets the figures of kotoba.statements on all servers that answer.",
        privilege="access",
    ),
)
