"""``POST /v1/cypher``: its documentation; :mod:`kotoba_server.gateway.fast_path` answers."""

from __future__ import annotations

from typing import Annotated, Final

from fastapi import APIRouter, Body, Header

from kotoba_server.gateway.fast_path import FastRoute
from kotoba_server.gateway.paths import CYPHER_PATH
from kotoba_server.gateway.routes.operations import IdempotencyKey
from kotoba_server.gateway.schemas.cypher import EXAMPLES, CypherAnswer, CypherRequest
from kotoba_server.gateway.schemas.problems import problems
from kotoba_server.gateway.schemas.values import Omissible, TimestampText

__all__ = ["router"]

router: Final = APIRouter(route_class=FastRoute, tags=["cypher"])


@router.post(
    CYPHER_PATH,
    summary="Run a Cypher statement",
    response_model=CypherAnswer,
    response_description="The rows, and what the statement changed.",
    responses=problems(
        "invalid_request",
        "idempotency_key_reused",
        "forbidden",
        "not_found",
        "already_exists",
        "has_edges",
        "conflict",
        "history_collected",
        "history_lost",
        "too_large",
        "unsupported_media_type",
        "no_leader",
        "unavailable",
        "overloaded",
        "timeout",
        "storage_full",
        "read_only",
        "internal",
    ),
)
async def execute_cypher(
    statement: Annotated[CypherRequest, Body(openapi_examples=EXAMPLES)],
    idempotency_key: IdempotencyKey = None,
    kotoba_session: Annotated[
        Omissible[TimestampText],
        Header(alias="Kotoba-Session", description="A timestamp that the answer must include."),
    ] = None,
) -> None:
    """A statement that reads sees one snapshot; one that writes is one transaction.

    A `reader` may send what only reads, a `writer` what writes; indexes and constraints are for an
    `admin`. With `Accept: application/x-ndjson` the answer is a line with the columns, one for each
    row, and one with the rest.
    """
