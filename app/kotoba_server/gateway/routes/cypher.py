"""Cypher endpoint: ``POST /v1/cypher``."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Final

from fastapi import APIRouter, Body, Depends, Header, Request, Response

from kotoba_server.gateway.parsing.requests import ARROW
from kotoba_server.gateway.paths import CYPHER_PATH
from kotoba_server.gateway.rendering.responses import to_fastapi
from kotoba_server.gateway.routes.dependencies import handlers_of
from kotoba_server.gateway.routes.operations import IdempotencyKey
from kotoba_server.gateway.routes.route_classes import RawRoute
from kotoba_server.gateway.schemas.cypher import EXAMPLES, CypherAnswer, CypherRequest
from kotoba_server.gateway.schemas.problems import (
    BAD_BODY,
    NO_HISTORY,
    NOT_WRITABLE,
    UNAVAILABLE,
    problems,
)
from kotoba_server.gateway.schemas.values import Omissible, TimestampText

__all__ = ["router"]

router: Final = APIRouter(route_class=RawRoute, tags=["cypher"])
_BINARY: Final = {"schema": {"type": "string", "format": "binary"}}


@dataclass
class _CypherInputs:
    """Inputs of a Cypher statement, for OpenAPI."""

    statement: Annotated[CypherRequest, Body(openapi_examples=EXAMPLES)]
    idempotency_key: IdempotencyKey = None
    kotoba_session: Annotated[
        Omissible[TimestampText],
        Header(
            alias="Kotoba-Session", description="The read sees all writes up to this timestamp."
        ),
    ] = None


@router.post(
    CYPHER_PATH,
    summary="Run a Cypher statement",
    response_model=CypherAnswer,
    response_description="The rows, and what the statement changed.",
    openapi_extra={"responses": {"200": {"content": {ARROW.decode(): _BINARY}}}},
    responses=problems(
        *BAD_BODY,
        "idempotency_key_reused",
        "forbidden",
        "not_found",
        "already_exists",
        "constraint_violated",
        "has_edges",
        "conflict",
        "terminated",
        *NO_HISTORY,
        *UNAVAILABLE,
        *NOT_WRITABLE,
    ),
    dependencies=[Depends(_CypherInputs)],
)
async def execute_cypher(request: Request) -> Response:
    """A read-only statement sees one snapshot. A statement that writes is one transaction.

    Reads need the role `reader`, writes `writer`, and changes to indexes and constraints `admin`.
    With `Accept: application/x-ndjson` the response has one line for the columns, one for each row,
    and one for the summary. A large result of a read is then streamed instead of truncated. If it
    fails after the first rows, the last line is `{"error": <problem>}` instead of the summary.

    With `Accept: application/vnd.apache.arrow.stream` the response is an Arrow IPC stream, and a
    large result is streamed too. The last record batch is empty, and its metadata has the key
    `summary`. After a failure it has the key `error`, and an incomplete message follows.
    """
    response = await handlers_of(request).cypher(request.scope, request.receive)
    return response if isinstance(response, Response) else to_fastapi(response)
