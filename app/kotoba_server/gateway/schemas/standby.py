"""API schemas for standby replication."""

from typing import Annotated, Any, Final

from pydantic import Field

from cluster_core.common.reports import status
from kotoba_server.gateway.schemas.derived import derived_from
from kotoba_server.gateway.schemas.values import RequestModel, ResponseModel, TimestampText

__all__ = ["EXAMPLES", "Follow", "FollowRequest"]


class FollowRequest(RequestModel):
    """The primary cluster of which this cluster becomes a standby."""

    source: Annotated[
        str,
        Field(
            examples=["https://db1.example.com:8080"],
            description="A server of the primary, as listed in this cluster's "
            "`--primary-addresses`.",
        ),
    ]


@derived_from(status.DatabaseFollowStatus)
class FollowedDatabase(ResponseModel):
    """The replication state of one database."""

    applied: TimestampText | None


@derived_from(status.FollowStatus)
class Follow(ResponseModel):
    """This cluster's replication state: as a standby, a promoted standby or a fenced primary."""

    applied: TimestampText | None
    source_seen: TimestampText | None
    fenced_at: TimestampText | None
    databases: list[FollowedDatabase] = []  # noqa: RUF012 (pydantic copies it)
    expiry_commands: list[str] = []  # noqa: RUF012
    own_credentials: list[str] = []  # noqa: RUF012


EXAMPLES: Final[dict[str, Any]] = {
    "over TLS": {"value": {"source": "https://db1.example.com:8080"}}
}
