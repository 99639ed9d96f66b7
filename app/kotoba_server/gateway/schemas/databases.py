"""API schemas for databases."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field

from cluster_core.catalog.database_table import NAME_PATTERN
from cluster_core.catalog.databases import PARTITIONS_MAX
from kotoba_server.gateway.schemas.values import InstantText, RequestModel, ResponseModel

__all__ = ["Database", "DatabaseRequest", "DatabasesAnswer"]


class DatabaseRequest(RequestModel):
    """A new, empty database."""

    name: Annotated[
        str,
        Field(
            description="3 to 63 ASCII letters, digits, dots or dashes. Case does not matter.",
            max_length=63,
            json_schema_extra={"pattern": NAME_PATTERN},  # the catalog checks it, and says why
            examples=["shop"],
        ),
    ]
    partition_count: Annotated[
        int,
        Field(
            description="Changing it later takes a backup and a restore.", ge=1, le=PARTITIONS_MAX
        ),
    ] = 1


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
