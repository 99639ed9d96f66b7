"""API schemas for cluster status, health and partitions; see :mod:`cluster_core.common.status`."""

from __future__ import annotations

import re
from typing import Annotated, Final, Literal

from pydantic import Field
from typing_extensions import TypeAliasType

from kotoba_server.gateway.schemas.standby import Follow
from kotoba_server.gateway.schemas.values import (
    CidText,
    InstantText,
    RequestModel,
    ResponseModel,
    TimestampText,
)

__all__ = [
    "PARTITION_NUMBER",
    "ClusterStatus",
    "Health",
    "HeardState",
    "LeaderRequest",
    "Live",
    "MemberRole",
    "Partition",
    "PartitionOfKey",
    "PartitionsAnswer",
    "Pin",
    "Ready",
    "Root",
    "ScrapeTargets",
]

HeardState = TypeAliasType("HeardState", Literal["active", "suspected", "failed"])
MemberRole = TypeAliasType("MemberRole", Literal["voter", "witness"])


class Member(ResponseModel):
    node_id: Annotated[str, Field(examples=["node1"])]
    address: Annotated[str, Field(examples=["127.0.0.1:8080"])]
    state: Annotated[HeardState, Field(description="Liveness as seen by this server.")]
    role: MemberRole
    zone: str | None
    leads: Annotated[int, Field(description="Partitions that the server leads.")]
    replicas: int


class Membership(ResponseModel):
    total_nodes: int
    active_nodes: int
    suspected_nodes: int
    failed_nodes: int
    has_quorum: bool
    health_score: Annotated[float, Field(description="Share of the members that are active.")]
    nodes: list[Member]


class PartitionCounts(ResponseModel):
    partition_count: int
    replication_factor: int
    without_leader: int
    under_replicated: Annotated[
        int,
        Field(
            description="Partitions with fewer voters than the replication factor and the members "
            "allow, or with a replica that this server does not know to be working."
        ),
    ]
    moving: Annotated[int, Field(description="Partitions with a move under way or planned.")]
    variance: Annotated[float, Field(description="Variance of the number of replicas per server.")]


class Replication(ResponseModel):
    is_healthy: bool
    replication_lag_ms: dict[str, float]
    total_queued_operations: int
    operations_processed: int
    operations_failed: int


class StoreDamage(ResponseModel):
    """A server whose store has lost or altered data, and the state of its repair."""

    node_id: str
    cause: str
    state: Literal["unrepairable", "waiting", "repairing", "repaired"]
    obstacle: Annotated[str | None, Field(description="Why the repair is waiting, if known.")]


class Storage(ResponseModel):
    state: Literal["ok", "full", "failed"]
    disk_bytes: int
    disk_free_bytes: int
    scrubbed_bytes: Annotated[int, Field(description="Verified since the process started.")] = 0
    damage: list[StoreDamage] = Field(
        default_factory=list,
        description="Covers all servers. A finished repair is listed for an hour.",
    )


class Pin(ResponseModel):
    """A history pin: versions from `timestamp` on are kept, regardless of the retention period."""

    name: Annotated[str, Field(description="A backup job's pin is named `backup-<id>`.")]
    timestamp: TimestampText
    age_s: Annotated[int, Field(description="The age of `timestamp`.")]
    ends_at: Annotated[InstantText, Field(description="The pin expires then unless it is renewed.")]


class Upgrade(ResponseModel):
    """The progress of a rolling upgrade."""

    cluster_version: Annotated[
        int, Field(description="Releases that do not support this version are refused.")
    ]
    supported_version: Annotated[
        int, Field(description="The newest cluster version that this server supports.")
    ]
    waiting_for: Annotated[
        list[str],
        Field(description="Members that hold the version back: not upgraded, or not connected."),
    ]


class ClusterStatus(ResponseModel):
    """The cluster's status, as seen by this server."""

    cluster_id: str | None
    node_id: str
    version: str
    leader: Annotated[str | None, Field(description="The leader of the meta group.")]
    term: int
    membership: Membership
    partitions: PartitionCounts
    replication: Replication
    storage: Storage
    mode: Annotated[
        Literal["open", "restoring", "following", "fenced"],
        Field(description="Only an open cluster takes writes; see `GET /v1/restore`."),
    ]
    pins: list[Pin] = Field(default_factory=list)
    follow: Annotated[
        Follow | None, Field(description="The standby state, as in `GET /v1/follow`.")
    ]
    upgrade: Upgrade | None = None
    cypher_timeout_ms: Annotated[
        int | None, Field(description="This server's default timeout of a Cypher statement.")
    ] = None
    cypher_timeout_ms_max: Annotated[
        int | None, Field(description="The longest timeout that a Cypher statement may ask for.")
    ] = None
    batch_operations_max: Annotated[
        int | None, Field(description="The most operations that this server takes in one batch.")
    ] = None
    body_bytes_max: Annotated[
        int | None, Field(description="The largest request body, other than Cypher.")
    ] = None
    cautions: Annotated[
        list[str],
        Field(
            description="Warnings for this server's operator, such as an insecure setup, an "
            "expiring certificate or an unusable new one."
        ),
    ]


class Health(ResponseModel):
    """The cluster's health. The HTTP status code reflects only this server."""

    is_healthy: bool
    failed_nodes_count: int
    reasons: list[str]


class Live(ResponseModel):
    is_live: bool


class Ready(ResponseModel):
    """This server's readiness, and what is missing if it is not ready."""

    is_ready: bool
    joined: bool
    storage_ok: bool
    partitions_with_leader: int
    partition_count: int
    missing: list[str]


class Replica(ResponseModel):
    node_id: str
    replica_id: int
    role: Annotated[
        Literal["voter", "learner", "leaving"],
        Field(description="`leaving`: the replica is being moved off this server."),
    ]
    match_index: Annotated[int | None, Field(description="Known at the leader only.")]
    state: Annotated[
        Literal["ok", "diverged"],
        Field(
            description="`diverged`: the replica differs from the others, serves no requests, and "
            "is being rebuilt."
        ),
    ]


class Partition(ResponseModel):
    """One partition, as seen by this server."""

    partition: int
    leader: str | None
    term: int
    commit_index: int
    applied_index: int
    replicas: list[Replica]
    preferred: Annotated[list[str], Field(description="The servers that the hash ring prefers.")]
    bytes: Annotated[int | None, Field(description="The size on this server, if known.")]


class LeaderRequest(RequestModel):
    """The target of a leader transfer."""

    node_id: Annotated[str, Field(examples=["node2"])]


PARTITION_NUMBER: Final = re.compile("[0-9]{1,4}")


class PartitionsAnswer(ResponseModel):
    partitions: list[Partition]


class PartitionOfKey(Partition):
    """The partition that a CID belongs to."""

    key: CidText
    nodes: Annotated[list[str], Field(description="The servers that have a replica.")]


class ScrapeTargets(ResponseModel):
    """A target group for Prometheus HTTP service discovery."""

    targets: Annotated[list[str], Field(examples=[["10.0.0.1:8080", "10.0.0.2:8080"]])]


class Root(ResponseModel):
    name: str
    version: str
    node_id: str
    links: dict[str, str]
