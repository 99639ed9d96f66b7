"""Tests the dashboard's graph page: contents, queries, editing and live changes."""

from collections.abc import Iterator
from pprint import pformat
from typing import Any, Final

import pytest

from kotoba_client import Client, CreateEdge, CreateNode, Temporal
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import (
    CORE,
    Visitor,
    button,
    drawn,
    eventually,
    expect,
    look,
    place_of,
    run,
)

pytestmark = pytest.mark.process

MARKUP: Final = "<script>alert(1)</script>"
FRIENDS: Final = {"Ada": ("Grace", "Alan"), "Grace": ("Linus",), "Alan": ("Edsger",)}


@pytest.fixture(scope="module")
def db(cluster: LocalCluster) -> Iterator[Client]:
    """Six people who know each other, one of whom has markup for a name and a label."""
    names = sorted({*FRIENDS, *(friend for friends in FRIENDS.values() for friend in friends)})
    with Client(*cluster.urls) as client:
        people = [CreateNode("Person", {"name": name, "age": 36}, ref=name) for name in names]
        knows = [
            CreateEdge("KNOWS", f"${name}", f"${friend}")
            for name, friends in FRIENDS.items()
            for friend in friends
        ]
        odd = CreateNode(MARKUP, {"name": MARKUP, "note": f"<img src=x onerror=alert(2)>{MARKUP}"})
        client.transact([*people, *knows, odd])
        yield client


@pytest.fixture
def page(db: Client, visitor: Visitor) -> Any:
    opened = visitor.open()
    eventually(lambda: drawn(opened)["nodes"])
    return opened


def label(page: Any, name: str) -> Any:
    """Return the label's button in the list of the graph's contents."""
    contents = page.get_by_role("navigation", name="What is in the graph")
    return contents.get_by_role("button", name=name)


def find(db: Client, name: str) -> Any:
    """Return the node with this name, or None."""
    return db.find_nodes(where={"property": "name", "op": "eq", "value": name}).first()


def select(page: Any, name: str, **how: Any) -> Any:
    """Click a node and return its panel."""
    page.mouse.click(*place_of(page, name), **how)
    panel = page.get_by_label("Selected")
    expect(panel.get_by_role("heading", level=2)).to_have_text(name)
    return panel


@pytest.mark.slow
def test_the_page_first_shows_cluster_health_and_contents(page: Any) -> None:
    expect(page.get_by_role("heading", level=1)).to_have_text("All is well")
    expect(page.get_by_text("All 3 servers are up.")).to_be_visible()
    expect(label(page, "Person")).to_contain_text("5")
    expect(label(page, "KNOWS")).to_contain_text("4")
    expect(page.get_by_role("textbox", name="Query")).to_have_text("MATCH (n) RETURN n LIMIT 60")
    assert {"Ada", "Grace", "Linus", MARKUP} <= set(drawn(page)["nodes"])


@pytest.mark.slow
def test_content_is_never_rendered_as_markup(page: Any) -> None:
    label(page, MARKUP).click()
    eventually(lambda: set(drawn(page)["nodes"]) == {MARKUP})
    panel = select(page, MARKUP)
    expect(panel).to_contain_text("<img src=x onerror=alert(2)>")
    for view in ("Table", "JSON", "Graph"):
        page.get_by_role("button", name=view, exact=True).click()
    assert page.locator("img, body script").count() == 0


@pytest.mark.slow
def test_a_click_on_a_label_runs_cypher_with_the_label_quoted(page: Any, db: Client) -> None:
    name = "a`) DETACH DELETE n; //"
    db.create_node(name, {"name": "Quoted"})
    label(page, name).click()
    eventually(lambda: set(drawn(page)["nodes"]) == {"Quoted"})
    expect(page.get_by_role("textbox", name="Query")).to_have_text(
        "MATCH (n:`a``) DETACH DELETE n; //`) RETURN n LIMIT 50"
    )


@pytest.mark.slow
def test_a_json_query_is_written_run_corrected_and_found_again(page: Any) -> None:
    run(page, '{"kind": "find_nodes", "labels": ["Person"], "colour": "red"}')
    expect(page.get_by_role("alert")).to_contain_text("colour is not known here")
    run(page, '{"kind": find_nodes}')
    expect(page.get_by_role("alert")).to_contain_text("Names and strings need double quotes")
    assert "Ada" in drawn(page)["nodes"], "the last picture stays"

    ada = '{"kind": "find_nodes", "where": {"property": "name", "op": "eq", "value": "Ada"}}'
    run(page, ada)
    eventually(lambda: set(drawn(page)["nodes"]) == {"Ada"})
    button(page, "Table").click()
    expect(page.get_by_role("cell")).to_have_text(["Ada", "Ada", "36"])
    button(page, "JSON").click()
    expect(page.get_by_label("The result as JSON")).to_contain_text('"age": 36')
    button(page, "Graph").click()

    run(page, '{"kind": "find_nodes", "labels": ["Nobody"]}')
    expect(page.get_by_role("heading", name="No rows")).to_be_visible()
    run(page, '{"kind": "count", "of": "edges", "group_by": "@label"}')
    expect(page.get_by_role("row", name="KNOWS")).to_contain_text("4")
    run(page, '{"op": "create_node", "labels": ["Memo"], "properties": {"name": "Memo"}}')
    eventually(lambda: set(drawn(page)["nodes"]) == {"Memo"})
    page.get_by_text("History", exact=True).click()
    page.get_by_title(ada).click()
    button(page, "Run").click()
    eventually(lambda: set(drawn(page)["nodes"]) == {"Ada"})


