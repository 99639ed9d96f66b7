"""The registry of diagnostic rules, and their evaluation."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Final, get_args

import msgspec

from cluster_core.common.types import name_of
from cluster_core.server.diagnostics import (
    backups,
    caches,
    damage,
    expiry,
    hardware,
    host,
    members,
    replicas,
    sign_on,
    standby,
    statements,
    tenants,
)
from cluster_core.server.diagnostics.facts import Facts, Issue, Severity
from cluster_core.server.diagnostics.wording import listed

__all__ = ["issues_in"]

_Rule = Callable[[Facts], Iterator[Issue]]

_RULES: Final[tuple[_Rule, ...]] = (
    host.release_refused,
    host.task_failed,
    damage.store_damaged,
    members.no_cluster_leader,
    members.partition_without_leader,
    hardware.disk_failed,
    hardware.disk_full,
    host.query_log_failed,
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
    tenants.limit_reached,
    statements.index_missing,
    replicas.index_conflicted,
    expiry.expiry_behind,
    expiry.expiry_in_seconds,
    expiry.expiry_incomplete,
    backups.restore,
    backups.restore_unprotected,
    standby.standby_state,
    standby.follower_silent,
    backups.backups,
    backups.pin_old,
    host.certificates,
    host.insecure,
    sign_on.oidc_differs,
    sign_on.oidc_unreachable,
    host.plugins_differ,
    host.settings_differ,
    replicas.rebalancing_paused,
    host.versions_differ,
)
"""Issues of equal severity appear in this order: causes before their effects."""

_DATABASE_RULES: Final[set[_Rule]] = {
    members.partition_without_leader,
    replicas.copy_missing,
    replicas.under_replicated,
    replicas.copy_differs,
    replicas.nothing_may_fail,
    replicas.index_conflicted,
    backups.restore,
    backups.restore_unprotected,
}
"""The rules that read ``DatabaseFacts``, and so apply to each database."""

_DATABASE_COMMANDS: Final = ("kotoba partitions", "kotoba indexes", "kotoba restore")
_NAMED_MAX: Final = 3


def issues_in(facts: Facts) -> list[Issue]:
    """Return all issues, most severe first."""
    if facts.trouble is not None:
        return [*damage.store_damaged(facts)] or [_not_joined(facts)]
    if facts.leader is None and (refusals := [*host.release_refused(facts)]):
        return refusals  # the refused servers may be serving, so advice on an outage would mislead
    databases = {name: replace(facts, **own) for name, own in (facts.databases or {}).items()}
    found: list[Issue] = []
    for rule in _RULES:
        found += rule(facts)
        if rule in _DATABASE_RULES:
            found += _in_databases(rule, databases)
    return sorted(found, key=lambda issue: get_args(Severity).index(issue.severity))


def _in_databases(rule: _Rule, databases: dict[str, Facts]) -> Iterator[Issue]:
    """Yield one issue for all the databases that have the same problem."""
    alike: dict[str, tuple[Issue, list[str]]] = {}
    for name, facts in databases.items():
        for issue in rule(facts):
            # The loss of a server is one problem, however many partitions each database has.
            key = issue.summary if rule is replicas.nothing_may_fail else repr(issue)
            alike.setdefault(key, (issue, []))[1].append(name)
    for issue, names in alike.values():
        more = len(names) - _NAMED_MAX
        named = listed([*names[:_NAMED_MAX], f"{more:,} more"] if more > 0 else names)
        summary = issue.summary.replace("the cluster serves", "it serves")
        command = issue.command
        if command.startswith(_DATABASE_COMMANDS):
            command = command.replace("kotoba", f"kotoba --database {names[0]}", 1)
        yield msgspec.structs.replace(
            issue,
            summary=f"database{'s' * (len(names) > 1)} {named}: {summary}",
            command=command,
            databases=names,
        )


def _not_joined(facts: Facts) -> Issue:
    name = name_of(facts.own)
    if facts.disks.get(facts.own) == "full":
        action = f"Free disk space on {name}; it then opens its store without a restart"
        command = "kotoba status"
    else:
        action = "Start the servers that it waits for, or follow the advice in the message"
        command = "kotoba-cluster --help"
    return Issue(
        code="not_joined",
        severity="critical",
        summary=f"{name} is not serving: {facts.trouble}",
        action=action,
        command=command,
        nodes=[name],
    )
