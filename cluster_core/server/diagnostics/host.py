"""Diagnostic rules for hosts: security settings, certificates, program versions and tasks."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from cluster_core.common.types import NodeName, name_of
from cluster_core.server.diagnostics.facts import Facts, Issue
from cluster_core.server.diagnostics.wording import duration, listed
from cluster_core.topology.membership.handshake import SUPPORTED_UPGRADE

__all__ = [
    "certificates",
    "insecure",
    "plugins_differ",
    "query_log_failed",
    "release_refused",
    "settings_differ",
    "task_failed",
    "versions_differ",
]

EXPIRES_SOON_S: Final = 14 * 24 * 3600
"""Warn this long before a certificate expires, enough to outlast an operator's holiday."""


def insecure(facts: Facts) -> Iterator[Issue]:
    by_lack: dict[str, list[NodeName]] = defaultdict(list)
    for node, report in sorted(facts.reports.items()):
        if report.surroundings.lacks:
            by_lack["; ".join(report.surroundings.lacks)].append(name_of(node))
    for lack, nodes in by_lack.items():
        yield Issue(
            code="insecure",
            severity="warning",
            summary=f"other machines reach {listed(nodes)} without {lack}",
            action="Start with these options, and without --insecure; create certificates with",
            command=f"kotoba-cluster certs --out certs --node {nodes[0]}=HOST",
            nodes=nodes,
        )


def query_log_failed(facts: Facts) -> Iterator[Issue]:
    for node, report in sorted(facts.reports.items()):
        if (problem := report.surroundings.query_log_problem) is not None:
            name = name_of(node)
            yield Issue(
                code="query_log_failed",
                severity="critical",
                summary=f"{name} cannot write its query log, and refuses data requests: {problem}",
                action="Free space in its --query-log-dir, or repair that folder or the reader. "
                "The server resumes by itself. Check its disks with",
                command="df -h",
                nodes=[name],
            )


def certificates(facts: Facts) -> Iterator[Issue]:
    for node, report in sorted(facts.reports.items()):
        certificate, name = report.surroundings.certificate, name_of(node)
        if certificate is None:
            continue
        command = f"kotoba-cluster certs --out certs --renew --node {name}=HOST"
        if certificate.is_external:
            command = "kotoba status"  # its cautions name the file
        if certificate.is_refused:
            yield Issue(
                code="certificate_refused",
                severity="warning",
                summary=f"{name} cannot use its new certificate and keeps the old one",
                action="See its log for the reason, and create another certificate",
                command=command,
                nodes=[name],
            )
        if certificate.left_s < EXPIRES_SOON_S:
            has_ended = certificate.left_s <= 0
            when = "has expired" if has_ended else f"expires in {duration(certificate.left_s)}"
            yield Issue(
                code="certificate_expired" if has_ended else "certificate_expires",
                severity="critical" if has_ended else "warning",
                summary=f"the certificate of {name} {when}",
                action="Replace its files with a new certificate; no restart is needed",
                command=command,
                nodes=[name],
            )


def plugins_differ(facts: Facts) -> Iterator[Issue]:
    by_files: dict[str, list[NodeName]] = defaultdict(list)
    for node, report in sorted(facts.reports.items()):
        by_files[report.surroundings.plugins_fingerprint[:8] or "none"].append(name_of(node))
    if len(by_files) > 1:
        places = "; ".join(f"{files} at {listed(nodes)}" for files, nodes in by_files.items())
        yield Issue(
            code="plugins_differ",
            severity="warning",
            summary=f"the servers have different plugins: {places}",
            action="Restart them with the same files in --plugins-dir, one at a time",
            command="kotoba issues --watch",
            nodes=sorted(map(name_of, facts.reports)),
        )


def settings_differ(facts: Facts) -> Iterator[Issue]:
    """A server whose release does not report a setting is left out of its comparison."""
    by_option: dict[str, dict[str, list[NodeName]]] = defaultdict(dict)
    for node, report in sorted(facts.reports.items()):
        for option, value in report.surroundings.uniform_settings.items():
            by_option[option].setdefault(value, []).append(name_of(node))
    differences = []
    for option, by_value in sorted(by_option.items()):
        if len(by_value) > 1:
            places = ", ".join(f"{value} at {listed(nodes)}" for value, nodes in by_value.items())
            differences.append(f"{option} is {places}" if facts.shows_users else option)
    if differences:
        yield Issue(
            code="settings_differ",
            severity="warning",
            summary=f"the servers have different settings: {'; '.join(differences)}",
            action="Restart them with the same values, one at a time",
            command="kotoba issues --watch",
            nodes=sorted(map(name_of, facts.reports)),
        )


def release_refused(facts: Facts) -> Iterator[Issue]:
    refused = [member for member in facts.serving if member.member_id in facts.unsupported]
    if refused:
        yield Issue(
            code="versions_differ",
            severity="critical",
            summary="servers are refused: "
            + "; ".join(facts.unsupported[member.member_id] for member in refused),
            action=SUPPORTED_UPGRADE,
            command="kotoba-cluster --version",
            nodes=[member.node_id for member in refused],
        )


def versions_differ(facts: Facts) -> Iterator[Issue]:
    by_version: dict[str, list[NodeName]] = defaultdict(list)
    for node, report in sorted(facts.reports.items()):
        by_version[report.version].append(name_of(node))
    if len(by_version) > 1:
        who = "; ".join(f"{version} at {listed(at)}" for version, at in by_version.items())
        yield Issue(
            code="versions_differ",
            severity="notice",
            summary=f"the servers run different versions: {who}",
            action="Upgrade all of them to the newest version, one at a time",
            command="kotoba-cluster --version",
            nodes=sorted(name for at in by_version.values() for name in at),
        )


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
