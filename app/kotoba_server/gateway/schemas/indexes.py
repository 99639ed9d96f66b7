"""Indexes as clients declare and see them."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

from pydantic import BaseModel, ConfigDict, Field, TypeAdapter

from kotoba_server.gateway.problems import invalid
from kotoba_server.gateway.schemas.values import (
    AnswerModel,
    CidText,
    Items,
    NameText,
    Omissible,
    RequestModel,
    TimestampText,
)

__all__ = ["EXAMPLES", "INDEX_REQUEST", "DropParameters", "Index", "IndexRequest", "IndexesAnswer"]


class IndexRequest(RequestModel):
    """Which entities, nodes and edges alike, and which of their properties."""

    label: Annotated[NameText, Field(examples=["Person"])]
    property: Annotated[Omissible[NameText], Field(examples=["name"])] = None
    properties: Annotated[
        Omissible[Items[NameText]],
        Field(
            description="In place of `property`: several that are unique together.",
            json_schema_extra={"minItems": 1, "uniqueItems": True},
        ),
    ] = None
    unique: Annotated[
        bool,
        Field(description="No two nodes with the label may have the same value there."),
    ] = False

    def names(self) -> tuple[str, ...]:
        """Raises InvalidRequest unless one of the two is given."""
        given = self.model_fields_set - {"label", "unique"}
        if given == {"property"} and self.property is not None:
            return (self.property,)
        if given == {"properties"} and self.properties is not None:
            return self.properties
        raise invalid("property", "say property, or properties for several")


class DropParameters(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True)

    unique: Annotated[
        bool, Field(description="The unique index; one that is not is another, on the same.")
    ] = False


INDEX_REQUEST: Final[TypeAdapter[IndexRequest]] = TypeAdapter(IndexRequest)


class Index(AnswerModel):
    """A declared index, and how far it is."""

    label: str
    property: str
    state: Annotated[
        Literal["building", "conflicted", "ready", "dropping", "gone"],
        Field(
            description="Queries use it when it is `ready`. A dropped one goes on its own. "
            "`conflicted`: it is to be unique, and there are `twins`; it becomes ready by itself "
            "when they differ."
        ),
    ]
    partitions_done: Annotated[
        int, Field(description="Partitions that have built it, or have dropped it.")
    ]
    partition_count: int
    since: Annotated[
        TimestampText | None,
        Field(description="When `ready`: queries `as_of` this time or later use it."),
    ]
    unique: bool
    properties: Annotated[list[str], Field(description="All of them, in the order of their names.")]
    twins: Annotated[
        list[Annotated[list[CidText], Field(min_length=2, max_length=2)]],
        Field(description="Some pairs of nodes with the same values, while that is in the way."),
    ]


class IndexesAnswer(AnswerModel):
    indexes: list[Index]


EXAMPLES: Final[dict[str, Any]] = {
    "people by name": {"value": {"label": "Person", "property": "name"}},
    "one person for each address": {
        "value": {"label": "Person", "property": "email", "unique": True}
    },
}
