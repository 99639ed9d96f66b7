"""Pytest configuration and fixtures shared by all tests."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest
from hypothesis import settings
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from kotoba_server.daemon import dev_cluster

# How long an example takes says something of the machine, and nothing of a law.
settings.register_profile("untimed", settings(), deadline=None)
settings.load_profile("untimed")

# They fetch from registries, and take minutes: only who names them gets them.
collect_ignore = ["installed"]


def pytest_configure() -> None:
    """Two workers that draw the same port at the same time would be in each other's way."""
    worker = os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")
    first, end = dev_cluster.PORTS
    share = (end - first) // int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    begin = first + int(worker) * share
    dev_cluster.PORTS = (begin, begin + share)


@pytest.fixture
def spans(monkeypatch: pytest.MonkeyPatch) -> Iterator[InMemorySpanExporter]:
    """What is traced by whatever a test makes from now on."""
    exporter = InMemorySpanExporter()
    provider = TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    # A program may say once where its traces go; this one forgets it again.
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", provider)
    yield exporter
    provider.shutdown()
