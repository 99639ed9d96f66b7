"""Tests the Statements page and the latency chart, under a load from Neo4j's driver."""

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.dashboard.conftest import START_S
from tests.dashboard.test_databases import TENANT
from tests.dashboard.test_users import sign_in
from tests.dashboard.visit import button, eventually, expect, look

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full]

NODES = 1_500
CALLS = 4
"""Of each statement, on each server."""
KEYS = {"Customer": "email", "Product": "sku", "`Sales Order`": "number"}


@pytest.fixture(scope="module")
def cluster(browser, tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    options = {"partition_count": 3}
    with LocalCluster(3, folder=folder, options=options, bolt_port=free_run(3)) as servers:
        servers.wait_settled(START_S)
        yield servers


@pytest.fixture(scope="module")
def drivers(cluster):
    import neo4j

    made = [neo4j.GraphDatabase.driver(f"bolt://{n.bolt_address}") for n in cluster.nodes.values()]
    yield made
    for driver in made:
        driver.close()


def run_load(drivers):
    for driver in drivers:
        for call in range(CALLS):
            for label, key in KEYS.items():
                driver.execute_query(f"MERGE (n:{label} {{{key}: $k}}) SET n.seen = true", k=call)


def rows_of(page):
    return page.get_by_role("region", name="Statement statistics").locator("tbody tr")


def column(page, title, rows=None):
    place = page.get_by_role("columnheader").all_inner_texts().index(title) + 1
    cells = (rows or rows_of(page)).locator(f"> :nth-child({place})")
    return [float(text.replace(",", "")) for text in cells.all_inner_texts()]


def read_per_call(page):
    """Return the rows read by each MERGE, once the page shows all calls on all servers."""
    merges = rows_of(page).filter(has_text="MERGE")
    eventually(lambda: merges.count() and column(page, "Calls", merges) == [3 * CALLS] * len(KEYS))
    return {
        label: column(page, "Read per call", merges.filter(has_text=label))[0] for label in KEYS
    }


def reset(page):
    button(page, "Reset…").click()
    button(page, "Reset").click()
    expect(page.get_by_role("alertdialog")).to_have_count(0)


def test_the_latency_chart_counts_bolt(visitor, drivers):
    page = visitor.open()
    page.get_by_role("link", name="Activity").click()
    heading = page.get_by_role("heading", name="p99 latency")

    def without_http(route):
        lines = route.fetch().text().splitlines()
        route.fulfill(
            content_type="text/plain", body="\n".join(x for x in lines if 'route="/' not in x)
        )

    page.route("**/metrics", without_http)  # the page's own requests would give a value too

    def has_value():
        drivers[0].execute_query("RETURN 1")
        return "last" in heading.inner_text()

    eventually(has_value)
    page.unroute_all(behavior="wait")


def test_following_the_advice_cuts_the_rows_read_tenfold(visitor, cluster, drivers):
    with Client(*cluster.urls) as db:
        for label, key in KEYS.items():
            db.cypher(f"UNWIND range(0, {NODES - 1}) AS i CREATE (:{label} {{{key}: i}})")
        page = visitor.open(f"{cluster.urls[0]}/#statements")
        advice = page.get_by_role("region", name="Missing indexes").get_by_role("listitem")
        expect(rows_of(page).filter(has_text="LIMIT").first).to_be_visible()  # the opening view
        reset(page)
        run_load(drivers)
        before = read_per_call(page)
        expect(advice).to_have_count(len(KEYS))
        button(page, "Rows read").click()  # the order by time varies on a busy machine
        expect(page.locator("[aria-sort=descending]")).to_have_text("Rows read")
        top = page.locator("tbody tr:nth-child(-n + 3) .proposal").all_inner_texts()
        for label, key in KEYS.items():
            assert any(f":{label})" in command and f".{key})" in command for command in top), top

        rows_of(page).first.get_by_role("button", name="MERGE").click()
        expect(page.get_by_role("region", name="The last plan")).to_contain_text("Merge")
        look(page, "the statements")

        for created, command in enumerate(top):
            button(rows_of(page), command).click()
            expect(page.get_by_role("textbox", name="Query")).to_have_text(command)
            assert len(db.cypher("SHOW RANGE INDEXES")) == created
            button(page, "Run").click()
            expect(page.locator(".summary")).to_contain_text("1 index added")
            db.cypher("CALL db.awaitIndexes()")
            page.get_by_role("link", name="Statements").click()
            expect(advice).to_have_count(len(KEYS) - created - 1)
            expect(rows_of(page).first).to_be_visible()
            expect(page.locator(".proposal", has_text=command)).to_have_count(0)

    reset(page)
    run_load(drivers)
    after = read_per_call(page)
    print(f"Rows read per call: {before} before, {after} after")
    assert all(before[label] >= 10 * max(after[label], 1) for label in KEYS)
    expect(page.locator(".proposal")).to_have_count(0)


def test_the_table_sorts_follows_privileges_and_names_a_silent_server(visitor, cluster, drivers):
    """The last test of this module, because it turns on authentication and kills a server."""
    with Client(*cluster.urls) as db:
        db.create_database("shop")
    page = visitor.open(f"{cluster.urls[0]}/?database=shop#statements")
    for calls, name in enumerate(("`<img src=x>`", "twice", "thrice"), start=1):
        for _ in range(calls):
            drivers[1].execute_query(f"RETURN 1 AS {name}", database_="shop")
    expect(rows_of(page).filter(has_text="thrice").get_by_role("cell").nth(1)).to_have_text("3")
    expect(rows_of(page).filter(has_text="<img src=x>")).to_have_count(1)
    expect(rows_of(page).filter(has_text="MERGE")).to_have_count(0)
    expect(page.locator("[aria-sort=descending]")).to_have_text("Total time")
    for direction in ("descending", "ascending"):
        button(page, "Calls").press("Enter")
        expect(page.locator(f"[aria-sort={direction}]")).to_have_text("Calls")
        calls = column(page, "Calls")
        assert calls == sorted(calls, reverse=direction == "descending")
    reset(page)
    expect(page.get_by_role("heading", name="No statements yet")).to_be_visible()

    with Client(cluster.urls[0]) as db:
        db.cypher("CREATE USER root SET PASSWORD 'root-secret' CHANGE NOT REQUIRED")
    with Client(cluster.urls[0], user="root", password="root-secret") as root:
        for statement in TENANT.strip().splitlines():
            root.cypher(statement)
        root.cypher("USE shop RETURN 1 AS foreign")
    with Client(cluster.urls[0], user="ada", password="ada-secret", database="shop") as ada:
        ada.cypher("RETURN 1 AS own")
    sign_in(page, "ada", "ada-secret")
    expect(page.get_by_role("heading", name="Your statements in shop")).to_be_visible()
    expect(rows_of(page).filter(has_text="AS own")).to_have_count(1)
    expect(rows_of(page).filter(has_text="foreign")).to_have_count(0)
    page.get_by_role("link", name="Activity").click()
    expect(page.get_by_text("This chart covers all databases")).to_be_visible()

    page.get_by_role("link", name="Statements").click()
    cluster.kill("node3")
    expect(page.locator(".statements")).to_contain_text("No response from node3")
