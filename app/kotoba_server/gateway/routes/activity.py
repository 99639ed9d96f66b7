"""Endpoints that list and terminate running Cypher transactions."""

from typing import Annotated, Final

import msgspec
from fastapi import Depends, Path, Request, Response

from cluster_core.common.reports.activity import SYSTEM_DATABASE, database_of_transaction
from cluster_core.errors import NotFound, OutcomeUnknown
from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import (
    ServedCluster,
    ServedDatabase,
    handlers_of,
    no_parameters,
)
from kotoba_server.gateway.routes.route_classes import new_router
from kotoba_server.gateway.schemas import activity as schemas
from kotoba_server.gateway.schemas.problems import UNAVAILABLE, problems

__all__ = ["router"]

router: Final = new_router(tags=["cypher"], dependencies=[Depends(no_parameters)])


@router.get(
    "/v1/cypher/transactions",
    summary="List running Cypher transactions",
    response_model=schemas.RunningTransactions,
    responses=problems("invalid_request", *UNAVAILABLE),
)
async def get_running_transactions(request: Request, database: ServedDatabase) -> Response:
    """Lists the transactions on all servers, oldest first. An `admin` sees all of them, and other
    roles those of their own API key.
    """
    running = await database.running_transactions(client=caller_of(request.scope).client_info())
    return to_fastapi(json_response(msgspec.to_builtins(running)))


@router.delete(
    "/v1/cypher/transactions/{id}",
    summary="Terminate a Cypher transaction",
    response_model=schemas.Termination,
    responses=problems("invalid_request", "not_found", *UNAVAILABLE),
)
async def terminate_transaction(
    id: Annotated[str, Path(examples=["neo4j-transaction-42"])],
    request: Request,
    database: ServedDatabase,
    cluster: ServedCluster,
) -> Response:
    """Rolls back a transaction on any server. A commit that has begun is not interrupted, and
    committed batches stay. Only an `admin` may terminate the transactions of other API keys.
    """
    client, name = caller_of(request.scope).client_info(), database_of_transaction(id)
    if name != SYSTEM_DATABASE and not client.principal.sees(name):
        # It may have begun the transaction as another user, which only the owner knows.
        handlers = handlers_of(request)
        if reply := await handlers.forwarder.response_of_owner(id, request.scope, request.receive):
            return reply
        client = handlers.transactions.impersonated_client(id, client.principal) or client
    if caller_of(request.scope).alias is not None:  # it may have been switched since
        database = cluster
    result = await database.terminate_transaction(id, client=client)
    if result.outcome == "not_found":
        raise NotFound(result.message)
    if result.outcome == "unknown":
        raise OutcomeUnknown(result.message)
    return to_fastapi(json_response({**msgspec.to_builtins(result), "message": result.message}))
