"""Tests starting, monitoring and stopping backups in the dashboard, and work on a clone."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.conftest import START_S
from tests.dashboard.test_graph_page import select
from tests.dashboard.visit import Visitor, button, drawn, eventually, expect, run

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture
def target(tmp_path: Path) -> Path:
    (tmp_path / "backups").mkdir()
    return tmp_path / "backups"


@pytest.fixture
def cluster(browser: Any, target: Path) -> Iterator[LocalCluster]:
    options = {"backup_targets": target, "partition_count": 4}
    with LocalCluster(1, folder=target.parent / "cluster", options=options) as node:
        node.wait_ready(START_S)
        yield node


def test_an_admin_starts_backups_and_sees_their_results(
    visitor: Visitor, cluster: LocalCluster, target: Path
) -> None:
    with Client(*cluster.urls) as client:
        client.create_node("Person", {"name": "Ada"})
    page = visitor.open(f"{cluster.urls[0]}/#cluster")
    section = page.locator("section", has=page.get_by_role("heading", name="Backups", exact=True))
    expect(section).to_contain_text("this cluster is the only copy")
    section.get_by_label("How often").select_option("hourly")
    section.get_by_role("button", name="Start").click()
    job = section.get_by_role("group", name=str(target), exact=True)
    expect(job.get_by_role("listitem")).to_contain_text(["full1 row"])
    expect(job).to_contain_text("again every")
    job.get_by_role("button", name="Back up now").click()
    expect(job.get_by_role("listitem")).to_contain_text(["increment0 rows", "full1 row"])

    for wrong, told in (("/etc", "must lie below"), (target / "none", "there is no such folder")):
        section.get_by_label("Where to").fill(str(wrong))
        section.get_by_role("button", name="Start").click()
        expect(section).to_contain_text(told)

    job.get_by_role("button", name="Stop…").click()
    page.get_by_role("button", name="Stop", exact=True).click()
    expect(job).to_have_count(0)
    assert len(list(target.glob("*/*/backup.json"))) == 2


@pytest.mark.full
def test_a_clone_is_never_taken_for_its_original(
    visitor: Visitor, cluster: LocalCluster, target: Path
) -> None:
    url = cluster.urls[0]
    for command in (
        ["cypher", "CREATE (:Station {name: 'Bank', zone: 1})"],
        ["backup", str(target), "--databases", "neo4j"],
        ["-d", "old.tube", "restore", str(target), "--from", "neo4j"],
    ):
        subprocess.run(
            [Path(sys.executable).with_name("kotoba"), "--url", url, *command], check=True
        )
    with Client(url) as original, Client(url, database="old.tube") as clone:
        clone.cypher("MATCH (n) CREATE (n)-[:NEXT]->(:Station {name: 'Angel'})")
        page = visitor.open()
        for use in ("USE `old.tube`", "cypher 5 runtime=slotted /* USE x */ use graph Old.`tube`"):
            run(page, "MATCH (n) RETURN n")
            panel = select(page, "Bank")
            run(page, f"{use} MATCH (n {{name: 'Bank'}}) RETURN n")
            expect(page.locator(".summary")).to_contain_text("In old.tube:")
            expect(panel).to_have_count(0)
        original.cypher("MATCH (n) SET n.name = 'Monument' CREATE (:Marker)")
        expect(page.get_by_role("button", name="Marker")).to_be_visible()
        select(page, "Bank").get_by_role("button", name="NEXT out").click()
        eventually(lambda: drawn(page)["nodes"].keys() == {"Bank", "Angel"})
        button(panel, "Edit").click()
        panel.get_by_label("Value of zone").fill("2")
        button(panel, "Save").click()
        button(panel, "History").click()
        expect(panel).to_contain_text("zone was 1")
        button(panel, "Delete").click()
        expect(panel).to_contain_text("Delete Bank and its 1 relationship from old.tube?")
        button(panel, "Delete").click()
        expect(panel).to_have_count(0)
        stations = "MATCH (n:Station) RETURN properties(n) AS station"
        assert [row["station"] for row in clone.cypher(stations)] == [{"name": "Angel"}]
        assert [row["station"] for row in original.cypher(stations)] == [
            {"name": "Monument", "zone": 1}
        ]

    page.get_by_role("search").get_by_role("combobox").fill("Monument")
    page.get_by_role("option", name="Monument").click()
    eventually(lambda: drawn(page)["nodes"].keys() == {"Monument"})

    page = visitor.open(f"{url}/?database=old.tube#cluster")
    expect(page.locator(".backups")).to_contain_text("No job backs up old.tube.")
    expect(page.locator(".backups")).not_to_contain_text("Saved")
