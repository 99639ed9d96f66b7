"""What a client's request brings along to the other nodes that work for it: its id, which stands in
their logs too, and where its trace goes on.

Traces are OpenTelemetry's, whose API does nothing until a program has said where they go.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from opentelemetry import propagate, trace

__all__ = ["REQUEST_ID", "TRACER", "is_traced", "origin_of_work", "working_for"]

TRACER: Final = "kotoba"
REQUEST_ID: Final[ContextVar[str | None]] = ContextVar("request_id", default=None)
"""What the client calls the request that is worked on, where it gave it a name."""

_ID: Final = "x-request-id"


def is_traced() -> bool:
    """Whether this program has said where traces go. To be asked once, before there is work."""
    return not isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider)


def origin_of_work(*, traced: bool) -> dict[str, str] | None:
    """On whose behalf a peer is about to be asked; None for work of our own."""
    request_id = REQUEST_ID.get()
    if request_id is None and not traced:
        return None
    origin = {} if request_id is None else {_ID: request_id}
    if traced and trace.get_current_span().get_span_context().is_valid:
        propagate.inject(origin)
    return origin or None


@contextmanager
def working_for(origin: Mapping[str, str], work: str, *, traced: bool) -> Iterator[None]:
    """Do ``work`` on behalf of what another node was asked for, in a task of its own."""
    REQUEST_ID.set(origin.get(_ID))
    if not traced or origin.keys() <= {_ID}:
        yield
        return
    with trace.get_tracer(TRACER).start_as_current_span(
        f"kotoba {work}",
        context=propagate.extract(origin),
        kind=trace.SpanKind.SERVER,
        record_exception=False,  # most are answers, as of locks that are held
    ):
        yield
