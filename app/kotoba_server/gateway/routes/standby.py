"""Following another cluster, taking its place, and answering one that follows."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec
from fastapi import APIRouter, Body, Depends, Response

from cluster_core.common.status import FollowStatus
from kotoba_server.gateway.dependencies import ServedDatabase, no_parameters
from kotoba_server.gateway.fast_path import FastRoute
from kotoba_server.gateway.paths import FOLLOW_PATH, PROMOTE_PATH, STOP_PATH, SWITCH_PATH
from kotoba_server.gateway.rendering import as_response, json_answer
from kotoba_server.gateway.schemas import standby
from kotoba_server.gateway.schemas.problems import problems
from kotoba_server.peers.standby_client import FOLLOWERS_PATH, QUESTION_TYPE

__all__ = ["hot_router", "router"]

hot_router: Final = APIRouter(route_class=FastRoute, tags=["follow"])
router: Final = APIRouter(tags=["follow"], dependencies=[Depends(no_parameters)])

_ALWAYS: Final = (
    "invalid_request",
    "no_leader",
    "unavailable",
    "overloaded",
    "timeout",
    "internal",
)
_BODY: Final = ("too_large", "unsupported_media_type")
_BYTES: Final = {"content": {QUESTION_TYPE: {"schema": {"type": "string", "format": "binary"}}}}


def _answer(status: FollowStatus, code: int = 202) -> Response:
    return as_response(json_answer(msgspec.to_builtins(status), status=code))


@hot_router.post(
    FOLLOW_PATH,
    summary="Follow another cluster",
    response_model=standby.Follow,
    status_code=202,
    responses=problems("already_exists", *_BODY, *_ALWAYS),
)
async def follow(
    request: Annotated[standby.FollowRequest, Body(openapi_examples=standby.EXAMPLES)],
) -> None:
    """This cluster, which has no data and as many partitions, copies it and then takes its changes.

    It serves reads once the copy is complete, and no writes. The API keys of the source count here
    too from now on.
    """


@router.get(
    FOLLOW_PATH,
    summary="How far the following is",
    response_model=standby.Follow,
    responses=problems("not_found", *_ALWAYS),
)
async def get_follow(database: ServedDatabase) -> Response:
    """404 where there never was another cluster."""
    return _answer(await database.following(), 200)


@hot_router.post(
    SWITCH_PATH,
    summary="Change places with the source",
    response_model=standby.Follow,
    status_code=202,
    responses=problems("too_large", *_ALWAYS),
)
async def switch() -> None:
    """Nothing is lost: the source stops writing, this cluster takes the rest and opens, and the old
    source follows it."""


@hot_router.post(
    PROMOTE_PATH,
    summary="Open without the source",
    response_model=standby.Follow,
    status_code=202,
    responses=problems("too_large", *_ALWAYS),
)
async def promote() -> None:
    """What the source wrote after `applied` is not here. It is fenced as soon as it is reached,
    unless the following was stopped before."""


@hot_router.post(
    STOP_PATH,
    summary="Stop following",
    response_model=standby.Follow,
    status_code=202,
    responses=problems("too_large", *_ALWAYS),
)
async def stop_following() -> None:
    """A follower stays read-only with what it has. At a source it takes back a switch that has not
    been handed over."""


@router.delete(
    FOLLOW_PATH,
    summary="Stop following, and empty this cluster",
    response_model=standby.Follow,
    status_code=202,
    responses=problems(*_ALWAYS),
)
async def empty_follower(database: ServedDatabase) -> Response:
    """Only a follower, or a cluster that a promotion has fenced. It opens without data, and may
    follow anew."""
    return _answer(await database.stop_following(empty=True))


@hot_router.post(
    FOLLOWERS_PATH,
    summary="What a cluster asks that follows this one",
    response_class=Response,
    responses={200: _BYTES, **problems("not_found", "history_collected", *_BODY, *_ALWAYS)},
    openapi_extra={"requestBody": {"required": True, **_BYTES}},
)
async def answer_follower() -> None:
    """Between clusters, and for nobody else: pages, and the steps of a switch."""
