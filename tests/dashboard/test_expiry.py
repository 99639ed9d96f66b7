"""Tests that the dashboard shows expiry policies, and one that falls behind."""

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import button, expect, look

pytestmark = [pytest.mark.process, pytest.mark.full]

SETUP = (
    "CREATE INDEX sessions FOR (s:Session) ON (s.seen)",
    "CREATE INDEX carts FOR (c:Cart) ON (c.changed)",
    "CALL db.awaitIndexes()",
    "CALL kotoba.expiry.set('sessions', duration('PT30M'))",
    "CALL kotoba.expiry.set('carts', duration('P7D'))",
    "UNWIND range(0, 12) AS n CREATE (:Session {seen: datetime() - duration({hours: n})})",
    "CREATE (c:Cart {changed: datetime() - duration('P9DT3H')}) "
    "FOREACH (n IN range(1, 9) | CREATE (c)-[:HAS]->(:Item))",
)


@pytest.fixture(scope="module")
def cluster():
    options = {"partition_count": 2, "expiry_interval_ms": 500, "detach_edges_max": 4}
    with LocalCluster(1, options=options) as servers:
        servers.wait_settled()
        with Client(*servers.urls) as client:
            for statement in SETUP:
                client.cypher(statement)
        yield servers


def test_the_schema_page_shows_the_progress_of_each_policy(visitor):
    page = visitor.open()
    page.get_by_role("link", name="Schema").click()
    policies = page.get_by_role("region", name="Expiry").get_by_role("listitem")
    expect(policies).to_contain_text(["after 7 d", "after 30 min"])
    expect(policies).to_contain_text(["2 d 3 h behind", "12 deleted"])
    expect(policies.first).to_contain_text("more than 4 relationships")
    look(page, "the expiry policies")
    button(page, "What to do").click()
    expect(page.get_by_text("expiry policy carts").first).to_be_visible()
