"""Status types: the results of ``GET /v1/status`` and the other administrative requests.

The API schemas are derived from these structs, so most field docstrings appear in the OpenAPI
document.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Final, Literal

import msgspec

from cluster_core.common.types import Digest, NodeId, NodeName, Timestamp

__all__ = [
    "STANDBY_PIN_PREFIX",
    "BackupJobStatus",
    "BackupStatus",
    "ClusterStatus",
    "DamageState",
    "DamageStatus",
    "DatabaseFollowStatus",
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
    "RestoreNote",
    "RestoreState",
    "RestoreStatus",
    "StorageStatus",
    "TaskStatus",
    "UpgradeStatus",
]


class MemberStatus(msgspec.Struct, kw_only=True):
    node_id: NodeName
    address: str
    state: str  # active, suspected or failed
    """Liveness as seen by this server."""
    role: str = "voter"
    zone: str | None = None
    leads: int = 0
    """Partitions that the server leads."""
    replicas: int = 0


class MembershipStatus(msgspec.Struct, kw_only=True):
    total_nodes: int
    active_nodes: int
    suspected_nodes: int
    failed_nodes: int
    has_quorum: bool
    health_score: float
    """Share of the members that are active."""
    nodes: list[MemberStatus]


class ListedMember(msgspec.Struct, kw_only=True):
    """A member's committed state, and its liveness as this server sees it."""

    member_id: NodeId  # never reused, unlike node_id
    """The permanent id of this server's store. If the name was used before, it has a suffix:
    `node1#7`.
    """
    node_id: NodeName
    """The server's name."""
    address: str
    state: Literal["joining", "active", "draining", "lost", "removed"]
    """`draining`: it is removed once its replicas have moved. `lost`: it was removed by force and
    its replicas are being replaced. Both can be undone until it is `removed`.
    """
    heard: Literal["active", "suspected", "failed"] | None
    """Liveness as seen by this server. Null when it is `removed`."""
    silent_s: int
    """Seconds since the last contact."""
    role: str
    zone: str | None
    """A rack, room or availability zone. `region/zone` names both levels."""
    leads: int
    """Partitions that the server leads."""
    replicas: int
    """Includes replicas that are moving to or from the server."""
    virtual_nodes: int = 100
    """The server's weight. Its share of replicas is proportional to it."""
    given_up: bool = False
    """The server is declared dead, so its replicas are re-replicated at once, until it responds
    again. It remains a member.
    """


class MembersStatus(msgspec.Struct, kw_only=True):
    version: int
    """Increases with every membership change."""
    members: list[ListedMember]


class PartitionsStatus(msgspec.Struct, kw_only=True):
    partition_count: int
    replication_factor: int
    without_leader: int
    under_replicated: int
    """Partitions with fewer voters than the replication factor and the members allow, or with a
    replica that this server does not know to be working.
    """
    moving: int
    """Partitions with a move under way or planned."""
    variance: float
    """Variance of the number of replicas per server."""


class ReplicationStatus(msgspec.Struct, kw_only=True):
    is_healthy: bool
    # For each follower of a group led here, the time since its slowest replica was caught up.
    replication_lag_ms: dict[NodeName, float]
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
    """Why the repair is waiting, if known."""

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
    state: str  # ok, full or failed
    disk_bytes: int
    disk_free_bytes: int
    scrubbed_bytes: int = 0
    """Verified since the process started."""
    damage: list[DamageStatus] = []
    """Covers all servers. A finished repair is listed for an hour."""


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


STANDBY_PIN_PREFIX: Final = "follower-"
"""Name prefix of the pins that standby clusters hold."""


class PinStatus(msgspec.Struct, kw_only=True):
    """A history pin: versions from ``timestamp`` on are kept, regardless of the retention."""

    name: str
    """A backup job's pin is named `backup-<id>`."""
    timestamp: str
    age_s: int
    """The age of `timestamp`."""
    ends_at: str
    """The pin expires then unless it is renewed."""


class BackupStatus(msgspec.Struct, kw_only=True):
    """One backup. Its kind and time range are known once it is ``copying``."""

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
    """Why the backup is waiting or has failed."""
    progress: float = 0.0
    """The estimated fraction that is copied, from 0 to 1."""


