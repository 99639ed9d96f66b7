"""Gateway application: the ASGI entry point for client requests.

::

    request ──► origin checks ──► access control ──┬──► fast path    the six data routes
                                                   └──► FastAPI      all routes, and OpenAPI

Requests from other servers (``/internal/``) are passed to the peer transport, which authenticates
them itself.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from time import perf_counter
from typing import TYPE_CHECKING, Any, Final

from fastapi import Depends, FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.routing import APIRoute
from starlette.exceptions import HTTPException
from starlette.routing import Match, Mount
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from cluster_core.common.release import VERSION
from cluster_core.common.reports.tracing import is_traced
from cluster_core.common.resources.tenants import OWNER, Owner, Tenant
from cluster_core.common.scheduling import scheduler
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.errors import KotobaError, NotFound
from kotoba_server.audit import AuditLog
from kotoba_server.gateway.access import OPEN, ROLES, Access, database_of, identity_of
from kotoba_server.gateway.access.audit import skip_audit
from kotoba_server.gateway.access.authentication import PasswordUnchecked
from kotoba_server.gateway.access.origin_checks import (
    ApplicationCors,
    MemberCors,
    OriginChecks,
    has_origin,
)
from kotoba_server.gateway.access.proxies import ReverseProxy, public_prefix, root_url
from kotoba_server.gateway.access.roles import SIGNED_IN
from kotoba_server.gateway.access.websockets import serve_socket
from kotoba_server.gateway.dashboard import DASHBOARD, add_dashboard, wants_dashboard
from kotoba_server.gateway.data_handlers import DataHandlers
from kotoba_server.gateway.databases import document_prefix, with_neo4j_database, without_prefix
from kotoba_server.gateway.dialled_routing import DialledRouting
from kotoba_server.gateway.discovery import cors_headers, discovery
from kotoba_server.gateway.fast_path import FastPath
from kotoba_server.gateway.metrics import Metrics
from kotoba_server.gateway.neo4j.affinity import ForwardedRequests
from kotoba_server.gateway.neo4j.errors import error_json, errors_response
from kotoba_server.gateway.parsing.bodies import Bodies, release_body
from kotoba_server.gateway.parsing.parameter_memory import ParameterMemory
from kotoba_server.gateway.paths import DATABASE_PREFIX, NEO4J_PREFIX, NODE_PREFIX
from kotoba_server.gateway.point_reads import PointReadHandler
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import (
    BodyIncomplete,
    ClientGone,
    Draining,
    HttpResponse,
    MethodNotAllowed,
    error_response,
    invalid_framework_request,
    presentable,
    shutdown_response,
)
from kotoba_server.gateway.rendering.responses import NO_STORE, json_response, to_fastapi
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
from kotoba_server.gateway.schemas.events import event_schemas
from kotoba_server.gateway.schemas.keys import document_access
from kotoba_server.gateway.schemas.problems import problems
from kotoba_server.gateway.schemas.status import Root
from kotoba_server.gateway.schemas.values import add_number_formats
from kotoba_server.query_log import QueryLog, log_failure
from kotoba_server.request_ids import with_id

if TYPE_CHECKING:
    from kotoba_server.gateway.access.tokens import SingleSignOn

__all__ = ["Gateway", "create_api", "create_app"]

TITLE: Final = "Kotoba"
DESCRIPTION: Final = """\
A distributed property-graph database. Every server of the cluster accepts every request.

Errors are problem documents (RFC 9457) with a `code`, except in Neo4j's APIs below `/db/`.
After 307 or 503 the request was not
executed. Unknown fields and parameters are errors, and types are strict.

Values: null, bool, int (64 bits), float, string, lists of these, `NaN`, `Infinity` and `-Infinity`
as `{"/": {"float": "NaN"}}`, bytes as
`{"/": {"bytes": "<base64, no padding>"}}`, links as `{"/": "<cid>"}`, dates, times and
durations as `{"/": {"date": "1984-10-11"}}`, and points as
`{"/": {"point": {"srid": 4326, "x": 13.4, "y": 52.5}}}`.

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
_SERVED_WHILE_DRAINING: Final = ("/livez", "/readyz", "/metrics", "/v1/cypher", NEO4J_PREFIX)
"""Path prefixes. The handlers of Cypher themselves refuse what is not part of a transaction."""


