"""The FastAPI application: all routes, their error handlers, and the OpenAPI document.

Importing this module builds every route, which is a quarter of a server's start.
"""

from typing import Any, Final

from fastapi import Depends, FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException
from starlette.routing import Match, Mount
from starlette.types import Receive, Scope, Send

from cluster_core.common.release import VERSION
from cluster_core.common.reports.tracing import is_traced
from cluster_core.errors import KotobaError, NotFound
from kotoba_server.gateway.access import OPEN, ROLES, caller_of
from kotoba_server.gateway.access.proxies import public_prefix, root_url
from kotoba_server.gateway.dashboard import add_dashboard
from kotoba_server.gateway.databases import document_prefix
from kotoba_server.gateway.discovery import cors_headers, discovery
from kotoba_server.gateway.error_formats import response_for
from kotoba_server.gateway.problems import (
    BodyIncomplete,
    ClientGone,
    MethodNotAllowed,
    invalid_framework_request,
)
from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes import (
    activity,
    backups,
    cypher,
    databases,
    delete_all,
    distribution,
    entities,
    events,
    indexes,
    issues,
    keys,
    members,
    neo4j,
    operations,
    partitions,
    queries,
    restore,
    search,
    standby,
    statements,
    status,
    transactions,
)
from kotoba_server.gateway.routes.dependencies import no_parameters
from kotoba_server.gateway.routes.docs import add_docs
from kotoba_server.gateway.routes.route_classes import operation_id
from kotoba_server.gateway.schemas.events import event_schemas
from kotoba_server.gateway.schemas.keys import document_access
from kotoba_server.gateway.schemas.problems import problems
from kotoba_server.gateway.schemas.status import Root
from kotoba_server.gateway.schemas.values import add_number_formats

__all__ = ["build_api"]

TITLE: Final = "Kotoba"
DESCRIPTION: Final = """\
A distributed property-graph database. Every server of the cluster accepts every request.

Errors are problem documents (RFC 9457) with a `code`, except in Neo4j's APIs below `/db/`.
After 307 or 503 the request was not
executed. Unknown fields and parameters are errors, and types are strict.

Values: null, bool, int (64 bits), float, string, lists of these, `NaN`, `Infinity` and `-Infinity`
as `{"/": {"float": "NaN"}}`, bytes as
`{"/": {"bytes": "<base64, no padding>"}}`, links as `{"/": "<cid>"}`, dates, times and
durations as `{"/": {"date": "1984-10-11"}}`, points as
`{"/": {"point": {"srid": 4326, "x": 13.4, "y": 52.5}}}`, UUIDs as `{"/": {"uuid": "<text>"}}`,
and vectors as `{"/": {"vector": {"type": "FLOAT32", "values": [1.0, 2.0]}}}`.

Routes serve the database `neo4j`. `/v1/databases/{database}/<rest>` is `/v1/<rest>` in another.

`WS /v1/events` sends events as JSON text (`EventMessage`): cluster events, and every change to
the graph. Its AsyncAPI document is at `/asyncapi.json`.

If the cluster has API keys, send yours as `Authorization: Bearer <key>`; browsers send
`{"key": "<key>"}` as the first message of a WebSocket. The roles are `reader`, `writer` and
`admin`; each includes the ones before it. A user sends HTTP Basic instead, or
`{"user": "<name>", "password": "<password>"}`, and needs the equivalent privileges.
A single sign-on token is sent like a key.
"""
METHODS: Final = ("GET", "POST", "PUT", "PATCH", "DELETE")
_UNTRACED_PATHS: Final = ("/livez", "/readyz", "/readyz/caught-up", "/metrics", "/metrics/targets")
"""Monitoring systems poll these paths, so they are not traced."""


class _Api(FastAPI):
    """A FastAPI application whose OpenAPI document also has each operation's role and the event
    schemas. FastAPI itself leaves out WebSockets.
    """

    def openapi(self) -> dict[str, Any]:
        if self.openapi_schema is None:
            document = super().openapi()
            document["components"]["schemas"].update(event_schemas())
            document_access(document, ROLES)
            document_prefix(document, problems("not_found")[404])
            add_number_formats(document)
        return super().openapi()


