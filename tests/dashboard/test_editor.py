"""Tests the editor's commands, saved queries and pinned results, and the captions of hubs."""

import json

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.conftest import START_S
from tests.dashboard.test_users import sign_in
from tests.dashboard.visit import CORE, button, drawn, eventually, expect, look, run, write

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full]

STORED = "JSON.stringify([localStorage, sessionStorage])"


@pytest.fixture(scope="module")
def cluster(browser, tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    with LocalCluster(1, folder=folder, options={"partition_count": 2}) as server:
        server.wait_ready(START_S)
        with Client(*server.urls) as db:
            db.create_node("Person", {"name": "Ada"})
            db.create_database("shop")
        yield server


def open_saved(page):
    page.get_by_text("Saved", exact=True).click()


def save(page, name, script, *, is_kept=False):
    write(page, script)
    open_saved(page)
    page.get_by_label("Save the editor's text as").fill(name)
    if is_kept:
        page.get_by_label("Keep after I sign out").check()
    page.locator(".save").get_by_role("button").click()


def test_commands_switch_the_database_and_a_pinned_result_remembers_its_own(visitor, cluster):
    page = visitor.open()
    table = page.get_by_role("region", name="The result as a table")
    pinned = page.get_by_role("region", name="Pinned result")
    run(page, ":help")
    expect(table).to_contain_text(":use name")
    run(page, ":use nowhere\nCREATE (:Stray)")
    expect(page.get_by_role("alert")).to_contain_text("nowhere does not exist")

    run(
        page,
        ":use `Shop`\n:auto UNWIND ['Teapot'] AS name\n"
        "CALL (name) { CREATE (:Product {name: name}) } IN TRANSACTIONS",
    )
    expect(page.get_by_text("Statements run in shop.")).to_be_visible()
    run(page, "MATCH (n) RETURN n")
    eventually(lambda: drawn(page)["nodes"].keys() == {"Teapot"})
    button(page, "Pin").click()
    run(page, ":use system\nSHOW DATABASES")
    expect(table).to_contain_text("shop")
    run(page, ":use\nMATCH (n) RETURN n.name")
    expect(table.get_by_role("cell")).to_have_text(["Ada"])
    expect(pinned).to_contain_text("Pinned from shop")
    expect(pinned).to_contain_text("Teapot")
    expect(pinned.get_by_role("table").get_by_role("button")).to_have_count(0)
    look(page, "a pinned result")

    run(page, ":auto RETURN missing")
    expect(page.get_by_role("alert")).to_contain_text("Line 1, column 14")
    run(page, ":clear")
    expect(pinned).to_have_count(0)
    expect(table).to_have_count(0)


def test_the_sidebar_follows_use_which_outlasts_a_reload(visitor, cluster):
    with Client(*cluster.urls) as db:
        db.create_database("zoo")
    page = visitor.open()
    names = page.get_by_role("navigation", name="What is in the graph").locator(".name")
    run(page, ":use zoo")
    run(page, "CREATE (:Lion {name: 'Leo'})-[:EATS]->(:Meal {name: 'Lunch'})")
    expect(names).to_have_text(["Lion", "Meal", "EATS"])
    page.reload()
    expect(page.get_by_text("Statements run in zoo.")).to_be_visible()
    eventually(lambda: drawn(page)["nodes"].keys() == {"Leo", "Lunch"})
    names.first.click()
    eventually(lambda: drawn(page)["nodes"].keys() == {"Leo"})
    look(page, "another database")
    page.get_by_role("combobox", name="Database").select_option("zoo")
    page.wait_for_url("**/?database=zoo")
    page.get_by_role("combobox", name="Database").select_option("neo4j")
    expect(names).to_have_text(["Person"])
    expect(page.get_by_text("Statements run in")).to_have_count(0)


def test_a_saved_write_runs_in_its_own_database_or_not_at_all(visitor, cluster):
    def run_saved(page, name):
        open_saved(page)
        page.locator(".saved .example").filter(has_text=name).click()
        button(page, "Run").click()

    def notes():
        return [len(db.cypher(f"USE {it} MATCH (n:Note) RETURN n")) for it in ("neo4j", "`a-crm`")]

    with Client(*cluster.urls) as db:
        db.create_database("a-crm")
        page = visitor.open()
        run(page, "RETURN 1")
        save(page, "Home", "CREATE (:Note)")
        page.keyboard.press("Escape")
        save(page, "Leaving", "CREATE (:Note);\n:use shop")
        expect(page.locator(".saved code").last).to_contain_text(":use neo4j CREATE")
        page.keyboard.press("Escape")
        run(page, ":use `a-crm`")
        save(page, "Away", "CREATE (:Note)")
        page.keyboard.press("Escape")
        save(page, "Relative", ":use\nCREATE (:Note)")
        expect(page.locator(".save")).to_contain_text("Name the database")
        page.keyboard.press("Escape")
        run_saved(page, "Home")
        eventually(lambda: sum(notes()) == 1)
        assert notes() == [1, 0]

        page.goto(f"{cluster.urls[0]}/?database=shop")
        run(page, "RETURN 1")
        run_saved(page, "Away")
        eventually(lambda: notes() == [1, 1])
        button(page, "Run").wait_for()
        button(page, "Back to shop").click()
        db.drop_database("a-crm")
        run_saved(page, "Away")
        expect(page.get_by_role("alert")).to_contain_text("a-crm does not exist")

        without_database = json.dumps([{"name": "Old", "script": "CREATE (:Note)"}])
        page.evaluate("list => localStorage.setItem('kotoba.saved', list)", without_database)
        page.reload()
        run(page, "RETURN 1")
        run_saved(page, "Old")
        expect(page.get_by_role("alert")).to_contain_text("<database> does not exist")
        assert len(db.cypher("USE shop MATCH (n:Note) RETURN n")) == 0


def test_the_statements_page_hides_those_of_the_dashboard(visitor, cluster):
    with Client(*cluster.urls, database="own") as db:
        db.create_database("own")
        db.cypher("CREATE (:Part {name: 'Bolt'})-[:FITS]->(:Part {name: 'Nut'})")
        db.cypher("SHOW INDEXES")
    page = visitor.open(f"{cluster.urls[0]}/?database=own#schema")
    expect(page.get_by_text("come from a sample")).to_be_visible()
    expect(page.get_by_role("region", name="Schema details")).to_contain_text("name")
    page.get_by_role("link", name="Statements").click()
    listed = page.get_by_role("region", name="Statement statistics").locator("code")
    expect(listed).to_have_count(3)  # with the opening view, which the editor shows
    expect(listed.filter(has_text="SHOW")).to_have_text(["SHOW INDEXES"])
    page.get_by_label("Show the dashboard's own").check()
    expect(listed.filter(has_text="db.schema.visualization")).to_have_count(1)
    look(page, "the dashboard's own statements")


def test_hubs_in_a_crowd_have_captions(visitor, cluster):
    with Client(*cluster.urls, database="shop") as db:
        db.cypher(
            """UNWIND range(0, 5) AS i CREATE (hub:Crowd {name: 'Central station ' + i})
            WITH collect(hub) AS hubs UNWIND range(1, 400) AS i
            WITH i, hubs[i % 6] AS first, hubs[i / 6 % 6] AS second
            CREATE (first)<-[:TO]-(:Crowd {name: 'Halt ' + i})-[:TO]->(second)"""
        )
    page = visitor.open(
        f"{cluster.urls[0]}/?database=shop", viewport={"width": 1000, "height": 600}
    )
    run(page, "MATCH (n:Crowd) RETURN n")
    eventually(lambda: len(drawn(page)["nodes"]) == 406)
    captioned = f'{CORE}.nodes(\'[caption = "shown"][name ^= "Central"]\').length'
    eventually(lambda: page.evaluate(captioned) == 6, 10)


def test_saved_queries_persist_hold_no_password_and_are_private_after_sign_in(visitor, cluster):
    """The last test of this module, because it turns on authentication."""
    page = visitor.open()
    entries = page.locator(".saved .example")
    run(page, "RETURN 1")
    save(page, "<b>People</b>", "CREATE (:Unwanted)")
    look(page, "saved queries")
    page.reload()
    run(page, "RETURN 1")
    open_saved(page)
    entries.filter(has_text="<b>People</b>").click()
    expect(page.get_by_role("textbox", name="Query")).to_have_text("CREATE (:Unwanted)")
    save(page, "<b>People</b>", "RETURN 2")
    expect(entries).to_have_text(["<b>People</b> RETURN 2"])
    button(page, "Delete <b>People</b>").click()
    expect(entries).to_have_count(0)
    page.keyboard.press("Escape")
    save(page, "Ada", "CREATE USER ada SET PASSWORD 'ada-secret' CHANGE NOT REQUIRED")
    expect(page.locator(".save")).to_contain_text("never stored")
    assert "secret" not in page.evaluate(STORED)
    with Client(*cluster.urls) as db:
        assert len(db.cypher("MATCH (n:Unwanted) RETURN n")) == 0

    button(page, "Run").click()
    sign_in(page, "ada", "ada-secret")
    run(
        page,
        "CREATE USER bob SET PASSWORD 'bob-secret' CHANGE NOT REQUIRED; GRANT ROLE admin TO bob",
    )
    with Client(*cluster.urls, user="ada", password="ada-secret") as db:
        admins = "SHOW USERS YIELD user, roles WHERE 'admin' IN roles RETURN user"
        eventually(lambda: len(db.cypher(admins)) == 2)  # signing out would end the script
    save(page, "Private", "RETURN 3")
    page.keyboard.press("Escape")
    save(page, "Lasting", "RETURN 4", is_kept=True)
    expect(entries).to_have_count(2)
    for name, expected in (("bob", []), ("ada", ["Lasting RETURN 4"])):
        button(page, "Sign out").click()
        sign_in(page, name, f"{name}-secret")
        run(page, "RETURN 1")
        open_saved(page)
        expect(entries).to_have_text(expected)
        assert "Private" not in page.evaluate(STORED)
