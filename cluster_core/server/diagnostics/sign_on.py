"""Diagnostic rules for single sign-on, whose settings and keys each server holds for itself."""

from collections import defaultdict
from collections.abc import Iterator

from cluster_core.common.types import NodeName, name_of
from cluster_core.server.diagnostics.facts import Facts, Issue
from cluster_core.server.diagnostics.wording import listed

__all__ = ["oidc_differs", "oidc_unreachable"]


def oidc_differs(facts: Facts) -> Iterator[Issue]:
    by_settings: dict[str, list[NodeName]] = defaultdict(list)
    for node, report in sorted(facts.reports.items()):
        by_settings[report.surroundings.oidc_fingerprint or "none"].append(name_of(node))
    if len(by_settings) > 1:
        places = "; ".join(f"{key[:8]} at {listed(nodes)}" for key, nodes in by_settings.items())
        yield Issue(
            code="oidc_differs",
            severity="warning",
            summary=f"the servers have different single sign-on settings: {places}",
            action="Restart them with the same --oidc-file, one at a time",
            command="kotoba issues --watch",
            nodes=sorted(map(name_of, facts.reports)),
        )


def oidc_unreachable(facts: Facts) -> Iterator[Issue]:
    by_problem: dict[tuple[str, str], list[NodeName]] = defaultdict(list)
    for node, report in sorted(facts.reports.items()):
        for problem in report.surroundings.oidc_problems.items():
            by_problem[problem].append(name_of(node))
    for (provider, reason), nodes in by_problem.items():
        yield Issue(
            code="oidc_unreachable",
            severity="warning",
            summary=f"{listed(nodes)} cannot fetch from the identity provider {provider}: {reason}",
            action="Restore the provider, or correct --oidc-file, --oidc-ca or --oidc-proxy; "
            "known keys work for an hour",
            command="kotoba issues --watch",
            nodes=nodes,
        )
