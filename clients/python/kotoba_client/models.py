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
    """One backup. What it is, and up to when, is known once it is ``copying``."""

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
    """What it waits for, or why it failed."""


class BackupJob(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The backups to one target."""

    id: str
    target: str
    every_s: int | None
    full_every_s: int | None
    share: float
    next_at: str | None
    upto: str | None
    """The newest moment that was saved."""
    age_s: int | None
    """Of ``upto``."""
    doubt: str | None
    """Where increments did not add up to the full backup that followed."""
    backups: list[Backup]
    """The last ones, newest first."""


class Change(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One committed change of the graph."""

    type: str
    op: ChangeOp
    cid: str
    version: str | None
    """None where it was deleted."""
    partition: int
    timestamp: str
    label: str | None
    """Of an edge."""
    labels: list[str]
    """Of a node."""
    lost_labels: list[str]
    """That an update took from a node."""
    entity: Entity | None = None
    """With ``include=entity``, as it was at ``version``; a deletion has none."""

    def __post_init__(self) -> None:
        force_setattr(self, "entity", entity_from_json(self.entity))


class ClusterEvent(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Something that this cluster node saw happen in the cluster."""

    type: ClusterEventType
    node_id: str
    at: str
    """By this node's clock."""
    id: str
    partition: int | None = None
    """Where it is about one; else the meta group's."""
    term: int | None = None
    """With ``LeaderElected``."""
    detail: str | None = None


class ClusterStatus(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The cluster as this node sees it."""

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
    """As of ``GET /v1/follow``."""
    upgrade: Upgrade | None = None
    cautions: list[str]
    """What whoever runs this node should see to, in sentences: it is insecure, a certificate
    expires, or a new one is no good."""


class Counted(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How many there are, in all or in one group."""

    group: Any
    count: int

    def __post_init__(self) -> None:
        force_setattr(self, "group", value_from_json(self.group))


class CypherFault(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is wrong with a statement, in the words of the openCypher TCK, and where."""

    type: str
    phase: str
    """``compile time`` or ``runtime``."""
    detail: str
    line: int | None = None
    """From 1, as the column."""
    column: int | None = None


class CypherStatistics(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What the statement changed in the end, and what it cost."""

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
    """What was given; it may be more than was asked for."""


class Edge(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An edge of the graph, in one version."""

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
    """How this cluster stands to the one that it follows, has followed, or has given way to."""

    state: FollowState
    """``open``, ``following``, ``stopped`` and ``fenced`` last; the others pass. ``promoted``: it
    takes writes, and the old cluster, which is not fenced yet, may too."""
    cluster: str | None
    """The id of the other one."""
    source: str | None
    applied: str | None
    """Up to when it has all of its source."""
    lag_ms: int | None
    """How long ago that was, while it follows."""
    source_seen: str | None
    """The source's clock when it was last heard."""
    rows_copied: int
    """By the first copy."""
    fenced_at: str | None
    """The old cluster has taken no write since."""
    unplanned: bool
    """A promotion: what the old cluster wrote after ``applied`` is only there."""
    switch_refused: str | None
    """Why the last one came to nothing."""
    problem: str | None
    """What is in its way."""


class Graph(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Both ends of each edge are among the nodes."""

    nodes: list[Node]
    edges: list[Edge]


class Index(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A declared index, and how far it is."""

    label: str
    property: str
    state: IndexState
    """Queries use it when it is ``ready``. A dropped one goes on its own. ``conflicted``: it is to
    be unique, and there are ``twins``; it becomes ready by itself when they differ."""
    partitions_done: int
    """Partitions that have built it, or have dropped it."""
    partition_count: int
    since: str | None
    """When ``ready``: queries ``as_of`` this time or later use it."""
    unique: bool
    properties: list[str]
    """All of them, in the order of their names."""
    twins: list[list[str]]
    """Some pairs of nodes with the same values, while that is in the way."""


class Leader(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The cluster node that leads a partition."""

    node_id: str
    address: str


class Member(Struct, frozen=True, kw_only=True, omit_defaults=True):
    node_id: str
    address: str
    state: HeardState
    """How it is heard."""
    role: MemberRole
    zone: str | None
    leads: int
    """Partitions led there."""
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
    """One thing that is wrong with a request."""

    where: str
    why: str


class Node(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A node of the graph, in one version."""

    cid: str
    version: str
    labels: list[str]
    properties: dict[str, Any]
    created_at: str
    updated_at: str

    def __post_init__(self) -> None:
        force_setattr(self, "properties", properties_from_json(self.properties))


class OperationAnswer(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What an operation did."""

    cid: str
    version: str
    partition: int
    timestamp: str
    created: bool | None = None
    """Of a merge: whether there was none before."""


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
    """Of the number of replicas per node."""


class PathRow(Struct, frozen=True, kw_only=True, omit_defaults=True):
    nodes: list[Node]
    edges: list[Edge]
    length: float


class Pin(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """History is kept from ``timestamp`` on, whatever the retention."""

    name: str
    """That of a job of backups is ``backup-<id>``."""
    timestamp: str
    age_s: int
    """Of ``timestamp``."""
    ends_at: str
    """Unless it is renewed."""


class PlanStep(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An operator of a plan, and those that feed it."""

    name: str
    details: str
    variables: list[str]
    estimated_rows: float | None
    rows: int | None
    """That it gave, of ``PROFILE``."""
    scanned: int | None
    """Entries that it read, of ``PROFILE``."""
    children: list[PlanStep]


class Problem(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Every error of the API (RFC 9457). Which of the later fields are there depends on ``code``;
    there may be others."""

    type: str
    title: str
    status: int
    detail: str
    code: str
    """Later versions may know more of them."""
    errors: list[Mistake] | None = None
    """``invalid_request``."""
    cypher: CypherFault | None = None
    """Of a Cypher statement."""
    leader: Leader | None = None
    """``not_leader``: ask there."""
    cid: str | None = None
    version: str | None = None
    limit: int | None = None
    """``too_large``, ``overloaded``."""
    name: str | None = None
    """Of the limit."""
    setting: str | None = None
    """The option that moves it."""
    index: int | None = None
    """Which operation failed."""
    ref: str | None = None
    """``dependency_failed``: on which."""
    id: str | None = None
    """``internal``: stands in the log."""


class Replication(Struct, frozen=True, kw_only=True, omit_defaults=True):
    is_healthy: bool
    replication_lag_ms: dict[str, float]
    total_queued_operations: int
    operations_processed: int
    operations_failed: int


class Resolved(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Every change up to ``timestamp`` has come: ``since=`` continues behind it."""

    type: str
    timestamp: str


class Restore(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The restore or first load that is under way, or the last one."""

    state: RestoreState
    """``damaged`` and ``differs`` wait for an operator, ``waiting`` for ``opens_at``; ``done`` and
    ``given_up`` are the end."""
    target: str | None
    cluster: str | None
    """That of the backups."""
    initial: str | None
    """What a first load is called."""
    as_of: str
    began_at: str
    done: int
    count: int
    """Pages while it loads, then partitions."""
    rows: int
    """That were loaded from a backup."""
    nodes: int
    """That the check has counted, as ``edges``."""
    edges: int
    opens_at: str | None
    api_keys: list[str]
    """Those that come with it: id, name, role."""
    problem: str | None
    """What is, or was, in its way."""


class Statistics(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What the query cost."""

    partitions: int
    cluster_nodes: int
    scanned: int
    elapsed_ms: float
    consistency: StatisticsConsistency
    """What was given; it may be more than was asked for."""
    staleness_ms: float | None
    """How old the snapshot is at most, by the clock of the node that answers; None where it is not
    known, and for a read of a given time."""
    index: str | None


class Storage(Struct, frozen=True, kw_only=True, omit_defaults=True):
    state: StorageState
    disk_bytes: int
    disk_free_bytes: int
    scrubbed_bytes: int | None = None
    """Verified since the process started."""
    damage: list[StoreDamage] | None = None
    """Of all servers. A finished repair is listed for an hour."""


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
    """One version of an entity; ``entity`` is None where it was deleted."""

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
