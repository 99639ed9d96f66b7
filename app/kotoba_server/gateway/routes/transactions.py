"""``POST /v1/transactions``: its documentation; :mod:`kotoba_server.gateway.fast_path` answers."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Final

from fastapi import APIRouter, Body, Depends, Query, Request, Response

from kotoba_server.gateway.dependencies import handlers_of
from kotoba_server.gateway.paths import TRANSACTIONS_PATH
from kotoba_server.gateway.rendering import as_response
from kotoba_server.gateway.route_classes import RawRoute
from kotoba_server.gateway.routes.operations import IdempotencyKey, SeenSession
from kotoba_server.gateway.schemas import operations
from kotoba_server.gateway.schemas.operations import (
    TransactionAnswer,
    TransactionParameters,
    TransactionRequest,
)
from kotoba_server.gateway.schemas.problems import problems

__all__ = ["router"]

router: Final = APIRouter(route_class=RawRoute, tags=["writing"])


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
        "invalid_request",
        "idempotency_key_reused",
        "not_found",
        "precondition_failed",
        "has_edges",
        "conflict",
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
    dependencies=[Depends(_TransactionInputs)],
)
async def execute_transaction(request: Request) -> Response:
    """Over any partitions, at any node, without redirects.

    Each operation sees what those before it do, and may say `"$ref"` where the CID of an earlier
    one is meant. When one fails nothing is executed, and the problem is that of the first that
    failed, with its `index`. A transaction makes at most one new version of an entity; `if_version`
    is compared with the one before it. An `update_node` that changes nothing but has `if_version`
    makes the whole depend on an entity that it only reads.
    """
    return as_response(await handlers_of(request).transaction(request.scope, request.receive))
