"""API schemas for cluster membership and rebalancing."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

from pydantic import Field

from cluster_core.common.types import VIRTUAL_NODES_MAX, ZONE_PATTERN
from kotoba_server.gateway.schemas.reads import NoParameters
from kotoba_server.gateway.schemas.status import HeardState, MemberRole
from kotoba_server.gateway.schemas.values import RequestModel, ResponseModel

__all__ = [
    "CHANGES",
    "ListedMember",
    "MemberChange",
    "MembersAnswer",
    "MembersParameters",
    "Rebalancing",
    "RebalancingChange",
    "RemovalParameters",
]

_ZONE: Final = "A rack, room or availability zone. `region/zone` names both levels."
_VIRTUAL_NODES: Final = "The server's weight. Its share of replicas is proportional to it."
_GIVEN_UP: Final = (
    "The server is declared dead, so its replicas are re-replicated at once, "
    "until it responds again. It remains a member."
)


class ListedMember(ResponseModel):
    """A cluster member, with its membership state and its liveness."""

    member_id: Annotated[
        str,
        Field(
            description="The permanent id of this server's store. If the name was used before, it "
            "has a suffix: `node1#7`.",
            examples=["node1"],
        ),
    ]
    node_id: Annotated[str, Field(description="The server's name.", examples=["node1"])]
    address: Annotated[str, Field(examples=["127.0.0.1:8080"])]
    state: Annotated[
        Literal["joining", "active", "draining", "lost", "removed"],
        Field(
            description="`draining`: it is removed once its replicas have moved. `lost`: it was "
            "removed by force and its replicas are being replaced. Both can be undone "
            "until it is `removed`."
        ),
    ]
    heard: Annotated[
        HeardState | None,
        Field(description="Liveness as seen by this server. Null when it is `removed`."),
    ]
    silent_s: Annotated[int, Field(description="Seconds since the last contact.")]
    role: MemberRole
    zone: Annotated[str | None, Field(description=_ZONE)]
    leads: Annotated[int, Field(description="Partitions that the server leads.")]
    replicas: Annotated[
        int,
        Field(description="Includes replicas that are moving to or from the server."),
    ]
    virtual_nodes: Annotated[int, Field(description=_VIRTUAL_NODES, examples=[100])]
    given_up: Annotated[bool, Field(description=_GIVEN_UP)]


class MembersAnswer(ResponseModel):
    version: Annotated[int, Field(description="Increases with every membership change.")]
    members: list[ListedMember]


class MembersParameters(NoParameters):
    removed: Annotated[bool, Field(description="Also list removed members.")] = False


class RemovalParameters(NoParameters):
    force: Annotated[
        bool,
        Field(
            description="Remove it without its cooperation, because it is dead or has lost its "
            "disk."
        ),
    ] = False


class MemberChange(RequestModel):
    """Changes to a member. Omitted and null fields are left unchanged."""

    state: Annotated[
        Literal["active"] | None,
        Field(description="Cancels a removal. Cannot be combined with other fields."),
    ] = None
    zone: Annotated[
        str | None,
        Field(pattern=f"^$|{ZONE_PATTERN}", description=f"{_ZONE} An empty string clears it."),
    ] = None
    role: Annotated[
        MemberRole | None,
        Field(description="A witness has a replica of every partition but never votes."),
    ] = None
    virtual_nodes: Annotated[
        int | None, Field(ge=1, le=VIRTUAL_NODES_MAX, description=_VIRTUAL_NODES)
    ] = None
    given_up: Annotated[bool | None, Field(description=_GIVEN_UP)] = None


CHANGES: Final[dict[str, Any]] = {
    "cancel a removal": {"value": {"state": "active"}},
    "set the zone": {"value": {"zone": "eu/1"}},
    "double the share of replicas": {"value": {"virtual_nodes": 200}},
    "replace a dead server now": {"value": {"given_up": True}},
}


class Move(ResponseModel):
    """A partition whose replicas are being moved."""

    partition: int
    sources: Annotated[
        list[str],
        Field(description="Servers that drop their replicas once the new ones have caught up."),
    ]
    targets: Annotated[
        list[str], Field(description="Servers whose new replicas have not caught up yet.")
    ]
    step: Annotated[
        Literal["waiting", "copying", "catching_up", "finishing"],
        Field(
            description="`waiting` for its turn, `copying` a snapshot, `catching_up` with later "
            "writes, or `finishing`: removing the replicas at `sources`."
        ),
    ]
    copied_bytes: Annotated[int, Field(description="Snapshot bytes received so far.")]


class Rebalancing(ResponseModel):
    """The progress of rebalancing."""

    paused: bool
    leader_zones: Annotated[
        list[str],
        Field(description="Preferred zones for leaders. The first one that has a voter is used."),
    ]
    moving: list[Move]
    replicas_left: Annotated[
        int, Field(description="Replicas that remain to be copied under the current plan.")
    ]
    seconds_left: Annotated[
        int | None,
        Field(
            description="An estimate from recent copies. Null if there were too few, or while "
            "`paused`."
        ),
    ]
    stranded: Annotated[
        int,
        Field(
            description="Partitions whose replica on a leaving, lost or long-unreachable server "
            "cannot be moved. They need another server or a quorum."
        ),
    ]


class RebalancingChange(RequestModel):
    """Changes to the rebalancing settings. Omitted and null fields are left unchanged."""

    paused: Annotated[
        bool | None, Field(description="Start no new moves. Moves in progress finish.")
    ] = None
    leader_zones: Annotated[
        list[str] | None, Field(description="Zones or regions, in order of preference.")
    ] = None
