"""Fast path: dispatches the data routes that carry the load, ahead of FastAPI's router.

A POST of one operation takes 155 µs through a FastAPI endpoint and 20 µs here (uvicorn's protocol
and the application, without the socket). Each of these routes also has a FastAPI endpoint that
calls the same handler. That endpoint serves requests that miss the fast path, for example when
another application mounts the gateway under a prefix.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from time import perf_counter
from typing import Final

from opentelemetry import propagate, trace
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from cluster_core.common.reports.tracing import TRACER, is_traced
from cluster_core.common.resources.memory import SMALL_BYTES
from kotoba_server.gateway.access import Access, caller_of
from kotoba_server.gateway.data_handlers import DataHandlers
from kotoba_server.gateway.metrics import Metrics
from kotoba_server.gateway.paths import (
    BATCH_PATH,
    CYPHER_PATH,
    NODE_PATH,
    OPERATIONS_PATH,
    QUERY_PATH,
    TRANSACTIONS_PATH,
)
from kotoba_server.gateway.problems import ClientGone, HttpResponse
from kotoba_server.gateway.rendering.errors import error_response, shutdown_response
from kotoba_server.gateway.rendering.large_bodies import send_sliced
from kotoba_server.gateway.status_handlers import StatusHandlers

__all__ = ["FastPath"]

Handler = Callable[[Scope, Receive, Send], Awaitable[None]]


class FastPath:
    """ASGI applications for the data routes.

    ``by_method_and_path`` holds the routes with a fixed path; ``node`` reads one node.
    ``status_by_path`` serves until FastAPI is loaded.
    """

    def __init__(
        self, handlers: DataHandlers, status: StatusHandlers, access: Access, metrics: Metrics
    ) -> None:
        self._access = access
        self._metrics = metrics
        self._memory = handlers.memory
        self.node: Final = self._application(handlers.node, NODE_PATH, "GET")
        self.by_method_and_path: Final[dict[tuple[str, str], Handler]] = {
            ("POST", path): self._application(respond, path, "POST")
            for path, respond in (
                (OPERATIONS_PATH, handlers.operation),
                (BATCH_PATH, handlers.batch),
                (TRANSACTIONS_PATH, handlers.transaction),
                (QUERY_PATH, handlers.query),
                (CYPHER_PATH, handlers.cypher),
            )
        }
        self.status_by_path: Final = {
            path: self._application(respond, path, "GET")
            for path, respond in status.by_path.items()
        }

    def _application(
        self,
        respond: Callable[[Scope, Receive], Awaitable[HttpResponse | Response]],
        route: str,
        method: str,
    ) -> Handler:
        """Wrap a handler with error responses, metrics and tracing."""
        observe = self._metrics.observe

        async def handle(scope: Scope, receive: Receive, send: Send) -> None:
            started = scope.get("started") or perf_counter()
            try:
                response = await respond(scope, receive)
            except ClientGone as gone:
                caller_of(scope).log_failure(gone)
                return
            except asyncio.CancelledError:
                response = shutdown_response(scope)
            except Exception as exception:
                response = error_response(exception, scope)
            if not isinstance(response, HttpResponse):
                await response(scope, receive, partial(self._send_charged, scope, send))
                observe(route, method, response.status_code, perf_counter() - started)
                return
            status, headers, body = response
            await send({"type": "http.response.start", "status": status, "headers": headers})
            if len(body) <= SMALL_BYTES:
                await send({"type": "http.response.body", "body": body})
            else:
                await send_sliced(send, body, self._memory)
            self._access.charge_bytes(caller_of(scope), len(body))
            observe(route, method, status, perf_counter() - started)

        return _with_span(handle, route, method) if is_traced() else handle

    async def _send_charged(self, scope: Scope, send: Send, message: Message) -> None:
        await send(message)
        self._access.charge_bytes(caller_of(scope), len(message.get("body", b"")))


def _with_span(handler: Handler, route: str, method: str) -> Handler:
    """Run ``handler`` in a server span like FastAPI's, continuing the client's trace if any."""
    attributes = {"http.request.method": method, "http.route": route}

    async def handle(scope: Scope, receive: Receive, send: Send) -> None:
        headers = {
            name.decode("latin-1"): value.decode("latin-1") for name, value in scope["headers"]
        }
        with trace.get_tracer(TRACER).start_as_current_span(
            f"{method} {route}",
            context=propagate.extract(headers),
            kind=trace.SpanKind.SERVER,
            attributes={**attributes, "url.path": scope["path"]},
        ) as span:

            async def send_and_note(message: Message) -> None:
                if message["type"] == "http.response.start":
                    status = message["status"]
                    span.set_attribute("http.response.status_code", status)
                    if status >= 500:
                        span.set_status(trace.StatusCode.ERROR)
                await send(message)

            await handler(scope, receive, send_and_note)

    return handle
