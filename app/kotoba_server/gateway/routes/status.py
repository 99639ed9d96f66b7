"""Status endpoints: cluster status, health, liveness and readiness probes, and metrics."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Final, TypeVar

import msgspec
from fastapi import APIRouter, Depends, Request, Response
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
from kotoba_server.gateway.schemas import status as schemas
from kotoba_server.gateway.schemas.problems import NOT_SERVING, problems

__all__ = ["router"]

T = TypeVar("T")

RETRY_AFTER: Final = (b"retry-after", b"1")
_REPORTED_LIMITS: Final = (
    "cypher_timeout_ms",
    "cypher_timeout_ms_max",
    "batch_operations_max",
    "entity_bytes_max",
    "body_bytes_max",
)

router: Final = APIRouter(tags=["cluster"], dependencies=[Depends(no_parameters)])


@router.get(
    "/v1/status",
    summary="The cluster as this server sees it",
    response_model=schemas.ClusterStatus,
    responses=problems("invalid_request", *NOT_SERVING),
)
async def get_status(database: ServedDatabase, request: Request) -> Response:
    status = msgspec.to_builtins(await database.get_status())
    status |= {name: getattr(database.config.limits, name) for name in _REPORTED_LIMITS}
    return to_fastapi(json_response({**status, "cautions": list(request.app.state.cautions())}))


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
    return _unless_unavailable(document, available=health.can_serve)


@router.get("/livez", summary="Liveness probe", response_model=schemas.Live)
async def get_live() -> Response:
    return to_fastapi(json_response({"is_live": True}))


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
    ready = await database.readiness()
    return _unless_unavailable(msgspec.to_builtins(ready), available=ready.is_ready)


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
    ready = await database.caught_up()
    return _unless_unavailable(msgspec.to_builtins(ready), available=ready.is_ready)


def _unless_unavailable(document: object, *, available: bool) -> Response:
    if available:
        return to_fastapi(json_response(document))
    return to_fastapi(json_response(document, RETRY_AFTER, status=503))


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


async def _or_none(asked: Awaitable[T]) -> T | None:
    try:
        return await asked
    except KotobaError:
        return None
