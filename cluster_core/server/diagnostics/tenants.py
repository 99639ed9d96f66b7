"""Diagnostic rule for the limits that tenants share."""

from collections.abc import Iterator

from cluster_core.common.named_graphs import GRAPH_MEMORY
from cluster_core.common.resources.tenants import REPORTED_S
from cluster_core.common.types import name_of
from cluster_core.server.diagnostics.facts import Facts, Issue

__all__ = ["limit_reached"]


def limit_reached(facts: Facts) -> Iterator[Issue]:
    """Name the holder, as far as the viewer may know its database and its user."""
    for server, report in sorted(facts.reports.items()):
        for shortage in report.shortages:
            if facts.databases is not None and shortage.database not in facts.databases:
                continue
            holder = f"database {shortage.database}"
            if shortage.user and facts.shows_users:
                holder = f"user {shortage.user} in {holder}"
            remedy, command = "End the transactions", "kotoba transactions"
            if shortage.resource == GRAPH_MEMORY:
                remedy = "Drop the graphs"
                command = f"kotoba --database {shortage.database} cypher 'CALL gds.graph.list()'"
            yield Issue(
                code="limit_reached",
                severity="notice",
                summary=f"{name_of(server)} ran out of {shortage.resource} in the last "
                f"{REPORTED_S / 60:.0f} minutes: {holder} held {shortage.percent} %",
                action=f"{remedy} that it does not need, or "
                f"raise --{shortage.setting.replace('_', '-')}",
                command=command,
                nodes=[name_of(server)],
                databases=[] if facts.databases is None else [shortage.database],
            )
