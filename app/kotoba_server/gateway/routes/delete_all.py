"""Bulk delete endpoints: delete all nodes or edges, or all with a label, in steps."""

from collections.abc import Awaitable, Callable
from typing import Annotated, Final

import msgspec
from fastapi import Depends, Query, Response

from cluster_core.coordinator.statements.execution import delete_all
from kotoba_server.gateway.entity_reads import timeout_of
from kotoba_server.gateway.ports import Graph
from kotoba_server.gateway.problems import invalid
from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import ServedDatabase, given_once
from kotoba_server.gateway.routes.route_classes import new_router
from kotoba_server.gateway.schemas.delete_all import Cleared, ClearingParameters
from kotoba_server.gateway.schemas.problems import NO_HISTORY, NOT_WRITABLE, UNAVAILABLE, problems

__all__ = ["router"]

router: Final = new_router(tags=["writing"], dependencies=[Depends(given_once)])

_DONE: Final = "What this step deleted. No `cursor` means that the deletion is complete."
_PROBLEMS: Final = problems("invalid_request", *NO_HISTORY, "conflict", *UNAVAILABLE, *NOT_WRITABLE)


@router.delete(
    "/v1/nodes",
    summary="Delete all nodes, or all with a label",
    response_model=Cleared,
    response_description=_DONE,
    responses=_PROBLEMS,
)
async def delete_nodes(
    parameters: Annotated[ClearingParameters, Query()], database: ServedDatabase
) -> Response:
    """Deletes up to `limit` nodes and their edges. Repeat the request with the returned `cursor`,
    at any server, until no cursor is returned.

    All nodes that existed at the first request are then deleted. Nodes written in the meantime
    remain, as do nodes that lose the label before they are reached. A step is safe to retry.
    """
    return await _step(database.delete_nodes, parameters, database)


@router.delete(
    "/v1/edges",
    summary="Delete all edges, or all with a label",
    response_model=Cleared,
    response_description=_DONE,
    responses=_PROBLEMS,
)
async def delete_edges(
    parameters: Annotated[ClearingParameters, Query()], database: ServedDatabase
) -> Response:
    """Works in steps like `DELETE /v1/nodes`. The nodes remain."""
    return await _step(database.delete_edges, parameters, database)


async def _step(
    delete: Callable[..., Awaitable[delete_all.Cleared]],
    parameters: ClearingParameters,
    database: Graph,
) -> Response:
    if (parameters.label is None) != bool(parameters.all):
        raise invalid("query", "needs either label=<label> or all=true")
    step = await delete(
        parameters.label,
        cursor=parameters.cursor,
        limit=parameters.limit,
        timeout_ms=timeout_of(parameters.timeout_ms, database.config.limits),
    )
    return to_fastapi(json_response(msgspec.to_builtins(step)))
