"""Trace context propagation: carries a request's id and trace to the servers that work on it.

The request id appears in their logs too. Traces use the OpenTelemetry API, which does nothing until
the program installs a tracer provider.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from opentelemetry import propagate, trace

__all__ = ["REQUEST_ID", "TRACER", "is_traced", "origin_of_work", "working_for"]

TRACER: Final = "kotoba"
REQUEST_ID: Final[ContextVar[str | None]] = ContextVar("request_id", default=None)
"""The id that the client gave to the current request, if any."""

_ID: Final = "x-request-id"


def is_traced() -> bool:
    """Return whether a tracer provider is installed. Call it once, at startup."""
    return not isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider)


def origin_of_work(*, traced: bool) -> dict[str, str] | None:
    """Return the context to send with a peer request, or None for background work."""
    request_id = REQUEST_ID.get()
    if request_id is None and not traced:
        return None
    origin = {} if request_id is None else {_ID: request_id}
    if traced and trace.get_current_span().get_span_context().is_valid:
        propagate.inject(origin)
    return origin or None


@contextmanager
def working_for(origin: Mapping[str, str], work: str, *, traced: bool) -> Iterator[None]:
    """Run ``work`` in the context that a peer sent. The caller must be a task of its own."""
    REQUEST_ID.set(origin.get(_ID))
    if not traced or origin.keys() <= {_ID}:
        yield
        return
    with trace.get_tracer(TRACER).start_as_current_span(
        f"kotoba {work}",
        context=propagate.extract(origin),
        kind=trace.SpanKind.SERVER,
        record_exception=False,  # most are normal responses, such as a held lock
    ):
        yield
