"""What is wrong with a cluster, in sentences, and what to do about it.

Pure: each rule looks at the facts, which ``node/examination.py`` has gathered, and says what it
finds. A code is never given to anything else: alerts and dashboards go by it.

``critical``: something is refused or lost now. ``warning``: it will be, after one more fault or
some time. ``notice``: nothing fails for it, and somebody should know.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from statistics import median_low
from typing import Final, Literal, NamedTuple, get_args

import msgspec

from cluster_core.status import (
    BackupJobStatus,
    IndexStatus,
    ListedMember,
    PinStatus,
    RebalancingStatus,
    RestoreStatus,
)
from cluster_core.types import NodeId, NodeName, name_of, title_of

__all__ = [
    "Certificate",
    "Code",
    "Facts",
    "Issue",
    "PartitionFacts",
    "Report",
    "Severity",
    "Surroundings",
    "issues_in",
]

Severity = Literal["critical", "warning", "notice"]

Code = Literal[
    "not_joined",
    "no_cluster_leader",
    "partition_without_leader",
    "disk_failed",
    "disk_full",
    "certificate_expired",
    "member_silent",
    "member_mute",
    "connection_missing",
    "copy_missing",
    "copy_differs",
    "copy_behind",
    "nothing_may_fail",
    "clock_wrong",
    "timestamps_ahead",
    "disk_nearly_full",
    "disk_slow",
    "removal_waits",
    "rebalancing_paused",
    "index_conflicted",
    "restore_waits",
    "restoring",
    "backup_failed",
    "backup_late",
    "backups_differ",
    "pin_old",
    "insecure",
    "keys_bypassed",
    "certificate_expires",
    "certificate_refused",
    "versions_differ",
]

EXPIRES_SOON_S: Final = 14 * 24 * 3600
"""Before a certificate ends: time for a holiday."""
FREE_SHARE_MIN: Final = 0.1
"""Of what the store has and what is free. Less, and a compaction may fill the disk."""
RESERVES_FREE_MIN: Final = 4
"""Room for so many reserves (``StorageConfig.reserve_bytes``): writes are refused at a half."""
SLOW_SYNC_MS: Final = 100.0
"""A write waits for it. A hard disk takes some 10 ms, an SSD less than 2."""
BEHIND_MS: Final = 15_000.0
"""A copy that lacks what was written so long ago does not catch up by itself soon."""
LATE_INTERVALS: Final = 3
LATE_S: Final = 900
"""A schedule is late after so many of its intervals and so long: a full backup takes its time."""
PIN_OLD_S: Final = 2 * 86_400


class Issue(msgspec.Struct, kw_only=True, frozen=True):
    """Something that is wrong, and where."""

    code: Code
    severity: Severity
    summary: str
    """What is so, in a sentence."""
    action: str
    """What to do about it, in a sentence."""
    command: str
    """Does it, or shows more. What it cannot know stands there in capitals."""
    nodes: list[NodeName] = []
    partitions: list[int] = []
    indexes: list[str] = []
    """As ``Person.email``."""


class Certificate(msgspec.Struct, array_like=True, frozen=True):
    """Of a node, for clients and peers."""

    left_s: int
    """Until it ends."""
    is_refused: bool = False
    """There is a newer one that is no good."""


class Surroundings(msgspec.Struct, array_like=True):
    """What the program around a node knows of it."""

    lacks: list[str] = []
    """What it should have where other machines reach it, each in some words."""
    keys_bypassed: bool = False
    """Whoever reaches it can pose as a peer, who is asked for no API key."""
    certificate: Certificate | None = None


class Report(msgspec.Struct, array_like=True, frozen=True):
    """What a node says of itself to one that asks for everybody's."""

    version: str
    wall_ms: int
    disk_bytes: int
    disk_free_bytes: int
    reserve_bytes: int
    sync_ms: float
    """What a sync of its disk takes, typically."""
    unheard: list[NodeId]
    """Members that it does not hear."""
    strayed_ms: int
    """How far its timestamps are ahead of all clocks, where that is too much."""
    lag_ms: dict[NodeId, float]
    """Of those who follow what it leads."""
    surroundings: Surroundings


