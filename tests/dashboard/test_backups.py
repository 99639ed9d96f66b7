"""Tests starting, monitoring and stopping backups in the dashboard."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.conftest import START_S
from tests.dashboard.visit import Visitor, expect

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
