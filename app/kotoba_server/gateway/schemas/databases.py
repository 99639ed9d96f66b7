"""API schemas for databases."""

from typing import Annotated, Literal

from pydantic import Field

from cluster_core.catalog.database_table import NAME_PATTERN
from cluster_core.catalog.databases import PARTITIONS_MAX
from kotoba_server.gateway.schemas.values import (
    InstantText,
    PastTimeText,
    RequestModel,
    ResponseModel,
)

__all__ = ["CloneRequest", "Database", "DatabaseRequest", "DatabasesAnswer"]

_NewName = Annotated[
    str,
    Field(
        description="3 to 63 ASCII letters, digits, dots or dashes. Case does not matter.",
        max_length=63,
        json_schema_extra={"pattern": NAME_PATTERN},  # the catalog checks it, and says why
        examples=["shop"],
    ),
]


class DatabaseRequest(RequestModel):
    """A new, empty database."""

    name: _NewName
    partition_count: Annotated[
        int,
        Field(description="Changing it later takes a clone.", ge=1, le=PARTITIONS_MAX),
    ] = 1


class CloneRequest(RequestModel):
    """A new database that is a copy of an existing one."""

    name: _NewName
    as_of: Annotated[
        PastTimeText | None, Field(description="RFC 3339 or a timestamp. Null means now.")
    ] = None
    partition_count: Annotated[
        Annotated[int, Field(ge=1, le=PARTITIONS_MAX)] | None,
        Field(description="Null means the source's."),
    ] = None


class Database(ResponseModel):
    """A database of the cluster."""

    name: Annotated[str, Field(examples=["shop"])]
    id: Annotated[int, Field(description="It is never reused, unlike the name.")]
    state: Literal["online", "restoring", "dropping", "dropped"]
    partition_count: int
    created_at: Annotated[InstantText | None, Field(description="Null for `neo4j`.")]
    aliases: list[str] = Field(default=[], description="Its other names.")


class DatabasesAnswer(ResponseModel):
    databases: Annotated[list[Database], Field(description="Oldest first.")]
