"""Diagnostic rules for caches."""

from __future__ import annotations

from collections.abc import Iterator

from cluster_core.common.types import name_of
from cluster_core.server.diagnostics.facts import Facts, Issue
from cluster_core.server.diagnostics.wording import listed

__all__ = ["column_cache_too_small"]


def column_cache_too_small(facts: Facts) -> Iterator[Issue]:
    reports = sorted(facts.reports.items())
    names = [name_of(node) for node, report in reports if report.is_column_cache_too_small]
    if names:
        yield Issue(
            code="column_cache_too_small",
            severity="notice",
            summary=f"the graph does not fit the column cache of {listed(names)}: Cypher reads "
            "the store there, which is slower",
            action="Restart with a larger --column-cache-bytes-max, or with 0 to turn it off",
            command="kotoba-cluster --column-cache-bytes-max=BYTES",
            nodes=names,
        )
