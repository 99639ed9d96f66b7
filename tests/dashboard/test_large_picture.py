"""Tests the dashboard's graph view with the maximum number of nodes."""

from typing import Final

import pytest

from kotoba_client import Client, CreateEdge, CreateNode
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import CORE, Visitor, drawn, eventually, expect, place_of, run

pytestmark = [pytest.mark.process, pytest.mark.slow]

NODES: Final = 2_000
GROUP: Final = 100
"""Nodes per star; each star is written in one transaction."""

HELD_WORKER: Final = """() => {
  const post = Worker.prototype.postMessage;
  const held = [];
  Worker.prototype.postMessage = function (...message) { held.push([this, message]); };
  window.release = () => {
    Worker.prototype.postMessage = post;
    for (const [worker, message] of held.splice(0)) worker.postMessage(...message);
  };
}"""
"""Blocks the layout worker until ``release()`` is called, to simulate a slow layout."""

NODE_IN_FRONT: Final = f"() => {CORE}.nodes().sortByZIndex().last().data('name')"
"""Any other node may lie under a caption, which takes the click."""


@pytest.fixture
def stars(cluster: LocalCluster) -> None:
    with Client(*cluster.urls) as db:
        for first in range(0, NODES, GROUP):
            names = [f"n{first + i}" for i in range(GROUP)]
            nodes = [CreateNode("Star", {"name": name}, ref=name) for name in names]
            edges = [CreateEdge("NEAR", f"${names[0]}", f"${name}") for name in names[1:]]
            db.transact([*nodes, *edges])


def test_the_page_stays_responsive_while_laying_out_two_thousand_nodes(
    stars: None, visitor: Visitor
) -> None:
    page = visitor.open()
    eventually(lambda: drawn(page)["nodes"])
    page.evaluate(HELD_WORKER)
    run(page, "MATCH (n:Star) RETURN n")
    expect(
        page.get_by_text("2,000 nodes (the most that are drawn), 1,980 relationships")
    ).to_be_visible()
    page.get_by_role("button", name="Table", exact=True).click()
    table = page.get_by_role("region", name="The result as a table")
    expect(table.get_by_role("row")).to_have_count(501)
    table.get_by_role("button", name="More rows").click()
    expect(table.get_by_role("row")).to_have_count(1_001)
    table.get_by_role("row").nth(700).get_by_role("button").click()
    expect(page.get_by_label("Selected")).to_contain_text("Star")
    page.get_by_role("button", name="Graph", exact=True).click()
    assert len(drawn(page)["nodes"]) < NODES

    page.evaluate("release()")
    eventually(lambda: len(drawn(page)["nodes"]) == NODES)
    page.get_by_role("button", name="Close").click()
    place_of(page, "n0")  # captions are chosen again after the resize
    in_front = page.evaluate(NODE_IN_FRONT)
    page.mouse.click(*place_of(page, in_front))
    expect(page.get_by_label("Selected").get_by_role("heading", level=2)).to_have_text(in_front)
