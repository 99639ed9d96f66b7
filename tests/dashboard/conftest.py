"""Fixtures for the dashboard tests: a real browser and a real cluster."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import BROWSER, OPTIONS, PATIENCE_MS, Visitor
from tests.prerequisites import require

START_S: Final = 60.0


@pytest.fixture(scope="module")
def browser() -> Iterator[Any]:
    """Module-scoped, because no other test in the process can run an event loop while it lives."""
    require("chromium")
    import playwright.sync_api as playwright

    playwright.expect.set_options(timeout=PATIENCE_MS)
    with playwright.sync_playwright() as started:
        running = started.chromium.launch(executable_path=BROWSER, args=OPTIONS)
        yield running
        running.close()


@pytest.fixture(scope="module")
def cluster(browser: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    with LocalCluster(3, folder=tmp_path_factory.mktemp("cluster")) as nodes:
        nodes.wait_settled(START_S)
        yield nodes


@pytest.fixture
def visitor(browser: Any, cluster: LocalCluster, tmp_path: Path) -> Iterator[Visitor]:
    """Opens pages, and checks them for errors and policy violations at teardown."""
    with Visitor(browser, cluster.urls) as made:
        yield made
