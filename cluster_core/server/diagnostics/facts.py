"""What the rules look at, and what they say."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

import msgspec

from cluster_core.common.status import (
    BackupJobStatus,
    DamageStatus,
    FollowStatus,
    IndexStatus,
    ListedMember,
    PinStatus,
    RebalancingStatus,
    RestoreStatus,
    TaskStatus,
)
from cluster_core.common.types import NodeId, NodeName

__all__ = [
    "Certificate",
    "Code",
    "Facts",
    "Issue",
    "PartitionFacts",
    "Report",
    "Severity",
    "Surroundings",
]

Severity = Literal["critical", "warning", "notice"]

Code = Literal[
    "not_joined",
    "no_cluster_leader",
    "partition_without_leader",
    "disk_failed",
    "disk_full",
    "task_failed",
    "store_damaged",
    "store_repaired",
    "certificate_expired",
    "member_silent",
    "member_mute",
    "connection_missing",
    "copy_missing",
    "under_replicated",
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
    "two_clusters_write",
    "fenced",
    "follow_waits",
    "follower_behind",
    "follower_stopped",
    "follower_silent",
    "insecure",
    "keys_bypassed",
    "certificate_expires",
    "certificate_refused",
    "versions_differ",
]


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
    failing_tasks: list[TaskStatus] = []
    damage: DamageStatus | None = None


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
    under_replicated: Collection[int] = ()
    """Partitions, for any reason."""
    too_few_voters: Collection[int] = ()
    """Partitions that have fewer voters than the replication factor and the members allow."""
    disks: Mapping[NodeId, str] = field(default_factory=dict)
    """ok, full or failed."""
    damage: Sequence[DamageStatus] = ()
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
    follow: FollowStatus | None = None
    history_retention_s: float = 86_400

    @property
    def serving(self) -> list[ListedMember]:
        """The members that are to be there."""
        return [one for one in self.members if one.state in ("active", "draining")]

    def is_damaged(self, node: NodeId) -> bool:
        """True if the server gave up its replicas because its store is damaged."""
        report = self.reports.get(node)
        return report is not None and report.damage is not None

    def has_crashed(self, node: NodeId) -> bool:
        """True if the server gave up its replicas because of a bug, not because of its disk."""
        report = self.reports.get(node)
        return report is not None and any(task.is_fatal for task in report.failing_tasks)

    def is_there(self, node: NodeId) -> bool:
        """Whether its replicas take part."""
        heard = any(one.member_id == node and one.heard == "active" for one in self.serving)
        return heard and self.disks.get(node) != "failed"
