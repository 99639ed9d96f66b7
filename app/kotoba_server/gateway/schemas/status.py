"""API schemas for cluster status, health and partitions (``common/reports/status.py``)."""

import re
from typing import Annotated, Final, Literal, TypeAliasType

from pydantic import Field

from cluster_core.common.reports import status
from kotoba_server.gateway.schemas.derived import derived_from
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


@derived_from(status.MemberStatus)
class Member(ResponseModel):
    node_id: Annotated[str, Field(examples=["node1"])]
    address: Annotated[str, Field(examples=["127.0.0.1:8080"])]
    state: HeardState
    role: MemberRole


@derived_from(status.MembershipStatus)
class Membership(ResponseModel): ...


@derived_from(status.PartitionsStatus)
class PartitionCounts(ResponseModel): ...


@derived_from(status.ReplicationStatus)
class Replication(ResponseModel): ...


@derived_from(status.DamageStatus)
class StoreDamage(ResponseModel):
    """A server whose store has lost or altered data, and the state of its repair."""


@derived_from(status.StorageStatus)
class Storage(ResponseModel):
    state: Literal["ok", "full", "failed"]
    scrubbed_bytes: int = 0
    damage: list[StoreDamage] = Field(default_factory=list)


@derived_from(status.PinStatus)
class Pin(ResponseModel):
    """A history pin: versions from `timestamp` on are kept, regardless of the retention period."""

    timestamp: TimestampText
    ends_at: InstantText


@derived_from(status.UpgradeStatus)
class Upgrade(ResponseModel):
    """The progress of a rolling upgrade."""


@derived_from(status.ClusterStatus)
class ClusterStatus(ResponseModel):
    """The cluster's status, as seen by this server."""

    mode: Literal["open", "restoring", "following", "fenced"]
    pins: list[Pin] = Field(default_factory=list)
    follow: Follow | None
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
    entity_bytes_max: Annotated[
        int | None, Field(description="The largest stored size of a node or edge.")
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


@derived_from(status.ReadyStatus)
class Ready(ResponseModel):
    """This server's readiness, and what is missing if it is not ready."""


@derived_from(status.ReplicaStatus)
class Replica(ResponseModel):
    role: Literal["voter", "learner", "leaving"]


@derived_from(status.PartitionStatus)
class Partition(ResponseModel):
    """One partition, as seen by this server."""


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


class OidcProvider(ResponseModel):
    """An identity provider. Discovered endpoints are absent until the server has reached it."""

    id: str
    name: str
    auth_flow: str
    params: dict[str, str]
    config: dict[str, str]
    well_known_discovery_uri: Annotated[str, Field(description="Empty without discovery.")]
    auth_endpoint: str = ""
    token_endpoint: str = ""
    auth_params: dict[str, str] = Field(default_factory=dict)
    token_params: dict[str, str] = Field(default_factory=dict)


class AuthConfig(ResponseModel):
    """Present with single sign-on."""

    oidc_providers: list[OidcProvider]


class Root(ResponseModel):
    """Name, version and links.

    If the cluster needs credentials and the request has none, the response omits `name`, `version`,
    `node_id` and `links`, although they are marked as required.
    """

    name: str
    version: str
    node_id: str
    links: dict[str, str]
    query: Annotated[str, Field(description="Neo4j's discovery, like the fields that follow.")] = ""
    transaction: str = ""
    bolt_direct: str = ""
    bolt_routing: str = ""
    neo4j_version: str = ""
    neo4j_edition: str = ""
    auth_config: Annotated[AuthConfig | None, Field(exclude_if=lambda value: not value)] = None
