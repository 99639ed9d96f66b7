"""Tests the dashboard's database selector."""

import pytest

from kotoba_client import Client
from tests.dashboard.test_users import sign_in
from tests.dashboard.visit import drawn, eventually, expect

pytestmark = [pytest.mark.process, pytest.mark.slow]

TENANT = """
    CREATE ROLE shop
    GRANT MATCH {*} ON GRAPH shop TO shop
    CREATE USER ada SET PASSWORD 'ada-secret' CHANGE NOT REQUIRED SET HOME DATABASE shop
    GRANT ROLE shop TO ada"""


def test_every_view_follows_the_selector_which_offers_only_permitted_databases(visitor, cluster):
    url = cluster.urls[0]
    with Client(url) as default, Client(url, database="shop") as shop:
        default.create_node("Person", {"name": "Grace"})
        page = visitor.open()
        selector = page.get_by_role("combobox", name="Database")
        eventually(lambda: drawn(page)["nodes"].keys() == {"Grace"})
        expect(selector).to_have_count(0)

        default.create_database("shop")
        default.create_database("crm")
        shop.create_node("Product", {"name": "Teapot"})
        selector.select_option("shop")
        page.wait_for_url("**/?database=shop")
        eventually(lambda: drawn(page)["nodes"].keys() == {"Teapot"})
        page.get_by_role("link", name="Activity").click()

        def is_change_shown():
            default.create_node("Thing", {"name": "Stranger"})
            shop.create_node("Thing", {"name": "Parcel"})  # again, until the page has subscribed
            return page.get_by_text("Parcel").count()

        eventually(is_change_shown)
        expect(page.get_by_text("Stranger")).to_have_count(0)

        selector.select_option("crm")
        page.wait_for_url("**/?database=crm#activity")
        default.drop_database("crm")
        expect(page.get_by_role("heading", name="No database crm")).to_be_visible()
        default.cypher("CREATE USER root SET PASSWORD 'root-secret' CHANGE NOT REQUIRED")

    with Client(url, user="root", password="root-secret") as root:
        for statement in TENANT.strip().splitlines():
            root.cypher(statement)
    tenant = visitor.open()
    sign_in(tenant, "ada", "ada-secret")
    tenant.wait_for_url("**/?database=shop")
    expect(tenant.get_by_role("combobox", name="Database").locator("option")).to_have_text(["shop"])
    expect(tenant.get_by_role("region", name="Health")).to_be_visible()
    eventually(lambda: "Teapot" in drawn(tenant)["nodes"])
