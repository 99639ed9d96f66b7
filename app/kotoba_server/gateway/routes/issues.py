"""Diagnostics endpoint: the cluster's current problems and their remedies."""

from typing import Final

import msgspec
from fastapi import Depends, Response

from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import ServedDatabase, no_parameters
from kotoba_server.gateway.routes.route_classes import new_router
from kotoba_server.gateway.schemas import issues
from kotoba_server.gateway.schemas.problems import NOT_SERVING, problems

__all__ = ["router"]

router: Final = new_router(tags=["cluster"])


@router.get(
    "/v1/issues",
    summary="List problems and their remedies",
    response_model=issues.IssuesAnswer,
    responses=problems("invalid_request", *NOT_SERVING),
    dependencies=[Depends(no_parameters)],
)
async def get_issues(database: ServedDatabase) -> Response:
    """This server examines the cluster and queries every server that it can reach. It responds
    within two seconds, even if some servers are down.
    """
    return to_fastapi(json_response({"issues": msgspec.to_builtins(await database.issues())}))
