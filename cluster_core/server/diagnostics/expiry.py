"""Diagnostic rule for expiry policies."""

from __future__ import annotations

from collections.abc import Iterator

from cluster_core.common.types import name_of
from cluster_core.server.diagnostics.facts import Facts, Issue
from cluster_core.server.diagnostics.wording import duration

__all__ = ["expiry_behind"]


def expiry_behind(facts: Facts) -> Iterator[Issue]:
    """The error is omitted, since it may name an element that the viewer cannot read."""
    for server, report in sorted(facts.reports.items()):
        for policy in report.late_expiries:
            if facts.databases is not None and policy.database not in facts.databases:
                continue
            problem, action = "cannot delete all that is due", "Remove the cause, which this shows"
            if not policy.error:
                problem = f"is {duration(policy.overdue_ms / 1000)} behind"
                action = "If the delay keeps growing, delete the backlog with IN TRANSACTIONS"
            yield Issue(
                code="expiry_behind",
                severity="warning",
                summary=f"the expiry policy {policy.name} of database {policy.database} {problem}",
                action=action,
                command=f"kotoba --database {policy.database} cypher 'CALL kotoba.expiry.list()'",
                nodes=[name_of(server)],
                databases=[] if facts.databases is None else [policy.database],
            )
