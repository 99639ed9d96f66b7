"""Status endpoints: cluster status, health, liveness and readiness probes, and metrics."""

from collections.abc import Awaitable
from typing import Final

import msgspec
from fastapi import Depends, Request, Response
from prometheus_client import CONTENT_TYPE_LATEST

from cluster_core.errors import KotobaError
from kotoba_server.gateway.metrics import DatabaseState
from kotoba_server.gateway.problems import HttpResponse
from kotoba_server.gateway.rendering.responses import NO_STORE, json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import (
    ServedCluster,
    ServedDatabase,
    ServedMetrics,
    no_parameters,
)
from kotoba_server.gateway.routes.route_classes import new_router
from kotoba_server.gateway.schemas import status as schemas
from kotoba_server.gateway.schemas.problems import NOT_SERVING, problems
from kotoba_server.gateway.schemas.usage import ClusterUsage
from kotoba_server.gateway.status_handlers import (
    liveness_response,
    readiness_response,
    status_response,
    unless_unavailable,
)

__all__ = ["router"]


router: Final = new_router(tags=["cluster"], dependencies=[Depends(no_parameters)])


@router.get(
    "/v1/status",
    summary="The cluster as this server sees it",
    response_model=schemas.ClusterStatus,
    responses=problems("invalid_request", *NOT_SERVING),
)
async def get_status(database: ServedDatabase, request: Request) -> Response:
    return to_fastapi(await status_response(database, request.app.state.cautions))


@router.get(
    "/v1/health",
    summary="The health of the cluster",
    response_model=schemas.Health,
    responses={503: {"model": schemas.Health, "description": "This server cannot serve."}},
)
async def get_health(database: ServedDatabase) -> Response:
    """Reports the cluster's problems. The status code is 503 only if this server cannot serve."""
    health = await database.check_health()
    document = {
        "is_healthy": health.is_healthy,
        "failed_nodes_count": health.failed_nodes_count,
        "reasons": health.reasons,
    }
    return to_fastapi(unless_unavailable(document, available=health.can_serve))


@router.get(
    "/v1/usage",
    summary="The resource usage of each server",
    response_model=ClusterUsage,
    responses=problems("invalid_request", *NOT_SERVING),
)
async def get_usage(database: ServedCluster) -> Response:
    """This server queries the others, and waits at most half a second for them. CPU time and
    statements are counters, which a restart resets. Like `/metrics`, it needs access to all
    databases.
    """
    return to_fastapi(json_response(msgspec.to_builtins(await database.usage())))


@router.get("/livez", summary="Liveness probe", response_model=schemas.Live)
async def get_live() -> Response:
    return to_fastapi(liveness_response())


@router.get(
    "/readyz",
    summary="Readiness probe",
    response_model=schemas.Ready,
    responses={503: {"model": schemas.Ready, "description": "Not ready; `missing` says why."}},
)
async def get_ready(database: ServedCluster) -> Response:
    """A server is ready if it has joined, its disk works, and it can reach the leaders of most
    partitions of `neo4j`. Other databases do not count.
    """
    return to_fastapi(readiness_response(await database.readiness()))


@router.get(
    "/readyz/caught-up",
    summary="Readiness probe for rolling restarts",
    response_model=schemas.Ready,
    responses={503: {"model": schemas.Ready, "description": "Not ready; `missing` says why."}},
)
async def get_caught_up(database: ServedCluster) -> Response:
    """Like `/readyz`, but 503 until this server's replicas of all databases have caught up once
    since it started. The next server may then be stopped.
    """
    return to_fastapi(readiness_response(await database.caught_up()))


@router.get(
    "/metrics",
    summary="Prometheus metrics",
    response_class=Response,
    responses={200: {"content": {"text/plain": {"schema": {"type": "string"}}}}},
)
async def get_metrics(database: ServedCluster, metrics: ServedMetrics) -> Response:
    text = metrics.text(await _database_state(database))
    headers = [
        (b"content-type", CONTENT_TYPE_LATEST.encode()),
        (b"content-length", b"%d" % len(text)),
        NO_STORE,
    ]
    return to_fastapi(HttpResponse(200, headers, text))


@router.get(
    "/metrics/targets",
    summary="Prometheus scrape targets",
    response_model=list[schemas.ScrapeTargets],
    responses=problems(*NOT_SERVING),
)
async def get_scrape_targets(database: ServedCluster) -> Response:
    """Lists the members' addresses for the `http_sd_configs` of Prometheus, so that scraping
    follows changes in membership.
    """
    members = (await database.members()).members
    targets = [member.address for member in members if member.state != "lost"]
    return to_fastapi(json_response([{"targets": targets}]))


async def _database_state(database: ServedCluster) -> DatabaseState:
    """Collect what is available. A server that cannot report its state still has request counts."""
    return DatabaseState(
        is_ready=(ready := await _or_none(database.readiness())) is not None and ready.is_ready,
        health=await _or_none(database.check_health()),
        status=await _or_none(database.get_status()),
        measures=await _or_none(database.measure()),
    )


async def _or_none[T](asked: Awaitable[T]) -> T | None:
    try:
        return await asked
    except KotobaError:
        return None
