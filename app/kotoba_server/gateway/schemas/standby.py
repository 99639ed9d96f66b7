"""Following another cluster, as operators ask for it and see it."""

from __future__ import annotations

from typing import Annotated, Any, Final

from pydantic import Field, TypeAdapter

from cluster_core.common.status import FollowState
from kotoba_server.gateway.schemas.values import AnswerModel, RequestModel, TimestampText

__all__ = ["EXAMPLES", "FOLLOW_REQUEST", "Follow", "FollowRequest"]


class FollowRequest(RequestModel):
    """Which cluster this one shall follow."""

    source: Annotated[
        str,
        Field(
            examples=["https://db1.example.com:8080"],
            description="One of its nodes, as the `--primary-addresses` of the nodes here name it.",
        ),
    ]


FOLLOW_REQUEST: Final[TypeAdapter[FollowRequest]] = TypeAdapter(FollowRequest)


class Follow(AnswerModel):
    """How this cluster stands to the one that it follows, has followed, or has given way to."""

    state: Annotated[
        FollowState,
        Field(
            description="`open`, `following`, `stopped` and `fenced` last; the others pass. "
            "`promoted`: it takes writes, and the old cluster, which is not fenced yet, may too."
        ),
    ]
    cluster: Annotated[str | None, Field(description="The id of the other one.")]
    source: str | None
    applied: Annotated[
        TimestampText | None, Field(description="Up to when it has all of its source.")
    ]
    lag_ms: Annotated[int | None, Field(description="How long ago that was, while it follows.")]
    source_seen: Annotated[
        TimestampText | None, Field(description="The source's clock when it was last heard.")
    ]
    rows_copied: Annotated[int, Field(description="By the first copy.")]
    fenced_at: Annotated[
        TimestampText | None, Field(description="The old cluster has taken no write since.")
    ]
    unplanned: Annotated[
        bool,
        Field(description="A promotion: what the old cluster wrote after `applied` is only there."),
    ]
    switch_refused: Annotated[str | None, Field(description="Why the last one came to nothing.")]
    problem: Annotated[str | None, Field(description="What is in its way.")]


EXAMPLES: Final[dict[str, Any]] = {
    "over TLS": {"value": {"source": "https://db1.example.com:8080"}}
}
