"""OpenTelemetry trace export, configured by the standard ``OTEL_*`` variables."""

import logging
import os
from collections.abc import Callable
from typing import Final

__all__ = ["start_traces"]

_ENDPOINTS: Final = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")


def start_traces(node_id: str) -> Callable[[], None]:
    """Export traces to the collector that the environment names, if any.

    Returns a function that flushes the remaining traces. Raises ImportError if the telemetry
    packages are not installed.
    """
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
    # Headers are parsed before the client is authenticated. Baggage is not needed, and a large
    # header would take 70 ms to parse and log 200 lines of warnings.
    if not os.environ.get("OTEL_PROPAGATORS"):
        propagate.set_global_textmap(TraceContextTextMapPropagator())
    logging.getLogger("opentelemetry.trace").setLevel(logging.ERROR)
    return provider.shutdown


def _is_set(variable: str, value: str) -> bool:
    return os.environ.get(variable, "").strip().lower() == value
