"""Endpoints that report and reset the statement statistics."""

from typing import Annotated, Final

import msgspec
from fastapi import Depends, Query, Request, Response

from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import ServedDatabase, given_once, no_parameters
from kotoba_server.gateway.routes.route_classes import new_router
from kotoba_server.gateway.schemas import statements as schemas
from kotoba_server.gateway.schemas.problems import UNAVAILABLE, problems

__all__ = ["router"]

router: Final = new_router(tags=["cypher"])


@router.get(
    "/v1/cypher/statements",
    summary="Statement statistics and index advice",
    response_model=schemas.StatementStatistics,
    responses=problems("invalid_request", *UNAVAILABLE),
    dependencies=[Depends(given_once)],
)
async def get_statements(
    request: Request,
    database: ServedDatabase,
    parameters: Annotated[schemas.StatementParameters, Query()],
) -> Response:
    """Lists the statements of the database by their total time on all servers, and the indexes
    that they lack. An `admin` sees those of all clients, and other roles only their own.
    """
    client = caller_of(request.scope).client_info()
    report = await database.statement_statistics(limit=parameters.limit, client=client)
    return to_fastapi(json_response(msgspec.to_builtins(report)))


@router.delete(
    "/v1/cypher/statements",
    summary="Reset the statement statistics",
    response_model=schemas.StatementsReset,
    responses=problems("invalid_request", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def reset_statements(request: Request, database: ServedDatabase) -> Response:
    """Forgets the statements of the database that the client may see, on all servers."""
    unreachable = await database.reset_statement_statistics(
        client=caller_of(request.scope).client_info()
    )
    return to_fastapi(json_response({"unreachable": unreachable}))
