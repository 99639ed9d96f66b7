"""Diagnostic rules for expiry policies."""

from collections.abc import Iterator

from cluster_core.common.reports.metrics import ExpiryStatus
from cluster_core.common.types import NodeId, name_of
from cluster_core.server.diagnostics.facts import Code, Facts, Issue
from cluster_core.server.diagnostics.wording import duration

__all__ = ["expiry_behind", "expiry_in_seconds", "expiry_incomplete"]


def expiry_behind(facts: Facts) -> Iterator[Issue]:
    """The error is omitted, since it may name an element that the viewer cannot read."""
    for server, report in sorted(facts.reports.items()):
        for policy in report.late_expiries:
            problem, action = "cannot delete all that is due", "Remove the cause, which this shows"
            if not policy.error:
                problem = f"is {duration(policy.overdue_ms / 1000)} behind"
                action = "If the delay keeps growing, delete the backlog with IN TRANSACTIONS"
            yield from _if_visible(facts, server, policy, "expiry_behind", problem, action)


def expiry_in_seconds(facts: Facts) -> Iterator[Issue]:
    problem = "spares numbers before 1973, which look like seconds"
    action = "Store milliseconds or datetimes, and multiply those numbers by 1000"
    for server, report in sorted(facts.reports.items()):
        for policy in report.sparing_expiries:
            yield from _if_visible(facts, server, policy, "expiry_in_seconds", problem, action)


def expiry_incomplete(facts: Facts) -> Iterator[Issue]:
    problem = "never deletes some elements, because of the type of their values"
    action = "Follow the warning, which this shows"
    for server, report in sorted(facts.reports.items()):
        for policy in report.incomplete_expiries:
            yield from _if_visible(facts, server, policy, "expiry_incomplete", problem, action)


def _if_visible(
    facts: Facts, server: NodeId, policy: ExpiryStatus, code: Code, problem: str, action: str
) -> Iterator[Issue]:
    if facts.databases is None or policy.database in facts.databases:
        yield Issue(
            code=code,
            severity="warning",
            summary=f"the expiry policy {policy.name} of database {policy.database} {problem}",
            action=action,
            command=f"kotoba --database {policy.database} cypher 'CALL kotoba.expiry.list()'",
            nodes=[name_of(server)],
            databases=[] if facts.databases is None else [policy.database],
        )
