"""Tests signing in to the dashboard with a name and password."""

import pytest

from kotoba_client import Client
from tests.dashboard.visit import button, eventually, expect, run, write

pytestmark = [pytest.mark.process, pytest.mark.slow]

PASSWORD = "ことば: sécret"
STORED = "JSON.stringify([localStorage, sessionStorage['kotoba.history']])"


def sign_in(page, name, password):
    page.get_by_label("Name").fill(name)
    page.get_by_label("Password").fill(password)
    button(page, "Sign in").click()


def change_password(page, password, again):
    page.get_by_label("New password", exact=True).fill(password)
    page.get_by_label("New password again").fill(again)
    button(page, "Change password").click()


def test_a_user_signs_in_changes_the_password_and_signs_out(visitor, cluster):
    page = visitor.open()
    urls = []
    page.on("request", lambda request: urls.append(request.url))
    page.on("websocket", lambda socket: urls.append(socket.url))
    run(page, "RETURN 'kept'")
    write(page, "CREATE USER ada SET PASSWORD 'first-secret'")
    button(page, "Run").click()
    expect(page.get_by_role("heading", name="Sign in")).to_be_visible()
    assert "kept" in page.evaluate(STORED)
    assert "secret" not in page.evaluate(STORED)

    sign_in(page, "ada", "wrong-secret")
    expect(page.get_by_role("alert")).to_contain_text("password")
    sign_in(page, "ada", "first-secret")
    change_password(page, PASSWORD, "other-secret")
    expect(page.get_by_role("alert")).to_contain_text("differ")
    change_password(page, "short", "short")
    expect(page.get_by_role("alert")).to_contain_text("at least 8")
    change_password(page, PASSWORD, PASSWORD)
    expect(page.get_by_role("banner")).to_contain_text("as ada")

    page.get_by_role("link", name="Activity").click()
    with Client(cluster.urls[1], user="ada", password=PASSWORD) as ada:

        def is_change_shown():
            ada.create_node("Thing", {"name": "Parcel"})  # again, until the page has subscribed
            return page.get_by_text("Parcel").count()

        eventually(is_change_shown)
        page.get_by_role("link", name="Cluster").click()
        expect(page.get_by_role("heading", name="API keys")).to_be_visible()
        expect(page.get_by_text("Authentication is off")).to_have_count(0)
        ada.cypher("CREATE USER bob SET PASSWORD 'bobs-secret' CHANGE NOT REQUIRED")
        ada.cypher("ALTER USER ada SET PASSWORD CHANGE REQUIRED")
    change_password(page, "third-secret", "third-secret")
    button(page, "Sign out").click()
    expect(page.get_by_role("heading", name="Sign in")).to_be_visible()
    assert page.evaluate("sessionStorage.length") == 0
    assert not [url for url in urls if "cret" in url]

    sign_in(page, "bob", "bobs-secret")  # who has no role
    expect(page.get_by_role("alert").filter(has_text="lacks")).to_be_visible()
