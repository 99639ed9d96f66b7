"""What the database answers: written by ``make clients`` from its OpenAPI document.

Timestamps are strings that sort: milliseconds since 1970, a dot, and a counter of five digits.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Literal, TypeAlias

from msgspec import Struct, convert
from msgspec.structs import force_setattr

from kotoba_client.values import properties_from_json, value_from_json

__all__ = [
    "Backup",
    "BackupJob",
    "BackupState",
    "Change",
    "ChangeOp",
    "ClusterEvent",
    "ClusterEventType",
    "ClusterStatus",
    "ClusterStatusMode",
    "Counted",
    "CypherFault",
    "CypherStatistics",
    "CypherStatisticsConsistency",
    "Edge",
    "Entity",
    "Follow",
    "FollowState",
    "Graph",
    "HeardState",
    "Index",
    "IndexState",
    "Leader",
    "Member",
    "MemberRole",
    "Membership",
    "Mistake",
    "Node",
    "OperationAnswer",
    "PartitionCounts",
    "PathRow",
    "Pin",
    "PlanStep",
    "Problem",
    "ProblemCode",
    "Replication",
    "Resolved",
    "Restore",
    "RestoreState",
    "Statistics",
    "StatisticsConsistency",
    "Storage",
    "StorageState",
    "StoreDamage",
    "StoreDamageState",
    "TraversedEdge",
    "TraversedNode",
    "Upgrade",
    "Version",
    "entity_from_json",
]

if TYPE_CHECKING:
    BackupState: TypeAlias = Literal["queued", "starting", "copying", "done", "failed"]
    ChangeOp: TypeAlias = Literal[
        "create_node", "update_node", "delete_node", "create_edge", "update_edge", "delete_edge"
    ]
    ClusterEventType: TypeAlias = Literal[
        "NodeJoined",
        "NodeLeft",
        "NodeSuspected",
        "NodeFailed",
        "NodeRecovered",
        "LeaderElected",
        "PartitionMoved",
        "ConfigChanged",
        "StorageFull",
        "StorageRecovered",
        "ReplicaDiverged",
        "ReplicaRebuilt",
        "FollowChanged",
        "RestoreChanged",
        "CertificateRefused",
        "BackupFinished",
        "BackupFailed",
    ]
    ClusterStatusMode: TypeAlias = Literal["open", "restoring", "following", "fenced"]
    CypherStatisticsConsistency: TypeAlias = Literal[
        "strong", "read_your_writes", "eventual", "as_of"
    ]
    FollowState: TypeAlias = Literal[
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
    HeardState: TypeAlias = Literal["active", "suspected", "failed"]
    IndexState: TypeAlias = Literal["building", "conflicted", "ready", "dropping", "gone"]
    MemberRole: TypeAlias = Literal["voter", "witness"]
    ProblemCode: TypeAlias = Literal[
        "already_exists",
        "backup_damaged",
        "conflict",
        "dependency_failed",
        "forbidden",
        "has_edges",
        "headers_too_large",
        "history_collected",
        "history_lost",
        "idempotency_key_reused",
        "internal",
        "invalid_request",
        "method_not_allowed",
        "no_leader",
        "not_found",
        "not_leader",
        "overloaded",
        "precondition_failed",
        "rate_limited",
        "read_only",
        "storage_full",
        "target_failed",
        "timeout",
        "too_large",
        "unauthorized",
        "unavailable",
        "unsupported_media_type",
    ]
    RestoreState: TypeAlias = Literal[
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
    StatisticsConsistency: TypeAlias = Literal[
        "strong", "read_your_writes", "eventual", "as_of", "follower"
    ]
    StorageState: TypeAlias = Literal["ok", "full", "failed"]
    StoreDamageState: TypeAlias = Literal["unrepairable", "waiting", "repairing", "repaired"]
else:  # a newer database may say more
    BackupState = str
    ChangeOp = str
    ClusterEventType = str
    ClusterStatusMode = str
    CypherStatisticsConsistency = str
    FollowState = str
    HeardState = str
    IndexState = str
    MemberRole = str
    ProblemCode = str
    RestoreState = str
    StatisticsConsistency = str
    StorageState = str
    StoreDamageState = str


class Backup(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One backup. Its kind and time range are known once it is ``copying``."""

    number: int
    state: BackupState
    kind: str | None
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


