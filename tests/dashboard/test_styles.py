"""Tests node colours and sizes by property, bundles of relationships, and a hub's counts."""

import pytest

from kotoba_client import Client
from tests.dashboard.visit import CORE, button, drawn, eventually, expect, look, place_of, run

pytestmark = [pytest.mark.process, pytest.mark.slow]

MARKUP = "<img src=x onerror=alert(1)>"
PEOPLE = [
    {"name": "Ann", "team": "red", "score": 0.5, "constructor": 1},
    {"name": "Bob", "team": "red", "score": 1.0},
    {"name": "Cyd", "team": MARKUP, "score": 1.5},
    {"name": "Dee", "score": 2000.5},
    {"name": "Eve", "score": "unknown"},
]


@pytest.fixture(scope="module")
def db(cluster):
    with Client(*cluster.urls) as client:
        client.cypher("UNWIND $rows AS row CREATE (n:Person) SET n = row", {"rows": PEOPLE})
        client.cypher("UNWIND range(1, 13) AS i CREATE (:Item {name: 'i' + i, kind: i % 12})")
        client.cypher(
            """CREATE (a:Port {name: 'Dover'}), (b:Port {name: 'Calais'})
            CREATE (b)-[:FERRY]->(a), (a)-[:TUNNEL]->(b)
            FOREACH (s IN ['Pride', 'Spirit', $markup] | CREATE (a)-[:FERRY {ship: s}]->(b))""",
            {"markup": MARKUP},
        )
        client.cypher(
            """CREATE (hub:Hub {name: 'Hub'})-[:LOOP]->(hub), (far:Far)
            FOREACH (i IN range(1, 1200) | CREATE (hub)-[:ROUTE {i: i}]->(far))
            FOREACH (i IN range(1, 30) | CREATE (far)-[:ROUTE {i: i}]->(hub))"""
        )
        yield client


@pytest.fixture
def page(db, visitor):
    return visitor.open()


def show(page, label, count):
    run(page, f"MATCH (n:{label}) RETURN n")
    eventually(lambda: len(drawn(page)["nodes"]) == count)


def data_of(page, field):
    return dict(page.evaluate(f"{CORE}.nodes().map((n) => [n.data('name'), n.data('{field}')])"))


def colour_count(page):
    return len(set(data_of(page, "colour").values()))


def lines(page):
    return sorted(page.evaluate(f"{CORE}.edges().map((edge) => edge.data('name'))"))


def choose(page, what, option):
    page.get_by_text("Style", exact=True).click()
    page.get_by_label(f"{what} nodes by").select_option(option)
    page.keyboard.press("Escape")


def legend(page, name):
    return page.get_by_label("Legend").get_by_label(name).get_by_role("listitem")


def test_categories_have_the_colours_of_their_legend_in_both_themes(page):
    show(page, "Person", 5)
    choose(page, "Colour", "category:team")
    entries = legend(page, "Colours")
    expect(entries).to_have_text(["team", "red (2)", f"{MARKUP} (1)", "no value (2)"])

    def agrees():
        red, markup, none = (dot.get_attribute("fill") for dot in entries.locator("circle").all())
        expected = {"Ann": red, "Bob": red, "Cyd": markup, "Dee": none, "Eve": none}
        return data_of(page, "colour") == expected and colour_count(page) == 3

    eventually(agrees)
    light = data_of(page, "colour")
    page.emulate_media(color_scheme="dark")
    eventually(lambda: data_of(page, "colour") != light and agrees())
    look(page, "a legend")

    choose(page, "Colour", "category:constructor")
    expect(entries).to_have_text(["constructor", "1 (1)", "no value (4)"])


def test_rare_categories_share_a_colour_and_other_results_keep_their_labels_colour(page):
    show(page, "Item", 13)
    choose(page, "Colour", "category:kind")
    expect(legend(page, "Colours").nth(1)).to_have_text("1 (2)")
    expect(legend(page, "Colours").last).to_have_text("other (2)")
    eventually(lambda: colour_count(page) == 11)
    show(page, "Person", 5)
    expect(page.get_by_label("Legend")).to_have_count(0)
    assert colour_count(page) == 1


def test_skewed_numbers_get_distinct_colours_and_sizes_that_outlast_a_reload(page):
    show(page, "Person", 5)
    choose(page, "Colour", "scale:score")
    choose(page, "Size", "scale:score")
    page.reload()
    show(page, "Person", 5)
    expect(legend(page, "Sizes")).to_have_text(["score", "0.5", "2,001"])
    expect(legend(page, "Colours").locator("span")).to_have_text(["0.5", "44.2", "2,001", "(1)"])
    eventually(lambda: colour_count(page) == len(PEOPLE))
    size = data_of(page, "size")
    assert size["Eve"] == size["Ann"] < size["Bob"] < size["Cyd"] < size["Dee"]


def test_parallel_relationships_share_a_line_and_each_can_be_inspected_and_deleted(page):
    show(page, "Port", 2)
    eventually(lambda: lines(page) == ["FERRY", "FERRY \u00d73", "TUNNEL"])
    page.evaluate(f"void {CORE}.edges().max((edge) => edge.data('width')).ele.emit('onetap')")
    panel = page.get_by_label("Selected")
    expect(panel).to_contain_text("3 parallel relationships")
    for ship in (MARKUP, "Spirit", "Pride"):
        button(panel, ship).click()
        expect(panel.get_by_role("definition")).to_have_text([ship])
        expect(button(panel, ship)).to_have_attribute("aria-current", "true")
        assert page.evaluate(f"{CORE}.edges('.near').length") == 1
    look(page, "a bundle")
    button(panel, "Delete").click()
    button(panel.get_by_role("alertdialog"), "Delete").click()
    eventually(lambda: lines(page) == ["FERRY", "FERRY \u00d72", "TUNNEL"])


def test_all_relationships_of_a_hub_are_counted(page, db):
    run(page, "MATCH (hub:Hub)-[r:ROUTE]->(far) WHERE r.i > 100 RETURN hub, r, far")
    eventually(lambda: lines(page) == ["ROUTE \u00d71,100"])
    page.mouse.click(*place_of(page, "Hub"))
    panel = page.get_by_label("Selected")
    expect(panel.get_by_role("button", name="ROUTE out")).to_contain_text("1,100 of 1,200")
    expect(panel.get_by_role("button", name="ROUTE in")).to_contain_text("0 of 30")
    db.cypher("MATCH (hub:Hub), (far:Far) CREATE (far)-[:ROUTE]->(hub)")
    expect(panel.get_by_role("button", name="ROUTE in")).to_contain_text("1 of 31")
    button(panel, "Delete").click()
    expect(panel).to_contain_text("Delete Hub and its 1,232 relationships?")
