"""Tests the dashboard on a new, empty cluster."""

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import Visitor, drawn, eventually, expect

pytestmark = pytest.mark.process


@pytest.mark.slow
def test_sample_data_is_added_and_removed_and_the_first_import_appears(
    visitor: Visitor, cluster: LocalCluster
) -> None:
    page = visitor.open()
    expect(page.get_by_role("heading", name="The graph is empty")).to_be_visible()
    page.get_by_role("button", name="Load the sample").click()
    eventually(lambda: {"Ada", "Compiler"} <= set(drawn(page)["nodes"]))
    page.get_by_role("button", name="Remove the sample").click()
    expect(page.get_by_role("heading", name="The graph is empty")).to_be_visible()

    page.reload()
    expect(page.get_by_role("heading", name="The graph is empty")).to_be_visible()
    with Client(*cluster.urls) as db:
        db.create_node("Ship", {"name": "Argo"})
    eventually(lambda: page.locator(".canvas").count() and "Argo" in drawn(page)["nodes"])