class PartitionFacts(NamedTuple):
    partition: int
    leader: NodeId | None
    voters: Sequence[NodeId]


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """A cluster as one node sees it, and what the others have told it."""

    own: NodeId
    trouble: str | None = None
    """Why it has not joined; then there is nothing else."""
    entrance: str = "HOST:PORT"
    """Where it answers a node that is to join: maybe not where clients do."""
    members: Sequence[ListedMember] = ()
    leader: NodeId | None = None
    """Of the meta group."""
    replication_factor: int = 3
    clock_offset_ms_max: int = 500
    partitions: Sequence[PartitionFacts] = ()
    disks: Mapping[NodeId, str] = field(default_factory=dict)
    """ok, full or failed."""
    differing: Mapping[NodeId, Collection[int]] = field(default_factory=dict)
    """Groups whose replica there differs from the others."""
    reports: Mapping[NodeId, Report] = field(default_factory=dict)
    """Of those who answered in time."""
    clocks: Mapping[NodeId, tuple[int, int]] = field(default_factory=dict)
    """By how many ms, at least and at most, each wall clock is ahead of this node's."""
    timekeepers: Collection[NodeId] = ()
    """Whose clocks are right, by a majority."""
    rebalancing: RebalancingStatus | None = None
    """None where nobody could say."""
    indexes: Sequence[IndexStatus] = ()
    backups: Sequence[BackupJobStatus] = ()
    pins: Sequence[PinStatus] = ()
    restore: RestoreStatus | None = None
    history_retention_s: float = 86_400

    @property
    def serving(self) -> list[ListedMember]:
        """The members that are to be there."""
        return [one for one in self.members if one.state in ("active", "draining")]

    def is_there(self, node: NodeId) -> bool:
        """Whether its replicas take part."""
        heard = any(one.member_id == node and one.heard == "active" for one in self.members)
        return heard and self.disks.get(node) != "failed"


def issues_in(facts: Facts) -> list[Issue]:
    """All that is wrong, the worst first."""
    if facts.trouble is not None:
        return [_not_joined(facts.own, facts.trouble)]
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


# Who is there.


def _no_cluster_leader(facts: Facts) -> Iterator[Issue]:
    if facts.leader is None:
        yield Issue(
            code="no_cluster_leader",
            severity="critical",
            summary="the cluster has no leader: members, indexes and keys stay as they are",
            action="Start the nodes that are missing; if most are lost for good, recover the rest",
            command="kotoba-cluster recover --help",
            nodes=[one.node_id for one in facts.serving if one.heard != "active"],
        )


def _partition_without_leader(facts: Facts) -> Iterator[Issue]:
    lost = [one for one in facts.partitions if one.leader is None]
    if lost:
        missing = {node for one in lost for node in one.voters if not facts.is_there(node)}
        yield Issue(
            code="partition_without_leader",
            severity="critical",
            summary=f"{_partitions(lost)} without a leader: what is there can be neither read nor "
            "written",
            action="Start the nodes that are missing; with a majority of the copies it goes on",
            command="kotoba partitions",
            nodes=sorted(map(name_of, missing)),
            partitions=[one.partition for one in lost],
        )


def _member_silent(facts: Facts) -> Iterator[Issue]:
    for one in facts.serving:
        if one.heard == "failed":
            yield Issue(
                code="member_silent",
                severity="warning",
                summary=f"{one.node_id} has not answered for {_duration(one.silent_s)}",
                action="Start it again; only if its machine or disk is gone for good, replace it",
                command=f"kotoba members remove {one.node_id} --force",
                nodes=[one.node_id],
            )
        elif one.heard == "suspected":
            yield Issue(
                code="member_silent",
                severity="warning",
                summary=f"{one.node_id} has just stopped answering",
                action="Look whether it comes back; else start it again",
                command="kotoba members --watch",
                nodes=[one.node_id],
            )