class BackupJob(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The backup schedule and recent backups of one target."""

    id: str
    target: str
    every_s: int | None
    full_every_s: int | None
    share: float
    next_at: str | None
    upto: str | None
    """The latest time that is backed up."""
    age_s: int | None
    """The age of ``upto``."""
    doubt: str | None
    """Set if the incremental backups did not match the checksum of the next full backup."""
    backups: list[Backup]
    """Recent backups, newest first."""


class Change(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One committed change of the graph."""

    type: str
    op: ChangeOp
    cid: str
    version: str | None
    """None for a deletion."""
    partition: int
    timestamp: str
    label: str | None
    """The label of an edge."""
    labels: list[str]
    """The labels of a node."""
    lost_labels: list[str]
    """The labels that an update removed from a node."""
    entity: Entity | None = None
    """With ``include=entity``: the entity at ``version``. Absent for a deletion."""

    def __post_init__(self) -> None:
        force_setattr(self, "entity", entity_from_json(self.entity))


class ClusterEvent(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A cluster event, as observed by this server."""

    type: ClusterEventType
    node_id: str
    at: str
    """By this server's clock."""
    id: str
    partition: int | None = None
    """The partition concerned. Absent for the meta group."""
    term: int | None = None
    """With ``LeaderElected``."""
    detail: str | None = None


class ClusterStatus(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The cluster's status, as seen by this server."""

    cluster_id: str | None
    node_id: str
    version: str
    leader: str | None
    """The leader of the meta group."""
    term: int
    membership: Membership
    partitions: PartitionCounts
    replication: Replication
    storage: Storage
    mode: ClusterStatusMode
    """Only an open cluster takes writes; see ``GET /v1/restore``."""
    pins: list[Pin] | None = None
    follow: Follow | None
    """The standby state, as in ``GET /v1/follow``."""
    upgrade: Upgrade | None = None
    cautions: list[str]
    """Warnings for this server's operator, such as an insecure setup, an expiring certificate or an
    unusable new one."""


class Counted(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The total count, or the count of one group."""

    group: Any
    count: int

    def __post_init__(self) -> None:
        force_setattr(self, "group", value_from_json(self.group))


class CypherFault(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A Cypher error, classified as in the openCypher TCK, and its position."""

    type: str
    phase: str
    """``compile time`` or ``runtime``."""
    detail: str
    line: int | None = None
    """Lines and columns start at 1."""
    column: int | None = None


class CypherStatistics(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The statement's net changes and its cost."""

    nodes_created: int
    nodes_deleted: int
    relationships_created: int
    relationships_deleted: int
    properties_set: int
    labels_added: int
    labels_removed: int
    indexes_added: int
    indexes_removed: int
    constraints_added: int
    constraints_removed: int
    scanned: int
    elapsed_ms: float
    consistency: CypherStatisticsConsistency
    """The consistency provided, which may be stronger than requested."""


class Edge(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One version of a graph edge."""

    cid: str
    version: str
    label: str
    source_cid: str
    target_cid: str
    properties: dict[str, Any]
    created_at: str
    updated_at: str

    def __post_init__(self) -> None:
        force_setattr(self, "properties", properties_from_json(self.properties))


class Follow(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """This cluster's replication state: as a standby, a promoted standby or a fenced primary."""

    state: FollowState
    """``open``, ``following``, ``stopped`` and ``fenced`` are stable; the others are transient.
    ``promoted``: this cluster accepts writes, and the old primary, which is not fenced yet, may
    too."""
    cluster: str | None
    """The id of the other cluster."""
    source: str | None
    applied: str | None
    """All of the primary's changes up to this time are applied."""
    lag_ms: int | None
    """The age of ``applied``, while this cluster is a standby."""
    source_seen: str | None
    """The primary's clock at the last contact."""
    rows_copied: int
    """Rows transferred by the initial copy."""
    fenced_at: str | None
    """The old primary has accepted no write since this time."""
    unplanned: bool
    """True after an unplanned promotion: writes after ``applied`` exist only on the old primary."""
    switch_refused: str | None
    """Why the last switchover was refused."""
    problem: str | None
    """The problem that blocks replication."""


class Graph(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A subgraph. Both ends of each edge are among its nodes."""

    nodes: list[Node]
    edges: list[Edge]


class Index(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An index and its build progress."""

    label: str
    property: str
    state: IndexState
    """Queries use the index when it is ``ready``. A dropped index is removed in the background.
    ``conflicted``: a unique index has duplicates (``twins``), and becomes ready automatically once
    they are resolved."""
    partitions_done: int
    """Partitions that have finished building or dropping the index."""
    partition_count: int
    since: str | None
    """When ``ready``: queries ``as_of`` this time or later use it."""
    unique: bool
    properties: list[str]
    """All indexed properties, sorted by name."""
    twins: list[list[str]]
    """A sample of the duplicate pairs that block a unique index."""


class Leader(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The server that leads a partition."""

    node_id: str
    address: str


class Member(Struct, frozen=True, kw_only=True, omit_defaults=True):
    node_id: str
    address: str
    state: HeardState
    """Liveness as seen by this server."""
    role: MemberRole
    zone: str | None
    leads: int
    """Partitions that the server leads."""
    replicas: int


class Membership(Struct, frozen=True, kw_only=True, omit_defaults=True):
    total_nodes: int
    active_nodes: int
    suspected_nodes: int
    failed_nodes: int
    has_quorum: bool
    health_score: float
    """Share of the members that are active."""
    nodes: list[Member]


class Mistake(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One validation error in a request."""

    where: str
    why: str


class Node(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One version of a graph node."""

    cid: str
    version: str
    labels: list[str]
    properties: dict[str, Any]
    created_at: str
    updated_at: str

    def __post_init__(self) -> None:
        force_setattr(self, "properties", properties_from_json(self.properties))


class OperationAnswer(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The result of a write operation."""

    cid: str
    version: str
    partition: int
    timestamp: str
    created: bool | None = None
    """For a merge: true if the entity was created."""


class PartitionCounts(Struct, frozen=True, kw_only=True, omit_defaults=True):
    partition_count: int
    replication_factor: int
    without_leader: int
    under_replicated: int
    """Partitions with fewer voters than the replication factor and the members allow, or with a
    replica that this server does not know to be working."""
    moving: int
    """Partitions with a move under way or planned."""
    variance: float
    """Variance of the number of replicas per server."""


class PathRow(Struct, frozen=True, kw_only=True, omit_defaults=True):
    nodes: list[Node]
    edges: list[Edge]
    length: float


class Pin(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A history pin: versions from ``timestamp`` on are kept, regardless of the retention
    period."""

    name: str
    """A backup job's pin is named ``backup-<id>``."""
    timestamp: str
    age_s: int
    """The age of ``timestamp``."""
    ends_at: str
    """The pin expires then unless it is renewed."""


class PlanStep(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An operator of a query plan, with its inputs."""

    name: str
    details: str
    variables: list[str]
    estimated_rows: float | None
    rows: int | None
    """With ``PROFILE``: rows produced."""
    scanned: int | None
    """With ``PROFILE``: entries read."""
    children: list[PlanStep]


class Problem(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An error response (RFC 9457). The optional fields depend on ``code``; others may be
    present."""

    type: str
    title: str
    status: int
    detail: str
    code: str
    """Later versions may add codes."""
    errors: list[Mistake] | None = None
    """With ``invalid_request``."""
    cypher: CypherFault | None = None
    """With a Cypher error."""
    leader: Leader | None = None
    """With ``not_leader``: the server to retry at."""
    cid: str | None = None
    version: str | None = None
    limit: int | None = None
    """With ``too_large`` and ``overloaded``: the value of the limit."""
    name: str | None = None
    """The name of the limit."""
    setting: str | None = None
    """The option that changes the limit."""
    index: int | None = None
    """The index of the failed operation."""
    ref: str | None = None
    """With ``dependency_failed``: the ``ref`` of the failed operation."""
    id: str | None = None
    """With ``internal``: the error's id in the server log."""


class Replication(Struct, frozen=True, kw_only=True, omit_defaults=True):
    is_healthy: bool
    replication_lag_ms: dict[str, float]
    total_queued_operations: int
    operations_processed: int
    operations_failed: int


class Resolved(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A checkpoint: all changes up to ``timestamp`` have been sent. Resume after it with
    ``since=``."""

    type: str
    timestamp: str


class Restore(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The current or most recent restore or bulk load."""

    state: RestoreState
    """``damaged`` and ``differs`` wait for an operator, and ``waiting`` for ``opens_at``. ``done``
    and ``given_up`` are final."""
    target: str | None
    cluster: str | None
    """The id of the cluster that made the backups."""
    initial: str | None
    """The name of a bulk load."""
    as_of: str
    began_at: str
    done: int
    count: int
    """The total number of segments while loading, then of partitions."""
    rows: int
    """Rows loaded from a backup."""
    nodes: int
    """Nodes counted by the verification, which also counts ``edges``."""
    edges: int
    opens_at: str | None
    api_keys: list[str]
    """The restored API keys: id, name and role."""
    problem: str | None
    """The problem that blocks or blocked it."""


class Statistics(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Execution statistics of a query."""

    partitions: int
    cluster_nodes: int
    scanned: int
    elapsed_ms: float
    consistency: StatisticsConsistency
    """The consistency provided, which may be stronger than requested."""
    staleness_ms: float | None
    """An upper bound on the snapshot's age, by this server's clock. None if unknown, and for a read
    at a given time."""
    index: str | None


class Storage(Struct, frozen=True, kw_only=True, omit_defaults=True):
    state: StorageState
    disk_bytes: int
    disk_free_bytes: int
    scrubbed_bytes: int | None = None
    """Verified since the process started."""
    damage: list[StoreDamage] | None = None
    """Covers all servers. A finished repair is listed for an hour."""


class StoreDamage(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A server whose store has lost or altered data, and the state of its repair."""

    node_id: str
    cause: str
    state: StoreDamageState
    obstacle: str | None
    """Why the repair is waiting, if known."""


class TraversedEdge(Struct, frozen=True, kw_only=True, omit_defaults=True):
    edge: Edge
    depth: int


class TraversedNode(Struct, frozen=True, kw_only=True, omit_defaults=True):
    node: Node
    depth: int
    via: str | None = None


class Upgrade(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The progress of a rolling upgrade."""

    cluster_version: int
    """Releases that do not support this version are refused."""
    supported_version: int
    """The newest cluster version that this server supports."""
    waiting_for: list[str]
    """Members that hold the version back: not upgraded, or not connected."""


class Version(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One version of an entity. ``entity`` is None for a deletion."""

    timestamp: str
    deleted: bool
    entity: Entity | None

    def __post_init__(self) -> None:
        force_setattr(self, "entity", entity_from_json(self.entity))


if TYPE_CHECKING:
    Entity: TypeAlias = Node | Edge
else:  # told apart by entity_from_json
    Entity = Any


def entity_from_json(entity: Any) -> Any:
    """The node or edge that ``entity`` is."""
    if not isinstance(entity, dict):
        return entity
    return convert(entity, Edge if "source_cid" in entity else Node)
