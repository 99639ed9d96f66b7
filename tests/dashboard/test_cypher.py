"""Tests Cypher statements in the dashboard's query box."""

from __future__ import annotations

from typing import Any

import pytest

from tests.dashboard.visit import Visitor, drawn, eventually

expect = pytest.importorskip("playwright.sync_api", reason="Playwright is not installed").expect

pytestmark = [pytest.mark.process, pytest.mark.slow]


def state(page: Any, statement: str) -> None:
    box = page.get_by_role("textbox", name="Query")
    box.fill(statement)
    box.press("Control+Enter")


def test_statements_write_read_fail_and_are_explained(visitor: Visitor) -> None:
    page = visitor.open()
    expect(page.get_by_role("heading", name="Put something in")).to_be_visible()
    state(
        page, "CREATE (:P {name: 'Ada'})-[:KNOWS]->(:P {name: 'Bob'})-[:KNOWS]->(:P {name: 'Cy'})"
    )
    expect(page.get_by_role("heading", name="Done")).to_be_visible()
    expect(page.get_by_role("status").filter(has_text="3 nodes created")).to_be_visible()

    state(page, "MATCH p = ({name: 'Ada'})-->() RETURN p")
    eventually(lambda: set(drawn(page)["nodes"]) == {"Ada", "Bob"} and drawn(page)["edges"] == 1)
    expect(page.get_by_role("application")).to_be_visible()

    state(page, "MATCH (n {name: 'Cy'}) RETURN n, 0.0 / 0 AS x, {on: date('2026-01-02')} AS `<b>`")
    expect(page.get_by_role("columnheader")).to_have_text(["n", "x", "<b>"])
    expect(page.get_by_role("cell")).to_have_text(["Cy", "NaN", "{on: 2026-01-02}"])

    state(page, "MATCH (n)\nRETURN '😀', nobody.name")
    expect(page.get_by_role("alert")).to_contain_text("Line 2, column 13")
    expect(page.locator(".at-fault")).to_have_text("nobody")

    examples = page.locator(".example")
    expect(examples).to_have_count(6)
    for place in range(5):
        page.get_by_text("Cypher", exact=True).click()
        with page.expect_response("**/v1/cypher") as answered:
            examples.nth(place).click()
        assert answered.value.json()["rows"]
    expect(page.get_by_role("region", name="The plan")).to_contain_text("2 rows")

    page.set_viewport_size({"width": 390, "height": 844})
    page.get_by_text("Cypher", exact=True).click()
    expect(examples.first).to_be_in_viewport(ratio=1)
    assert page.evaluate("() => document.documentElement.scrollWidth") == 390