class BackupJobStatus(msgspec.Struct, kw_only=True):
    """A backup job: the schedule and recent backups of one target."""

    id: str
    target: str
    every_s: int | None
    full_every_s: int | None
    share: float
    next_at: str | None
    upto: str | None
    """The latest time that is backed up."""
    age_s: int | None
    """The age of `upto`."""
    doubt: str | None
    """Set if the incremental backups did not match the checksum of the next full backup."""
    backups: list[BackupStatus]
    """Recent backups, newest first."""
    databases: list[str] | None = None
    """The chosen databases. Null means all, including those created later."""

    def unsaved_s(self, now_s: float) -> float:
        """``age_s``, or how long the job has been trying if it has saved nothing yet. ``now_s`` is
        in seconds since 1970."""
        if self.age_s is not None:
            return self.age_s
        asked = (datetime.fromisoformat(one.asked_at).timestamp() for one in self.backups)
        return max(0.0, now_s - min(asked, default=now_s))

    @property
    def has_failed(self) -> bool:
        """True if the most recently ended backup failed."""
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


class DatabaseFollowStatus(msgspec.Struct, kw_only=True):
    """The standby replication of one database."""

    name: str
    state: FollowState
    """A promotion drops a database that is still `copying`."""
    applied: str | None
    """All of the primary's changes to this database up to this time are applied."""


class FollowStatus(msgspec.Struct, kw_only=True):
    """The state of standby replication, as returned by ``GET /v1/follow``."""

    state: FollowState
    """`open`, `following`, `stopped` and `fenced` are stable; the others are transient. `promoted`:
    this cluster accepts writes, and the old primary, which is not fenced yet, may too.
    """
    cluster: str | None
    """The id of the other cluster."""
    source: str | None
    applied: str | None
    """All of the primary's changes up to this time are applied, in every copied database."""
    lag_ms: int | None
    """The age of `applied`, while this cluster is a standby."""
    source_seen: str | None
    """The primary's clock at the last contact."""
    rows_copied: int
    """Rows transferred by the initial copy."""
    fenced_at: str | None
    """The old primary has accepted no write since this time."""
    unplanned: bool
    """True after an unplanned promotion: writes after `applied` exist only on the old primary."""
    switch_refused: str | None
    """Why the last switchover was refused."""
    problem: str | None
    """The problem that blocks replication."""
    databases: list[DatabaseFollowStatus] = []
    """Each database that is or was replicated. Only `/v1/follow` lists them."""
    expiry_commands: list[str] = []
    """The shell commands that set the expiry policies which an unplanned promotion ended. Only
    `/v1/follow` lists them.
    """
    own_credentials: list[str] = []
    """The API keys, users and roles that this cluster had as a standby, and its primary lacked.
    After a change of roles they replicate to the other cluster. Only `/v1/follow` lists them.
    """


class UpgradeStatus(msgspec.Struct, kw_only=True):
    """The progress of a rolling upgrade."""

    cluster_version: int
    """Releases that do not support this version are refused."""
    supported_version: int
    """The newest cluster version that this server supports."""
    waiting_for: list[NodeName]
    """Members that hold the version back: not upgraded, or not connected."""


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
    mode: str = "open"  # or restoring, following or fenced
    """Only an open cluster takes writes; see `GET /v1/restore`."""
    pins: list[PinStatus] = []
    follow: FollowStatus | None = None
    """The standby state, as in `GET /v1/follow`."""
    upgrade: UpgradeStatus | None = None


class HealthStatus(msgspec.Struct, kw_only=True):
    is_healthy: bool
    failed_nodes_count: int
    reasons: list[str]
    can_serve: bool = True
    """True if this server can serve. It selects status 200 or 503, and is not in the body."""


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
    role: str  # voter, learner or leaving, as the partition table assigns it
    """`leaving`: the replica is being moved off this server."""
    match_index: int | None = None
    """Known at the leader only."""
    state: Literal["ok", "diverged"] = "ok"
    """`diverged`: the replica differs from the others, serves no requests, and is being rebuilt."""


class PartitionStatus(msgspec.Struct, kw_only=True):
    partition: int
    leader: NodeName | None
    term: int
    commit_index: int
    applied_index: int
    replicas: list[ReplicaStatus]
    preferred: list[NodeName]
    """The servers that the hash ring prefers."""
    bytes: int | None = None
    """The size on this server, if known."""