def create_app(
    database: Database,
    *,
    forward_default: bool = False,
    cautions: Callable[[], Sequence[str]] = tuple,
    wants_keys: bool = False,
    hosts: Collection[str] = (),
    certificate_expires_at: Callable[[], float | None] = lambda: None,
    root_path: str = "",
    trusted_proxies: Collection[str] = (),
    internal: ASGIApp | None = None,
    sign_on: SingleSignOn | None = None,
    query_log: QueryLog | None = None,
    allowed_origins: Collection[str] = (),
    dialled_routing: DialledRouting | None = None,
) -> Gateway:
    """Create the ASGI application that serves ``database``.

    - ``forward_default``: forward operations to their leader unless the client says otherwise.
    - ``cautions``: returns the warnings for the operator that the status shows.
    - ``wants_keys``: refuse requests without an API key even if the cluster has no keys yet.
    - ``hosts``: the names of this server that browsers may use, besides the loopback names and the
      address on which the request arrived.
    - ``certificate_expires_at``: for the metrics; returns None without TLS.
    - ``root_path``: the path prefix under which a reverse proxy serves this server, like
      ``/graph``.
    - ``trusted_proxies``: addresses and networks whose X-Forwarded-For and -Proto are trusted.
    - ``internal``: receives every HTTP request below ``/internal/``, and authenticates it itself.
    - ``sign_on``: verifies tokens, and implies ``wants_keys``. The caller runs it.
    - ``query_log``: records every statement and data request, also those of Bolt.
    - ``allowed_origins``: the origins of web applications that may call Neo4j's HTTP APIs.
    - ``dialled_routing``: keeps Bolt clients at the address that they dialled.
    """
    metrics = Metrics(certificate_expires_at)
    api = create_api()
    access = Access(
        database,
        api.routes,
        AuditLog(),
        wants_keys=wants_keys,
        sign_on=sign_on,
        query_log=query_log,
    )
    bodies = Bodies(access, database.config.limits, database.memory)
    handlers = DataHandlers(database, access, bodies, forward_default=forward_default)
    api.state.database = database
    api.state.sign_on = sign_on
    api.state.dialled_routing = dialled_routing
    api.state.metrics = metrics
    api.state.cautions = cautions
    api.state.bodies = bodies
    api.state.handlers = handlers
    proxy = ReverseProxy(root_path, trusted_proxies) if root_path or trusted_proxies else None
    origins = OriginChecks(hosts, database.addresses)
    fast_path = FastPath(handlers, access, metrics)
    return Gateway(api, access, fast_path, metrics, origins, internal, proxy, allowed_origins)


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