@pytest.mark.slow
def test_a_node_is_found_by_name_and_expanded_by_a_double_click(page: Any) -> None:
    label(page, MARKUP).click()
    eventually(lambda: "Grace" not in drawn(page)["nodes"])
    page.keyboard.press("/")
    page.keyboard.type("Gra")
    expect(page.get_by_role("option", name="Grace")).to_be_visible()
    page.keyboard.press("Enter")
    panel = page.get_by_label("Selected")
    expect(panel).to_contain_text("0 of 1")
    eventually(lambda: "Grace" in drawn(page)["nodes"])
    page.mouse.dblclick(*place_of(page, "Grace"))
    eventually(lambda: {"Ada", "Linus"} <= set(drawn(page)["nodes"]))
    expect(panel.get_by_role("button", name="KNOWS in")).to_contain_text("1 of 1")


@pytest.mark.slow
def test_a_node_is_changed_and_deleted(page: Any, db: Client) -> None:
    db.create_node("Draft", {"name": "Draft", "pages": 3, "old": True})
    label(page, "Draft").click()
    eventually(lambda: set(drawn(page)["nodes"]) == {"Draft"})
    panel = select(page, "Draft")
    panel.get_by_role("button", name="Edit").click()
    panel.get_by_label("Value of pages").fill("4")
    panel.get_by_role("button", name="Remove old").click()
    panel.get_by_role("button", name="Add a property").click()
    panel.get_by_label("Property", exact=True).last.fill("code")
    panel.get_by_label("Value of code").fill('"007"')
    panel.get_by_role("button", name="Save").click()
    expect(panel.get_by_role("button", name="Edit")).to_be_visible()
    assert find(db, "Draft").properties == {"name": "Draft", "pages": 4, "code": "007"}

    panel.get_by_role("button", name="History").click()
    expect(panel).to_contain_text("pages was 3")
    panel.get_by_role("button", name="Delete").click()
    expect(panel.get_by_role("button", name="Keep")).to_be_focused()
    panel.get_by_role("button", name="Delete").click()
    eventually(lambda: find(db, "Draft") is None)
    expect(panel).to_have_count(0)


@pytest.mark.slow
def test_changes_show_as_they_happen(page: Any, db: Client) -> None:
    db.create_node("Ship", {"name": "Argo"})
    expect(label(page, "Ship")).to_contain_text("1")
    page.get_by_role("link", name="Activity").click()
    latest = page.get_by_role("region", name="Latest changes")
    expect(latest.get_by_role("button", name="Argo")).to_contain_text("created")
    latest.get_by_role("button", name="Pause").click()
    db.create_node("Ship", {"name": "Beagle"})
    latest.get_by_role("button", name="Argo").click()
    expect(page.get_by_label("Selected")).to_contain_text("Argo")
    expect(label(page, "Ship")).to_contain_text("2")
    page.get_by_role("link", name="Activity").click()
    latest.get_by_role("button", name="Resume").click()
    expect(latest.get_by_role("button", name="Beagle")).to_have_count(0)
    db.update_node(find(db, "Beagle").cid, {"name": "Calypso"})
    expect(latest.get_by_role("button", name="Calypso")).to_be_visible()


@pytest.mark.slow
def test_everything_is_operable_by_keyboard(page: Any, db: Client) -> None:
    picture = page.get_by_role("application")
    picture.focus()
    page.keyboard.press("ArrowRight")
    panel = page.get_by_label("Selected")
    names = [panel.get_by_role("heading", level=2).inner_text()]
    for key in ("ArrowRight", "ArrowLeft", "ArrowDown", "ArrowUp"):
        page.keyboard.press(key)
        names.append(panel.get_by_role("heading", level=2).inner_text())
    assert len(set(names)) > 1
    (kind,) = find(db, names[-1]).labels  # where the arrows lead depends on the layout
    expect(page.get_by_text(f"{names[-1]}, {kind}")).to_have_count(1)  # for screen readers
    page.keyboard.press("Escape")
    expect(panel).to_have_count(0)


