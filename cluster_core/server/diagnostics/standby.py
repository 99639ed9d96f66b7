"""Diagnostic rules for standby replication. Every reader sees them, so they name no address."""

from collections.abc import Iterator
from typing import Final

from cluster_core.common.reports.status import STANDBY_PIN_PREFIX, FollowStatus
from cluster_core.server.diagnostics.facts import Facts, Issue
from cluster_core.server.diagnostics.wording import duration

__all__ = ["follower_silent", "standby_state"]

BEHIND_MS: Final = 60_000
"""The normal lag of a standby is below a second."""
SILENT_S: Final = 300
"""A standby advances its pin twice a minute."""


def standby_state(facts: Facts) -> Iterator[Issue]:
    follow = facts.follow
    if follow is None or follow.state == "open":
        return
    if follow.state == "promoted":
        yield Issue(
            code="two_clusters_write",
            severity="critical",
            summary=f"this cluster was promoted, and has not reached the cluster {follow.cluster}: "
            "if that one is running, it accepts writes that are missing here",
            action="Keep clients away from it; stop fencing it only if it is permanently lost",
            command="kotoba standby stop",
        )
    elif follow.state == "fenced":
        yield _fenced(follow)
    elif follow.state == "stopped":
        yield Issue(
            code="follower_stopped",
            severity="notice",
            summary=f"this standby is stopped and read-only, {_age(follow)} behind",
            action="Promote it, or empty it and make it a standby again",
            command="kotoba standby status",
        )
    elif follow.problem:
        behind = "" if follow.lag_ms is None else f", {_age(follow)} behind its primary"
        yield Issue(
            code="follow_waits",
            severity="warning",
            summary=f"this cluster is {follow.state.replace('_', ' ')} but makes no "
            f"progress{behind}",
            action="See what blocks it; if the primary is permanently lost, promote this cluster",
            command="kotoba standby status",
        )
    elif (follow.lag_ms or 0) >= BEHIND_MS:
        yield Issue(
            code="follower_behind",
            severity="warning",
            summary=f"this cluster is {_age(follow)} behind its primary: a promotion would lose "
            f"that much",
            action="Wait while it builds an index; otherwise reduce writes on the primary, or "
            "check that all its partitions have a leader",
            command="kotoba standby status",
        )


def _fenced(follow: FollowStatus) -> Issue:
    if follow.unplanned:
        return Issue(
            code="fenced",
            severity="critical",
            summary=f"this cluster takes no writes: the cluster {follow.cluster} was promoted in "
            "its place",
            action="Send clients there; back up this cluster's changes after the time that the "
            "other reports, then empty it and make it a standby",
            command="kotoba backup TARGET --after TIME",
        )
    return Issue(
        code="fenced",
        severity="critical",
        summary=f"this cluster takes no writes during a switchover to the cluster {follow.cluster}",
        action="Wait a few seconds; if the other cluster is gone, cancel the switchover",
        command="kotoba standby stop",
    )


def _age(follow: FollowStatus) -> str:
    return duration((follow.lag_ms or 0) / 1000)


def follower_silent(facts: Facts) -> Iterator[Issue]:
    """Skip a cluster that is fenced or a standby: its pins date from its time as primary."""
    if facts.follow is not None and facts.follow.state != "open":
        return
    for pin in facts.pins:
        if pin.name.startswith(STANDBY_PIN_PREFIX) and pin.age_s > SILENT_S:
            yield Issue(
                code="follower_silent",
                severity="warning",
                summary=f"the standby {pin.name.removeprefix(STANDBY_PIN_PREFIX)} has not "
                f"confirmed the last {duration(pin.age_s)}",
                action="Check there whether it is still copying, is blocked, or was promoted",
                command="kotoba --url STANDBY:PORT standby status",
            )
