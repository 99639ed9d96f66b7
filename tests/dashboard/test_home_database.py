"""Tests the dashboard for a user whose home database is not the one that it shows."""

import pytest

from kotoba_client import Client
from tests.dashboard.test_users import sign_in
from tests.dashboard.visit import drawn, eventually, expect

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full]


def test_the_default_page_names_its_database(visitor, cluster):
    with Client(cluster.urls[0]) as db:
        db.create_node("Person", {"name": "Grace"})
        db.create_database("shop")
        db.cypher(
            "CREATE USER root SET PASSWORD 'root-secret' CHANGE NOT REQUIRED SET HOME DATABASE shop"
        )
    page, refused = visitor.open(), []
    page.on("response", lambda response: response.status == 422 and refused.append(response.url))
    sign_in(page, "root", "root-secret")
    expect(page.get_by_role("combobox", name="Database")).to_have_value("neo4j")
    eventually(lambda: "Grace" in drawn(page)["nodes"] or refused)
    assert refused == []
