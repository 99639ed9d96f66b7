"""Members and the moving of replicas as clients see and change them."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

from pydantic import Field, TypeAdapter

from cluster_core.common.types import VIRTUAL_NODES_MAX, ZONE_PATTERN
from kotoba_server.gateway.schemas.reads import NoParameters
from kotoba_server.gateway.schemas.status import HeardState, MemberRole
from kotoba_server.gateway.schemas.values import AnswerModel, RequestModel

__all__ = [
    "CHANGES",
    "MEMBER_CHANGE",
    "REBALANCING_CHANGE",
    "ListedMember",
    "MemberChange",
    "MembersAnswer",
    "MembersParameters",
    "Rebalancing",
    "RebalancingChange",
    "RemovalParameters",
]

_ZONE: Final = "A rack, a room or an availability zone; `region/zone` names two at once."
_VIRTUAL_NODES: Final = "As how many it counts: its share of the replicas is in proportion."
_GIVEN_UP: Final = (
    "It is dead: others replace what it has at once, until it is heard again. It stays a member."
)


class ListedMember(AnswerModel):
    """A member: what the cluster has decided about it, and how it is heard."""

    member_id: Annotated[
        str,
        Field(
            description="Of this disk, for ever. Where another one had the name before: `node1#7`.",
            examples=["node1"],
        ),
    ]
    node_id: Annotated[str, Field(description="Its name.", examples=["node1"])]
    address: Annotated[str, Field(examples=["127.0.0.1:8080"])]
    state: Annotated[
        Literal["joining", "active", "draining", "lost", "removed"],
        Field(
            description="`draining`: it goes when all that it has is elsewhere. `lost`: it was "
            "forced out, and others replace it. Both can be taken back until it is `removed`."
        ),
    ]
    heard: Annotated[
        HeardState | None,
        Field(description="By the cluster node that answers. Null when it is `removed`."),
    ]
    silent_s: Annotated[int, Field(description="Whole seconds since it was heard.")]
    role: MemberRole
    zone: Annotated[str | None, Field(description=_ZONE)]
    leads: Annotated[int, Field(description="Partitions led there.")]
    replicas: Annotated[
        int,
        Field(description="Those on their way to it or away from it are counted, too."),
    ]
    virtual_nodes: Annotated[int, Field(description=_VIRTUAL_NODES, examples=[100])]
    given_up: Annotated[bool, Field(description=_GIVEN_UP)]


class MembersAnswer(AnswerModel):
    version: Annotated[int, Field(description="Grows with every change of the list.")]
    members: list[ListedMember]


class MembersParameters(NoParameters):
    removed: Annotated[bool, Field(description="List those that were removed as well.")] = False


class RemovalParameters(NoParameters):
    force: Annotated[
        bool, Field(description="Without its help: it is dead, or has lost its disk.")
    ] = False


class MemberChange(RequestModel):
    """What to change; what is left out, or null, stays as it is."""

    state: Annotated[
        Literal["active"] | None,
        Field(description="Takes a removal back, and goes without the others."),
    ] = None
    zone: Annotated[
        str | None, Field(pattern=f"^$|{ZONE_PATTERN}", description=f"{_ZONE} Empty: none.")
    ] = None
    role: Annotated[
        MemberRole | None,
        Field(description="A witness has a copy of everything, and votes nowhere."),
    ] = None
    virtual_nodes: Annotated[
        int | None, Field(ge=1, le=VIRTUAL_NODES_MAX, description=_VIRTUAL_NODES)
    ] = None
    given_up: Annotated[bool | None, Field(description=_GIVEN_UP)] = None


MEMBER_CHANGE: Final[TypeAdapter[MemberChange]] = TypeAdapter(MemberChange)

CHANGES: Final[dict[str, Any]] = {
    "keep it after all": {"value": {"state": "active"}},
    "say where it stands": {"value": {"zone": "eu/1"}},
    "give it twice the usual share": {"value": {"virtual_nodes": 200}},
    "replace a dead one now": {"value": {"given_up": True}},
}


class Move(AnswerModel):
    """A partition whose replicas are not yet where they are wanted."""

    partition: int
    sources: Annotated[
        list[str], Field(description="They give their replicas up when the new ones have all.")
    ]
    targets: Annotated[
        list[str], Field(description="They have a new replica that has not got all yet.")
    ]
    step: Annotated[
        Literal["waiting", "copying", "catching_up", "finishing"],
        Field(
            description="`waiting` for its turn, `copying` a snapshot, `catching_up` with what was "
            "written since, or `finishing`: all is there, and `sources` are let go."
        ),
    ]
    copied_bytes: Annotated[int, Field(description="What has arrived of a snapshot.")]


class Rebalancing(AnswerModel):
    """What moves, and how much there is still to do."""

    paused: bool
    leader_zones: Annotated[
        list[str],
        Field(description="Where leaders stand: in the first of these that has a voter."),
    ]
    moving: list[Move]
    replicas_left: Annotated[
        int, Field(description="That have yet to be copied, as things stand now.")
    ]
    seconds_left: Annotated[
        int | None,
        Field(
            description="By how long the last copies took. Null while too few were made to tell, "
            "and while it is `paused`."
        ),
    ]
    stranded: Annotated[
        int,
        Field(
            description="Partitions with a replica at a node that leaves, is lost, or was silent "
            "for long, though nothing more can move: another node is needed, or a quorum."
        ),
    ]


class RebalancingChange(RequestModel):
    """What to change; what is left out, or null, stays as it is."""

    paused: Annotated[
        bool | None, Field(description="Begin no move; what moves already arrives.")
    ] = None
    leader_zones: Annotated[
        list[str] | None, Field(description="Zones or regions, the first one first.")
    ] = None


REBALANCING_CHANGE: Final[TypeAdapter[RebalancingChange]] = TypeAdapter(RebalancingChange)
