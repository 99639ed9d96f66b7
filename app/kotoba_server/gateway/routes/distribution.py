"""Distribution endpoint: replicas and leaders per server."""

from typing import Final

import msgspec
from fastapi import Depends, Response

from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import ServedDatabase, no_parameters
from kotoba_server.gateway.routes.route_classes import new_router
from kotoba_server.gateway.schemas import distribution
from kotoba_server.gateway.schemas.problems import NOT_SERVING, problems

__all__ = ["router"]

router: Final = new_router(tags=["cluster"])


@router.get(
    "/v1/distribution",
    summary="Replicas and leaders per server",
    response_model=distribution.Distribution,
    responses=problems("invalid_request", *NOT_SERVING),
    dependencies=[Depends(no_parameters)],
)
async def get_distribution(database: ServedDatabase) -> Response:
    """The number of replicas and leaders on each server, and their balance, as this server sees
    them.
    """
    return to_fastapi(json_response(msgspec.to_builtins(await database.get_distribution_stats())))
