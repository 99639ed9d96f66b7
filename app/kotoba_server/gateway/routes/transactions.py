"""Transaction endpoint: ``POST /v1/transactions``."""

from dataclasses import dataclass
from typing import Annotated, Final

from fastapi import Body, Depends, Query, Request, Response

from kotoba_server.gateway.paths import TRANSACTIONS_PATH
from kotoba_server.gateway.rendering.responses import to_fastapi
from kotoba_server.gateway.routes.dependencies import handlers_of
from kotoba_server.gateway.routes.operations import IdempotencyKey, SeenSession
from kotoba_server.gateway.routes.route_classes import RawRoute, new_router
from kotoba_server.gateway.schemas import operations
from kotoba_server.gateway.schemas.operations import (
    TransactionAnswer,
    TransactionParameters,
    TransactionRequest,
)
from kotoba_server.gateway.schemas.problems import BAD_BODY, NOT_WRITABLE, UNAVAILABLE, problems

__all__ = ["router"]

router: Final = new_router(route_class=RawRoute, tags=["writing"])


@dataclass
class _TransactionInputs:
    """Inputs of a transaction, for OpenAPI."""

    transaction: Annotated[
        TransactionRequest, Body(openapi_examples=operations.TRANSACTION_EXAMPLES)
    ]
    parameters: Annotated[TransactionParameters, Query()]
    idempotency_key: IdempotencyKey = None
    kotoba_session: SeenSession = None


@router.post(
    TRANSACTIONS_PATH,
    summary="Execute operations, all or nothing",
    response_model=TransactionAnswer,
    response_description="All were executed, at one timestamp.",
    responses=problems(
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
    dependencies=[Depends(_TransactionInputs)],
)
async def execute_transaction(request: Request) -> Response:
    """A transaction may span any partitions. Any server accepts it, without redirects.

    Each operation sees the effects of earlier ones, and may use `"$ref"` in place of an earlier
    one's CID. If an operation fails, nothing is executed, and the response is the first failure
    with its `index`. A transaction creates at most one new version of an entity; `if_version` is
    compared with the version before the transaction. An `update_node` with `if_version` and no
    changes makes the transaction conditional on an entity that it only reads.
    """
    return to_fastapi(await handlers_of(request).transaction(request.scope, request.receive))
