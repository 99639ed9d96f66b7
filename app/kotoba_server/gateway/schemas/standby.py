"""API schemas for standby replication."""

from __future__ import annotations

from typing import Annotated, Any, Final

from pydantic import Field

from cluster_core.common.status import FollowState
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


class Follow(ResponseModel):
    """This cluster's replication state: as a standby, a promoted standby or a fenced primary."""

    state: Annotated[
        FollowState,
        Field(
            description="`open`, `following`, `stopped` and `fenced` are stable; the others are "
            "transient. `promoted`: this cluster accepts writes, and the old primary, "
            "which is not fenced yet, may too."
        ),
    ]
    cluster: Annotated[str | None, Field(description="The id of the other cluster.")]
    source: str | None
    applied: Annotated[
        TimestampText | None,
        Field(description="All of the primary's changes up to this time are applied."),
    ]
    lag_ms: Annotated[
        int | None, Field(description="The age of `applied`, while this cluster is a standby.")
    ]
    source_seen: Annotated[
        TimestampText | None, Field(description="The primary's clock at the last contact.")
    ]
    rows_copied: Annotated[int, Field(description="Rows transferred by the initial copy.")]
    fenced_at: Annotated[
        TimestampText | None,
        Field(description="The old primary has accepted no write since this time."),
    ]
    unplanned: Annotated[
        bool,
        Field(
            description="True after an unplanned promotion: writes after `applied` exist only on "
            "the old primary."
        ),
    ]
    switch_refused: Annotated[str | None, Field(description="Why the last switchover was refused.")]
    problem: Annotated[str | None, Field(description="The problem that blocks replication.")]


EXAMPLES: Final[dict[str, Any]] = {
    "over TLS": {"value": {"source": "https://db1.example.com:8080"}}
}
