"""API schemas for restore and bulk load."""

from typing import Annotated, Any, Final

from pydantic import Field

from cluster_core.catalog.databases import PARTITIONS_MAX
from cluster_core.common.reports import status
from cluster_core.common.reports.status import Obstacle
from kotoba_server.gateway.schemas.derived import derived_from
from kotoba_server.gateway.schemas.values import (
    InstantText,
    PastTimeText,
    RequestModel,
    ResponseModel,
    TimestampText,
)

__all__ = [
    "END_EXAMPLES",
    "EXAMPLES",
    "INSISTENCE_EXAMPLES",
    "PAGE_TYPE",
    "Insistence",
    "LoadEnd",
    "LoadedPage",
    "Restore",
    "RestoreRequest",
]

PAGE_TYPE: Final = b"application/zstd"


class RestoreRequest(RequestModel):
    """The backup to restore into this cluster."""

    target: Annotated[
        str,
        Field(
            examples=["/var/backups/kotoba"],
            description="A folder or bucket at or below one of the servers' `--backup-targets`.",
        ),
    ]
    cluster: Annotated[
        str | None,
        Field(description="The cluster id, if the target has backups of several clusters."),
    ] = None
    as_of: Annotated[
        PastTimeText | None,
        Field(description="RFC 3339 or a timestamp. Null means the end of the newest backup."),
    ] = None
    with_keys: Annotated[
        bool,
        Field(
            description="Add the backup's API keys, users and roles to a cluster that has "
            "credentials. A cluster without any gets them unless `without_keys` is true."
        ),
    ] = False
    without_keys: Annotated[
        bool,
        Field(
            description="Leave a cluster without credentials open to every client, although the "
            "backup has API keys or users."
        ),
    ] = False
    forget_keys: Annotated[
        bool,
        Field(
            description="Open without waiting, although a retry with an `Idempotency-Key` from "
            "the last hour may then be executed again."
        ),
    ] = False
    source_database: Annotated[
        Annotated[str, Field(max_length=63)] | None,
        Field(
            description="Restore only this database of the backups. Null means the database that "
            "the path names, and for `neo4j` all databases."
        ),
    ] = None
    partition_count: Annotated[
        Annotated[int, Field(ge=1, le=PARTITIONS_MAX)] | None,
        Field(description="For a database that the restore creates. Null means the backup's."),
    ] = None


class Insistence(RequestModel):
    """Forces a blocked restore to continue."""

    state: Annotated[Obstacle, Field(description="The blocked state to override.")]


class LoadEnd(RequestModel):
    """Ends a bulk load after all segments have been sent."""

    sum: Annotated[
        str,
        Field(
            pattern=r"^[0-9a-f]{64}$",
            examples=["0" * 64],
            description="The checksum: the sum of the hashes in the CIDs of all rows, modulo "
            "2^256.",
        ),
    ]


class LoadedPage(ResponseModel):
    """Confirms that a majority of each partition's replicas has stored the segment."""

    rows: int


@derived_from(status.RestoreNote)
class RestoreNote(ResponseModel):
    """A restored definition that may differ from that of the restored moment."""


@derived_from(status.RestoreStatus)
class Restore(ResponseModel):
    """The current or most recent restore or bulk load."""

    as_of: TimestampText
    began_at: InstantText
    opens_at: InstantText | None
    source_database: str | None = None
    other_databases: list[str] | None = None
    other_databases_done: int | None = None
    is_unprotected: bool | None = None
    notes: list[RestoreNote] | None = None
    estimated_bytes: int | None = None
    cache_percent: float | None = None
    partly_done: float | None = None
    search_percent: float | None = None


EXAMPLES: Final[dict[str, Any]] = {
    "the newest backup": {"value": {"target": "/var/backups/kotoba"}}
}
INSISTENCE_EXAMPLES: Final[dict[str, Any]] = {"accept a mismatch": {"value": {"state": "differs"}}}
END_EXAMPLES: Final[dict[str, Any]] = {"without any rows": {"value": {"sum": "0" * 64}}}
