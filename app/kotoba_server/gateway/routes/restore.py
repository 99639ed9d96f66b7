"""Restores, and first loads: restores whose pages a client brings."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec
from fastapi import APIRouter, Body, Depends, Path, Response

from cluster_core.common.status import RestoreStatus
from cluster_core.jobs.ingest.restores import INITIAL_PATTERN
from kotoba_server.gateway.dependencies import ServedDatabase, no_parameters
from kotoba_server.gateway.fast_path import FastRoute
from kotoba_server.gateway.paths import INSIST_PATH, LOAD_FINISH_PATH, LOAD_PAGES_PATH, RESTORE_PATH
from kotoba_server.gateway.rendering import as_response, json_answer
from kotoba_server.gateway.schemas import restore as schemas
from kotoba_server.gateway.schemas.problems import problems

__all__ = ["hot_router", "router"]

hot_router: Final = APIRouter(route_class=FastRoute, tags=["restore"])
router: Final = APIRouter(tags=["restore"], dependencies=[Depends(no_parameters)])

_ALWAYS: Final = (
    "invalid_request",
    "not_found",
    "no_leader",
    "unavailable",
    "overloaded",
    "timeout",
    "internal",
)
_BODY: Final = ("too_large", "unsupported_media_type", "storage_full")

_Initial = Annotated[
    str, Path(pattern=INITIAL_PATTERN, description="What you call this load.", examples=["first"])
]


def _answer(status: RestoreStatus, code: int = 202) -> Response:
    return as_response(json_answer(msgspec.to_builtins(status), status=code))


@hot_router.post(
    RESTORE_PATH,
    summary="Restore a backup",
    response_model=schemas.Restore,
    status_code=202,
    responses=problems("already_exists", "backup_damaged", "target_failed", *_BODY, *_ALWAYS),
)
async def restore(
    request: Annotated[schemas.RestoreRequest, Body(openapi_examples=schemas.EXAMPLES)],
) -> None:
    """Into a cluster without data, of as many partitions as the backup has, or a multiple.

    Until it is `done`, reads and writes get 503. It goes on whichever nodes fail.
    """


@router.get(
    RESTORE_PATH,
    summary="How far the restore is",
    response_model=schemas.Restore,
    responses=problems(*_ALWAYS),
)
async def get_restore(database: ServedDatabase) -> Response:
    """404 where there never was one."""
    return _answer(await database.restoring(), 200)


@router.delete(
    RESTORE_PATH,
    summary="Give the restore up",
    response_model=schemas.Restore,
    status_code=202,
    responses=problems(*_ALWAYS),
)
async def give_up_restore(database: ServedDatabase) -> Response:
    """What it has brought goes, and the cluster opens without data."""
    return _answer(await database.give_up_restore())


@hot_router.post(
    INSIST_PATH,
    summary="Let the restore go on all the same",
    response_model=schemas.Restore,
    status_code=202,
    responses=problems(*_BODY, *_ALWAYS),
)
async def insist_on_restore(
    request: Annotated[schemas.Insistence, Body(openapi_examples=schemas.INSISTENCE_EXAMPLES)],
) -> None:
    """One obstacle at a time: when it is `damaged`, such pages are passed over; when it `differs`,
    it opens with what it has; when it is `waiting`, Idempotency-Keys are forgotten."""


@router.put(
    "/v1/loads/{initial}",
    summary="Begin a first load",
    response_model=schemas.Restore,
    status_code=202,
    responses=problems("already_exists", *_ALWAYS),
)
async def begin_load(initial: _Initial, database: ServedDatabase) -> Response:
    """As `kotoba import --bulk` does. It is watched and given up like any restore."""
    return _answer(await database.begin_load(initial))


@hot_router.put(
    LOAD_PAGES_PATH,
    summary="Send a page of a first load",
    response_model=schemas.LoadedPage,
    responses=problems("conflict", *_BODY, *_ALWAYS),
    openapi_extra={
        "requestBody": {
            "required": True,
            "content": {
                schemas.PAGE_TYPE.decode(): {"schema": {"type": "string", "format": "binary"}}
            },
        }
    },
)
async def load_page(initial: _Initial) -> None:
    """A page as backups have them, of first versions that are written at the load's `as_of`. Pages
    may come in any order, to any node, and again."""


@hot_router.post(
    LOAD_FINISH_PATH,
    summary="End a first load",
    response_model=schemas.Restore,
    status_code=202,
    responses=problems(*_BODY, *_ALWAYS),
)
async def finish_load(
    initial: _Initial,
    end: Annotated[schemas.LoadEnd, Body(openapi_examples=schemas.END_EXAMPLES)],
) -> None:
    """The cluster indexes and checks what it has got, and opens when that has this sum."""
