"""Tests the dashboard with arbitrary user data, also written while the page is open."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Any, Final

import pytest

from kotoba_client import Client, CreateNode
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import Visitor, drawn, eventually

expect = pytest.importorskip("playwright.sync_api", reason="Playwright is not installed").expect

pytestmark = [pytest.mark.process, pytest.mark.slow]

STATIONS: Final = (
    "Llanfairpwllgwyngyllgogerychwyrndrobwllllantysiliogogogoch",
    "Bangor",
    "Rhoose Cardiff International Airport",
)


@pytest.fixture(scope="module")
def db(cluster: LocalCluster) -> Iterator[Client]:
    with Client(*cluster.urls) as client:
        rows: list[dict[str, Any]] = [
            {"Area": "Wales", "Built": 1848 + i, "Stop": name} for i, name in enumerate(STATIONS)
        ]
        client.transact([CreateNode("Station", row) for row in rows])
        yield client


@pytest.fixture
def page(db: Client, visitor: Visitor) -> Any:
    """A page with the viewport of a small laptop."""
    opened = visitor.open(viewport={"width": 1280, "height": 720})
    eventually(lambda: drawn(opened)["nodes"])
    return opened


def test_nodes_are_captioned_and_found_by_their_distinguishing_column(page: Any) -> None:
    assert {name[:6] for name in drawn(page)["nodes"]} == {name[:6] for name in STATIONS}
    page.get_by_role("combobox").fill("Ban")
    expect(page.get_by_role("option", name="Bangor")).to_be_visible()


def test_edges_that_come_after_their_nodes_are_drawn(page: Any, db: Client) -> None:
    cids = {node.properties["Stop"]: node.cid for node in db.find_nodes("Station")}
    first, second = pairwise(cids[name] for name in STATIONS)
    db.create_edge("NEXT", *first)
    expect(page.get_by_role("button", name="Where do most NEXT lead?")).to_be_visible()
    db.create_edge("NEXT", *second)
    eventually(lambda: drawn(page)["edges"] == 2)

    page.reload()
    expect(page.get_by_role("button", name="How does Llanfair")).to_be_in_viewport(ratio=0.9)
    expect(page.get_by_text("5 min ago")).to_be_in_viewport(ratio=1)
