"""The registry of diagnostic rules, and their evaluation."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, get_args

from cluster_core.common.types import NodeId, name_of
from cluster_core.server.diagnostics import (
    backups,
    caches,
    damage,
    hardware,
    host,
    members,
    replicas,
    standby,
)
from cluster_core.server.diagnostics.facts import Facts, Issue, Severity

__all__ = ["issues_in"]

_RULES: Final[tuple[Callable[[Facts], Iterator[Issue]], ...]] = (
    host.task_failed,
    damage.store_damaged,
    members.no_cluster_leader,
    members.partition_without_leader,
    hardware.disk_failed,
    hardware.disk_full,
    members.member_silent,
    members.member_mute,
    members.connection_missing,
    replicas.copy_missing,
    replicas.under_replicated,
    replicas.copy_differs,
    replicas.copy_behind,
    replicas.removal_waits,
    replicas.nothing_may_fail,
    hardware.clock_wrong,
    hardware.timestamps_ahead,
    hardware.disk_nearly_full,
    hardware.disk_slow,
    caches.column_cache_too_small,
    caches.search_index_too_large,
    replicas.index_conflicted,
    backups.restore,
    standby.standby_state,
    standby.follower_silent,
    backups.backups,
    backups.pin_old,
    host.certificates,
    host.insecure,
    host.keys_bypassed,
    replicas.rebalancing_paused,
    host.versions_differ,
)
"""Issues of equal severity appear in this order: causes before their effects."""


def issues_in(facts: Facts) -> list[Issue]:
    """Return all issues, most severe first."""
    if facts.trouble is not None:
        return [*damage.store_damaged(facts)] or [_not_joined(facts.own, facts.trouble)]
    found = [issue for rule in _RULES for issue in rule(facts)]
    return sorted(found, key=lambda issue: get_args(Severity).index(issue.severity))


def _not_joined(own: NodeId, trouble: str) -> Issue:
    return Issue(
        code="not_joined",
        severity="critical",
        summary=f"{name_of(own)} is not serving: {trouble}",
        action="Start the servers that it waits for, or follow the advice in the message",
        command="kotoba-cluster --help",
        nodes=[name_of(own)],
    )
