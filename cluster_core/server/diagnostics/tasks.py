"""Diagnostic rule for failed background tasks."""

from __future__ import annotations

from collections.abc import Iterator

from cluster_core.common.types import name_of
from cluster_core.server.diagnostics.facts import Facts, Issue

__all__ = ["task_failed"]


def task_failed(facts: Facts) -> Iterator[Issue]:
    for node, report in sorted(facts.reports.items()):
        for task in report.failing_tasks:
            first = "Restart the server" if task.is_fatal else "Restart the server if this persists"
            yield Issue(
                code="task_failed",
                severity="critical" if task.is_fatal else "warning",
                summary=task.describe(name_of(node)),
                action=f"{first}, and report the bug with the traceback from its log",
                command="kotoba issues --watch",
                nodes=[name_of(node)],
            )
