"""Where traces go, as the standard variables of OpenTelemetry say (``OTEL_*``)."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from typing import Final

__all__ = ["start_traces"]

_ENDPOINTS: Final = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")


def start_traces(node_id: str) -> Callable[[], None]:
    """Send the traces of this process to the collector that the environment names, if it does.
    What is returned sends the last ones.

    Raises ImportError where the packages for it are not installed."""
    is_wanted = any(os.environ.get(name) for name in _ENDPOINTS)
    if (
        not is_wanted
        or _is_set("OTEL_SDK_DISABLED", "true")
        or _is_set("OTEL_TRACES_EXPORTER", "none")
    ):
        return lambda: None
    from opentelemetry import propagate, trace
    from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
    from opentelemetry.sdk.resources import Resource
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    os.environ.setdefault("OTEL_SERVICE_NAME", "kotoba")
    provider = TracerProvider(resource=Resource.create({"service.instance.id": node_id}))
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    trace.set_tracer_provider(provider)
    # Headers are read before it is known who sends them. Baggage is of no use here: it would take
    # 70 ms to read, and 200 lines of the log to complain of.
    if not os.environ.get("OTEL_PROPAGATORS"):
        propagate.set_global_textmap(TraceContextTextMapPropagator())
    logging.getLogger("opentelemetry.trace").setLevel(logging.ERROR)
    return provider.shutdown


def _is_set(variable: str, value: str) -> bool:
    return os.environ.get(variable, "").strip().lower() == value