def _member_mute(facts: Facts) -> Iterator[Issue]:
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
            summary=f"{_names(mute)} did not tell {own} in time how it is there",
            action="Look at the load of the machine, and at the network between the two",
            command="kotoba members",
            nodes=mute,
        )


def _connection_missing(facts: Facts) -> Iterator[Issue]:
    names = {one.member_id: one.node_id for one in facts.serving if one.heard == "active"}
    for node, report in sorted(facts.reports.items()):
        cut_off = [names[other] for other in report.unheard if other in names]
        if cut_off:
            yield Issue(
                code="connection_missing",
                severity="warning",
                summary=f"{name_of(node)} does not hear {_names(cut_off)}, though others do",
                action="Let each reach the address of the other: look at firewalls and --advertise",
                command="kotoba members",
                nodes=[name_of(node), *cut_off],
            )


# Copies.


def _copy_missing(facts: Facts) -> Iterator[Issue]:
    """Of a partition that has more than one or two: else ``nothing_may_fail`` says so anyway."""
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
    yield Issue(
        code="copy_missing",
        severity="warning",
        summary=f"{_partitions(lacking)} without one of the copies{more}",
        action="Start the nodes that are missing; or see how far others have replaced them",
        command="kotoba rebalance",
        nodes=sorted(map(name_of, missing)),
        partitions=[one.partition for one in lacking],
    )


