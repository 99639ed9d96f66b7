"""The status of the cluster as one node sees it: the shape of ``GET /v1/status``."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from importlib.metadata import PackageNotFoundError, version
from typing import Final, Literal

import msgspec

from cluster_core.common.types import Digest, NodeId, NodeName, Timestamp

__all__ = [
    "OF_FOLLOWERS",
    "VERSION",
    "BackupJobStatus",
    "BackupStatus",
    "ClusterStatus",
    "DamageState",
    "DamageStatus",
    "FollowState",
    "FollowStatus",
    "HealthStatus",
    "IndexStatus",
    "ListedMember",
    "MemberStatus",
    "MembersStatus",
    "MembershipStatus",
    "MoveStatus",
    "Obstacle",
    "PartitionStatus",
    "PartitionsStatus",
    "PinStatus",
    "ReadyStatus",
    "RebalancingStatus",
    "ReplicaStatus",
    "ReplicationStatus",
    "RestoreState",
    "RestoreStatus",
    "StorageStatus",
    "TaskStatus",
    "UpgradeStatus",
]

try:
    VERSION = version("kotoba-db-cluster")
except PackageNotFoundError:  # imported from a source tree that was never installed
    VERSION = "0"


class MemberStatus(msgspec.Struct, kw_only=True):
    node_id: NodeName
    address: str
    state: str
    """active, suspected or failed."""
    role: str = "voter"
    zone: str | None = None
    leads: int = 0
    replicas: int = 0


class MembershipStatus(msgspec.Struct, kw_only=True):
    total_nodes: int
    active_nodes: int
    suspected_nodes: int
    failed_nodes: int
    has_quorum: bool
    health_score: float
    """Share of the members that are active, 0.0 to 1.0."""
    nodes: list[MemberStatus]


class ListedMember(msgspec.Struct, kw_only=True):
    """A member as the cluster has decided, and as this node hears it."""

    member_id: NodeId
    """Given once. ``node_id`` is free for another node when this one is lost."""
    node_id: NodeName
    address: str
    state: Literal["joining", "active", "draining", "lost", "removed"]
    heard: Literal["active", "suspected", "failed"] | None
    """None when it was removed: nobody listens to it any more."""
    silent_s: int
    """Whole seconds since it was heard."""
    role: str
    zone: str | None
    leads: int
    replicas: int
    """Those on their way to it or from it included: who leaves is let go when it is 0."""
    virtual_nodes: int = 100
    given_up: bool = False
    """An operator said that it is dead: others replace what it has, until it is heard again."""


class MembersStatus(msgspec.Struct, kw_only=True):
    version: int
    members: list[ListedMember]


class PartitionsStatus(msgspec.Struct, kw_only=True):
    partition_count: int
    replication_factor: int
    without_leader: int
    under_replicated: int
    moving: int
    variance: float
    """Variance of the number of replicas per node."""


class ReplicationStatus(msgspec.Struct, kw_only=True):
    is_healthy: bool
    replication_lag_ms: dict[NodeName, float]
    """Of each peer that follows a group led here: how long ago its slowest replica was level."""
    total_queued_operations: int
    operations_processed: int
    operations_failed: int


DamageState = Literal["unrepairable", "waiting", "repairing", "repaired"]


class DamageStatus(msgspec.Struct, frozen=True):
    """A damaged store, and the state of its repair (``server/repair.py``)."""

    node_id: str
    cause: str
    state: DamageState
    obstacle: str | None = None
    """Why a repair is waiting, if that is known."""

    def describe(self) -> str:
        waiting = f"is waiting: {self.obstacle}" if self.obstacle else "is about to begin"
        tense, outcome = {
            "unrepairable": ("is", "the other servers cannot replace it"),
            "waiting": ("is", f"its repair {waiting}"),
            "repairing": ("was", "its replicas are being rebuilt from the other servers"),
            "repaired": ("was", "its replicas have been rebuilt from the other servers"),
        }[self.state]
        return f"the store of {self.node_id} {tense} damaged ({self.cause}); {outcome}"


class StorageStatus(msgspec.Struct, kw_only=True):
    state: str
    """ok, full or failed."""
    disk_bytes: int
    disk_free_bytes: int
    scrubbed_bytes: int = 0
    damage: list[DamageStatus] = []
    """Of this server and of all others."""


class TaskStatus(msgspec.Struct, array_like=True, frozen=True):
    """A supervised background task of one server."""

    name: str
    failures: int
    """Since the process started."""
    error: str | None
    """The type of the last exception. Its message may name paths or hosts, so it is only logged."""
    is_failing: bool
    """It failed within the last minute, or fatally."""
    is_fatal: bool
    """It cannot be restarted safely, so the server has stopped serving."""

    def describe(self, server: NodeName) -> str:
        """One sentence about a failing task."""
        outcome = "the server must be restarted" if self.is_fatal else "it is being retried"
        return f"background task '{self.name}' failed on {server} ({self.error}); {outcome}"


OF_FOLLOWERS: Final = "follower-"
"""So begin the names of the pins of clusters that follow."""


class PinStatus(msgspec.Struct, kw_only=True):
    """History is kept from ``timestamp`` on, whatever the retention."""

    name: str
    timestamp: str
    age_s: int
    ends_at: str
    """Unless it is renewed."""


class BackupStatus(msgspec.Struct, kw_only=True):
    """One backup. What it is, and up to when, is known once it is ``copying``."""

    number: int
    state: Literal["queued", "starting", "copying", "done", "failed"]
    kind: Literal["full", "increment"] | None
    after: str | None
    upto: str | None
    asked_at: str
    ended_at: str | None
    partitions_done: int
    partition_count: int
    rows: int
    bytes: int
    detail: str | None
    """What it waits for, or why it failed."""


class BackupJobStatus(msgspec.Struct, kw_only=True):
    """The backups to one target."""

    id: str
    target: str
    every_s: int | None
    full_every_s: int | None
    share: float
    next_at: str | None
    upto: str | None
    age_s: int | None
    """Of the newest moment that was saved there."""
    doubt: str | None
    """Set where increments did not add up to the full backup that followed them."""
    backups: list[BackupStatus]
    """The last ones, newest first."""

    def unsaved_s(self, now_s: float) -> float:
        """``age_s``, or how long the job has been trying if it has saved nothing yet. ``now_s`` is
        in seconds since 1970."""
        if self.age_s is not None:
            return self.age_s
        asked = (datetime.fromisoformat(one.asked_at).timestamp() for one in self.backups)
        return max(0.0, now_s - min(asked, default=now_s))

    @property
    def has_failed(self) -> bool:
        """Whether the last one that has ended did."""
        return next((one.state for one in self.backups if one.ended_at), None) == "failed"


FollowState = Literal[
    "open",
    "copying",
    "following",
    "stopped",
    "switching",
    "opening",
    "promoting",
    "promoted",
    "fencing",
    "fenced",
    "handing_over",
    "emptying",
]


class FollowStatus(msgspec.Struct, kw_only=True):
    """How a cluster stands to the one that it follows, has followed, or has given way to: the shape
    of ``GET /v1/follow``."""

    state: FollowState
    cluster: str | None
    source: str | None
    applied: str | None
    lag_ms: int | None
    source_seen: str | None
    rows_copied: int
    fenced_at: str | None
    unplanned: bool
    switch_refused: str | None
    problem: str | None


class UpgradeStatus(msgspec.Struct, kw_only=True):
    """The progress of a rolling upgrade."""

    cluster_version: int
    supported_version: int
    """The newest cluster version that this server supports."""
    waiting_for: list[NodeName]
    """The members that hold the cluster version back: not upgraded yet, or not connected."""


class ClusterStatus(msgspec.Struct, kw_only=True):
    cluster_id: str | None
    node_id: NodeName
    version: str
    leader: NodeName | None
    """The leader of the meta group."""
    term: int
    membership: MembershipStatus
    partitions: PartitionsStatus
    replication: ReplicationStatus
    storage: StorageStatus
    mode: str = "open"
    """open, restoring, following or fenced."""
    pins: list[PinStatus] = []
    follow: FollowStatus | None = None
    upgrade: UpgradeStatus | None = None


class HealthStatus(msgspec.Struct, kw_only=True):
    is_healthy: bool
    failed_nodes_count: int
    reasons: list[str]
    can_serve: bool = True
    """Whether this node itself can serve; not part of the public answer, it decides 200 or 503."""


class ReadyStatus(msgspec.Struct, kw_only=True):
    is_ready: bool
    joined: bool
    storage_ok: bool
    partitions_with_leader: int
    partition_count: int
    missing: list[str]


class ReplicaStatus(msgspec.Struct, kw_only=True):
    node_id: NodeName
    replica_id: int
    role: str
    """voter, learner or leaving: what the partition table wants of it."""
    match_index: int | None = None
    """Known at the leader only."""
    state: Literal["ok", "diverged"] = "ok"
    """diverged: it differs from the others, serves nothing, and is being made anew."""


class PartitionStatus(msgspec.Struct, kw_only=True):
    partition: int
    leader: NodeName | None
    term: int
    commit_index: int
    applied_index: int
    replicas: list[ReplicaStatus]
    preferred: list[NodeName]
    bytes: int | None = None


class MoveStatus(msgspec.Struct, kw_only=True):
    """A partition whose replicas are not yet where they are wanted."""

    partition: int
    sources: list[NodeName]
    """They give their replicas up, when the new ones have all."""
    targets: list[NodeName]
    """They have a new replica that has not got all yet."""
    step: Literal["waiting", "copying", "catching_up", "finishing"]
    """Of the target that is furthest behind: it waits for its turn; gets a snapshot; gets what was
    written since; or all is there, and the sources are let go."""
    copied_bytes: int
    """What has arrived of the snapshots under way."""


class RebalancingStatus(msgspec.Struct, kw_only=True):
    """What the rebalancer is at, and what operators want of it."""

    paused: bool
    leader_zones: list[str]
    moving: list[MoveStatus]
    replicas_left: int
    """That have yet to be copied until all is where it belongs, as things stand now."""
    seconds_left: int | None
    """By how long the last copies took; None where too few were made to tell."""
    stranded: int
    """Partitions that have a replica at a node that leaves, is lost or silent for long, while
    nothing is left that could move: they need another node, or a quorum."""


RestoreState = Literal[
    "preparing",
    "indexing",
    "loading",
    "damaged",
    "checking",
    "differs",
    "waiting",
    "opening",
    "done",
    "emptying",
    "given_up",
]


Obstacle = Literal["damaged", "differs", "waiting"]
"""The states from which a restore goes on when an operator insists."""


class RestoreStatus(msgspec.Struct, kw_only=True):
    """The restore that is under way, or the last one: the shape of ``GET /v1/restore``."""

    state: RestoreState
    target: str | None
    cluster: str | None
    initial: str | None
    as_of: str
    began_at: str
    done: int
    count: int
    """Pages while it loads, then partitions."""
    rows: int
    nodes: int
    edges: int
    opens_at: str | None
    api_keys: list[str]
    problem: str | None


class IndexStatus(msgspec.Struct, kw_only=True):
    """A declared index, and how far its building or its dropping is."""

    label: str
    property: str
    """Of a unique index on several, the first of ``properties``."""
    state: Literal["building", "conflicted", "ready", "dropping", "gone"]
    """conflicted: there are ``twins``, and the index is not ready before they differ."""
    partitions_done: int
    partition_count: int
    since: Timestamp | None = None
    """When ready: queries of this time and later may use it."""
    unique: bool = False
    properties: Sequence[str] = ()
    """Of a unique index, all of them."""
    twins: Sequence[tuple[Digest, Digest]] = ()
    """Some pairs of nodes that have the same values in a unique index that is being built."""
