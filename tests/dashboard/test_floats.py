"""Tests that the dashboard shows, downloads and sends a whole float as a float."""

import csv
from pathlib import Path
from typing import Any

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import Visitor, button, expect, run

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture
def page(visitor: Visitor) -> Any:
    return visitor.open()


def test_the_table_its_download_and_the_history_show_floats(
    page: Any, cluster: LocalCluster
) -> None:
    with Client(*cluster.urls) as db:
        db.cypher("CREATE (:Item {name: 'Pen', price: 3.0})")
        db.cypher("MATCH (n:Item) SET n.price = 3")
        db.cypher("MATCH (n:Item) SET n.price = -4.0")
    run(page, "MATCH (n:Item) RETURN n, 3 AS a, 3.0 AS b, [1.0, 2.5] AS c, {x: 0.0} AS d, '1.0'")
    shown = ["Pen", "-4.0", "3", "3.0", "[1.0, 2.5]"]
    expect(page.get_by_role("cell")).to_have_text(["Pen", *shown, "{x: 0.0}", "1.0"])

    page.get_by_text("Download", exact=True).click()
    with page.expect_download() as started:
        button(page, "Table as CSV").click()
    with Path(started.value.path()).open(encoding="utf-8-sig", newline="") as file:
        header, row = csv.reader(file)
    assert header[6:] == ["c:float[]", "d", "\"'1.0'\":json"]
    assert row[2:] == [*shown[:-1], "1.0;2.5", '{"x": 0.0}', '"1.0"']

    page.get_by_role("cell").get_by_role("button", name="Pen").click()
    panel = page.get_by_label("Selected")
    button(panel, "History").click()
    changes = panel.locator(".story li > span:last-child")
    expect(changes).to_have_text(["price was 3", "price was 3.0", "created"])


def test_a_parameter_that_a_command_sets_stays_a_float(page: Any) -> None:
    run(
        page,
        """:param a => 1.5*2
        :param b => 3.0
        :param {c: 3.0, d: [1.0 + 4], e: 3}
        :param f => $a * 3
        :param g => 1.0 / 0
        RETURN $a / 2, $b / 2, $c / 2, $d[0] / 2, $e / 2, $f / 2, $g > 1""",
    )
    expect(page.get_by_role("cell")).to_have_text(["1.5", "1.5", "1.5", "2.5", "1", "4.5", "true"])


def test_a_json_operation_stores_a_float(page: Any, cluster: LocalCluster) -> None:
    run(page, '{"op": "create_node", "labels": ["Typed"], "properties": {"a": 3.0, "b": 3}}')
    with Client(*cluster.urls) as db:
        [node] = db.find_nodes("Typed")
    assert repr([node.properties["a"], node.properties["b"]]) == "[3.0, 3]"


def test_a_virtual_node_shows_floats(page: Any) -> None:
    run(page, "RETURN apoc.create.vNode(['V'], {name: 'Made', size: 2.0}) AS n, 1")
    page.get_by_role("cell").get_by_role("button", name="Made").click()
    expect(page.get_by_label("Selected").locator("dd")).to_have_text(["Made", "2.0"])
