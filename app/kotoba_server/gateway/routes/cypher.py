"""Cypher endpoints: ``POST /v1/cypher``, and the begin and commit of explicit transactions."""

from dataclasses import dataclass
from typing import Annotated, Final

from fastapi import Body, Depends, Header, Path, Request, Response

from cluster_core.common.hlc import format_timestamp
from kotoba_server.gateway.parsing.requests import ARROW
from kotoba_server.gateway.paths import CYPHER_PATH
from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import handlers_of, no_parameters
from kotoba_server.gateway.routes.operations import IdempotencyKey
from kotoba_server.gateway.routes.route_classes import RawRoute, json_route, new_router
from kotoba_server.gateway.schemas.cypher import (
    EXAMPLES,
    BeginRequest,
    BegunTransaction,
    CommitRequest,
    CommittedTransaction,
    CypherAnswer,
    CypherRequest,
)
from kotoba_server.gateway.schemas.problems import (
    BAD_BODY,
    NO_HISTORY,
    NOT_WRITABLE,
    UNAVAILABLE,
    problems,
)
from kotoba_server.gateway.schemas.values import Omissible, TimestampText
from kotoba_server.gateway.transaction_options import TransactionOptions

__all__ = ["router", "transactions_router"]

_OPTIONS_BYTES_MAX: Final = 1 << 10

router: Final = new_router(route_class=RawRoute, tags=["cypher"])
transactions_router: Final = new_router(
    route_class=json_route(_OPTIONS_BYTES_MAX),
    tags=["cypher"],
    dependencies=[Depends(no_parameters)],
)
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
        "result_lost",
        *NO_HISTORY,
        *UNAVAILABLE,
        *NOT_WRITABLE,
    ),
    dependencies=[Depends(_CypherInputs)],
)
async def execute_cypher(request: Request) -> Response:
    """A read-only statement sees one snapshot. A statement that writes is one transaction.

    Reads need the role `reader`, writes `writer`, and changes to indexes and constraints `admin`.
    A large result of a read is streamed. If it fails after the first rows, the document is left
    unfinished, a line `{"error": <problem>}` follows, and the connection is closed.

    With `Accept: application/x-ndjson` the response has one line for the columns, one for each row,
    and one for the summary, or else for that error.

    With `Accept: application/vnd.apache.arrow.stream` the response is an Arrow IPC stream, and a
    large result is streamed too. The last record batch is empty, and its metadata has the key
    `summary`. After a failure it has the key `error`, and an incomplete message follows.
    """
    response = await handlers_of(request).cypher(request.scope, request.receive)
    return response if isinstance(response, Response) else to_fastapi(response)


@transactions_router.post(
    "/v1/cypher/transactions",
    summary="Begin an explicit Cypher transaction",
    response_model=BegunTransaction,
    responses=problems(*BAD_BODY, "forbidden", *UNAVAILABLE),
)
async def begin_transaction(request: Request, body: BeginRequest) -> Response:
    """Pass the id as `transaction` to `POST /v1/cypher`. Then commit the transaction, or terminate
    it to roll it back. Its requests may reach any server, one at a time, with the same credentials.
    """
    executor = (handlers := handlers_of(request)).executor(request.scope)
    if body.impersonated_user is not None:
        executor.impersonate(body.impersonated_user)
    options = TransactionOptions(
        read_only=bool(body.read_only),
        timeout_ms=body.timeout_ms,
        metadata=body.metadata,
        streams="overflow",
    )
    await executor.configure(options)
    return to_fastapi(json_response({"id": handlers.begin(executor)}))


@transactions_router.post(
    "/v1/cypher/transactions/{id}/commit",
    summary="Commit an explicit Cypher transaction",
    response_model=CommittedTransaction,
    responses=problems(
        *BAD_BODY,
        "not_found",
        "already_exists",
        "constraint_violated",
        "has_edges",
        "conflict",
        "terminated",
        *UNAVAILABLE,
        *NOT_WRITABLE,
    ),
)
async def commit_transaction(
    id: Annotated[str, Path(examples=["neo4j-transaction-42"])],
    request: Request,
    body: CommitRequest,
) -> Response:
    """The transaction ends whatever the outcome. After `conflict`, run it again."""
    executor = (handlers := handlers_of(request)).executor(request.scope)
    forward = handlers.forwarder.response_of_owner
    if reply := await forward(id, request.scope, request.receive, b"{}"):
        return reply
    with handlers.transactions.using(id, executor):
        timestamp = await executor.commit()
    return to_fastapi(json_response({"timestamp": format_timestamp(timestamp)}))
