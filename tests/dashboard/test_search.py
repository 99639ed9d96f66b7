"""Tests the dashboard's search box."""

import pytest

from kotoba_client import Client
from tests.dashboard.visit import drawn, eventually, expect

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
    box.fill("moon pulled")
    expect(page.get_by_role("search")).to_contain_text("CREATE FULLTEXT INDEX FOR (n:Note)")

    db.cypher("CREATE FULLTEXT INDEX FOR (n:Note) ON EACH [n.text]")
    db.cypher("CALL db.awaitIndexes()")
    box.fill("(moon?")
    expect(page.get_by_role("option", name="Show 2 text matches")).to_be_visible()
    box.press("Enter")
    eventually(lambda: set(drawn(page)["nodes"]) == {"Tides", "Orbits"})
    assert drawn(page)["edges"] == 1
    expect(page.get_by_role("textbox", name="Query")).to_contain_text(
        "db.index.fulltext.queryNodes"
    )


def test_values_are_found_in_any_case_and_equal_captions_are_told_apart(visitor, db):
    db.cypher(
        "CREATE (:Halt {name: 'Newport', code: 'NWP'}), (:Halt {name: 'Newport', code: 'NWE'}), "
        "(:Halt {name: 'McAdam', code: 'MCD'})"
    )
    page = visitor.open()
    eventually(lambda: drawn(page)["nodes"])
    box, options = page.get_by_role("combobox"), page.get_by_role("listbox").get_by_role("option")
    box.fill("newport")
    expect(options).to_have_count(2)
    for code in ("NWP", "NWE"):
        expect(options.filter(has_text=f"code: {code}")).to_have_count(1)
    box.fill("nwe")
    expect(options).to_have_text(["Newport Halt · code: NWE"])
    box.fill("mcadam")
    expect(options).to_have_text(["McAdam Halt"])

    db.cypher("CREATE (:Halt {name: 'Mcadam Road'})")
    box.fill("mcada")
    expect(options).to_have_text(["McAdam Halt", "Mcadam Road Halt"])
