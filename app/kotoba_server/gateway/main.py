"""Gateway application: the ASGI entry point for client requests.

::

    request ──► origin checks ──► access control ──┬──► fast path    the six data routes
                                                   └──► FastAPI      all routes, and OpenAPI

Requests from other servers (``/internal/``) never arrive here: the peer transport serves them.
"""

# Public signatures name types that are imported lazily. `inspect.signature` would evaluate them.
from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from time import perf_counter
from typing import TYPE_CHECKING, Final

from starlette.types import Message, Receive, Scope, Send

from cluster_core.common.reports.tracing import is_traced
from cluster_core.common.resources.tenants import OWNER, Owner, Tenant
from cluster_core.common.scheduling import scheduler
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.errors import KotobaError
from kotoba_server.audit import AuditLog
from kotoba_server.gateway.access import OPEN, Access, Caller, attach_caller, caller_of
from kotoba_server.gateway.access.origin_checks import (
    ApplicationCors,
    MemberCors,
    OriginChecks,
    has_origin,
)
from kotoba_server.gateway.access.proxies import ReverseProxy
from kotoba_server.gateway.access.roles import SIGNED_IN
from kotoba_server.gateway.access.websockets import serve_socket
from kotoba_server.gateway.affinity import ForwardedRequests
from kotoba_server.gateway.dashboard import DASHBOARD, wants_dashboard
from kotoba_server.gateway.data_handlers import DataHandlers
from kotoba_server.gateway.databases import with_neo4j_database, without_prefix
from kotoba_server.gateway.dialled_routing import DialledRouting
from kotoba_server.gateway.error_formats import response_for
from kotoba_server.gateway.fast_path import FastPath, Handler
from kotoba_server.gateway.lazy_api import LazyApi
from kotoba_server.gateway.metrics import Metrics
from kotoba_server.gateway.parsing.bodies import Bodies
from kotoba_server.gateway.parsing.parameter_memory import ParameterMemory
from kotoba_server.gateway.paths import DATABASE_PREFIX, NEO4J_PREFIX, NODE_PREFIX
from kotoba_server.gateway.point_reads import PointReadHandler
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import Draining
from kotoba_server.gateway.rendering.errors import shutdown_response
from kotoba_server.gateway.rendering.responses import NO_STORE, to_fastapi
from kotoba_server.gateway.status_handlers import StatusHandlers
from kotoba_server.query_log import QueryLog
from kotoba_server.request_ids import with_id

if TYPE_CHECKING:
    from fastapi import FastAPI

    from kotoba_server.gateway.access.tokens import SingleSignOn

