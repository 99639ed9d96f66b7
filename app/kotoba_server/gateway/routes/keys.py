"""API key endpoints: create, list and revoke."""

from typing import Annotated, Final

from fastapi import Body, Depends, Path, Response

from cluster_core.common.hlc import parse_timestamp
from kotoba_server.gateway.access import digest_of, new_key
from kotoba_server.gateway.rendering.responses import (
    json_response,
    key_json,
    to_fastapi,
)
from kotoba_server.gateway.routes.dependencies import (
    ServedCluster,
    no_parameters,
)
from kotoba_server.gateway.routes.route_classes import json_route, new_router
from kotoba_server.gateway.schemas import keys as schemas
from kotoba_server.gateway.schemas.problems import BAD_BODY, UNAVAILABLE, problems

__all__ = ["router"]

BODY_BYTES_MAX: Final = 1 << 10

router: Final = new_router(route_class=json_route(BODY_BYTES_MAX), tags=["keys"])


@router.post(
    "/v1/keys",
    summary="Create an API key",
    response_model=schemas.CreatedKey,
    status_code=201,
    response_description="`key` is shown only this once.",
    responses=problems(*BAD_BODY, "storage_full", *UNAVAILABLE),
)
async def create_key(
    request: Annotated[schemas.KeyRequest, Body(openapi_examples=schemas.EXAMPLES)],
    database: ServedCluster,
) -> Response:
    """A `reader` may read, query and subscribe to events. A `writer` may also write. An `admin` may
    do everything. With `databases`, the role holds only in those, and the key cannot administer the
    cluster.

    In an open cluster the key must be an unlimited `admin` key that does not expire. From then on,
    requests need credentials.
    """
    expires = request.expires_at
    secret = new_key()
    names = request.databases and sorted(
        {await database.resolve_alias(name.lower()) for name in request.databases}
    )
    key = await database.create_key(
        request.name,
        request.role,
        digest_of(secret),
        expires_at=None if expires is None else parse_timestamp(expires, where="expires_at"),
        databases=names,
    )
    return to_fastapi(json_response({**key_json(key, names), "key": secret}, status=201))


@router.get(
    "/v1/keys",
    summary="List API keys",
    response_model=schemas.KeysAnswer,
    responses=problems("invalid_request", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def get_keys(database: ServedCluster) -> Response:
    """Lists all keys that have not been revoked, including expired ones."""
    keys, limits = await database.keys(), await database.key_databases()
    return to_fastapi(json_response({"keys": [key_json(key, limits.get(key.id)) for key in keys]}))


@router.delete(
    "/v1/keys/{id}",
    summary="Revoke an API key",
    response_model=schemas.Key,
    responses=problems("invalid_request", "not_found", "read_only", "storage_full", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def revoke_key(
    id: Annotated[str, Path(examples=["0f3c5d7a9b1e2f40"])], database: ServedCluster
) -> Response:
    """Within a second, every server refuses the key and closes its WebSockets.

    The last `admin` key that does not expire cannot be revoked (422), unless an active user has
    the role `admin`.
    """
    limits = await database.key_databases()
    return to_fastapi(json_response(key_json(await database.revoke_key(id), limits.get(id))))