def _spare_voters(facts: Facts, partition: PartitionFacts) -> int:
    """How many more may be lost."""
    return sum(map(facts.is_there, partition.voters)) - (len(partition.voters) // 2 + 1)


def _copy_differs(facts: Facts) -> Iterator[Issue]:
    for node, groups in sorted(facts.differing.items()):
        if groups:
            where = ", ".join(map(title_of, sorted(groups)))
            yield Issue(
                code="copy_differs",
                severity="warning",
                summary=f"the copy of {where} at {name_of(node)} differs from the others, and is "
                "made anew",
                action="Wait for it; if it happens again, replace the disk or the memory there",
                command="kotoba partitions --watch",
                nodes=[name_of(node)],
                partitions=[group - 1 for group in sorted(groups) if group],
            )


def _copy_behind(facts: Facts) -> Iterator[Issue]:
    lags: dict[NodeId, float] = defaultdict(float)
    for report in facts.reports.values():
        for node, lag_ms in report.lag_ms.items():
            lags[node] = max(lags[node], lag_ms)
    for node, lag_ms in sorted(lags.items()):
        if lag_ms >= BEHIND_MS and facts.is_there(node):
            yield Issue(
                code="copy_behind",
                severity="warning",
                summary=f"a copy at {name_of(node)} is {_duration(lag_ms / 1000)} behind",
                action="Look at the load, the disk and the network of that machine",
                command="kotoba status",
                nodes=[name_of(node)],
            )


def _nothing_may_fail(facts: Facts) -> Iterator[Issue]:
    weak = [one for one in facts.partitions if len(one.voters) <= 2]
    if not weak:
        return
    decisive = sorted({name_of(node) for one in weak for node in one.voters})
    all_of_them = "" if len(weak) == len(facts.partitions) else f" to {_partitions(weak, '')}"
    yield Issue(
        code="nothing_may_fail",
        severity="notice" if facts.replication_factor == 1 else "warning",
        summary=f"without {_names(decisive, 'or')} nobody can write{all_of_them}, and what was "
        "written last may be there only",
        action="Have three nodes or more: another one joins by itself",
        command=_another_node(facts),
        nodes=decisive,
        partitions=[one.partition for one in weak],
    )


def _removal_waits(facts: Facts) -> Iterator[Issue]:
    known = facts.rebalancing
    leaving = [one for one in facts.members if one.state in ("draining", "lost") and one.replicas]
    if known is None or not leaving or (known.moving and not known.paused):
        return
    names = [one.node_id for one in leaving]
    if known.paused:
        why, action, command = "rebalancing is paused", "Let it go on", "kotoba rebalance --resume"
    elif known.stranded:
        why = "no other node has a place for what is there"
        action, command = "Start another node, which joins by itself", _another_node(facts)
    else:
        return
    yield Issue(
        code="removal_waits",
        severity="warning",
        summary=f"{_names(names)} cannot leave: {why}",
        action=action,
        command=command,
        nodes=names,
    )


def _rebalancing_paused(facts: Facts) -> Iterator[Issue]:
    if facts.rebalancing is not None and facts.rebalancing.paused:
        yield Issue(
            code="rebalancing_paused",
            severity="notice",
            summary="rebalancing is paused: new nodes get nothing, and nobody replaces a dead one",
            action="Let it go on when you are done",
            command="kotoba rebalance --resume",
        )


# Clocks and disks.


def _clock_wrong(facts: Facts) -> Iterator[Issue]:
    """By what is certain: an answer that took long may have been given at any time meanwhile."""
    judges = [facts.clocks[node] for node in facts.timekeepers if node in facts.clocks]
    if not judges:
        return
    right = median_low([(least + most) // 2 for least, most in judges])
    for node, (least, most) in sorted(facts.clocks.items()):
        off_ms = max(least - right, right - most)
        if off_ms > facts.clock_offset_ms_max:
            is_ahead = least > right
            side = "ahead of" if is_ahead else "behind"
            then = ": it leads nothing until it is set right" if is_ahead else ""
            yield Issue(
                code="clock_wrong",
                severity="warning",
                summary=f"the clock of {name_of(node)} is {off_ms / 1000:.1f} s {side} the "
                f"others{then}",
                action="Let that machine take its time from the network",
                command="timedatectl set-ntp true",
                nodes=[name_of(node)],
            )


def _timestamps_ahead(facts: Facts) -> Iterator[Issue]:
    for node, report in sorted(facts.reports.items()):
        if report.strayed_ms:
            yield Issue(
                code="timestamps_ahead",
                severity="warning",
                summary=f"the timestamps of {name_of(node)} are "
                f"{_duration(report.strayed_ms / 1000)} ahead of all clocks, by a clock that was "
                "wrong: nodes that are not as far refuse them until then",
                action="Set all clocks right, and wait until they are as far",
                command="timedatectl set-ntp true",
                nodes=[name_of(node)],
            )


def _disk_failed(facts: Facts) -> Iterator[Issue]:
    for node, state in sorted(facts.disks.items()):
        if state == "failed":
            name = name_of(node)
            yield Issue(
                code="disk_failed",
                severity="critical",
                summary=f"the disk of {name} failed: it only passes on what clients ask",
                action="Replace the disk, and start the node with an empty folder after this",
                command=f"kotoba members remove {name} --force",
                nodes=[name],
            )


def _disk_full(facts: Facts) -> Iterator[Issue]:
    full = [name_of(node) for node, state in sorted(facts.disks.items()) if state == "full"]
    if full:
        yield Issue(
            code="disk_full",
            severity="critical",
            summary=f"the disk of {_names(full)} is full: where a majority has no room, writes are "
            "refused",
            action="Make room there, or let other nodes have more of the data",
            command=_less_at(facts, full[0]),
            nodes=full,
        )


def _disk_nearly_full(facts: Facts) -> Iterator[Issue]:
    for node, report in sorted(facts.reports.items()):
        free = report.disk_free_bytes
        least = max(
            RESERVES_FREE_MIN * report.reserve_bytes, FREE_SHARE_MIN * (report.disk_bytes + free)
        )
        if free < least and facts.disks.get(node, "ok") == "ok":
            name = name_of(node)
            yield Issue(
                code="disk_nearly_full",
                severity="warning",
                summary=f"the disk of {name} has {free / (1 << 30):.1f} GiB left",
                action="Make room there, or let other nodes have more of the data",
                command=_less_at(facts, name),
                nodes=[name],
            )


def _disk_slow(facts: Facts) -> Iterator[Issue]:
    for node, report in sorted(facts.reports.items()):
        if report.sync_ms >= SLOW_SYNC_MS:
            yield Issue(
                code="disk_slow",
                severity="warning",
                summary=f"the disk of {name_of(node)} takes {report.sync_ms:.0f} ms to sync, and "
                "writes wait for it",
                action="Give the node a faster disk, or one that it shares with nobody",
                command="kotoba status",
                nodes=[name_of(node)],
            )


# What clients have declared.


def _index_conflicted(facts: Facts) -> Iterator[Issue]:
    for index in facts.indexes:
        if index.state == "conflicted":
            several = len(index.properties) > 1
            of = f"({', '.join(index.properties)})" if several else index.property
            name = f"{index.label}.{of}"
            yield Issue(
                code="index_conflicted",
                severity="warning",
                summary=f"{name} is to be unique, and some nodes of the graph have the same value",
                action="Change or delete one of each pair; then the index gets ready by itself",
                command="kotoba indexes list",
                indexes=[name],
            )


# Backups. Every reader sees these: they name no target.


def _restore(facts: Facts) -> Iterator[Issue]:
    restore = facts.restore
    if restore is None or restore.state in ("done", "given_up"):
        return
    if restore.problem:
        yield Issue(
            code="restore_waits",
            severity="critical",
            summary=f"the cluster answers nobody, and its restore does not go on ({restore.state})",
            action="See what is in its way; mend that, insist, or give it up",
            command="kotoba restore",
        )
    else:
        what = "first load" if restore.initial else "restore"
        yield Issue(
            code="restoring",
            severity="warning",
            summary=f"the cluster answers nobody until its {what} is done ({restore.state})",
            action="Wait; where kotoba import --initial was interrupted, give that command again",
            command="kotoba restore --watch",
        )


def _backups(facts: Facts) -> Iterator[Issue]:
    for job in facts.backups:
        saved = "nothing is saved there"
        if job.age_s is not None:
            saved = f"what is saved there is {_duration(job.age_s)} old"
        if job.has_failed:
            yield Issue(
                code="backup_failed",
                severity="warning",
                summary=f"the last backup of the job {job.id} failed; {saved}",
                action="See why; mend its target, or stop the job",
                command="kotoba backups",
            )
        elif job.every_s and (job.age_s or 0) > LATE_INTERVALS * job.every_s + LATE_S:
            yield Issue(
                code="backup_late",
                severity="warning",
                summary=f"the job {job.id} does not keep to its schedule; {saved}",
                action="See what it waits for; if it is only slow, give it a larger --share",
                command="kotoba backups",
            )
        if job.doubt is not None:
            yield Issue(
                code="backups_differ",
                severity="warning",
                summary=f"of the job {job.id}, {job.doubt}",
                action="Rely on the full one and what follows it; check the others before any use",
                command="kotoba verify TARGET --as-of TIME",
            )


def _pin_old(facts: Facts) -> Iterator[Issue]:
    for pin in facts.pins:
        if pin.age_s > max(2 * facts.history_retention_s, PIN_OLD_S):
            yield Issue(
                code="pin_old",
                severity="notice",
                summary=f"the pin {pin.name} keeps {_duration(pin.age_s)} of history on the disks",
                action=f"Let its owner go on, or remove it; else it ends at {pin.ends_at}",
                command="kotoba backups",
            )


# What stands around the nodes.


def _insecure(facts: Facts) -> Iterator[Issue]:
    by_lack: dict[str, list[NodeName]] = defaultdict(list)
    for node, report in sorted(facts.reports.items()):
        if report.surroundings.lacks:
            by_lack["; ".join(report.surroundings.lacks)].append(name_of(node))
    for lack, nodes in by_lack.items():
        yield Issue(
            code="insecure",
            severity="warning",
            summary=f"other machines reach {_names(nodes)} without {lack}",
            action="Start with these options, and without --insecure; certificates come from",
            command=f"kotoba-cluster certs --out certs --node {nodes[0]}=HOST",
            nodes=nodes,
        )


def _keys_bypassed(facts: Facts) -> Iterator[Issue]:
    open_ones = [
        name_of(node)
        for node, report in sorted(facts.reports.items())
        if report.surroundings.keys_bypassed
    ]
    if open_ones:
        yield Issue(
            code="keys_bypassed",
            severity="warning",
            summary=f"whoever reaches {_names(open_ones)} can pose as a node, and needs no API key",
            action="Start all nodes with the same KOTOBA_CLUSTER_SECRET; a new one comes from",
            command="openssl rand -hex 32",
            nodes=open_ones,
        )


def _certificates(facts: Facts) -> Iterator[Issue]:
    for node, report in sorted(facts.reports.items()):
        certificate, name = report.surroundings.certificate, name_of(node)
        if certificate is None:
            continue
        renew = f"kotoba-cluster certs --out certs --renew --node {name}=HOST"
        if certificate.is_refused:
            yield Issue(
                code="certificate_refused",
                severity="warning",
                summary=f"{name} was given a certificate that is no good, and goes on with the old "
                "one",
                action="Read in its log what is wrong with it, and make another",
                command=renew,
                nodes=[name],
            )
        if certificate.left_s < EXPIRES_SOON_S:
            has_ended = certificate.left_s <= 0
            when = "has expired" if has_ended else f"expires in {_duration(certificate.left_s)}"
            yield Issue(
                code="certificate_expired" if has_ended else "certificate_expires",
                severity="critical" if has_ended else "warning",
                summary=f"the certificate of {name} {when}",
                action="Put a new one into the place of its files; no node has to restart",
                command=renew,
                nodes=[name],
            )


def _versions_differ(facts: Facts) -> Iterator[Issue]:
    by_version: dict[str, list[NodeName]] = defaultdict(list)
    for node, report in sorted(facts.reports.items()):
        by_version[report.version].append(name_of(node))
    if len(by_version) > 1:
        who = "; ".join(f"{version} at {_names(at)}" for version, at in by_version.items())
        yield Issue(
            code="versions_differ",
            severity="notice",
            summary=f"the nodes run different versions: {who}",
            action="Bring all to the newest, one after the other",
            command="kotoba-cluster --version",
            nodes=sorted(name for at in by_version.values() for name in at),
        )


_RULES: Final[tuple[Callable[[Facts], Iterator[Issue]], ...]] = (
    _no_cluster_leader,
    _partition_without_leader,
    _disk_failed,
    _disk_full,
    _member_silent,
    _member_mute,
    _connection_missing,
    _copy_missing,
    _copy_differs,
    _copy_behind,
    _removal_waits,
    _nothing_may_fail,
    _clock_wrong,
    _timestamps_ahead,
    _disk_nearly_full,
    _disk_slow,
    _index_conflicted,
    _restore,
    _backups,
    _pin_old,
    _certificates,
    _insecure,
    _keys_bypassed,
    _rebalancing_paused,
    _versions_differ,
)
"""Of one severity in this order: causes before what follows from them."""


# Commands and words.


def _another_node(facts: Facts) -> str:
    """Starts one that joins."""
    return f"kotoba-cluster --node-id=NAME --address=HOST:PORT --peers={facts.entrance}"


def _less_at(facts: Facts, name: NodeName) -> str:
    """Moves data away from a node. Where there are no more nodes than copies, each has all."""
    shares = {one.node_id: one.virtual_nodes for one in facts.serving if one.role == "voter"}
    if name not in shares:  # a witness has a copy of everything, and who was lost has no share
        return "kotoba members"
    if len(shares) <= facts.replication_factor:
        return _another_node(facts)
    return f"kotoba members set {name} --virtual-nodes {max(1, shares[name] // 2)}"


def _partitions(some: Sequence[PartitionFacts], verb: str = " is| are") -> str:
    """``partition 7 is``, ``3 partitions are``."""
    one, _, several = verb.partition("|")
    if len(some) == 1:
        return f"partition {some[0].partition}{one}"
    return f"{len(some)} partitions{several}"


def _names(some: Sequence[str], word: str = "and") -> str:
    return f" {word} ".join(filter(None, (", ".join(some[:-1]), some[-1])))


def _duration(seconds: float) -> str:
    """About how long, in one unit."""
    for unit, size in (("days", 86_400), ("hours", 3_600), ("minutes", 60)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds:.0f} s"
