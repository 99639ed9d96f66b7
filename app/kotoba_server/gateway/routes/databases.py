"""Database endpoints: list, create, clone, show and drop."""

from typing import Annotated, Any, Final

import msgspec
from fastapi import Body, Depends, Path, Request, Response

from cluster_core.catalog.database_table import folded
from cluster_core.catalog.databases import DatabaseInfo
from cluster_core.common.hlc import parse_timestamp, rfc3339
from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.access.roles import require_seen
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import ServedCluster, handlers_of, no_parameters
from kotoba_server.gateway.routes.route_classes import json_route, new_router
from kotoba_server.gateway.schemas import databases as schemas
from kotoba_server.gateway.schemas.problems import BAD_BODY, UNAVAILABLE, problems
from kotoba_server.gateway.schemas.restore import Restore

__all__ = ["router"]

BODY_BYTES_MAX: Final = 1 << 10

router: Final = new_router(
    route_class=json_route(BODY_BYTES_MAX),
    tags=["databases"],
    dependencies=[Depends(no_parameters)],
)

_Name = Annotated[str, Path(examples=["shop"])]


@router.get(
    "/v1/databases",
    summary="List databases",
    response_model=schemas.DatabasesAnswer,
    responses=problems("invalid_request", *UNAVAILABLE),
)
async def get_databases(request: Request, cluster: ServedCluster) -> Response:
    """Lists those that the caller may access, and all for an administrator."""
    identity = caller_of(request.scope).identity
    seen = [
        _document(cluster, info) for info in await cluster.databases() if identity.lists(info.name)
    ]
    return to_fastapi(json_response({"databases": seen}))


@router.post(
    "/v1/databases",
    summary="Create a database",
    response_model=schemas.Database,
    status_code=201,
    response_description="The database takes writes.",
    responses=problems(*BAD_BODY, "already_exists", "read_only", "storage_full", *UNAVAILABLE),
)
async def create_database(
    request: Annotated[schemas.DatabaseRequest, Body()], http: Request, cluster: ServedCluster
) -> Response:
    caller_of(http.scope).audited_name = request.name
    created = await cluster.create_database(request.name, request.partition_count)
    return to_fastapi(json_response(_document(cluster, created), status=201))


@router.get(
    "/v1/databases/{database}",
    summary="Get a database",
    response_model=schemas.Database,
    responses=problems("invalid_request", "not_found", *UNAVAILABLE),
)
async def get_database(database: _Name, request: Request, cluster: ServedCluster) -> Response:
    """An alias gives its target."""
    caller = caller_of(request.scope)
    name = await handlers_of(request).access.target_of(caller, folded(database))
    if not caller.identity.lists(name):
        require_seen(caller.identity, name)
    return to_fastapi(json_response(_document(cluster, await cluster.find_database(name))))


@router.post(
    "/v1/clone",
    summary="Clone a database",
    response_model=Restore,
    status_code=202,
    responses=problems(
        *("not_found", "already_exists", "history_collected", "history_lost"),
        *("read_only", "storage_full", *BAD_BODY, *UNAVAILABLE),
    ),
)
async def clone_database(
    request: Annotated[schemas.CloneRequest, Body()],
    http: Request,
    cluster: ServedCluster,
) -> Response:
    """Copies one snapshot of this database, which keeps serving, into a new one. Monitor or abort
    the clone as the restore of the new database. That answers 503 until it is `done`.
    """
    caller = caller_of(http.scope)
    caller.audited_name = request.name
    as_of = None if request.as_of is None else parse_timestamp(request.as_of, where="as_of")
    status = await cluster.clone_database(
        caller.database, request.name, as_of=as_of, partition_count=request.partition_count
    )
    return to_fastapi(json_response(msgspec.to_builtins(status), status=202))


@router.delete(
    "/v1/databases/{database}",
    summary="Drop a database",
    response_model=schemas.Database,
    responses=problems("invalid_request", "not_found", "read_only", *UNAVAILABLE),
)
async def drop_database(database: _Name, cluster: ServedCluster) -> Response:
    """Deletes all its data, and ends its transactions and subscriptions. `neo4j` always stays."""
    return to_fastapi(json_response(_document(cluster, await cluster.drop_database(database))))


def _document(cluster: Database, info: DatabaseInfo) -> dict[str, Any]:
    return {
        "name": info.name,
        "id": info.id,
        "state": info.state,
        "partition_count": info.partitions.count,
        "created_at": rfc3339(info.created_at) if info.created_at else None,
        "aliases": cluster.aliases_of(info.name),
    }
