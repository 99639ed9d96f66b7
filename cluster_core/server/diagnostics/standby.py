"""Diagnostic rules for standby replication. Every reader sees them, so they name no address."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cluster_core.common.status import OF_FOLLOWERS, FollowStatus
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
            "if that runs, it takes writes too, which are not here",
            action="Keep clients away from it; only if it is gone for good, give up fencing it",
            command="kotoba standby stop",
        )
    elif follow.state == "fenced":
        yield _fenced(follow)
    elif follow.state == "stopped":
        yield Issue(
            code="follower_stopped",
            severity="notice",
            summary=f"this cluster follows no more, and is read-only, {_age(follow)} behind",
            action="Promote it, or empty it and let it follow anew",
            command="kotoba standby status",
        )
    elif follow.problem:
        behind = "" if follow.lag_ms is None else f", {_age(follow)} behind its source"
        yield Issue(
            code="follow_waits",
            severity="warning",
            summary=f"this cluster is {follow.state.replace('_', ' ')} and does not get on{behind}",
            action="See what is in its way; if its source is gone for good, promote it",
            command="kotoba standby status",
        )
    elif (follow.lag_ms or 0) >= BEHIND_MS:
        yield Issue(
            code="follower_behind",
            severity="warning",
            summary=f"this cluster is {_age(follow)} behind its source: a promotion loses so much",
            action="Wait while it builds an index; else let the source write less, or look whether "
            "all its partitions have a leader",
            command="kotoba standby status",
        )


def _fenced(follow: FollowStatus) -> Issue:
    if follow.unplanned:
        return Issue(
            code="fenced",
            severity="critical",
            summary=f"this cluster takes no writes: the cluster {follow.cluster} was promoted in "
            "its place",
            action="Send clients there; save what only this one has, by the time that the other "
            "names, then empty it and let it follow",
            command="kotoba backup TARGET --after TIME",
        )
    return Issue(
        code="fenced",
        severity="critical",
        summary=f"this cluster takes no writes, for a switch to the cluster {follow.cluster}",
        action="Wait some seconds; if the other one is gone, take the switch back",
        command="kotoba standby stop",
    )


def _age(follow: FollowStatus) -> str:
    return duration((follow.lag_ms or 0) / 1000)


def follower_silent(facts: Facts) -> Iterator[Issue]:
    """Skip a cluster that is fenced or a standby: its pins date from its time as primary."""
    if facts.follow is not None and facts.follow.state != "open":
        return
    for pin in facts.pins:
        if pin.name.startswith(OF_FOLLOWERS) and pin.age_s > SILENT_S:
            yield Issue(
                code="follower_silent",
                severity="warning",
                summary=f"the cluster {pin.name.removeprefix(OF_FOLLOWERS)}, which follows this "
                f"one, has not confirmed the last {duration(pin.age_s)}",
                action="Ask there whether it still copies, is held up, or was promoted",
                command="kotoba standby status",
            )
