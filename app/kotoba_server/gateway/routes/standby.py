"""Standby cluster endpoints: replication from a primary, switchover and promotion."""

from typing import Annotated, Final

import msgspec
from fastapi import Body, Depends, Request, Response

from cluster_core.common.reports.status import FollowStatus
from cluster_core.jobs.standby.protocol import change_in
from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.parsing.requests import headers_of, media_type_of, parameters_of
from kotoba_server.gateway.problems import HttpResponse
from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import ServedBodies, ServedCluster, no_parameters
from kotoba_server.gateway.routes.route_classes import json_route, new_router
from kotoba_server.gateway.schemas import standby
from kotoba_server.gateway.schemas.problems import BAD_BODY, UNAVAILABLE, problems
from kotoba_server.gateway.schemas.reads import NoParameters
from kotoba_server.peers.standby_client import FOLLOWERS_PATH, QUESTION_TYPE

__all__ = ["router"]

BODY_BYTES_MAX: Final = 1 << 10

QUESTION_BYTES_MAX: Final = 16 << 10
"""A handover has two ids for each database."""

router: Final = new_router(route_class=json_route(BODY_BYTES_MAX), tags=["follow"])

_BYTES: Final = {"content": {QUESTION_TYPE: {"schema": {"type": "string", "format": "binary"}}}}


async def _ignored_body(request: Request, bodies: ServedBodies) -> None:
    """Read and discard the body, so that only a complete request takes effect."""
    parameters_of(request.scope["query_string"], NoParameters)
    await bodies.read(request.scope, request.receive, headers_of(request.scope), BODY_BYTES_MAX)


def _respond(status: FollowStatus, code: int = 202) -> Response:
    return to_fastapi(json_response(msgspec.to_builtins(status), status=code))


@router.post(
    "/v1/follow",
    summary="Become a standby of another cluster",
    response_model=standby.Follow,
    status_code=202,
    responses=problems("already_exists", *UNAVAILABLE, *BAD_BODY),
)
async def follow(
    request: Annotated[standby.FollowRequest, Body(openapi_examples=standby.EXAMPLES)],
    database: ServedCluster,
) -> Response:
    """This cluster copies the primary's databases and then applies their changes. It must be empty,
    and may have another partition count in `neo4j`.

    It serves reads once the copy is complete, and refuses writes. The primary's API keys become
    valid here too.
    """
    return _respond(await database.follow(request.source))


@router.get(
    "/v1/follow",
    summary="Get the standby status",
    response_model=standby.Follow,
    responses=problems("not_found", "invalid_request", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def get_follow(database: ServedCluster) -> Response:
    """Returns 404 if this cluster has never had a primary or a standby."""
    return _respond(await database.following(), 200)


@router.post(
    "/v1/follow/switch",
    summary="Switch over from the primary",
    response_model=standby.Follow,
    status_code=202,
    responses=problems("too_large", "invalid_request", *UNAVAILABLE),
    dependencies=[Depends(_ignored_body)],
)
async def switch(database: ServedCluster) -> Response:
    """No data is lost: the primary stops accepting writes, this cluster applies the remaining
    changes and opens, and the old primary becomes its standby.
    """
    return _respond(await database.switch())


@router.post(
    "/v1/follow/promote",
    summary="Promote this standby without the primary",
    response_model=standby.Follow,
    status_code=202,
    responses=problems("too_large", "invalid_request", *UNAVAILABLE),
    dependencies=[Depends(_ignored_body)],
)
async def promote(database: ServedCluster) -> Response:
    """Writes that the primary made after `applied` are missing here. The old primary is fenced as
    soon as it can be reached, unless replication was stopped first.
    """
    return _respond(await database.promote())


@router.post(
    "/v1/follow/stop",
    summary="Stop replicating",
    response_model=standby.Follow,
    status_code=202,
    responses=problems("too_large", "invalid_request", *UNAVAILABLE),
    dependencies=[Depends(_ignored_body)],
)
async def stop_following(database: ServedCluster) -> Response:
    """A standby keeps its data and stays read-only. On a primary, this cancels a switchover that
    has not yet handed over.
    """
    return _respond(await database.stop_following())


@router.delete(
    "/v1/follow",
    summary="Stop replicating and empty this cluster",
    response_model=standby.Follow,
    status_code=202,
    responses=problems("invalid_request", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def empty_follower(database: ServedCluster) -> Response:
    """Allowed only on a standby, or on a cluster fenced by a promotion. The cluster opens empty and
    can become a standby again.
    """
    return _respond(await database.stop_following(empty=True))


@router.post(
    FOLLOWERS_PATH,
    summary="Serve a request from a standby cluster",
    response_class=Response,
    responses={200: _BYTES, **problems("not_found", "history_collected", *UNAVAILABLE, *BAD_BODY)},
    openapi_extra={"requestBody": {"required": True, **_BYTES}},
)
async def answer_follower(
    request: Request, bodies: ServedBodies, database: ServedCluster
) -> Response:
    """Used only between clusters, for segments and the steps of a switchover."""
    headers, media_type = headers_of(request.scope), QUESTION_TYPE.encode()
    parameters_of(request.scope["query_string"], NoParameters)
    message = await bodies.read(request.scope, request.receive, headers, QUESTION_BYTES_MAX)
    media_type_of(headers, (media_type,))
    caller_of(request.scope).audited_name = change_in(message)
    reply = await database.answer_follower(message)
    return to_fastapi(HttpResponse(200, [(b"content-type", media_type)], reply))
