"""Pytest configuration and fixtures shared by all tests."""

import gc
import os
import signal
import ssl
from collections.abc import Generator, Iterator
from functools import cache, lru_cache
from typing import Any

import httpx
import pytest
import typer
from fastapi import routing
from hypothesis import HealthCheck, settings
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from kotoba_server.daemon import dev_cluster
from tests.garbage import collect_rarely
from tests.prerequisites import WAIVED, waived
from tests.tiers import full_tier

# Hypothesis's time limits would measure the machine, not the property under test. Its examples are
# the same in every run, unless pytest is given --hypothesis-profile=random.
_UNTIMED = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("random", _UNTIMED, derandomize=False)
settings.register_profile("repeatable", _UNTIMED, derandomize=True)
settings.load_profile("repeatable")

# These tests download from registries and take minutes, so they run only when named.
collect_ignore = ["installed"]

pytest_plugins = ["tests.mocked_sockets", "tests.seeded_servers"]

Report = pytest.TestReport | pytest.CollectReport

SLOW_TIMEOUT_S = 600
"""The default timeout of a slow test. Some take two minutes on a busy machine."""


def pytest_configure() -> None:
    """Give each xdist worker its own port range, so that no two pick the same port."""
    waived()  # refuses an unknown name before any test runs
    collect_rarely()
    worker = os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")
    first, end = dev_cluster.PORTS
    share = (end - first) // int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    begin = first + int(worker) * share
    dev_cluster.PORTS = (begin, begin + share)


@pytest.hookimpl(tryfirst=True)  # before -m selects by marker
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark the full tier, and give slow tests their longer timeout unless one is set."""
    for item in full_tier(items):
        item.add_marker(pytest.mark.full)
        item.add_marker(pytest.mark.slow)
    for item in items:
        has_timeout = config.getoption("timeout") is not None or item.get_closest_marker("timeout")
        if item.get_closest_marker("slow") and not has_timeout:
            item.add_marker(pytest.mark.timeout(SLOW_TIMEOUT_S))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call: pytest.CallInfo[None]) -> Generator[None, Report, Report]:
    if call.excinfo is not None:
        # A failed simulation leaves coroutines whose finalizers format tracebacks. If one runs
        # while pytest parses the source for its report, it can end the whole session.
        gc.collect()
    return _without_skip((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, Report, Report]:
    return _without_skip((yield))


def _without_skip(report: Report) -> Report:
    """Turn a skip into a failure, unless it is for a waived prerequisite."""
    if report.skipped and f"Skipped: {WAIVED}" not in str(report.longrepr):
        report.outcome = "failed"
        report.longrepr = f"only a waived prerequisite may skip a test: {report.longrepr}"
    return report


def pytest_collection_finish() -> None:
    """Exempt the imported modules and the collected tests from garbage collection.

    Every simulated run ends with a full collection, which would spend a third of a second on them.
    """
    gc.collect()
    gc.freeze()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None]:
    """Do the same after each file, for what it has imported and cached.

    A warning about a leaked resource then also fails a test of the file that leaked it.
    """
    yield
    if nextitem is None or nextitem.path != item.path:
        pytest_collection_finish()


@pytest.fixture(scope="session", autouse=True)
def shared_trust_store() -> Iterator[None]:
    """Load the default certificate authorities once. httpx does so for each client and ``get``."""
    shared = cache(httpx.create_ssl_context)

    def create(*, verify: Any, cert: Any, trust_env: bool) -> ssl.SSLContext:
        is_default = verify is True and cert is None
        return (shared if is_default else httpx.create_ssl_context)(verify, cert, trust_env)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("httpx._transports.default.create_ssl_context", create)
        yield


@pytest.fixture(scope="session", autouse=True)
def shared_route_signatures() -> Iterator[None]:
    """Analyze each endpoint's signature and responses once. FastAPI does so per application."""
    name = "_build_dependant_with_parameterless_dependencies"
    if not hasattr(routing, name):  # an older release
        yield
        return
    shared = lru_cache(1_024)(getattr(routing, name))
    response_field = lru_cache(4_096)(routing.create_model_field)

    def build(*, path: str, call: Any, dependencies: Any) -> Any:
        return shared(path=path, call=call, dependencies=tuple(dependencies))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(routing, name, build)
        patch.setattr(routing, "create_model_field", response_field)
        yield


@pytest.fixture(scope="session", autouse=True)
def shared_parsers() -> Iterator[None]:
    """Build the parsers of a program's commands once. Typer does so for each command line.

    A test that changes a parser must use ``monkeypatch``.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(typer.main, "get_command", cache(typer.main.get_command))
        yield


@pytest.fixture(scope="module")
def patient_statements() -> Iterator[None]:
    """Make statements wait for the column cache. On a slow machine they would read the store."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            "cluster_core.coordinator.statements.execution.store.cache_access.PATIENCE_S_MIN", 30
        )
        yield


@pytest.fixture
def short_regex_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Stop a regular expression after 25 ms, whatever the length of its text."""
    limits_s = {"_QUICK_LIMIT_S": 0.01, "_BASE_LIMIT_S": 0.025, "_CHARACTER_LIMIT_S": 0}
    for name, limit_s in limits_s.items():
        monkeypatch.setattr(f"cluster_core.cypher.regex.matcher.{name}", limit_s)


@pytest.fixture
def short_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make ``UNWIND`` emit 100 rows at a time, so that a short result can have several parts."""
    monkeypatch.setattr("cluster_core.cypher.runtime.operators.rows.BATCH", 100)


@pytest.fixture
def brief_locks(monkeypatch: pytest.MonkeyPatch) -> None:
    """End an open transaction's reservation soon, for tests that change what it has read."""
    monkeypatch.setattr("cluster_core.txn.claims.claimant.IDLE_S", 0.1)


@pytest.fixture
def interruptible() -> Iterator[None]:
    """Let a test and its children receive Ctrl-C. A background job (``make test &``) ignores it."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.fixture
def spans(monkeypatch: pytest.MonkeyPatch) -> Iterator[InMemorySpanExporter]:
    """Collect the spans of everything that the test creates from now on."""
    exporter = InMemorySpanExporter()
    provider = TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    # OpenTelemetry's provider can be set only once per process; a patch can be undone.
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", provider)
    yield exporter
    provider.shutdown()
