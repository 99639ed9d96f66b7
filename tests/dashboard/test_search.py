"""Tests full-text search in the dashboard's search box."""

from __future__ import annotations

import pytest

from kotoba_client import Client
from tests.dashboard.visit import drawn, eventually

expect = pytest.importorskip("playwright.sync_api", reason="Playwright is not installed").expect

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture
def db(cluster):
    with Client(*cluster.urls) as client:
        yield client


def test_words_are_found_and_drawn_once_there_is_an_index(visitor, db):
    db.cypher(
        "CREATE (:Note {name: 'Tides', text: 'The moon pulls'})-[:CITES]->"
        "(:Note {name: 'Orbits', text: 'Sun and moon'}), (:Note {name: 'Engines', text: 'Steam'})"
    )
    page = visitor.open()
    eventually(lambda: len(drawn(page)["nodes"]) == 3)
    box = page.get_by_role("combobox")
    box.fill("moon")
    expect(page.get_by_role("search")).to_contain_text("CREATE FULLTEXT INDEX FOR (n:Note)")

    db.cypher("CREATE FULLTEXT INDEX FOR (n:Note) ON EACH [n.text]")
    db.cypher("CALL db.awaitIndexes()")
    box.fill("(moon?")
    expect(page.get_by_role("option", name="Show 2 text matches")).to_be_visible()
    box.press("Enter")
    eventually(lambda: set(drawn(page)["nodes"]) == {"Tides", "Orbits"})
    assert drawn(page)["edges"] == 1
