"""Write endpoints: ``POST /v1/operations`` and ``POST /v1/operations/batch``."""

from dataclasses import dataclass
from typing import Annotated, Any, Final

from fastapi import Body, Depends, Header, Query, Request, Response

from kotoba_server.gateway.paths import BATCH_PATH, OPERATIONS_PATH
from kotoba_server.gateway.rendering.responses import to_fastapi
from kotoba_server.gateway.routes.dependencies import handlers_of
from kotoba_server.gateway.routes.route_classes import RawRoute, new_router
from kotoba_server.gateway.schemas import operations
from kotoba_server.gateway.schemas.operations import (
    BatchAnswer,
    BatchParameters,
    BatchRequest,
    Operation,
    OperationAnswer,
    WriteParameters,
)
from kotoba_server.gateway.schemas.problems import BAD_BODY, NOT_WRITABLE, UNAVAILABLE, problems
from kotoba_server.gateway.schemas.values import CID_PATTERN, Omissible, TimestampText

__all__ = ["router"]

router: Final = new_router(route_class=RawRoute, tags=["writing"])

IdempotencyKey = Annotated[
    Omissible[str],
    Header(
        alias="Idempotency-Key",
        min_length=1,
        max_length=256,
        json_schema_extra={"pattern": "^[ -~]+$"},
        description="Makes retries safe: a repeated key returns the first response, with no write.",
    ),
]
IfMatch = Annotated[
    Omissible[str],
    Header(
        alias="If-Match",
        description='`"<version>"`: means the same as `if_version`.',
        json_schema_extra={"pattern": f'^"{CID_PATTERN}"$'},
    ),
]
SeenSession = Annotated[
    Omissible[TimestampText],
    Header(
        alias="Kotoba-Session",
        description="The latest timestamp that you received. The response's is never earlier.",
    ),
]

_HEADERS: Final[dict[str, Any]] = {
    "ETag": {"schema": {"type": "string"}, "description": '`"<version>"`'},
    "Kotoba-Session": {
        "schema": {"type": "string"},
        "description": "The timestamp of this write, or the request's if that is later. A read "
        "that sends it sees the write.",
    },
}
_DONE: Final[dict[str, Any]] = {
    "headers": _HEADERS,
    "content": {"application/json": {"schema": {"$ref": "#/components/schemas/OperationAnswer"}}},
}
_REDIRECT: Final[dict[str, Any]] = {
    "description": "`not_leader`: another server leads the partition. Not executed.",
    "headers": {"Location": {"schema": {"type": "string"}, "description": "The leader's URL."}},
    "content": {"application/problem+json": {"schema": {"$ref": "#/components/schemas/Problem"}}},
}
_NDJSON: Final[dict[str, Any]] = {
    "requestBody": {
        "content": {
            "application/x-ndjson": {
                "schema": {
                    "type": "string",
                    "format": "binary",
                    "description": "One operation a line.",
                },
                "example": '{"op": "create_node", "ref": "a"}\n'
                '{"op": "create_edge", "label": "KNOWS", "source_cid": "$a", "target_cid": "$a"}\n',
            }
        }
    }
}


@dataclass
class _OperationInputs:
    """Inputs of a single operation, for OpenAPI."""

    operation: Annotated[Operation, Body(openapi_examples=operations.EXAMPLES)]
    parameters: Annotated[WriteParameters, Query()]
    idempotency_key: IdempotencyKey = None
    if_match: IfMatch = None
    kotoba_session: SeenSession = None


@router.post(
    OPERATIONS_PATH,
    summary="Execute one operation",
    response_model=OperationAnswer,
    response_description="Done.",
    responses={
        201: {"description": "Created.", **_DONE},
        202: {"description": "With `consistency=eventual`: on the leader's disk.", **_DONE},
        **problems(
            *BAD_BODY,
            "idempotency_key_reused",
            "not_found",
            "precondition_failed",
            "constraint_violated",
            "has_edges",
            "conflict",
            *UNAVAILABLE,
            *NOT_WRITABLE,
        ),
        200: {"headers": _HEADERS},
        307: _REDIRECT,
    },
    dependencies=[Depends(_OperationInputs)],
)
async def execute_operation(request: Request) -> Response:
    """Creates, updates or deletes one node or edge.

    Any server accepts the request. If another server leads the entity's partition, the response
    redirects to it; with `forward=true` the operation is forwarded instead. After 307 or 503 the
    operation was not executed. After 504 the outcome is unknown: retry with the same
    `Idempotency-Key`.
    """
    return to_fastapi(await handlers_of(request).operation(request.scope, request.receive))


@dataclass
class _BatchInputs:
    """Inputs of a batch, for OpenAPI."""

    batch: BatchRequest
    parameters: Annotated[BatchParameters, Query()]
    idempotency_key: IdempotencyKey = None
    kotoba_session: SeenSession = None


@router.post(
    BATCH_PATH,
    summary="Execute a batch of independent operations",
    response_model=BatchAnswer,
    response_description="One result for each operation, in order.",
    openapi_extra=_NDJSON,
    responses=problems(*BAD_BODY, *UNAVAILABLE),
    dependencies=[Depends(_BatchInputs)],
)
async def execute_batch(request: Request) -> Response:
    """Each operation succeeds or fails independently, even a malformed one.

    An operation may have a `ref`, which later operations can use as `"$ref"` in place of a CID. An
    operation that refers to a failed one fails with `dependency_failed`. In NDJSON, send one
    operation a line.
    """
    return to_fastapi(await handlers_of(request).batch(request.scope, request.receive))
