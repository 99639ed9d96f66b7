"""Restore and bulk load endpoints. A bulk load is a restore whose segments a client sends."""

from typing import Annotated, Final

import msgspec
from fastapi import Body, Depends, Path, Request, Response

from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.reports.status import RestoreStatus
from cluster_core.jobs.ingest.restores import INITIAL_PATTERN
from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.access.roles import require_default_home
from kotoba_server.gateway.parsing.requests import (
    headers_of,
    media_type_of,
    parameters_of,
)
from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import ServedBodies, ServedDatabase, no_parameters
from kotoba_server.gateway.routes.route_classes import json_route, new_router
from kotoba_server.gateway.schemas import restore as schemas
from kotoba_server.gateway.schemas.problems import BAD_BODY, UNAVAILABLE, problems
from kotoba_server.gateway.schemas.reads import NoParameters

__all__ = ["router"]

BODY_BYTES_MAX: Final = 4 << 10

router: Final = new_router(route_class=json_route(BODY_BYTES_MAX), tags=["restore"])


_Initial = Annotated[
    str, Path(pattern=INITIAL_PATTERN, description="Your name for this load.", examples=["first"])
]
_StartedLoad = Annotated[
    str,
    Path(
        json_schema_extra={"pattern": INITIAL_PATTERN},
        description="Your name for this load.",
        examples=["first"],
    ),
]
"""The database compares this name with that of the running load, so it is not validated here."""


def _respond(status: RestoreStatus, code: int = 202) -> Response:
    return to_fastapi(json_response(msgspec.to_builtins(status), status=code))


@router.post(
    "/v1/restore",
    summary="Restore a backup",
    response_model=schemas.Restore,
    status_code=202,
    responses=problems(
        "already_exists",
        "backup_damaged",
        "target_failed",
        "storage_full",
        "not_found",
        *UNAVAILABLE,
        *BAD_BODY,
    ),
)
async def restore(
    request: Annotated[schemas.RestoreRequest, Body(openapi_examples=schemas.EXAMPLES)],
    database: ServedDatabase,
) -> Response:
    """Restores all databases. The cluster must be empty, and may have any partition count.

    With `source_database`, or at the path of a database besides `neo4j`, restores only that
    database while the others serve. It is created, or else must be empty.

    Reads and writes get 503 until the restore is `done`. The restore survives server failures.

    A cluster without credentials gets the backup's as it opens, and then requires them here too.
    """
    status = await database.restore(
        request.target,
        cluster=request.cluster,
        as_of=None if request.as_of is None else parse_timestamp(request.as_of, where="as_of"),
        with_keys=request.with_keys,
        without_keys=request.without_keys,
        forget_keys=request.forget_keys,
        source_database=request.source_database,
        partition_count=request.partition_count,
    )
    return _respond(status)


@router.get(
    "/v1/restore",
    summary="Get the restore status",
    response_model=schemas.Restore,
    responses=problems("invalid_request", "not_found", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def get_restore(database: ServedDatabase) -> Response:
    """Returns 404 if there has never been a restore."""
    return _respond(await database.restoring(), 200)


@router.delete(
    "/v1/restore",
    summary="Abort the restore",
    response_model=schemas.Restore,
    status_code=202,
    responses=problems("invalid_request", "not_found", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def give_up_restore(database: ServedDatabase) -> Response:
    """Deletes the data restored so far and opens the database empty. A database that the restore
    has created is dropped.
    """
    return _respond(await database.give_up_restore())


@router.post(
    "/v1/restore/insist",
    summary="Force the restore to continue",
    response_model=schemas.Restore,
    status_code=202,
    responses=problems("storage_full", "not_found", *UNAVAILABLE, *BAD_BODY),
)
async def insist_on_restore(
    request: Annotated[schemas.Insistence, Body(openapi_examples=schemas.INSISTENCE_EXAMPLES)],
    database: ServedDatabase,
) -> Response:
    """Overrides one obstacle. In state `damaged`, damaged segments are skipped. In `differs`, the
    database opens with the data that it has. In `waiting`, idempotency records are discarded.
    """
    return _respond(await database.insist_on_restore(request.state))


@router.put(
    "/v1/loads/{initial}",
    summary="Begin a bulk load",
    response_model=schemas.Restore,
    status_code=202,
    responses=problems("already_exists", "invalid_request", "not_found", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def begin_load(initial: _Initial, request: Request, database: ServedDatabase) -> Response:
    """Used by `kotoba import --bulk`. Monitor or abort the load like any restore."""
    if not (caller := caller_of(request.scope)).names_database:
        require_default_home(caller.principal)
    return _respond(await database.begin_load(initial))


@router.put(
    "/v1/loads/{initial}/pages",
    summary="Send a segment of a bulk load",
    response_model=schemas.LoadedPage,
    responses=problems(
        "backup_damaged", "conflict", "storage_full", "not_found", *UNAVAILABLE, *BAD_BODY
    ),
    openapi_extra={
        "requestBody": {
            "required": True,
            "content": {
                schemas.PAGE_TYPE.decode(): {"schema": {"type": "string", "format": "binary"}}
            },
        }
    },
)
async def load_page(
    initial: _StartedLoad, request: Request, bodies: ServedBodies, database: ServedDatabase
) -> Response:
    """The segment has the backup format and contains first versions, written at the load's `as_of`.
    Segments may be sent in any order, to any server, and more than once.
    """
    headers = headers_of(request.scope)
    media_type_of(headers, (schemas.PAGE_TYPE,))
    parameters_of(request.scope["query_string"], NoParameters)
    segment = await bodies.read(request.scope, request.receive, headers)
    await bodies.turn(segment)
    return to_fastapi(json_response({"rows": await database.load_page(initial, segment)}))


@router.post(
    "/v1/loads/{initial}/finish",
    summary="Finish a bulk load",
    response_model=schemas.Restore,
    status_code=202,
    responses=problems("storage_full", "not_found", *UNAVAILABLE, *BAD_BODY),
)
async def finish_load(
    initial: _StartedLoad,
    end: Annotated[schemas.LoadEnd, Body(openapi_examples=schemas.END_EXAMPLES)],
    database: ServedDatabase,
) -> Response:
    """The cluster indexes and verifies the loaded data, and opens if its checksum equals `sum`."""
    return _respond(await database.finish_load(initial, int(end.sum, 16)))
