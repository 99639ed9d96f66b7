"""Diagnostic rules for missing, diverged or unmovable replicas, and for conflicted indexes."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from cluster_core.common.types import NodeId, name_of, title_of
from cluster_core.server.diagnostics.facts import Facts, Issue, PartitionFacts
from cluster_core.server.diagnostics.wording import add_server_command, counted, duration, listed

__all__ = [
    "copy_behind",
    "copy_differs",
    "copy_missing",
    "index_conflicted",
    "nothing_may_fail",
    "rebalancing_paused",
    "removal_waits",
    "under_replicated",
]

BEHIND_MS: Final = 15_000.0
"""A replica that lags this much is unlikely to catch up soon by itself."""


def copy_missing(facts: Facts) -> Iterator[Issue]:
    """Covers partitions with more than two voters; ``nothing_may_fail`` covers the others."""
    lacking = [
        one
        for one in facts.partitions
        if len(one.voters) > 2 and not all(map(facts.is_there, one.voters))
    ]
    if not lacking:
        return
    last = [one for one in lacking if _spare_voters(facts, one) <= 0]
    missing = {node for one in lacking for node in one.voters if not facts.is_there(node)}
    stopped = "them" if len(last) == len(lacking) else f"{len(last)} of them"
    more = f"; the loss of one more stops {stopped}" if last else ""
    damaged = {one.node_id for one in facts.damage if one.state != "repaired"}
    yield Issue(
        code="copy_missing",
        severity="warning",
        summary=f"{counted(lacking)} missing a replica{more}",
        action="Do not stop a server during the repair; watch its progress"
        if damaged.issuperset(map(name_of, missing))
        else "Start the missing servers, or watch the re-replication",
        command="kotoba rebalance",
        nodes=sorted(map(name_of, missing)),
        partitions=[one.partition for one in lacking],
    )


def under_replicated(facts: Facts) -> Iterator[Issue]:
    """Covers the partitions that ``copy_missing`` and ``copy_differs`` do not explain."""
    differing = {group - 1 for groups in facts.differing.values() for group in groups}
    short = [
        one
        for one in facts.partitions
        if one.partition in facts.under_replicated
        and one.partition not in differing
        and (one.partition in facts.too_few_voters or all(map(facts.is_there, one.voters)))
    ]
    if short:
        yield Issue(
            code="under_replicated",
            severity="warning",
            summary=f"{counted(short)} under-replicated: replicas are missing or not up to date",
            action="Do not stop a server until this clears; see how far the copying is",
            command="kotoba rebalance --watch",
            partitions=[one.partition for one in short],
        )


def _spare_voters(facts: Facts, partition: PartitionFacts) -> int:
    """Return how many more voters the partition can lose and keep its quorum."""
    return sum(map(facts.is_there, partition.voters)) - (len(partition.voters) // 2 + 1)


def copy_differs(facts: Facts) -> Iterator[Issue]:
    for node, groups in sorted(facts.differing.items()):
        if groups:
            where = ", ".join(map(title_of, sorted(groups)))
            yield Issue(
                code="copy_differs",
                severity="warning",
                summary=f"the replica of {where} at {name_of(node)} differs from the others and "
                f"is being rebuilt",
                action="Wait for it; if it happens again, replace the disk or the memory there",
                command="kotoba partitions --watch",
                nodes=[name_of(node)],
                partitions=[group - 1 for group in sorted(groups) if group],
            )


def copy_behind(facts: Facts) -> Iterator[Issue]:
    lags: dict[NodeId, float] = defaultdict(float)
    for report in facts.reports.values():
        for node, lag_ms in report.lag_ms.items():
            lags[node] = max(lags[node], lag_ms)
    for node, lag_ms in sorted(lags.items()):
        if lag_ms >= BEHIND_MS and facts.is_there(node):
            yield Issue(
                code="copy_behind",
                severity="warning",
                summary=f"a replica at {name_of(node)} is {duration(lag_ms / 1000)} behind",
                action="Check the load, the disk and the network of that machine",
                command="kotoba status",
                nodes=[name_of(node)],
            )


def nothing_may_fail(facts: Facts) -> Iterator[Issue]:
    """Not for partitions that are due to get more voters: no further server is needed for them."""
    weak = [
        one
        for one in facts.partitions
        if len(one.voters) <= 2 and one.partition not in facts.too_few_voters
    ]
    if not weak or facts.is_private:
        return
    decisive = sorted({name_of(node) for one in weak for node in one.voters})
    all_of_them = "" if len(weak) == len(facts.partitions) else f" to {counted(weak, '')}"
    yield Issue(
        code="nothing_may_fail",
        severity="notice" if facts.replication_factor == 1 else "warning",
        summary=f"without {listed(decisive, 'or')} no client can write{all_of_them}, and the "
        f"latest writes may exist only there",
        action="Run at least three servers; a new one joins by itself",
        command=add_server_command(facts),
        nodes=decisive,
        partitions=[one.partition for one in weak],
    )


def removal_waits(facts: Facts) -> Iterator[Issue]:
    known = facts.rebalancing
    leaving = [one for one in facts.members if one.state in ("draining", "lost") and one.replicas]
    if known is None or not leaving or (known.moving and not known.paused):
        return
    names = [one.node_id for one in leaving]
    if known.paused:
        why, action, command = "rebalancing is paused", "Resume it", "kotoba rebalance --resume"
    elif known.stranded:
        why = "no other server can take the replicas"
        action, command = "Start another server, which joins by itself", add_server_command(facts)
    else:
        return
    yield Issue(
        code="removal_waits",
        severity="warning",
        summary=f"{listed(names)} cannot leave: {why}",
        action=action,
        command=command,
        nodes=names,
    )


def rebalancing_paused(facts: Facts) -> Iterator[Issue]:
    if facts.rebalancing is not None and facts.rebalancing.paused:
        yield Issue(
            code="rebalancing_paused",
            severity="notice",
            summary="rebalancing is paused: new servers get no data, and dead ones are not "
            "replaced",
            action="Resume it when you are done",
            command="kotoba rebalance --resume",
        )


def index_conflicted(facts: Facts) -> Iterator[Issue]:
    for index in facts.indexes:
        if index.state == "conflicted":
            several = len(index.properties) > 1
            of = f"({', '.join(index.properties)})" if several else index.property
            name = f"{index.label}.{of}"
            entities = "edges" if index.for_relationships else "nodes"
            summary = f"{name} must be unique, but some {entities} have the same value"
            offenders = "one of each pair"
            if index.violation:
                summary = f"Some {entities} violate the {index.kind} constraint on {name}"
                offenders = "them"
            yield Issue(
                code="index_conflicted",
                severity="warning",
                summary=summary,
                action=f"Change or delete {offenders}; the index then becomes ready by itself",
                command="kotoba indexes list",
                indexes=[name],
            )