__all__ = ["Gateway", "create_api", "create_app"]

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
    sign_on: SingleSignOn | None = None,
    query_log: QueryLog | None = None,
    allowed_origins: Collection[str] = (),
    dialled_routing: DialledRouting | None = None,
    defer_api: bool = False,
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
    - ``sign_on``: verifies tokens, and implies ``wants_keys``. The caller runs it.
    - ``query_log``: records every statement and data request, also those of Bolt.
    - ``allowed_origins``: the origins of web applications that may call Neo4j's HTTP APIs.
    - ``dialled_routing``: keeps Bolt clients at the address that they dialled.
    - ``defer_api``: load FastAPI only for the first request that needs it, or at ``load_api``.
      Call that soon, since an upgrade may replace the package's files under a running server.
    """
    metrics = Metrics(certificate_expires_at)
    api = LazyApi(create_api)
    if is_traced() or not defer_api:  # FastAPI decides which status requests get a span.
        api.get()
    access = Access(
        database,
        lambda: api.get().routes,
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
    fast_path = FastPath(handlers, StatusHandlers(database, cautions), access, metrics)
    return Gateway(api, access, fast_path, metrics, origins, proxy, allowed_origins)


def create_api() -> FastAPI:
    """Create the FastAPI application without a database, which is enough to generate OpenAPI."""
    from kotoba_server.gateway.api import build_api

    return build_api()


class Gateway:
    """Admits each request and dispatches it to the fast path or to FastAPI.

    Bolt shares the public attributes.
    """

    def __init__(
        self,
        api: LazyApi,
        access: Access,
        hot_path: FastPath,
        metrics: Metrics,
        origins: OriginChecks,
        proxy: ReverseProxy | None = None,
        allowed_origins: Collection[str] = (),
    ) -> None:
        self._api = api
        self.database: Database = api.state.database
        self.time_slice: Callable[[], TimeSlice] = api.state.bodies.time_slice
        self.parameter_memory: ParameterMemory = api.state.bodies.parameter_memory
        self.access = access
        self.sign_on: SingleSignOn | None = api.state.sign_on
        self.dialled_routing: DialledRouting | None = api.state.dialled_routing
        self._hot = hot_path.by_method_and_path
        self._status = hot_path.status_by_path
        self._node = hot_path.node
        self.metrics = metrics
        self.origins = origins
        self._proxy = proxy
        self._applications = ApplicationCors(self._admit, allowed_origins)
        self._pages = MemberCors(self._admit, origins)
        nodes = PointReadHandler(self.database, (origins, access), metrics, self._admitted, proxy)
        self.prompt: Final = None if is_traced() else nodes.take
        """Lets the HTTP server serve a point read without creating a task."""
        self._handlers: DataHandlers = api.state.handlers
        self._in_flight = 0
        self.database.forwarding.local = ForwardedRequests(self._handlers.transactions, self._admit)

    @property
    def api(self) -> FastAPI:
        return self._api.get()

    async def load_api(self) -> None:
        """Load what ``defer_api`` left out, without blocking the event loop."""
        await self._api.load()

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
        if self._proxy is not None and scope["type"] != "lifespan":
            scope = self._proxy.rewritten(scope)
        if scope["type"] != "http":
            await self.load_api()
        if scope["type"] == "lifespan":
            await self.api(scope, receive, send)
            return
        if DATABASE_PREFIX in scope["path"]:
            scope = without_prefix(scope)
        elif NEO4J_PREFIX in scope["path"]:
            scope = with_neo4j_database(scope)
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
        caller = attach_caller(scope)
        try:
            self.origins.check(scope)
            if self._api.loaded is None and self._shortcut(scope) is None:
                await self.load_api()  # Access control needs its routes too.
            if self._handlers.is_draining and not scope["path"].startswith(_SERVED_WHILE_DRAINING):
                raise Draining
            self.access.classify(scope)
            if scope["path"] == "/" and self._is_anonymous(caller):
                caller.need = OPEN
            await self.access.log_in_and_admit(caller)
        except Exception as exception:
            self.access.audit.note_refusal(caller, exception)
            status, headers, body = response_for(exception, scope)
            await send({"type": "http.response.start", "status": status, "headers": headers})
            await send({"type": "http.response.body", "body": body})
            self.metrics.observe("refused", scope["method"], status, 0.0)
            return
        if caller.need is OPEN and (mark_evictable := scope.get("mark_evictable")):
            mark_evictable()
        await self._admitted(scope, receive, send)

    def _is_anonymous(self, caller: Caller) -> bool:
        """Return True if a request has no credentials, and the cluster is not open."""
        if b"authorization" in dict(caller.headers):
            return False
        return self.sign_on is not None or self.access.authenticator.lacks_key(caller)

    async def _admitted(self, scope: Scope, receive: Receive, send: Send) -> None:
        caller = caller_of(scope)
        send = self.access.audit.audited(caller, send)
        serve = self._serve_named if "database" in scope else self._serve
        OWNER.set(Owner(Tenant(caller.database, caller.identity.tenant)))
        self._in_flight += 1
        try:
            with scheduler.Request():
                if "request_id" in scope:
                    await with_id(serve, scope, receive, send)
                else:
                    await serve(scope, receive, send)
        except BaseException as error:
            caller.log_failure(error)
            raise
        finally:
            self._in_flight -= 1
            self.access.audit.note_end(caller)
            self.access.leave(caller)
            if caller.body_memory is not None:
                caller.body_memory.release()
            caller.headers, caller.credentials = (), None  # an open transaction keeps its caller

    async def _serve_named(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Wait until this server knows the database, which another may just have created.

        A Cypher statement is authorized and looked up later, and a restore may create its database.
        """
        if caller_of(scope).need is not SIGNED_IN and not scope["path"].endswith("/v1/restore"):
            try:
                await self.database.find_database(caller_of(scope).database)
            except KotobaError as error:
                await to_fastapi(response := response_for(error, scope))(scope, receive, send)
                self.metrics.observe("other", scope["method"], response.status, 0.0)
                return
        await self._serve(scope, receive, send)

    def _serve(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        if scope["method"] == "HEAD":
            scope, send = {**scope, "method": "GET"}, _without_body(send)
        return (self._shortcut(scope) or self._through_fastapi)(scope, receive, send)

    def _shortcut(self, scope: Scope) -> Handler | None:
        """Return the handler that serves a request without FastAPI, if there is one."""
        method, path = scope["method"], scope["path"]
        if method != "GET":
            return self._hot.get((method, path))
        if path.startswith(NODE_PREFIX) and _is_last(path):
            return self._node
        if self._api.loaded is None and not scope["query_string"]:
            return self._status.get(path)
        return None

    async def _through_fastapi(self, scope: Scope, receive: Receive, send: Send) -> None:
        started = perf_counter()
        status = 0

        async def send_and_note(message: Message) -> None:
            nonlocal status
            if message["type"] == "http.response.start":
                status = message["status"]
                message = _with_no_store(message)
            await send(message)
            self.access.charge_bytes(caller_of(scope), len(message.get("body", b"")))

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
