"""Entity endpoints: read nodes, edges and blocks by CID."""

from dataclasses import dataclass
from typing import Annotated, Any, Final

from fastapi import Depends, Query, Request, Response

from cluster_core.errors import NotFound
from cluster_core.graph.model import entities
from cluster_core.graph.model.cid import parse_cid
from cluster_core.scan.plan import Blocks, History, Neighbours
from cluster_core.scan.results import VersionRow
from kotoba_server.gateway.data_handlers import QUERY_BYTES_MAX
from kotoba_server.gateway.entity_reads import read, read_blocks, read_entity
from kotoba_server.gateway.parsing.requests import headers_of, session_of, while_connected
from kotoba_server.gateway.paths import NODE_PREFIX
from kotoba_server.gateway.problems import HttpResponse
from kotoba_server.gateway.rendering.conditional import unless_cached
from kotoba_server.gateway.rendering.responses import (
    archive_response,
    query_response,
    to_fastapi,
)
from kotoba_server.gateway.routes.dependencies import (
    RequestTimeSlice,
    ServedDatabase,
    Session,
    given_once,
    handlers_of,
)
from kotoba_server.gateway.routes.route_classes import RawRoute, json_route, new_router
from kotoba_server.gateway.schemas.entities import Edge, Node
from kotoba_server.gateway.schemas.problems import (
    BAD_BODY,
    NO_HISTORY,
    NOT_SERVING,
    UNAVAILABLE,
    problems,
)
from kotoba_server.gateway.schemas.queries import EdgesAnswer, HistoryAnswer
from kotoba_server.gateway.schemas.reads import (
    BlockParameters,
    BlocksRequest,
    EdgeParameters,
    HistoryParameters,
    NeighbourParameters,
    NodeParameters,
)
from kotoba_server.gateway.schemas.values import CidText

__all__ = ["fast_router", "router"]

fast_router: Final = new_router(route_class=RawRoute, tags=["reading"])
router: Final = new_router(
    route_class=json_route(QUERY_BYTES_MAX), tags=["reading"], dependencies=[Depends(given_once)]
)

_READ_PROBLEMS: Final = problems(
    "invalid_request", "not_found", *NO_HISTORY, "read_only", *UNAVAILABLE
)
_ENTITY_HEADERS: Final[dict[str, Any]] = {
    "ETag": {"schema": {"type": "string"}, "description": '`"<version>"`'},
    "Kotoba-Session": {"schema": {"type": "string"}, "description": "The time of the read."},
    "Kotoba-Consistency": {
        "schema": {"type": "string"},
        "description": "The consistency served: strong, read_your_writes, eventual or as_of.",
    },
}
_NOT_MODIFIED: Final = {"description": "`If-None-Match` lists the current `ETag`."}
_ENTITY: Final[dict[int | str, dict[str, Any]]] = {
    **_READ_PROBLEMS,
    200: {"headers": _ENTITY_HEADERS},
    304: _NOT_MODIFIED,
}


@dataclass
class _NodeInputs:
    """Inputs of a node read, for OpenAPI."""

    cid: CidText
    parameters: Annotated[NodeParameters, Query()]
    session: Session


@fast_router.get(
    NODE_PREFIX + "{cid}",
    summary="Read a node",
    response_model=Node,
    responses=_ENTITY,
    dependencies=[Depends(_NodeInputs)],
)
async def get_node(request: Request) -> Response:
    """Returns the current version of the node. Given the CID of a version, returns that version."""
    return to_fastapi(await handlers_of(request).node(request.scope, request.receive))


@router.get("/v1/edges/{cid}", summary="Read an edge", response_model=Edge, responses=_ENTITY)
async def get_edge(
    request: Request,
    cid: CidText,
    parameters: Annotated[EdgeParameters, Query()],
    session: Session,
    database: ServedDatabase,
) -> Response:
    """Returns the current version of the edge. Without `source_cid`, every partition is
    searched.
    """
    response = await read_entity(database, entities.Edge, cid, parameters, session)
    return to_fastapi(unless_cached(response, request.scope))


