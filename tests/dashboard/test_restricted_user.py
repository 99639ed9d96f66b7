"""Tests the dashboard as a restricted user, to whom the JSON API and the changefeed are closed."""

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.test_users import PASSWORD, sign_in
from tests.dashboard.visit import button, drawn, eventually, expect, place_of, run

pytestmark = [pytest.mark.process, pytest.mark.slow]

KEY = "k" * 64
SETUP = (
    "CREATE (ada:Person {name: 'Ada', salary: 9000})-[:KNOWS]->(:Person {name: 'Grace'}), "
    "(ada)-[:WORKS_ON]->(:Project {name: 'Engine'}), (ada)-[:WORKS_ON]->(:Secret {name: 'Merger'})",
    "CREATE ROLE analyst",
    "GRANT ACCESS ON DATABASE neo4j TO analyst",
    "GRANT MATCH {*} ON GRAPH neo4j TO analyst",
    "DENY READ {salary} ON GRAPH neo4j NODES Person TO analyst",
    "DENY TRAVERSE ON GRAPH neo4j NODES Secret TO analyst",
    f"CREATE USER ann SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED",
    "GRANT ROLE analyst TO ann",
)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    (key := folder / "admin.key").write_text(KEY)
    options = {"partition_count": 2, "admin_key_file": key}
    with LocalCluster(1, folder=folder, options=options) as servers:
        servers.wait_settled()
        with Client(*servers.urls, api_key=KEY) as admin:
            for statement in SETUP:
                admin.cypher(statement)
        yield servers


def wait_drawn(page, *names):
    eventually(lambda: sorted(drawn(page)["nodes"]) == list(names))


def test_a_restricted_user_explores_the_visible_graph(visitor, tmp_path):
    page = visitor.open()
    sign_in(page, "ann", PASSWORD)
    expect(page.get_by_role("banner")).to_contain_text("as ann")
    wait_drawn(page, "Ada", "Engine", "Grace")
    contents = page.get_by_role("navigation", name="What is in the graph")
    counts = ["Person 2", "Project 1", "KNOWS 1", "WORKS_ON 1"]
    expect(contents.get_by_role("listitem")).to_have_text(counts)
    expect(contents).to_contain_text("a part of this graph")

    run(page, "MATCH ()-[r:KNOWS]->() RETURN r")
    wait_drawn(page, "Ada", "Grace")
    page.mouse.dblclick(*place_of(page, "Ada"))
    wait_drawn(page, "Ada", "Engine", "Grace")
    page.mouse.click(*place_of(page, "Ada"))
    expect(page.get_by_label("Selected")).to_contain_text("WORKS_ON")
    expect(page.get_by_label("Selected").get_by_role("term")).to_have_text(["name"])
    expect(button(page, "Edit")).to_have_count(0)
    page.screenshot(path=tmp_path / "restricted.png")

    for name, text in {
        "Schema": "Indexes 0",
        "Statements": "KNOWS",
        "Activity": "only to users who may read the whole graph",
        "Cluster": "node1",
    }.items():
        page.get_by_role("link", name=name, exact=True).click()
        expect(page.get_by_role("main")).to_contain_text(text)
        expect(page.get_by_role("alert")).to_have_count(0)
        expect(page.get_by_text("salary")).to_have_count(0)
    expect(page.get_by_role("main")).to_contain_text("only to users who may read all databases")
    expect(page.get_by_role("region", name="Resource usage")).to_have_count(0)
