"""Diagnostic rules for damaged stores and their repair."""

from collections.abc import Iterator
from typing import Final

from cluster_core.common.reports.status import DamageState
from cluster_core.server.diagnostics.facts import Code, Facts, Issue, Severity

__all__ = ["store_damaged"]

_ADVICE: Final[dict[DamageState, tuple[Code, Severity, str, str]]] = {
    "unrepairable": (
        "store_damaged",
        "critical",
        "Restore a backup, or stop the server and continue with what is readable",
        "kotoba-cluster recover --data-dir=FOLDER",
    ),
    "waiting": (
        "store_damaged",
        "critical",
        "Start the missing servers, and the repair begins; if a majority is lost, recover the rest",
        "kotoba-cluster recover --help",
    ),
    "repairing": (
        "store_damaged",
        "warning",
        "Check the disk of that machine. The repair is automatic; to watch it",
        "kotoba rebalance",
    ),
    "repaired": (
        "store_repaired",
        "notice",
        "No data was lost. Check the disk of that machine",
        "dmesg",
    ),
}


def store_damaged(facts: Facts) -> Iterator[Issue]:
    for damage in facts.damage:
        has_just_begun = damage.state == "waiting" and damage.obstacle is None
        code, severity, action, command = _ADVICE["repairing" if has_just_begun else damage.state]
        yield Issue(
            code=code,
            severity=severity,
            summary=damage.describe(),
            action=action,
            command=command,
            nodes=[damage.node_id],
        )