@pytest.mark.slow
def test_the_page_fits_a_phone_screen(db: Client, visitor: Visitor) -> None:
    page = visitor.open(viewport={"width": 390, "height": 844}, has_touch=True, is_mobile=True)
    eventually(lambda: drawn(page)["nodes"])
    assert page.evaluate("() => document.documentElement.scrollWidth") == 390
    page.touchscreen.tap(*place_of(page, "Ada"))
    panel = page.get_by_label("Selected")
    expect(panel.get_by_role("button", name="Edit")).not_to_be_in_viewport()
    panel.get_by_role("button", name="More").click()
    expect(panel.get_by_role("button", name="Edit")).to_be_in_viewport()


def edit(page: Any, name: str) -> Any:
    """Open the editor of the node whose name and label are ``name``, and return its panel."""
    label(page, name).click()
    eventually(lambda: set(drawn(page)["nodes"]) == {name})
    panel = select(page, name)
    panel.get_by_role("button", name="Edit").click()
    return panel


@pytest.mark.slow
def test_an_edit_does_not_overwrite_a_concurrent_write(page: Any, db: Client) -> None:
    made = db.create_node("Account", {"name": "Account", "balance": 1, "note": "old"})
    panel = edit(page, "Account")
    panel.get_by_label("Value of note").fill("new")
    db.update_node(made.cid, {"name": "Savings", "balance": 2})
    expect(panel.get_by_role("heading", level=2)).to_have_text("Savings")
    panel.get_by_role("button", name="Save").click()
    expect(panel.get_by_role("alert")).to_contain_text("changed concurrently")
    panel.get_by_role("button", name="Cancel").click()
    expect(panel.get_by_role("button", name="Edit")).to_be_visible()
    assert find(db, "Savings").properties["balance"] == 2


@pytest.mark.slow
def test_an_edit_keeps_commas_in_labels_and_lines_in_texts(page: Any, db: Client) -> None:
    name = "Poem, short"
    db.create_node(name, {"name": name, "text": "one\ntwo"})
    panel = edit(page, name)
    field = panel.get_by_label("Value of text")
    field.fill(field.input_value().replace("two", "three"))
    panel.get_by_role("button", name="Save").click()
    panel.get_by_role("button", name="Edit").click()
    poem = find(db, name)
    assert (list(poem.labels), poem.properties["text"]) == ([name], "one\nthree")

    panel.get_by_label("labels").fill("Verse")
    panel.get_by_role("button", name="Save").click()
    expect(label(page, "Verse")).to_contain_text("1")
    expect(label(page, name)).to_have_count(0)


@pytest.mark.slow
@pytest.mark.full
def test_an_edit_keeps_nan_and_infinity(page: Any, db: Client) -> None:
    db.cypher("CREATE (:Gauge {name: 'Gauge', gap: NaN, range: [NaN, 'NaN', 7]})")
    panel = edit(page, "Gauge")
    field = panel.get_by_label("Value of range")
    field.fill(field.input_value().replace("7", "-Infinity"))
    panel.get_by_role("button", name="Save").click()
    expect(panel.get_by_role("button", name="Edit")).to_be_visible()
    saved = find(db, "Gauge").properties
    assert repr([saved["gap"], saved["range"]]) == "[nan, [nan, 'NaN', -inf]]"


@pytest.mark.slow
def test_an_edit_keeps_the_type_of_each_value(page: Any, db: Client) -> None:
    edits = {  # as stored, as shown, as entered, and as stored then
        "price": (2.5, "2.5", "3.0", 3.0),
        "whole": (3.0, "3.0", "4", 4.0),
        "huge": (2.0**53, f"{2**53}.0", "20000000000000000", 2e16),
        "vector": ([1.0, 2.5], "[1.0, 2.5]", "[1.0, 2, 3]", [1.0, 2.0, 3.0]),
        "counts": ([1, 2], "[1, 2]", "[1, 3]", [1, 3]),
        "serial": (2**62, str(2**62), str(2**62 + 1), 2**62 + 1),
        "zip": ("01234", "01234", "12345", "12345"),
        "answer": ("true", "true", "null", "null"),
        "quote": ("1.0", "1.0", '"NaN"', '"NaN"'),
        "sold": (True, "true", "false", False),
        "day": (
            Temporal("date", "2030-01-31"),
            "2030-01-31",
            "2030-02-01",
            Temporal("date", "2030-02-01"),
        ),
    }
    untouched = {"name": "Typed", "kept": [2.0, 0.0], "lines": "a\r\nb", "raw": b"\x01"}
    db.create_node("Typed", untouched | {name: row[0] for name, row in edits.items()})
    panel = edit(page, "Typed")
    for name, (_, shown, entered, _) in edits.items():
        field = panel.get_by_label(f"Value of {name}")
        expect(field).to_have_value(shown)
        field.fill(entered)
    look(page, "the form")
    button(panel, "Save").click()
    expect(panel.locator(".properties")).to_contain_text("[1.0, 2.0, 3.0]")
    expected = untouched | {name: row[-1] for name, row in edits.items()}
    assert pformat(find(db, "Typed").properties) == pformat(expected)


