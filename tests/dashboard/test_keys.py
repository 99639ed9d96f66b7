"""Tests API key management in the dashboard, and what each role can see."""

from typing import Any

import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import Visitor, eventually, expect, run

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_the_first_key_enables_authentication_and_views_follow_the_role(
    visitor: Visitor, cluster: LocalCluster
) -> None:
    url = f"{cluster.urls[0]}/#cluster"
    admin = visitor.open(url)
    expect(admin.get_by_text("Authentication is off")).to_be_visible()
    make_key(admin, "Ada", "admin")
    # The page must keep showing the new key, although the cluster now requires one.
    admin.wait_for_timeout(2_500)
    admin.get_by_role("button", name="I have saved it").click()
    expect(keys(admin)).to_contain_text("Ada")
    secret = make_key(admin, "shop", "reader")
    admin.get_by_role("button", name="I have saved it").click()

    reader = visitor.open(url)
    reader.get_by_role("button", name="Use an API key").click()
    sign_in(reader, "kotoba_nonsense")
    expect(reader.get_by_role("alert")).to_contain_text("unknown")
    sign_in(reader, secret)
    expect(reader.get_by_role("region", name="Health")).to_be_visible()
    expect(reader.get_by_role("rowheader", name="node1")).to_have_count(2)  # usage and placement
    expect(keys(reader)).to_have_count(0)
    expect(reader.get_by_role("heading", name="Backups")).to_have_count(0)
    expect(reader.get_by_role("button", name="Pause moves")).to_have_count(0)

    # Queries made with a key must not be visible to a later visitor without it.
    reader.goto(f"{cluster.urls[0]}/#graph")
    run(reader, '{"kind": "count", "of": "nodes"}')
    eventually(lambda: "count" in reader.evaluate("JSON.stringify(sessionStorage)"))
    assert "count" not in reader.evaluate("JSON.stringify(localStorage)")

    keys(admin).get_by_role("listitem").filter(has_text="shop").get_by_role("button").click()
    admin.get_by_role("button", name="Revoke", exact=True).click()
    expect(keys(admin)).not_to_contain_text("shop")
    expect(reader.get_by_role("alert")).to_contain_text("was revoked")
    admin.get_by_role("button", name="Sign out").click()
    expect(admin.get_by_role("heading", name="Sign in")).to_be_visible()


def keys(page: Any) -> Any:
    return page.locator("section", has=page.get_by_role("heading", name="API keys"))


def make_key(page: Any, name: str, role: str) -> str:
    """Create an API key and return its secret, which is shown only once."""
    section = keys(page)
    section.get_by_label("Name of the new key").fill(name)
    section.get_by_label("Role of the new key").select_option(role)
    section.get_by_role("button", name="Create key").click()
    expect(section.get_by_role("status")).to_contain_text(f"Copy the key for {name}")
    secret: str = section.locator(".command pre").inner_text()
    return secret


def sign_in(page: Any, key: str) -> None:
    page.get_by_label("API key").fill(key)
    page.get_by_role("button", name="Sign in").click()