def build_api() -> FastAPI:
    """Return a new application. It can serve once the gateway has set its ``state``."""
    api = _Api(
        title=TITLE,
        version=VERSION,
        description=DESCRIPTION,
        license_info={"name": "MIT", "identifier": "MIT"},
        openapi_url=None,
        docs_url=None,
        redoc_url=None,
        redirect_slashes=False,
        generate_unique_id_function=operation_id,
        telemetry={
            "tracing": is_traced(),
            "metrics": False,
            "logs": False,
            "operation_spans": False,
            "exclude": lambda scope: scope["path"] in _UNTRACED_PATHS,
        },
        exception_handlers={
            ClientGone: _send_nothing,
            KotobaError: _handle_error,
            RequestValidationError: _handle_invalid,
            HTTPException: _handle_http,
            Exception: _handle_error,
        },
    )
    for router in (
        operations.router,
        transactions.router,
        delete_all.router,
        queries.fast_router,
        queries.router,
        search.router,
        cypher.router,
        cypher.transactions_router,
        neo4j.router,
        indexes.router,
        restore.router,
        standby.router,
        databases.router,
        keys.router,
        activity.router,
        statements.router,
        entities.fast_router,
        entities.router,
        status.router,
        issues.router,
        members.router,
        distribution.router,
        partitions.router,
        backups.router,
        events.router,
    ):
        api.routes.extend(router.routes)  # include_router would build each route a second time
    api.add_api_route(
        "/",
        _root,
        response_model=Root,
        tags=["cluster"],
        summary="Name, version and links",
        description="If the cluster needs credentials and the request has none, the response has "
        "only the fields of Neo4j's discovery.",
        dependencies=[Depends(no_parameters)],
    )
    add_docs(api)
    add_dashboard(api)
    return api


async def _root(request: Request) -> Response:
    if caller_of(request.scope).need is OPEN:
        response = to_fastapi(json_response(_discovery(request)))
        response.headers.update(cors_headers(request.headers.get("origin")))
        return response
    links = {
        "docs": "/docs",
        "openapi": "/openapi.json",
        "asyncapi": "/asyncapi.json",
        "status": "/v1/status",
    }
    document = {
        "name": TITLE,
        "version": VERSION,
        "node_id": request.app.state.database.node_id,
        "links": {name: public_prefix(request.scope) + path for name, path in links.items()},
    }
    return to_fastapi(json_response(document | _discovery(request)))


def _discovery(request: Request) -> dict[str, Any]:
    """Return the fields by which Neo4j's clients find its APIs."""
    database = f"{root_url(request.scope)}/db/{{databaseName}}"
    apis = {"query": f"{database}/query/v2", "transaction": f"{database}/tx"}
    state, host = request.app.state, request.url.netloc
    bolt = state.dialled_routing.beside_http(host) if state.dialled_routing else None
    return apis | discovery(state.database, state.sign_on, host, bolt)


class _NoResponse(Response):
    """Sends nothing, because the client has disconnected."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        pass


async def _send_nothing(request: Request, exception: Exception) -> Response:
    if isinstance(exception, BodyIncomplete):
        caller_of(request.scope).awaits_audit = False  # it has certainly had no effect
    caller_of(request.scope).log_failure(exception)
    return _NoResponse()


async def _handle_error(request: Request, exception: Exception) -> Response:
    return to_fastapi(response_for(exception, request.scope))


async def _handle_invalid(request: Request, exception: Exception) -> Response:
    assert isinstance(exception, RequestValidationError)
    error = invalid_framework_request(exception.errors())
    return to_fastapi(response_for(error, request.scope))


async def _handle_http(request: Request, exception: Exception) -> Response:
    """Render the router's 404 and 405 as problem documents."""
    assert isinstance(exception, HTTPException)
    scope = request.scope
    error: KotobaError
    if exception.status_code == 404:
        error = NotFound(f"There is nothing at {scope.get('given_path', scope['path'])[:200]}")
    elif exception.status_code == 405:
        allow = _methods_of(scope)
        error = MethodNotAllowed(f"This path supports only {', '.join(allow)}", allow=allow)
    else:
        return to_fastapi(response_for(exception, scope))
    return to_fastapi(response_for(error, scope))


def _methods_of(scope: Scope) -> list[str]:
    """Return every method of the path; the router reports only those of its first match.

    A mount of static files matches every method, but supports only GET and HEAD.
    """
    routes = [route for route in scope["app"].routes if not isinstance(route, Mount)]
    found = [
        method
        for method in METHODS
        if any(route.matches({**scope, "method": method})[0] is Match.FULL for route in routes)
    ]
    return ["GET", "HEAD", *found[1:]] if "GET" in found else found or ["GET", "HEAD"]
