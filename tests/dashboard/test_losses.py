"""Tests the dashboard while servers leave or fail, including the one that served the page."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import Visitor, expect

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture
def cluster(browser: Any, tmp_path: Path) -> Iterator[LocalCluster]:
    """A cluster per test, since each destroys most of it. Four servers allow one removal."""
    with LocalCluster(4, folder=tmp_path) as nodes:
        nodes.wait_settled(90)
        yield nodes


def test_the_dashboard_fails_over_and_reports_when_no_server_is_left(
    visitor: Visitor, cluster: LocalCluster
) -> None:
    page = visitor.open(viewport={"width": 1280, "height": 720})
    health = page.get_by_role("region", name="Health")
    expect(health).to_contain_text("node4")
    expect(page.get_by_role("heading", name="The graph is empty")).to_be_visible()
    cluster.kill("node1")
    expect(health).to_contain_text("node1 is down. Reads and writes go on.")
    expect(health.get_by_role("button", name="node4")).to_be_in_viewport(ratio=0.99)
    with Client(*cluster.urls) as db:
        db.create_node("Ship", {"name": "Argo"})
    page.get_by_role("link", name="Activity").click()
    expect(page.get_by_role("region", name="Latest changes")).to_contain_text("Argo")

    cluster.kill("node2")
    cluster.kill("node3")
    expect(health).to_contain_text("Writes have stopped")
    cluster.kill("node4")
    expect(health).to_contain_text("No connection to the cluster")
    health.get_by_role("button", name="Try now").click()
    link = health.get_by_role("link", name="Open node2")
    expect(link).to_have_attribute("href", f"{cluster.urls[1]}/")


def test_a_member_is_removed_reinstated_and_replaced(
    visitor: Visitor, cluster: LocalCluster
) -> None:
    page = visitor.open(f"{cluster.urls[0]}/#cluster")
    page.get_by_role("button", name="Pause moves").click()
    expect(page.get_by_role("button", name="Resume moves")).to_be_visible()
    for name in ("node3", "node4"):  # a confirmation must not carry over to the next server
        page.get_by_role("rowheader", name=name, exact=True).get_by_role("button").click()
        page.get_by_role("button", name=f"Remove {name}").click()
    panel = page.get_by_role("region", name="node4")
    panel.get_by_role("button", name="Remove", exact=True).click()
    expect(panel).to_contain_text("cannot leave: rebalancing is paused")
    panel.get_by_role("button", name="Take it back").click()
    expect(panel.get_by_role("button", name="Remove node4")).to_be_visible()

    cluster.kill("node4")
    expect(panel).to_contain_text("failed")
    panel.get_by_role("button", name="Replace now").click()
    expect(panel).to_contain_text("given up: others replace it")
