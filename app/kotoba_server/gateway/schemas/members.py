"""API schemas for cluster membership and rebalancing."""

from typing import Annotated, Any, Final, Literal

from pydantic import Field

from cluster_core.common.reports import status
from cluster_core.common.types import VIRTUAL_NODES_MAX, ZONE_PATTERN
from kotoba_server.gateway.schemas.derived import derived_from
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


@derived_from(status.ListedMember)
class ListedMember(ResponseModel):
    """A cluster member, with its membership state and its liveness."""

    member_id: Annotated[str, Field(examples=["node1"])]
    node_id: Annotated[str, Field(examples=["node1"])]
    address: Annotated[str, Field(examples=["127.0.0.1:8080"])]
    heard: HeardState | None
    role: MemberRole
    virtual_nodes: Annotated[int, Field(examples=[100])]


@derived_from(status.MembersStatus)
class MembersAnswer(ResponseModel): ...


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


@derived_from(status.MoveStatus)
class Move(ResponseModel):
    """A partition whose replicas are being moved."""

    database: str = "neo4j"


@derived_from(status.RebalancingStatus)
class Rebalancing(ResponseModel):
    """The progress of rebalancing."""


class RebalancingChange(RequestModel):
    """Changes to the rebalancing settings. Omitted and null fields are left unchanged."""

    paused: Annotated[
        bool | None, Field(description="Start no new moves. Moves in progress finish.")
    ] = None
    leader_zones: Annotated[
        list[str] | None, Field(description="Zones or regions, in order of preference.")
    ] = None
