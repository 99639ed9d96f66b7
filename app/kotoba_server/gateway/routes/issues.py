"""Diagnostics endpoint: the cluster's current problems and their remedies."""

from __future__ import annotations

from typing import Final

import msgspec
from fastapi import APIRouter, Depends, Response

from kotoba_server.gateway.dependencies import ServedDatabase, no_parameters
from kotoba_server.gateway.rendering import as_response, json_answer
from kotoba_server.gateway.schemas import issues
from kotoba_server.gateway.schemas.problems import problems

__all__ = ["router"]

router: Final = APIRouter(tags=["cluster"])


@router.get(
    "/v1/issues",
    summary="What is wrong, and what to do",
    response_model=issues.IssuesAnswer,
    responses=problems("invalid_request", "unavailable", "internal"),
    dependencies=[Depends(no_parameters)],
)
async def get_issues(database: ServedDatabase) -> Response:
    """This server examines the cluster and queries every server that it can reach. It responds
    within two seconds, even if some servers are down.
    """
    return as_response(json_answer({"issues": msgspec.to_builtins(await database.issues())}))
