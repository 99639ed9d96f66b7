"""Backup endpoints: backup jobs, history pins, and archive segments."""

from typing import Annotated, Final

import msgspec
from fastapi import Body, Depends, Path, Query, Response

from cluster_core.common.hlc import format_timestamp
from cluster_core.errors import NotFound
from kotoba_server.gateway.parsing.requests import time_of
from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import (
    ServedCluster,
    ServedDatabase,
    given_once,
    no_parameters,
)
from kotoba_server.gateway.routes.route_classes import json_route, new_router
from kotoba_server.gateway.schemas import backups
from kotoba_server.gateway.schemas.problems import BAD_BODY, NOT_SERVING, UNAVAILABLE, problems
from kotoba_server.gateway.schemas.status import Pin

__all__ = ["router"]

BODY_BYTES_MAX: Final = 96 << 10
"""Enough to name every database."""

router: Final = new_router(route_class=json_route(BODY_BYTES_MAX), tags=["backups"])

_PAGE: Final = "application/zstd"
_RECORD_PAGE: Final = "application/vnd.msgpack"

_Name = Annotated[str, Path(examples=["audit"])]


@router.post(
    "/v1/backups",
    summary="Start or schedule a backup",
    response_model=backups.BackupJob,
    status_code=202,
    response_description="Accepted. The new backup is the first in `backups`.",
    responses=problems(*BAD_BODY, "already_exists", "not_found", "target_failed", *UNAVAILABLE),
)
async def back_up(
    request: Annotated[backups.BackupRequest, Body(openapi_examples=backups.BACKUP_EXAMPLES)],
    database: ServedCluster,
) -> Response:
    """The cluster writes a snapshot of all databases, or of chosen ones, at one timestamp while
    writes continue. It contains every write acknowledged before this request. The backup is
    incremental if the last one in the target can be continued.

    Returns 409 while another requested backup is unfinished. Returns 502, and creates no job, if a
    new target does not exist.
    """
    job = await database.back_up(
        request.target,
        full=request.full,
        after=time_of(request.after, "after"),
        every_s=request.every_s,
        full_every_s=request.full_every_s,
        share=request.share,
        databases=request.databases,
    )
    return to_fastapi(json_response(msgspec.to_builtins(job), status=202))


@router.get(
    "/v1/backups",
    summary="List backup jobs",
    response_model=backups.BackupJobsAnswer,
    responses=problems("invalid_request", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def get_backup_jobs(database: ServedCluster) -> Response:
    """There is one job for each target, with its schedule, its latest backups and their
    progress.
    """
    jobs = msgspec.to_builtins(await database.backup_jobs())
    return to_fastapi(json_response({"jobs": jobs, "targets": database.config.backup.targets}))


@router.delete(
    "/v1/backups/{id}",
    summary="Stop a backup job",
    response_model=backups.BackupJob,
    responses=problems("invalid_request", "not_found", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def stop_backup_job(
    id: Annotated[str, Path(examples=["5f0c9a1e"])], database: ServedCluster
) -> Response:
    """Ends the job's schedule, its pin and any running backup. The files in the target remain."""
    return to_fastapi(json_response(msgspec.to_builtins(await database.stop_backup_job(id))))


@router.get(
    "/v1/pins",
    summary="List pins",
    response_model=backups.PinsAnswer,
    responses=problems("invalid_request", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def get_pins(database: ServedCluster) -> Response:
    """Every database keeps history from the oldest pin onwards, regardless of the retention."""
    return to_fastapi(json_response({"pins": msgspec.to_builtins(await database.pins())}))


@router.get(
    "/v1/pins/{name}",
    summary="Get a pin",
    response_model=Pin,
    responses=problems("invalid_request", "not_found", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def get_pin(name: _Name, database: ServedCluster) -> Response:
    """Returns 404 once the pin has ended."""
    found = next((pin for pin in await database.pins() if pin.name == name), None)
    if found is None:
        raise NotFound(f"There is no pin {name[:64]}")
    return to_fastapi(json_response(msgspec.to_builtins(found)))


@router.put(
    "/v1/pins/{name}",
    summary="Pin history from a timestamp onwards",
    response_model=Pin,
    responses=problems(*BAD_BODY, "history_collected", *UNAVAILABLE),
)
async def put_pin(
    name: _Name,
    request: Annotated[backups.PinRequest, Body(openapi_examples=backups.PIN_EXAMPLES)],
    database: ServedCluster,
) -> Response:
    """Creates a pin, or advances and renews it. Responds once every partition honours the pin.

    A pin ends when its lease expires, or when it keeps more than the retention period and a disk is
    full.
    """
    timestamp = time_of(request.timestamp, "timestamp")
    pin = await database.put_pin(name, timestamp, lease_s=request.lease_s)
    return to_fastapi(json_response(msgspec.to_builtins(pin)))


@router.delete(
    "/v1/pins/{name}",
    summary="Remove a pin",
    response_model=Pin,
    responses=problems("invalid_request", "not_found", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def remove_pin(name: _Name, database: ServedCluster) -> Response:
    """If the pin belongs to a backup job, the job's next backup is a full one."""
    return to_fastapi(json_response(msgspec.to_builtins(await database.remove_pin(name))))


def _header(description: str) -> dict[str, object]:
    return {"description": description, "schema": {"type": "string"}}


@router.get(
    "/v1/archive",
    summary="Read a backup segment of a partition",
    response_class=Response,
    responses={
        200: {
            "description": "A compressed CAR archive, or with `records` a record page. "
            "An empty segment need not be the last.",
            "content": {
                media_type: {"schema": {"type": "string", "format": "binary"}}
                for media_type in (_PAGE, _RECORD_PAGE)
            },
            "headers": {
                "Kotoba-Cluster": _header("The id of the cluster."),
                "Kotoba-Closed": _header("No partition changes at or before this timestamp."),
                "Kotoba-Upto": _header("The `upto` of this segment."),
                "Kotoba-Cursor": _header("Cursor of the next segment; absent on the last."),
            },
        },
        **problems("invalid_request", "not_found", "history_collected", *NOT_SERVING),
    },
    dependencies=[Depends(given_once)],
)
async def get_archive(
    parameters: Annotated[backups.ArchiveParameters, Query()], database: ServedDatabase
) -> Response:
    """For programs that keep a copy of the graph. Use a pin to retain the history that is still to
    be read.
    """
    page = await database.archive_page(
        parameters.partition,
        after=time_of(parameters.after, "query.after"),
        upto=time_of(parameters.upto, "query.upto"),
        cursor=bytes.fromhex(parameters.cursor or ""),
        records=parameters.records,
    )
    headers = {
        "cache-control": "no-store",
        "kotoba-cluster": page.cluster_id,
        "kotoba-closed": format_timestamp(page.closed),
        "kotoba-upto": format_timestamp(page.upto),
        **({} if page.cursor is None else {"kotoba-cursor": page.cursor.hex()}),
    }
    media_type = _RECORD_PAGE if parameters.records else _PAGE
    return Response(page.packed, media_type=media_type, headers=headers)
