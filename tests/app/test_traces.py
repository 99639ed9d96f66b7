"""Tests of trace export settings. ``tests/process/test_traces.py`` runs a collector."""

import sys

import pytest
from opentelemetry import propagate, trace

from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.process import _start_traces
from kotoba_server.traces import start_traces


@pytest.mark.parametrize(
    "disabled", [{}, {"OTEL_SDK_DISABLED": "true"}, {"OTEL_TRACES_EXPORTER": "none"}]
)
def test_nothing_is_traced_unless_a_collector_is_configured(
    disabled: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "opentelemetry.sdk.trace", None)
    for name, value in disabled.items():
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1")
        monkeypatch.setenv(name, value)
    start_traces("node1")()
    assert isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider)


def test_tracing_without_its_packages_says_what_to_install(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1")
    monkeypatch.setitem(sys.modules, "opentelemetry.exporter.otlp.proto.http.trace_exporter", None)
    with pytest.raises(CommandFailed, match=r"kotoba-db-cluster\[telemetry\]"):
        _start_traces("node1")


def test_untrusted_headers_do_not_fill_the_log(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1")
    monkeypatch.setenv("OTEL_SERVICE_NAME", "kotoba")
    monkeypatch.setattr(trace, "set_tracer_provider", lambda provider: None)
    before = propagate.get_global_textmap()
    monkeypatch.setattr(propagate, "_HTTP_TEXT_FORMAT", before)  # as it will be again
    start_traces("node1")()
    for headers in (
        {"baggage": "a," * 1_000},
        {"baggage": "a" * 10_000},
        {"traceparent": "a" * 10_000},
        {"traceparent": f"00-{1:032x}-{1:016x}-01", "tracestate": "a," * 1_000},
    ):
        propagate.extract(headers)
    assert not caplog.records
