"""The messages of ``WS /v1/events``: documents :func:`kotoba_server.gateway.routes.events.event_json`."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

from fastapi.encoders import jsonable_encoder
from pydantic import Field, TypeAdapter, WithJsonSchema
from typing_extensions import TypeAliasType

from cluster_core.graph.events import EventType
from kotoba_server.gateway.schemas.entities import Entity
from kotoba_server.gateway.schemas.values import (
    AnswerModel,
    CidText,
    InstantText,
    Omissible,
    PastTimeText,
    TimestampText,
    say_widths,
)

__all__ = ["PARAMETERS", "event_schemas"]

PARAMETERS: Final[dict[str, dict[str, Any]]] = {
    "types": {
        "type": "string",
        "description": "Only these, separated by commas. `Resolved` goes along with `Change`.",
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
    "include": {
        "type": "string",
        "enum": ["entity"],
        "description": "Each creation and update brings the node or edge along, as it was then.",
    },
    "since": {
        **TypeAdapter(PastTimeText).json_schema(),
        "description": "Changes begin behind this time: the timestamp of a `Resolved`, or RFC "
        "3339.",
    },
}
"""Those of the URL, with their schemas."""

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


class ClusterEvent(AnswerModel):
    """Something that this cluster node saw happen in the cluster."""

    type: ClusterEventType
    node_id: Annotated[str, Field(examples=["node1"])]
    at: Annotated[InstantText, Field(description="By this node's clock.")]
    id: str
    partition: Annotated[
        Omissible[int], Field(description="Where it is about one; else the meta group's.")
    ] = None
    term: Annotated[Omissible[int], Field(description="With `LeaderElected`.")] = None
    detail: Omissible[str] = None


class Change(AnswerModel):
    """One committed change of the graph."""

    type: Literal["Change"]
    op: Literal[
        "create_node", "update_node", "delete_node", "create_edge", "update_edge", "delete_edge"
    ]
    cid: CidText
    version: Annotated[CidText | None, Field(description="Null where it was deleted.")]
    partition: int
    timestamp: TimestampText
    label: Annotated[str | None, Field(description="Of an edge.")]
    labels: Annotated[list[str], Field(description="Of a node.")]
    lost_labels: Annotated[list[str], Field(description="That an update took from a node.")]
    entity: Annotated[
        Omissible[Entity],
        Field(description="With `include=entity`, as it was at `version`; a deletion has none."),
    ] = None


class Resolved(AnswerModel):
    """Every change up to `timestamp` has come: `since=` continues behind it."""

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
    """Their schemas by name, for the components of both documents."""
    # Of a list, because the outermost type of a schema has no name in it.
    schema = TypeAdapter(list[EventMessage]).json_schema(ref_template=_SCHEMAS + "{model}")
    # Without the null that pydantic has as the default of what is never null, as FastAPI does it.
    schemas: dict[str, Any] = jsonable_encoder(schema["$defs"], exclude_none=True)
    say_widths(schemas)
    return schemas
