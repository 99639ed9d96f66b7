"""Tests the accessibility of the dashboard pages with axe-core."""

import re
from typing import Any

import pytest

from kotoba_client import Client
from tests.dashboard.visit import Visitor, drawn, eventually, expect, look, place_of, run

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.mark.parametrize("scheme", ["light", "dark"])
@pytest.mark.parametrize("width", [1440, 390])
def test_pages_have_no_accessibility_violations(
    scheme: str, width: int, visitor: Visitor, cluster: Any
) -> None:
    with Client(*cluster.urls) as db:
        if db.find_nodes("Person").first() is None:
            db.create_node("Person", {"name": "Ada"})
    page = visitor.open(color_scheme=scheme, viewport={"width": width, "height": 900})
    eventually(lambda: drawn(page)["nodes"])
    look(page, "the graph")
    page.mouse.click(*place_of(page, "Ada"))
    expect(page.get_by_label("Selected")).to_contain_text("Storage")
    look(page, "what is selected")
    page.get_by_role("button", name="Table", exact=True).click()
    look(page, "the table")
    run(page, ":param one => 1\nPROFILE MATCH (n:Person|Unknown) RETURN n, $one, 'text' // comment")
    expect(page.get_by_role("region", name="The plan")).to_contain_text(
        re.compile("on columns|row by row")
    )
    look(page, "a plan")
    page.get_by_role("link", name="Schema").click()
    expect(page.get_by_role("region", name="Labels")).to_contain_text("name")
    look(page, "the schema")
    page.get_by_role("link", name="Activity").click()
    expect(page.get_by_text("No statement is running")).to_be_visible()
    look(page, "the activity")
    page.get_by_role("link", name="Cluster").click()
    expect(page.get_by_role("heading", name="API keys")).to_be_visible()
    look(page, "the cluster")
