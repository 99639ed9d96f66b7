"""JSON query endpoints: ``POST /v1/query`` and ``POST /v1/query/explain``."""

from dataclasses import dataclass
from typing import Annotated, Final

from fastapi import Body, Depends, Header, Request, Response

from kotoba_server.gateway.data_handlers import QUERY_BYTES_MAX, options_of
from kotoba_server.gateway.parsing.requests import (
    headers_of,
)
from kotoba_server.gateway.paths import QUERY_PATH
from kotoba_server.gateway.rendering.responses import plan_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import ServedDatabase, handlers_of
from kotoba_server.gateway.routes.route_classes import RawRoute, json_route, new_router
from kotoba_server.gateway.schemas import queries
from kotoba_server.gateway.schemas.problems import (
    BAD_BODY,
    NO_HISTORY,
    NOT_SERVING,
    UNAVAILABLE,
    problems,
)
from kotoba_server.gateway.schemas.queries import PlanAnswer, QueryAnswer, QueryRequest
from kotoba_server.gateway.schemas.values import Omissible, TimestampText

__all__ = ["fast_router", "router"]

fast_router: Final = new_router(route_class=RawRoute, tags=["reading"])
router: Final = new_router(route_class=json_route(QUERY_BYTES_MAX), tags=["reading"])


@dataclass
class _QueryInputs:
    """Inputs of a query, for OpenAPI."""

    query: Annotated[QueryRequest, Body(openapi_examples=queries.EXAMPLES)]
    kotoba_session: Annotated[
        Omissible[TimestampText],
        Header(
            alias="Kotoba-Session", description="The read sees all writes up to this timestamp."
        ),
    ] = None


@fast_router.post(
    QUERY_PATH,
    summary="Run a JSON query",
    response_model=QueryAnswer,
    response_description="The rows and the query's statistics.",
    responses=problems(*BAD_BODY, "not_found", *NO_HISTORY, "read_only", *UNAVAILABLE),
    dependencies=[Depends(_QueryInputs)],
)
async def execute_query(request: Request) -> Response:
    """Reads all partitions at one snapshot, whose time is `timestamp`.

    Every query has limits. If one cuts the result short, the response has `truncated` set and
    `bound` names the limit.
    """
    return to_fastapi(await handlers_of(request).query(request.scope, request.receive))


@router.post(
    "/v1/query/explain",
    summary="Explain a query",
    response_model=PlanAnswer,
    response_description="The plan; nothing is read.",
    responses=problems(*BAD_BODY, *NOT_SERVING),
)
async def explain_query(
    request: Request,
    query: Annotated[QueryRequest, Body(openapi_examples=queries.EXAMPLES)],
    database: ServedDatabase,
) -> Response:
    """Shows which index the query would use, given the indexes that this server knows now or
    `as_of` a past time.

    The planner prefers a property index that the condition restricts: first single values, then
    closed ranges and `starts_with`, then half-open ranges. Next comes an index in the order of
    `order_by`. Otherwise it uses the index of the first label, so list the rarest label first.
    """
    options = options_of(query, headers_of(request.scope), database.config.limits)
    plan = await database.explain_query(await query.to_plan(), as_of=options.as_of)
    return to_fastapi(plan_response(plan))