@router.get(
    NODE_PREFIX + "{cid}/edges",
    summary="Read the edges of a node",
    response_model=EdgesAnswer,
    responses=_READ_PROBLEMS,
)
async def get_node_edges(
    cid: CidText,
    parameters: Annotated[NeighbourParameters, Query()],
    session: Session,
    database: ServedDatabase,
    time_slice: RequestTimeSlice,
) -> Response:
    """Returns a page of the edges that start or end at the node. A self-loop is one row."""
    query = Neighbours(
        vertex=parse_cid(cid, "path.cid"),
        direction=parameters.direction,
        label=parameters.label,
        limit=parameters.limit,
        cursor=parameters.cursor,
    )
    return to_fastapi(
        await query_response(await read(database, query, parameters, session), time_slice)
    )


@router.get(
    NODE_PREFIX + "{cid}/history",
    summary="Read the history of a node",
    response_model=HistoryAnswer,
    responses=_READ_PROBLEMS,
)
async def get_node_history(
    cid: CidText,
    parameters: Annotated[HistoryParameters, Query()],
    session: Session,
    database: ServedDatabase,
    time_slice: RequestTimeSlice,
) -> Response:
    """Returns the retained versions, newest first, including deletions."""
    query = History(digest=parse_cid(cid, "path.cid"), limit=parameters.limit)
    result = await read(database, query, parameters, session)
    kept = (row.entity for row in result.rows if isinstance(row, VersionRow))
    if any(isinstance(entity, entities.Edge) for entity in kept):
        raise NotFound(f"{cid} is not a node", cid=cid)
    return to_fastapi(await query_response(result, time_slice))


@router.get(
    "/v1/blocks/{cid}",
    summary="Read a block",
    response_class=Response,
    responses={
        **problems("invalid_request", "not_found", *NOT_SERVING, "timeout"),
        304: _NOT_MODIFIED,
        200: {
            "description": "The block. The CID contains its sha2-256.",
            "content": {
                "application/vnd.ipld.dag-cbor": {"schema": {"type": "string", "format": "binary"}}
            },
        },
    },
)
async def get_block(
    request: Request,
    cid: CidText,
    parameters: Annotated[BlockParameters, Query()],
    session: Session,
    database: ServedDatabase,
) -> Response:
    """Returns the DAG-CBOR block of one version, which any IPLD tool can verify."""
    cids = (parse_cid(cid, "path.cid"),)
    found = None
    if parameters.source_cid is not None:
        sources = (parse_cid(parameters.source_cid, "query.source_cid"),)
        found = await read_blocks(database, Blocks(cids=cids, sources=sources), session, None)
    if found is None or not found.blocks:
        found = await read_blocks(database, Blocks(cids=cids), session, None)
    if not found.blocks:
        raise NotFound(f"There is no block {cid}", cid=cid)
    ((_, block),) = found.blocks
    headers = [
        (b"content-type", b"application/vnd.ipld.dag-cbor"),
        (b"content-length", b"%d" % len(block)),
        (b"cache-control", b"private, max-age=31536000, immutable"),
        (b"etag", b'"%b"' % cid.encode()),
    ]
    return to_fastapi(unless_cached(HttpResponse(200, headers, block), request.scope))


@router.post(
    "/v1/blocks",
    summary="Read many blocks",
    response_class=Response,
    responses={
        **problems(*BAD_BODY, "not_found", "no_leader", *NOT_SERVING, "timeout"),
        200: {
            "description": "A CAR archive (version 1) of the blocks that exist, in request order."
            " Each block is a root.",
            "headers": {
                "Kotoba-Truncated": {
                    "schema": {"type": "string"},
                    "description": "`bytes`: the size limit was reached. Request the blocks after "
                    "the last one again.",
                }
            },
            "content": {
                "application/vnd.ipld.car": {"schema": {"type": "string", "format": "binary"}}
            },
        },
    },
)
async def get_blocks(request: Request, blocks: BlocksRequest, database: ServedDatabase) -> Response:
    """Returns the DAG-CBOR blocks of versions, without duplicates. Any IPLD tool can verify them.

    Missing blocks are omitted. Returns 404 if all are missing.
    """
    session = session_of(headers_of(request.scope))
    reading = read_blocks(database, await blocks.to_plan(), session, blocks.timeout_ms)
    found = await while_connected(request.receive, reading)
    if not found.blocks:
        raise NotFound("None of these blocks exists")
    return to_fastapi(archive_response(found.blocks, truncated=found.truncated))
