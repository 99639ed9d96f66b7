"""Spans of the hot routes, as FastAPI makes them for those that pass through it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from opentelemetry import propagate, trace
from starlette.types import Message, Receive, Scope, Send

from cluster_core.common.tracing import TRACER

__all__ = ["with_span"]

Handler = Callable[[Scope, Receive, Send], Awaitable[None]]


def with_span(handler: Handler, route: str, method: str) -> Handler:
    """``handler`` as one span of the trace that the client began, or of a new one."""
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