@pytest.mark.slow
def test_only_a_choice_changes_the_type_of_a_value(page: Any, db: Client) -> None:
    db.create_node("Chosen", {"name": "Chosen", "count": 1, "whole": 3.0, "tags": ["a"]})
    panel = edit(page, "Chosen")

    def refuse(reason: str) -> None:
        button(panel, "Save").click()
        expect(panel.get_by_role("alert")).to_contain_text(reason)

    panel.get_by_label("Value of count").fill("1.5")
    refuse("count is not a valid integer")
    panel.get_by_label("Type of count").select_option("float")
    panel.get_by_label("Value of tags").fill('["a", b]')
    refuse("tags is not a valid list")
    panel.get_by_label("Type of tags").select_option("string")
    panel.get_by_label("Type of whole").select_option("integer")
    panel.get_by_label("Value of whole").fill("3")
    button(panel, "Add a property").click()
    panel.get_by_label("Value of the new property").fill("2.0")
    expect(panel.get_by_label("Type of the new property")).to_have_value("float")
    for name, reason in (("", "needs a name"), ("count", "Two properties are named count")):
        panel.get_by_label("Property", exact=True).last.fill(name)
        refuse(reason)
    panel.get_by_label("Property", exact=True).last.fill("new")
    button(panel, "Save").click()
    expect(button(panel, "Edit")).to_be_visible()
    expected = {"name": "Chosen", "count": 1.5, "whole": 3, "tags": '["a", b]', "new": 2.0}
    assert pformat(find(db, "Chosen").properties) == pformat(expected)


@pytest.mark.slow
def test_an_edge_is_chosen_changed_and_deleted(page: Any, db: Client) -> None:
    made = db.create_edge("OWES", find(db, "Ada").cid, find(db, "Linus").cid, {"name": "a pint"})
    label(page, "OWES").click()
    eventually(lambda: set(drawn(page)["nodes"]) == {"Ada", "Linus"})
    page.get_by_role("button", name="Table", exact=True).click()
    page.get_by_role("row", name="a pint").get_by_role("button", name="OWES").click()
    panel = page.get_by_label("Selected")
    panel.get_by_role("button", name="Edit").click()
    panel.get_by_label("Value of name").fill("two pints")
    panel.get_by_role("button", name="Save").click()
    eventually(lambda: db.get_edge(made.cid).properties == {"name": "two pints"})
    for name in ("Delete", "Keep", "Delete", "Delete"):
        panel.get_by_role("button", name=name).click()
    expect(label(page, "OWES")).to_have_count(0)


@pytest.mark.slow
def test_the_small_buttons_perform_their_actions(page: Any) -> None:
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    panel = select(page, "Ada")
    panel.get_by_role("button", name="Copy its CID").click()
    eventually(lambda: page.evaluate("navigator.clipboard.readText()").startswith("bafyrei"))
    panel.get_by_role("button", name="KNOWS out").click()
    panel.get_by_role("button", name="Grace").click()
    expect(panel.get_by_role("heading", level=2)).to_have_text("Grace")
    panel.get_by_role("button", name="Close").click()
    expect(panel).to_have_count(0)

    zoom = f"{CORE}.zoom()"
    place_of(page, "Ada")  # the canvas has grown
    whole = page.evaluate(zoom)
    page.get_by_role("button", name="Zoom out").click()
    eventually(lambda: page.evaluate(zoom) < whole)
    small = page.evaluate(zoom)
    page.get_by_role("button", name="Show all").click()
    eventually(lambda: page.evaluate(zoom) > small)

    run(page, "RETURN 1")
    page.get_by_text("History", exact=True).click()
    page.get_by_role("button", name="Clear the history").click()
    expect(page.get_by_text("Queries that you run appear here.")).to_be_attached()

    unanswered: list[Any] = []
    page.route("**/neo4j/cypher", lambda route: unanswered.append(route))  # noqa: PLW0108 (it looks at the signature)
    with page.expect_request("**/neo4j/cypher"):
        page.get_by_role("button", name="Run", exact=True).click()
    page.get_by_role("button", name="Stop", exact=True).click()
    expect(page.get_by_role("button", name="Run", exact=True)).to_be_visible()
    expect(page.get_by_role("alert")).to_contain_text("Stopped")
    for route in unanswered:
        route.abort()
