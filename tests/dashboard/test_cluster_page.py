"""Tests the dashboard's cluster page: members, partition placement and advice on issues."""

import re
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import PATIENCE_MS, Visitor, eventually, expect

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture(scope="module")
def cluster(browser: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    """Its failure timeout outlasts every wait, so the page must show a dead server before that."""
    options = {"failure_timeout_ms": 4 * PATIENCE_MS}
    with LocalCluster(3, folder=tmp_path_factory.mktemp("cluster"), options=options) as nodes:
        nodes.wait_settled()
        yield nodes


@pytest.fixture
def page(visitor: Visitor, cluster: LocalCluster) -> Any:
    cluster.wait_settled()  # an earlier test may have restarted a server
    opened = visitor.open(f"{cluster.urls[0]}/#cluster")
    expect(member(opened, "node3")).to_contain_text(cluster.nodes["node3"].address)
    return opened


def member(page: Any, name: str) -> Any:
    """Return the member's row in the partition map."""
    placement = page.get_by_role("region", name="Servers and their partitions")
    return placement.get_by_role("row").filter(has=page.get_by_role("rowheader", name=name))


def test_a_dead_server_is_shown_with_a_remedy_and_so_is_its_return(
    page: Any, cluster: LocalCluster
) -> None:
    health = page.get_by_role("region", name="Health")
    cluster.kill("node3")
    expect(health).to_contain_text(re.compile("node3 (is down|does not answer)"))
    expect(member(page, "node3")).to_contain_text("does not answer")
    expect(page.get_by_role("region", name="Resource usage")).to_contain_text("Last heard")
    expect(health).to_contain_text("node3 is down. Reads and writes go on.")
    replicas = page.locator("section", has=page.get_by_role("heading", name="Partition"))
    expect(replicas.get_by_role("button", name="Make leader")).to_have_count(1)
    dead = replicas.get_by_role("listitem").filter(has_text="node3")
    expect(dead.get_by_role("button")).to_have_count(0)

    health.get_by_role("button", name="What to do").click()
    panel = page.get_by_role("region", name="node3")
    expect(panel).to_contain_text("kotoba-cluster --node-id=node3")
    for issue in issues(cluster):
        if issue["code"] != "member_silent":
            expect(panel).to_contain_text(re.compile(re.escape(issue["summary"]), re.IGNORECASE))
            expect(panel).to_contain_text(issue["command"])

    cluster.start("node3")
    cluster.wait_settled()
    expect(health).not_to_contain_text("node3")
    expect(panel).not_to_contain_text("What to do")
    expect(page.get_by_text("node3 is back").first).to_be_visible()


def issues(cluster: LocalCluster) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = httpx.get(f"{cluster.urls[0]}/v1/issues").json()["issues"]
    assert {"member_silent", "copy_missing"} <= {issue["code"] for issue in found}
    return found


def test_a_partition_is_selected_and_its_leader_changed(page: Any) -> None:
    card = page.locator("section", has=page.get_by_role("heading", name="Partition"))
    page.get_by_role("region", name="Servers and their partitions").focus()
    page.keyboard.press("ArrowRight")
    expect(card).to_contain_text("Partition 1")
    page.get_by_label("Partition 9 at node1").click()
    expect(card).to_contain_text("Partition 9")
    follower = card.get_by_role("listitem").filter(has_text="Make leader").first
    name = follower.locator("b").inner_text()
    follower.get_by_role("button").click()
    expect(page.get_by_label(f"Partition 9 at {name}: leads")).to_be_attached()


def test_a_new_member_and_its_incoming_replicas_are_shown(page: Any, cluster: LocalCluster) -> None:
    page.get_by_role("button", name="Add a server").click()
    expect(page.get_by_text("kotoba-cluster --node-id=node4")).to_be_visible()
    page.get_by_role("button", name="Pause moves").click()
    expect(page.get_by_text("Rebalancing is paused")).to_be_visible()
    cluster.add()
    cluster.start("node4")
    expect(member(page, "node4")).to_contain_text(cluster.nodes["node4"].address)
    expect(page.get_by_label(re.compile("at node4: (follower|leads)"))).to_have_count(0)

    page.get_by_role("button", name="Resume moves").click()
    moving = page.get_by_label(re.compile("^Partition .*: (arriving|leaving)"))
    expect(moving.first).to_be_attached()
    eventually(page.get_by_label(re.compile("at node4: (follower|leads)")).count)
