"""Tests the dashboard with arbitrary user data, also written while the page is open."""

import math
from collections.abc import Iterator
from itertools import combinations, pairwise
from typing import Any, Final

import pytest

from kotoba_client import Client, CreateNode
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import CORE, Visitor, drawn, eventually, expect, place_of, run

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
    expect(page.get_by_text("3 nodes, 1 relationship ·")).to_be_visible()
    db.create_edge("NEXT", *second)
    eventually(lambda: drawn(page)["edges"] == 2)


def test_the_chosen_caption_is_drawn_and_outlasts_a_reload(page: Any) -> None:
    page.get_by_text("Captions", exact=True).click()
    page.get_by_label("Caption of Station").select_option("Built")
    eventually(lambda: set(drawn(page)["nodes"]) == {"1848", "1849", "1850"})
    page.reload()
    eventually(lambda: set(drawn(page)["nodes"]) == {"1848", "1849", "1850"})


def test_the_panel_sorts_many_properties_and_keeps_its_buttons_in_view(page: Any) -> None:
    entries = ", ".join(f"field{i}: {i}" for i in range(40))
    run(page, f"CREATE (n:Wide {{{entries}, name: 'Wide', partId: 7}}) RETURN n")
    page.mouse.click(*place_of(page, "Wide"))
    panel = page.get_by_label("Selected")
    expect(panel.get_by_role("term")).to_have_text(
        ["name", "partId", *(f"field{i}" for i in range(40))]
    )
    expect(panel.get_by_role("button", name="Delete")).to_be_in_viewport(ratio=1)


def test_a_dense_result_fills_the_canvas_with_every_caption_and_the_types(page: Any) -> None:
    run(
        page,
        """UNWIND range(1, 24) AS i CREATE (:Port {name: 'Port ' + i, i: i});
        MATCH (a:Port), (b:Port) WHERE a.i <= 3 AND a <> b CREATE (a)-[:FERRY]->(b)""",
    )
    run(page, "MATCH (n:Port) RETURN n")  # laid out while the table is shown
    place_of(page, "Port 1")
    eventually(lambda: page.evaluate(f"{CORE}.nodes('[caption = \"shown\"]').length") == 24)
    assert "FERRY" in page.evaluate(f"{CORE}.edges().map((edge) => edge.style('label'))")
    places = list(drawn(page)["nodes"].values())
    assert min(math.dist(a, b) for a, b in combinations(places, 2)) > 60
    canvas = page.get_by_role("application").bounding_box()
    assert canvas["width"] * canvas["height"] > 1280 * 720 / 2
    for along, side in zip(zip(*places, strict=True), ("width", "height"), strict=True):
        assert max(along) - min(along) > 0.7 * canvas[side]