class MoveStatus(msgspec.Struct, kw_only=True):
    """The progress of the replica moves of one partition."""

    partition: int
    sources: list[NodeName]
    """Servers that drop their replicas once the new ones have caught up."""
    targets: list[NodeName]
    """Servers whose new replicas have not caught up yet."""
    step: Literal["waiting", "copying", "catching_up", "finishing"]  # of the slowest target
    """`waiting` for its turn, `copying` a snapshot, `catching_up` with later writes, or
    `finishing`: removing the replicas at `sources`.
    """
    copied_bytes: int
    """Snapshot bytes received so far."""
    database: str = "neo4j"
    """The database of the partition."""


class RebalancingStatus(msgspec.Struct, kw_only=True):
    """The progress and the settings of the rebalancer."""

    paused: bool
    leader_zones: list[str]
    """Preferred zones for leaders. The first one that has a voter is used."""
    moving: list[MoveStatus]
    replicas_left: int
    """Replicas that remain to be copied under the current plan."""
    seconds_left: int | None
    """An estimate from recent copies. Null if there were too few, or while `paused`."""
    stranded: int
    """Partitions whose replica on a leaving, lost or long-unreachable server cannot be moved. They
    need another server or a quorum.
    """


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
"""The states from which an operator can force a restore to continue."""


class RestoreNote(msgspec.Struct, frozen=True):
    """A restored definition that may differ from that of the restored moment."""

    message: str
    command: str | None = None
    """The shell command that changes it. Run it once the restore is done."""


class RestoreStatus(msgspec.Struct, kw_only=True):
    """The current or last restore, as returned by ``GET /v1/restore``."""

    state: RestoreState
    """`damaged` and `differs` wait for an operator, and `waiting` for `opens_at`. `done` and
    `given_up` are final.
    """
    target: str | None
    cluster: str | None
    """The id of the cluster that made the backups."""
    initial: str | None
    """The name of a bulk load."""
    as_of: str
    """The point in time that is restored."""
    began_at: str
    done: int
    count: int
    """The total number of segments while loading, then of partitions. A clone counts its
    source's partitions while loading.
    """
    rows: int
    """Rows loaded from a backup, or from a clone's source."""
    nodes: int
    """Nodes counted by the verification, which also counts `edges`."""
    edges: int
    opens_at: str | None
    api_keys: list[str]
    """The restored API keys: id, name and role."""
    problem: str | None
    """The problem that blocks or blocked it."""
    source_database: str | None = None
    """In the restore of one database: its name in the backups. For a clone, which has no
    `target`: its source.
    """
    other_databases: list[str] = []
    """In the restore of a cluster: the databases besides `neo4j`. They are loaded first, and the
    counts of rows, nodes and edges include those that are done.
    """
    other_databases_done: int = 0
    is_unprotected: bool = False
    """True if `without_keys` leaves out the backup's users and API keys, and this cluster had none
    when the restore began.
    """
    notes: list[RestoreNote] = []
    estimated_bytes: int = 0
    """The approximate disk space of one replica of the restored data, or 0 if unknown."""
    cache_percent: float | None = None
    """After a bulk load, restore or clone: the progress of this server's first build of the column
    cache. Null if none is due, or once it has ended.
    """
    partly_done: float = 0
    """While checking: the finished fractions of the partitions that `done` does not count yet,
    added up. Several are checked at a time, and a large one takes minutes.
    """
    search_percent: float | None = None
    """After a bulk load, restore or clone: the progress of this server's build of the vector and
    full-text indexes. Null if none is being built.
    """


class IndexStatus(msgspec.Struct, kw_only=True):
    """A declared index and the progress of its backfill or removal."""

    label: str
    property: str
    """For a composite index, the first of ``properties``."""
    state: Literal["building", "conflicted", "ready", "dropping", "gone"]
    """A conflicted index has ``twins`` or a ``violation``, and is not ready until they are gone."""
    partitions_done: int
    partition_count: int
    since: Timestamp | None = None
    """Set when ready: queries at or after this timestamp may use the index."""
    unique: bool = False
    properties: Sequence[str] = ()
    """All properties of a unique or composite index."""
    twins: Sequence[tuple[Digest, Digest]] = ()
    """Sample pairs of nodes with duplicate values in a unique index that is being built."""
    population_percent: float = 0.0
    """The estimated progress of the backfill. It is 100 only when the index is ready."""
    name: str = ""
    kind: str = "range"
    """range, text, point, vector, fulltext, lookup (no label or property), exists, type or key."""
    for_relationships: bool = False
    property_type: str | None = None
    violation: str | None = None
    """Describes one entity that violates an existence, type or key constraint being built,
    or why a search index cannot be built.
    """
