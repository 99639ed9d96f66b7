"""All rules, in order."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, get_args

from cluster_core.issues import (
    backups,
    copies,
    damage,
    following,
    machines,
    members,
    surroundings,
    tasks,
)
from cluster_core.issues.facts import Facts, Issue, Severity
from cluster_core.types import NodeId, name_of

__all__ = ["issues_in"]

_RULES: Final[tuple[Callable[[Facts], Iterator[Issue]], ...]] = (
    tasks.task_failed,
    damage.store_damaged,
    members.no_cluster_leader,
    members.partition_without_leader,
    machines.disk_failed,
    machines.disk_full,
    members.member_silent,
    members.member_mute,
    members.connection_missing,
    copies.copy_missing,
    copies.under_replicated,
    copies.copy_differs,
    copies.copy_behind,
    copies.removal_waits,
    copies.nothing_may_fail,
    machines.clock_wrong,
    machines.timestamps_ahead,
    machines.disk_nearly_full,
    machines.disk_slow,
    copies.index_conflicted,
    backups.restore,
    following.tie,
    following.follower_silent,
    backups.backups,
    backups.pin_old,
    surroundings.certificates,
    surroundings.insecure,
    surroundings.keys_bypassed,
    copies.rebalancing_paused,
    surroundings.versions_differ,
)
"""Of one severity in this order: causes before what follows from them."""


def issues_in(facts: Facts) -> list[Issue]:
    """All that is wrong, the worst first."""
    if facts.trouble is not None:
        return [*damage.store_damaged(facts)] or [_not_joined(facts.own, facts.trouble)]
    found = [issue for rule in _RULES for issue in rule(facts)]
    return sorted(found, key=lambda issue: get_args(Severity).index(issue.severity))


def _not_joined(own: NodeId, trouble: str) -> Issue:
    return Issue(
        code="not_joined",
        severity="critical",
        summary=f"{name_of(own)} serves nothing: {trouble}",
        action="Start the nodes that it waits for, or do what it says",
        command="kotoba-cluster --help",
        nodes=[name_of(own)],
    )