def create_api() -> FastAPI:
    """Create the FastAPI application without a database, which is enough to generate OpenAPI."""
    api = _Api(
        title=TITLE,
        version=VERSION,
        description=DESCRIPTION,
        license_info={"name": "MIT", "identifier": "MIT"},
        openapi_url=None,
        docs_url=None,
        redoc_url=None,
        redirect_slashes=False,
        generate_unique_id_function=_operation_id,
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
        api.include_router(router)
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
    if request.scope["state"]["need"] is OPEN:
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


def _operation_id(route: APIRoute) -> str:
    return route.name.lstrip("_")


class Gateway:
    """Admits each request and dispatches it to the fast path or to FastAPI.

    Bolt shares the public attributes.
    """

    def __init__(
        self,
        api: FastAPI,
        access: Access,
        hot_path: FastPath,
        metrics: Metrics,
        origins: OriginChecks,
        internal: ASGIApp | None = None,
        proxy: ReverseProxy | None = None,
        allowed_origins: Collection[str] = (),
    ) -> None:
        self.api = api
        self.database: Database = api.state.database
        self.time_slice: Callable[[], TimeSlice] = api.state.bodies.time_slice
        self.parameter_memory: ParameterMemory = api.state.bodies.parameter_memory
        self.access = access
        self.sign_on: SingleSignOn | None = api.state.sign_on
        self.dialled_routing: DialledRouting | None = api.state.dialled_routing
        self._hot = hot_path.by_method_and_path
        self._node = hot_path.node
        self.metrics = metrics
        self.origins = origins
        self._proxy = proxy
        self._internal = internal
        self._applications = ApplicationCors(self._admit, allowed_origins)
        self._pages = MemberCors(self._admit, origins)
        nodes = PointReadHandler(self.database, (origins, access), metrics, self._admitted, proxy)
        self.prompt: Final = None if is_traced() else nodes.take
        """Lets the HTTP server serve a point read without creating a task."""
        self._handlers: DataHandlers = api.state.handlers
        self._in_flight = 0
        self.database.forwarding.local = ForwardedRequests(
            self.database, self._handlers.transactions, self._admit
        )

    @property
    def is_draining(self) -> bool:
        return self._handlers.is_draining

    def refuse_new_work(self) -> None:
        """Respond with 503 from now on, except to monitoring and to open transactions."""
        self._handlers.is_draining = True

    def is_busy(self) -> bool:
        """Return True if an HTTP request or transaction is unfinished. WebSockets never finish."""
        return self._in_flight > 0 or self._handlers.transactions.any_open()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        # Before the root path is removed: a proxy that blocks /internal/ would miss it there.
        if (
            self._internal is not None
            and scope["type"] == "http"
            and scope["path"].startswith("/internal/")
        ):
            await self._internal(scope, receive, send)
            return
        if self._proxy is not None and scope["type"] != "lifespan":
            scope = self._proxy.rewritten(scope)
        if scope["type"] == "lifespan":
            await self.api(scope, receive, send)
            return
        if DATABASE_PREFIX in scope["path"]:
            scope = without_prefix(scope, self.database)
        elif NEO4J_PREFIX in scope["path"]:
            scope = with_neo4j_database(scope, self.database)
        if scope["type"] == "websocket":
            await serve_socket(self.api, self.origins, self.access, scope, receive, send)
        elif has_origin(scope):
            cors = self._applications if self._applications.covers(scope) else self._pages
            await cors(scope, receive, send)
        else:
            await self._admit(scope, receive, send)

    async def _admit(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Check origin and access before the body is read."""
        if scope["path"] == "/" and wants_dashboard(scope):
            scope = {**scope, "path": DASHBOARD}
        try:
            self.origins.check(scope)
            if self._handlers.is_draining and not scope["path"].startswith(_SERVED_WHILE_DRAINING):
                raise Draining
            need = OPEN if scope["path"] == "/" and self._is_anonymous(scope) else None
            try:
                self.access.admit(scope, need)
            except PasswordUnchecked:
                await self.access.log_in(scope)
                self.access.admit(scope)
        except Exception as exception:
            self.access.audit.note_refusal(scope, exception)
            status, headers, body = _error_response(exception, scope)
            await send({"type": "http.response.start", "status": status, "headers": headers})
            await send({"type": "http.response.body", "body": body})
            self.metrics.observe("refused", scope["method"], status, 0.0)
            return
        if scope["state"]["need"] is OPEN and (yields := scope.get("yields")):
            yields()
        await self._admitted(scope, receive, send)

    def _is_anonymous(self, scope: Scope) -> bool:
        """Return True if a request has no credentials, and the cluster is not open."""
        if b"authorization" in dict(scope["headers"]):
            return False
        return self.sign_on is not None or self.access.lacks_key(scope)

    async def _admitted(self, scope: Scope, receive: Receive, send: Send) -> None:
        send = self.access.audit.audited(scope, send)
        serve = self._serve_named if "served" in scope else self._serve
        OWNER.set(Owner(Tenant(database_of(scope), identity_of(scope).tenant)))
        self._in_flight += 1
        try:
            with scheduler.Request():
                if "request_id" in scope:
                    await with_id(serve, scope, receive, send)
                else:
                    await serve(scope, receive, send)
        except BaseException as error:
            log_failure(scope, error)
            raise
        finally:
            self._in_flight -= 1
            self.access.audit.note_end(scope)
            self.access.leave(scope)
            release_body(scope)

    async def _serve_named(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Wait until this server knows the database, which another may just have created.

        A Cypher statement is authorized and looked up later, and a restore may create its database.
        """
        if scope["state"]["need"] is not SIGNED_IN and not scope["path"].endswith("/v1/restore"):
            try:
                await self.database.find_database(scope["database"])
            except KotobaError as error:
                await to_fastapi(response := _error_response(error, scope))(scope, receive, send)
                self.metrics.observe("other", scope["method"], response.status, 0.0)
                return
        await self._serve(scope, receive, send)

    def _serve(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        path: str = scope["path"]
        handler = self._hot.get((scope["method"], path))
        if handler is not None:
            return handler(scope, receive, send)
        if scope["method"] == "HEAD":
            scope, send = {**scope, "method": "GET"}, _without_body(send)
        if scope["method"] == "GET" and path.startswith(NODE_PREFIX) and _is_last(path):
            return self._node(scope, receive, send)
        return self._through_fastapi(scope, receive, send)

    async def _through_fastapi(self, scope: Scope, receive: Receive, send: Send) -> None:
        started = perf_counter()
        status = 0

        async def send_and_note(message: Message) -> None:
            nonlocal status
            if message["type"] == "http.response.start":
                status = message["status"]
                message = _with_no_store(message)
            await send(message)
            self.access.charge_bytes(scope, len(message.get("body", b"")))

        try:
            await self.api(scope, receive, send_and_note)
        except asyncio.CancelledError:
            if status:
                raise
            await to_fastapi(shutdown_response(scope))(scope, receive, send_and_note)
        except Exception:
            # Starlette re-raises an exception that our handler has already logged and responded to.
            if status != 500:
                raise
        if status:  # otherwise the client disconnected before the response
            route = getattr(scope.get("route"), "path", "other")
            self.metrics.observe(route, scope["method"], status, perf_counter() - started)


def _with_no_store(start: Message) -> Message:
    """Add ``Cache-Control: no-store`` to a response that has no such header."""
    if any(name == b"cache-control" for name, _ in start["headers"]):
        return start
    return {**start, "headers": [*start["headers"], NO_STORE]}


def _is_last(path: str) -> bool:
    """Return True if exactly one path segment follows ``NODE_PREFIX``."""
    return len(path) > len(NODE_PREFIX) and path.find("/", len(NODE_PREFIX)) < 0


def _without_body(send: Send) -> Send:
    """Wrap ``send`` to drop the body, as HEAD requires (RFC 9110, 9.3.2)."""

    async def send_headers(message: Message) -> None:
        if message["type"] == "http.response.body":
            message = {**message, "body": b""}
        await send(message)

    return send_headers


class _NoResponse(Response):
    """Sends nothing, because the client has disconnected."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        pass


def _error_response(exception: Exception, scope: Scope) -> HttpResponse:
    if "is_neo4j" not in scope:
        return error_response(exception, scope)
    error = presentable(exception, doing=f"answering {scope['path']!r}")
    log_failure(scope, error)
    return errors_response(error, scope, {"errors": [error_json(error)]}, error.status)


async def _send_nothing(request: Request, exception: Exception) -> Response:
    if isinstance(exception, BodyIncomplete):
        skip_audit(request.scope)
    log_failure(request.scope, exception)
    return _NoResponse()


async def _handle_error(request: Request, exception: Exception) -> Response:
    return to_fastapi(_error_response(exception, request.scope))


async def _handle_invalid(request: Request, exception: Exception) -> Response:
    assert isinstance(exception, RequestValidationError)
    error = invalid_framework_request(exception.errors())
    return to_fastapi(_error_response(error, request.scope))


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
        return to_fastapi(_error_response(exception, scope))
    return to_fastapi(_error_response(error, scope))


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
