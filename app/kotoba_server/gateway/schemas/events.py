"""API schemas for the event stream and change feed, ``WS /v1/events``.

They document the output of :func:`kotoba_server.gateway.routes.events.event_json`.
"""

from typing import Annotated, Any, Final, Literal, TypeAliasType

from fastapi.encoders import jsonable_encoder
from pydantic import Field, TypeAdapter, WithJsonSchema

from cluster_core.graph.model.events import EventType
from kotoba_server.gateway.schemas.entities import Entity
from kotoba_server.gateway.schemas.values import (
    CidText,
    InstantText,
    Omissible,
    PastTimeText,
    ResponseModel,
    TimestampText,
    add_number_formats,
)

__all__ = ["PARAMETERS", "event_schemas"]

PARAMETERS: Final[dict[str, dict[str, Any]]] = {
    "types": {
        "type": "string",
        "description": "Event types to send, separated by commas. `Change` includes `Resolved`.",
        "examples": ["NodeFailed,LeaderElected,Change"],
    },
    "labels": {
        "type": "string",
        "description": "Only changes of nodes or edges that have one of these labels, or had it "
        "until this change.",
        "examples": ["Person,KNOWS"],
    },
    "partitions": {
        "type": "string",
        "description": "Only changes in these partitions.",
        "examples": ["1,2"],
    },
    "partition_count": {
        "type": "integer",
        "description": "The partition count to which `partitions` refers. Required with it once "
        "the database has followed a primary, or restored a backup, with another count.",
    },
    "include": {
        "type": "string",
        "enum": ["entity"],
        "description": "Include the written version of the node or edge with each creation and "
        "update.",
    },
    "since": {
        **TypeAdapter(PastTimeText).json_schema(),
        "description": "Send the changes after this time: the timestamp of a `Resolved`, or RFC "
        "3339.",
    },
}
"""The URL's query parameters, with their schemas."""

ClusterEventType = TypeAliasType(
    "ClusterEventType",
    Annotated[
        EventType,
        WithJsonSchema(
            {
                "type": "string",
                "enum": list(EventType),
                "description": "\n".join(f"- `{one}`: {one.meaning}" for one in EventType),
            }
        ),
    ],
)


class ClusterEvent(ResponseModel):
    """A cluster event, as observed by this server."""

    type: ClusterEventType
    node_id: Annotated[str, Field(examples=["node1"])]
    at: Annotated[InstantText, Field(description="By this server's clock.")]
    id: str
    partition: Annotated[
        Omissible[int], Field(description="The partition concerned. Absent for the meta group.")
    ] = None
    term: Annotated[Omissible[int], Field(description="With `LeaderElected`.")] = None
    detail: Omissible[str] = None


class Change(ResponseModel):
    """One committed change of the graph."""

    type: Literal["Change"]
    op: Literal[
        "create_node", "update_node", "delete_node", "create_edge", "update_edge", "delete_edge"
    ]
    cid: CidText
    version: Annotated[CidText | None, Field(description="Null for a deletion.")]
    partition: int
    timestamp: TimestampText
    label: Annotated[str | None, Field(description="The label of an edge.")]
    labels: Annotated[list[str], Field(description="The labels of a node.")]
    lost_labels: Annotated[
        list[str], Field(description="The labels that an update removed from a node.")
    ]
    entity: Annotated[
        Omissible[Entity],
        Field(description="With `include=entity`: the entity at `version`. Absent for a deletion."),
    ] = None


class Resolved(ResponseModel):
    """A checkpoint: all changes up to `timestamp` have been sent. Resume after it with `since=`."""

    type: Literal["Resolved"]
    timestamp: TimestampText


_SCHEMAS: Final = "#/components/schemas/"
_MAPPING: Final = {
    **{str(one): f"{_SCHEMAS}ClusterEvent" for one in EventType},
    "Change": f"{_SCHEMAS}Change",
    "Resolved": f"{_SCHEMAS}Resolved",
}

EventMessage = TypeAliasType(
    "EventMessage",
    Annotated[
        ClusterEvent | Change | Resolved,
        Field(
            json_schema_extra={"discriminator": {"propertyName": "type", "mapping": dict(_MAPPING)}}
        ),
    ],
)


def event_schemas() -> dict[str, Any]:
    """Return the event schemas by name, for the components of both API documents."""
    # Wrapped in a list, because the outermost type of a schema gets no name.
    schema = TypeAdapter(list[EventMessage]).json_schema(ref_template=_SCHEMAS + "{model}")
    # As FastAPI does, drop the null default that pydantic gives to fields that are never null.
    schemas: dict[str, Any] = jsonable_encoder(schema["$defs"], exclude_none=True)
    add_number_formats(schemas)
    return schemas
