"""Restores and first loads, as operators ask for them and see them."""

from __future__ import annotations

from typing import Annotated, Any, Final

from pydantic import Field, TypeAdapter

from cluster_core.common.status import Obstacle, RestoreState
from kotoba_server.gateway.schemas.values import (
    AnswerModel,
    InstantText,
    PastTimeText,
    RequestModel,
    TimestampText,
)

__all__ = [
    "END_EXAMPLES",
    "EXAMPLES",
    "INSISTENCE",
    "INSISTENCE_EXAMPLES",
    "LOAD_END",
    "PAGE_TYPE",
    "RESTORE_REQUEST",
    "Insistence",
    "LoadEnd",
    "LoadedPage",
    "Restore",
    "RestoreRequest",
]

PAGE_TYPE: Final = b"application/zstd"


class RestoreRequest(RequestModel):
    """Which graph this cluster shall have."""

    target: Annotated[
        str,
        Field(
            examples=["/var/backups/kotoba"],
            description="A folder or a bucket, below the `--backup-targets` of the nodes.",
        ),
    ]
    cluster: Annotated[
        str | None, Field(description="Whose backups, where the target has those of several.")
    ] = None
    as_of: Annotated[
        PastTimeText | None,
        Field(description="RFC 3339, or a timestamp. Null: the end of the newest backup."),
    ] = None
    with_keys: Annotated[
        bool, Field(description="The API keys of the backup are valid here too, once it is done.")
    ] = False
    forget_keys: Annotated[
        bool,
        Field(
            description="Open although a retry under an `Idempotency-Key` of the last hour may be "
            "executed once more."
        ),
    ] = False


RESTORE_REQUEST: Final[TypeAdapter[RestoreRequest]] = TypeAdapter(RestoreRequest)


class Insistence(RequestModel):
    """An operator knows what is in the way, and wants to go on."""

    state: Annotated[Obstacle, Field(description="The one that it was seen in, and shall leave.")]


INSISTENCE: Final[TypeAdapter[Insistence]] = TypeAdapter(Insistence)


class LoadEnd(RequestModel):
    """All pages were sent."""

    sum: Annotated[
        str,
        Field(
            pattern=r"^[0-9a-f]{64}$",
            examples=["0" * 64],
            description="Of the hashes in the CIDs of all their rows, modulo 2^256.",
        ),
    ]


LOAD_END: Final[TypeAdapter[LoadEnd]] = TypeAdapter(LoadEnd)


class LoadedPage(AnswerModel):
    """A majority of each partition's replicas has it."""

    rows: int


class Restore(AnswerModel):
    """The restore or first load that is under way, or the last one."""

    state: Annotated[
        RestoreState,
        Field(
            description="`damaged` and `differs` wait for an operator, `waiting` for `opens_at`; "
            "`done` and `given_up` are the end."
        ),
    ]
    target: str | None
    cluster: Annotated[str | None, Field(description="That of the backups.")]
    initial: Annotated[str | None, Field(description="What a first load is called.")]
    as_of: Annotated[TimestampText, Field(description="The moment whose graph it brings.")]
    began_at: InstantText
    done: int
    count: Annotated[int, Field(description="Pages while it loads, then partitions.")]
    rows: Annotated[int, Field(description="That were loaded from a backup.")]
    nodes: Annotated[int, Field(description="That the check has counted, as `edges`.")]
    edges: int
    opens_at: InstantText | None
    api_keys: Annotated[list[str], Field(description="Those that come with it: id, name, role.")]
    problem: Annotated[str | None, Field(description="What is, or was, in its way.")]


EXAMPLES: Final[dict[str, Any]] = {"the newest": {"value": {"target": "/var/backups/kotoba"}}}
INSISTENCE_EXAMPLES: Final[dict[str, Any]] = {"with what it has": {"value": {"state": "differs"}}}
END_EXAMPLES: Final[dict[str, Any]] = {"without any rows": {"value": {"sum": "0" * 64}}}
