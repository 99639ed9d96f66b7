"""Property index endpoints: declare, list and drop. The label index needs no declaration."""

from typing import Annotated, Final
from urllib.parse import unquote_to_bytes

from fastapi import Body, Depends, Path, Query, Request, Response

from cluster_core.errors import NotFound
from kotoba_server.gateway.rendering.responses import (
    index_json,
    json_response,
    to_fastapi,
)
from kotoba_server.gateway.routes.dependencies import (
    ServedDatabase,
    no_parameters,
)
from kotoba_server.gateway.routes.route_classes import json_route, new_router
from kotoba_server.gateway.schemas import indexes as schemas
from kotoba_server.gateway.schemas.indexes import DropParameters, Index, IndexesAnswer, IndexRequest
from kotoba_server.gateway.schemas.problems import BAD_BODY, NOT_WRITABLE, UNAVAILABLE, problems

__all__ = ["router"]

BODY_BYTES_MAX: Final = 16 << 10

router: Final = new_router(route_class=json_route(BODY_BYTES_MAX), tags=["indexes"])


@router.post(
    "/v1/indexes",
    summary="Declare an index",
    response_model=Index,
    status_code=201,
    response_description="The index is declared and is being built.",
    responses={
        200: {"model": Index, "description": "The index already exists."},
        **problems(*BAD_BODY, *NOT_WRITABLE, *UNAVAILABLE),
    },
)
async def declare_index(
    index: Annotated[IndexRequest, Body(openapi_examples=schemas.EXAMPLES)],
    database: ServedDatabase,
) -> Response:
    """Indexes one property of the nodes and edges with one label.

    The index is built while writes continue; `GET /v1/indexes` shows the progress. Once it is
    ready, queries use it for `eq`, `in`, ranges and `starts_with`, and for `order_by` with a
    `limit`. Check with `POST /v1/query/explain`. A missing property is indexed as null.
    """
    declared, is_new = await database.declare_index(
        index.label, *index.names(), unique=index.unique
    )
    return to_fastapi(json_response(index_json(declared), status=201 if is_new else 200))


@router.get(
    "/v1/indexes",
    summary="List indexes",
    response_model=IndexesAnswer,
    responses=problems("invalid_request", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def get_indexes(database: ServedDatabase) -> Response:
    indexes = await database.indexes()
    return to_fastapi(json_response({"indexes": [index_json(index) for index in indexes]}))


@router.delete(
    "/v1/indexes/{label:text}/{property:text}",
    summary="Drop an index",
    response_model=Index,
    responses=problems("invalid_request", "not_found", *NOT_WRITABLE, *UNAVAILABLE),
)
async def drop_index(
    request: Request,
    label: Annotated[str, Path(examples=["Person"])],
    property: Annotated[str, Path(examples=["name"])],
    database: ServedDatabase,
    parameters: Annotated[DropParameters, Query()],
) -> Response:
    """Queries stop using the index, and its entries are deleted in the background. Separate the
    properties of a unique index with commas. In a name, write a slash as `%2F` and a comma as
    `%2C`.
    """
    wanted, names = _names(request)
    index = await database.drop_index(wanted, *names, unique=parameters.unique)
    return to_fastapi(json_response(index_json(index)))


def _names(request: Request) -> tuple[str, list[str]]:
    """Parse label and properties from the raw path. In the decoded path, a slash or comma within a
    name would look like a separator.
    """
    raw: bytes = request.scope.get("raw_path") or request.scope["path"].encode()
    parts = raw.split(b"?")[0].split(b"/v1/indexes/", 1)[-1].split(b"/")
    try:
        label, names = parts
        return _name(label), [_name(name) for name in names.split(b",")]
    except ValueError:
        raise NotFound("The path of an index must be /v1/indexes/{label}/{property}") from None


def _name(written: bytes) -> str:
    return unquote_to_bytes(written).decode()
