"""Diagnostic rules for leaders, member liveness and connectivity."""

from collections.abc import Iterator

from cluster_core.common.types import name_of
from cluster_core.server.diagnostics.facts import Facts, Issue
from cluster_core.server.diagnostics.wording import counted, duration, listed

__all__ = [
    "connection_missing",
    "member_mute",
    "member_silent",
    "no_cluster_leader",
    "partition_without_leader",
]


def no_cluster_leader(facts: Facts) -> Iterator[Issue]:
    if facts.leader is None:
        yield Issue(
            code="no_cluster_leader",
            severity="critical",
            summary="the cluster has no leader: members, indexes and keys cannot be changed",
            action="Start the missing servers; if most are permanently lost, recover the rest",
            command="kotoba-cluster recover --help",
            nodes=[one.node_id for one in facts.serving if one.heard != "active"],
        )


def partition_without_leader(facts: Facts) -> Iterator[Issue]:
    lost = [one for one in facts.partitions if one.leader is None]
    if lost:
        missing = {node for one in lost for node in one.voters if not facts.is_there(node)}
        yield Issue(
            code="partition_without_leader",
            severity="critical",
            summary=f"{counted(lost)} without a leader: that data cannot be read or written",
            action="Start the missing servers; a partition needs a majority of its replicas",
            command="kotoba partitions",
            nodes=sorted(map(name_of, missing)),
            partitions=[one.partition for one in lost],
        )


def member_silent(facts: Facts) -> Iterator[Issue]:
    for one in facts.serving:
        if one.heard == "failed":
            yield Issue(
                code="member_silent",
                severity="warning",
                summary=f"{one.node_id} has not answered for {duration(one.silent_s)}",
                action="Restart it; replace it only if its machine or disk is permanently lost",
                command=f"kotoba members remove {one.node_id} --force",
                nodes=[one.node_id],
            )
        elif one.heard == "suspected":
            yield Issue(
                code="member_silent",
                severity="warning",
                summary=f"{one.node_id} has just stopped answering",
                action="Restart it unless it comes back by itself; to watch it",
                command="kotoba members --watch",
                nodes=[one.node_id],
            )


def member_mute(facts: Facts) -> Iterator[Issue]:
    mute = [
        one.node_id
        for one in facts.serving
        if one.heard == "active" and one.member_id not in facts.reports
    ]
    own = name_of(facts.own)
    if mute:
        yield Issue(
            code="member_mute",
            severity="warning",
            summary=f"{listed(mute)} did not send {own} a status report in time",
            action="Check the load of that machine and the network between the two",
            command="kotoba members",
            nodes=mute,
        )


def connection_missing(facts: Facts) -> Iterator[Issue]:
    names = {one.member_id: one.node_id for one in facts.serving if one.heard == "active"}
    for node, report in sorted(facts.reports.items()):
        cut_off = [names[other] for other in report.unheard if other in names]
        if cut_off:
            yield Issue(
                code="connection_missing",
                severity="warning",
                summary=f"{name_of(node)} does not hear {listed(cut_off)}, though others do",
                action="Make sure that they can reach each other: check firewalls and --advertise",
                command="kotoba members",
                nodes=[name_of(node), *cut_off],
            )
