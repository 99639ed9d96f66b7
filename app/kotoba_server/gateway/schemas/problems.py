"""API schemas for error responses (RFC 9457 problem documents)."""

from typing import Annotated, Any, Final, TypeAliasType

from pydantic import BaseModel, ConfigDict, Field, WithJsonSchema

from kotoba_server.gateway.problems import ERRORS_BY_CODE
from kotoba_server.gateway.schemas.values import CidText, Omissible, ResponseModel, TimestampText

__all__ = [
    "BAD_BODY",
    "NOT_SERVING",
    "NOT_WRITABLE",
    "NO_HISTORY",
    "UNAVAILABLE",
    "Mistake",
    "Problem",
    "problems",
]

BAD_BODY: Final = ("invalid_request", "too_large", "unsupported_media_type")
"""The error codes of any endpoint that takes a body."""
NOT_SERVING: Final = ("unavailable", "internal")
"""The error codes of any endpoint that responds from the server's own state."""
UNAVAILABLE: Final = ("no_leader", "unavailable", "overloaded", "timeout", "internal")
"""The error codes of any endpoint that must reach a leader."""
NOT_WRITABLE: Final = ("storage_full", "read_only")
"""The error codes of any endpoint that changes the graph."""
NO_HISTORY: Final = ("history_collected", "history_lost")
"""The error codes of any endpoint that reads at a timestamp."""


class Mistake(ResponseModel):
    """One validation error in a request."""

    where: Annotated[str, Field(examples=["properties.age"])]
    why: Annotated[str, Field(examples=["a float that is not finite"])]


class Leader(ResponseModel):
    """The server that leads a partition."""

    node_id: Annotated[str, Field(examples=["node1"])]
    address: Annotated[str, Field(examples=["127.0.0.1:8080"])]


class CypherFault(ResponseModel):
    """A Cypher error, classified as in the openCypher TCK, and its position."""

    type: Annotated[str, Field(examples=["SyntaxError"])]
    phase: Annotated[str, Field(description="`compile time` or `runtime`.")]
    detail: Annotated[str, Field(examples=["UndefinedVariable"])]
    line: Annotated[Omissible[int], Field(description="Lines and columns start at 1.")] = None
    column: Omissible[int] = None


ProblemCode = TypeAliasType(
    "ProblemCode",
    Annotated[str, WithJsonSchema({"type": "string", "enum": sorted(ERRORS_BY_CODE)})],
)


class Problem(BaseModel):
    """An error response (RFC 9457). The optional fields depend on `code`; others may be present."""

    model_config = ConfigDict(extra="allow", defer_build=True)

    type: Annotated[str, Field(examples=["/problems/not_found"])]
    title: str
    status: int
    detail: str
    code: Annotated[ProblemCode | str, Field(description="Later versions may add codes.")]
    errors: Annotated[Omissible[list[Mistake]], Field(description="With `invalid_request`.")] = None
    cypher: Annotated[Omissible[CypherFault], Field(description="With a Cypher error.")] = None
    leader: Annotated[
        Omissible[Leader], Field(description="With `not_leader`: the server to retry at.")
    ] = None
    cid: Annotated[Omissible[CidText], Field(description="The entity concerned.")] = None
    version: Annotated[
        Omissible[CidText], Field(description="With `precondition_failed`: the current version.")
    ] = None
    limit: Annotated[
        Omissible[int],
        Field(description="With `too_large` and `overloaded`: the value of the limit."),
    ] = None
    name: Annotated[Omissible[str], Field(description="The name of the limit.")] = None
    setting: Annotated[Omissible[str], Field(description="The option that changes the limit.")] = (
        None
    )
    index: Annotated[Omissible[int], Field(description="The index of the failed operation.")] = None
    committed: Annotated[
        Omissible[int],
        Field(description="With `IN TRANSACTIONS`: the batches that have committed."),
    ] = None
    timestamp: Annotated[
        Omissible[TimestampText], Field(description="With `result_lost`: the time of the commit.")
    ] = None
    in_doubt: Annotated[
        Omissible[int], Field(description="Further batches whose commit has an unknown outcome.")
    ] = None
    ref: Annotated[
        Omissible[str],
        Field(description="With `dependency_failed`: the `ref` of the failed operation."),
    ] = None
    id: Annotated[
        Omissible[str], Field(description="With `internal`: the error's id in the server log.")
    ] = None
    reason: Annotated[
        Omissible[str],
        Field(
            description="With `conflict`, if `lock_waits` is `hold`: `deadlock` or `lock_timeout`."
        ),
    ] = None


def problems(*codes: str) -> dict[int | str, dict[str, Any]]:
    """Build ``responses=`` for an endpoint that can return the error ``codes``."""
    by_status: dict[int, list[str]] = {}
    for code in codes:
        by_status.setdefault(ERRORS_BY_CODE[code].status, []).append(code)
    return {status: _response(status, named) for status, named in sorted(by_status.items())}


def _response(status: int, codes: list[str]) -> dict[str, Any]:
    titles = "; ".join(f"`{code}`: {ERRORS_BY_CODE[code].title}" for code in codes)
    response: dict[str, Any] = {
        "description": titles,
        "content": {
            "application/problem+json": {"schema": {"$ref": "#/components/schemas/Problem"}}
        },
    }
    if status in (429, 503):
        response["headers"] = {"Retry-After": {"schema": {"type": "integer"}}}
    return response
