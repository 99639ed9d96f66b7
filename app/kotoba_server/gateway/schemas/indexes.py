"""API schemas for property indexes and unique constraints."""

from typing import Annotated, Any, Final, Literal

from pydantic import BaseModel, ConfigDict, Field

from kotoba_server.gateway.problems import invalid
from kotoba_server.gateway.schemas.values import (
    CidText,
    Items,
    NameText,
    Omissible,
    RequestModel,
    ResponseModel,
    TimestampText,
)

__all__ = ["EXAMPLES", "DropParameters", "Index", "IndexRequest", "IndexesAnswer"]


class IndexRequest(RequestModel):
    """An index definition. It covers both nodes and edges with the label."""

    label: Annotated[NameText, Field(examples=["Person"])]
    property: Annotated[Omissible[NameText], Field(examples=["name"])] = None
    properties: Annotated[
        Omissible[Items[NameText]],
        Field(
            description="Instead of `property`: the properties of a composite unique index.",
            json_schema_extra={"minItems": 1, "uniqueItems": True},
        ),
    ] = None
    unique: Annotated[
        bool,
        Field(description="Reject two nodes with this label and the same value."),
    ] = False

    def names(self) -> tuple[str, ...]:
        """Return the property names. Raises InvalidRequest unless exactly one field is given."""
        given = self.model_fields_set - {"label", "unique"}
        if given == {"property"} and self.property is not None:
            return (self.property,)
        if given == {"properties"} and self.properties is not None:
            return self.properties
        raise invalid("property", "specify either property or properties")


class DropParameters(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True)

    unique: Annotated[
        bool,
        Field(
            description="Drop the unique index instead of the non-unique one on the same property."
        ),
    ] = False


class Index(ResponseModel):
    """An index or constraint, and its build progress."""

    label: str
    property: str
    state: Annotated[
        Literal["building", "conflicted", "ready", "dropping", "gone"],
        Field(
            description="Queries use the index when it is `ready`. A dropped index is removed in "
            "the background. `conflicted`: existing data violates a constraint (`twins`, "
            "`violation`), which becomes ready automatically once the data is corrected."
        ),
    ]
    partitions_done: Annotated[
        int, Field(description="Partitions that have finished building or dropping the index.")
    ]
    partition_count: int
    population_percent: Annotated[
        float, Field(description="Estimated progress of the build; 100 when the index is `ready`.")
    ] = 0.0
    since: Annotated[
        TimestampText | None,
        Field(description="When `ready`: queries `as_of` this time or later use it."),
    ]
    unique: bool
    properties: Annotated[
        list[str], Field(description="All indexed properties; sorted by name if `unique`.")
    ]
    twins: Annotated[
        list[Annotated[list[CidText], Field(min_length=2, max_length=2)]],
        Field(description="A sample of the duplicate pairs that block a unique index."),
    ]
    name: Annotated[str, Field(description="The name in Cypher, as for `DROP INDEX`.")] = ""
    kind: Annotated[
        str,
        Field(
            description="`range`, or for an index created in Cypher also `text`, `point`, "
            "`vector`, `fulltext` or `lookup`, and for a constraint `exists`, `type` or `key`. A "
            "lookup index has no label and no properties."
        ),
    ] = "range"
    for_relationships: Annotated[
        bool, Field(description="It was created in Cypher for a relationship type.")
    ] = False
    property_type: Annotated[
        str | None, Field(description="The types that a `type` constraint allows.")
    ] = None
    violation: Annotated[
        str | None,
        Field(
            description="An entity that blocks an existence, type or key constraint, or why a "
            "vector or full-text index cannot be built."
        ),
    ] = None


class IndexesAnswer(ResponseModel):
    indexes: list[Index]


EXAMPLES: Final[dict[str, Any]] = {
    "people by name": {"value": {"label": "Person", "property": "name"}},
    "one person for each address": {
        "value": {"label": "Person", "property": "email", "unique": True}
    },
}
