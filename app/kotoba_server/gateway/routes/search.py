"""Search endpoint: ``POST /v1/search``."""

from typing import Annotated, Final

from fastapi import Body, Request, Response

from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.data_handlers import options_of
from kotoba_server.gateway.entity_reads import is_explicitly_strong, reject_standby
from kotoba_server.gateway.parsing.cypher_requests import parameters_in
from kotoba_server.gateway.parsing.requests import headers_of, while_connected
from kotoba_server.gateway.rendering.responses import search_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import RequestTimeSlice, ServedDatabase, Session
from kotoba_server.gateway.routes.route_classes import json_route, new_router
from kotoba_server.gateway.schemas.problems import BAD_BODY, NO_HISTORY, UNAVAILABLE, problems
from kotoba_server.gateway.schemas.search import EXAMPLES, SearchAnswer, SearchRequest

__all__ = ["router"]

_BODY_BYTES_MAX: Final = 256 << 10
"""A vector of 4,096 dimensions takes 100 KB."""

router: Final = new_router(route_class=json_route(_BODY_BYTES_MAX), tags=["reading"])


@router.post(
    "/v1/search",
    summary="Search a vector or full-text index",
    response_model=SearchAnswer,
    response_description="The hits, best first.",
    responses=problems(
        *BAD_BODY, "not_found", "terminated", *NO_HISTORY, "read_only", *UNAVAILABLE
    ),
)
async def search(
    request: Request,
    body: Annotated[SearchRequest, Body(openapi_examples=EXAMPLES)],
    database: ServedDatabase,
    time_slice: RequestTimeSlice,
    _session: Session,
) -> Response:
    """Searches one snapshot, like the procedures `db.index.vector.query…` and
    `db.index.fulltext.query…`. Create the index with `CREATE VECTOR INDEX` or
    `CREATE FULLTEXT INDEX`. Pass the input of your users as `text` or in `parameters`, never
    as `query` or `filter`.
    """
    limits = database.config.limits
    options = options_of(body, headers_of(request.scope), limits)
    pending = database.search(
        body.index,
        text=body.text,
        query=body.query,
        vector=body.vector,
        limit=body.limit,
        filter=body.filter,
        parameters=await parameters_in(body, time_slice),
        include_vectors=body.include_vectors,
        consistency=body.consistency,
        as_of=options.as_of,
        session=options.session,
        max_staleness_ms=body.max_staleness_ms,
        timeout_ms=options.timeout_ms,
        client=caller_of(request.scope).client_info(),
    )
    result = await while_connected(request.receive, pending)
    if is_explicitly_strong(body):
        reject_standby(result.consistency)
    return to_fastapi(await search_response(result, time_slice))
