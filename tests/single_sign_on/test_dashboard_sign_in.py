"""Tests the dashboard's sign-in through a real provider, with renewal, sign-out and failures."""

from urllib.parse import parse_qsl, urlsplit

import httpx
import pytest

from tests.dashboard.conftest import browser  # noqa: F401
from tests.dashboard.visit import Visitor, button, eventually, expect, look, run
from tests.single_sign_on.provider import AUDIENCE, SECRET, SHORT_LIVED

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

CONTINUE = "Continue with Trial provider"
SESSION = "JSON.parse(sessionStorage['kotoba.oidc'])"


@pytest.fixture
def page(browser, cluster, provider, tmp_path):  # noqa: F811
    """The sign-in page. Its last state is saved as ``last.png``."""
    with Visitor(browser, [*cluster.urls, provider.url]) as visitor:
        yield (opened := visitor.open())
        opened.screenshot(path=tmp_path / "last.png")


def choose(page, account):
    button(page, CONTINUE).click()
    button(page, account).click()


def sign_in(page, account):
    choose(page, account)
    expect(page.get_by_role("banner")).to_contain_text(f"as {account}")


def configure(page, cluster, properties):
    (cluster.folder / "oidc.conf").write_text(properties)
    cluster.restart("node1")
    cluster.wait_settled()
    page.reload()


def renew(page):
    """Make the renewal due, and wait for the new token."""
    token = page.evaluate(f"{SESSION}.token")
    page.evaluate(f"sessionStorage['kotoba.oidc'] = JSON.stringify({{...{SESSION}, renewAt: 0}})")
    eventually(lambda: page.evaluate(f"{SESSION}.token") != token)


def record_requests(page, endpoint):
    """Return a list that gains the parameters of each request to ``endpoint``."""

    def record(request):
        if request.url.partition("?")[0] == endpoint:
            sent.append(dict(parse_qsl(f"{urlsplit(request.url).query}&{request.post_data or ''}")))

    sent = []
    page.on("request", record)
    return sent


def test_a_user_returns_to_the_same_page_and_signs_out_everywhere(page, provider, cluster, admin):
    provider.restart()
    admin.cypher("CREATE DATABASE library OPTIONS {partitions: 1}")
    page.goto(url := f"{cluster.urls[0]}/?database=library#cluster")
    button(page, CONTINUE).wait_for()
    look(page, "the sign-in page")
    sign_in(page, "ada")
    assert page.url == url
    expect(page.get_by_role("heading", name="API keys")).to_be_visible()
    assert page.evaluate("localStorage.length") == 0

    refresh = {"grant_type": "refresh_token", "client_id": AUDIENCE}
    refresh["refresh_token"] = page.evaluate(f"{SESSION}.grant.refresh_token")
    logouts = record_requests(page, f"{provider.url}/session/end")
    button(page, "Sign out").click()
    button(page, "Log out").wait_for()
    assert (logouts[0]["client_id"], logouts[0]["logout_uri"]) == (AUDIENCE, f"{cluster.urls[0]}/")
    assert httpx.post(f"{provider.url}/token", data=refresh).json()["error"] == "invalid_grant"
    button(page, "Log out").click()
    button(page, CONTINUE).wait_for()
    assert page.evaluate("sessionStorage['kotoba.oidc']") is None
    sign_in(page, "bob")  # the provider asks again


def test_a_session_outlives_its_token_until_the_provider_ends_it(page, provider, admin):
    provider.restart(**SHORT_LIVED)
    choose(page, "bob")
    closed = []
    page.on("websocket", lambda socket: socket.on("close", lambda _: closed.append(socket)))
    page.get_by_role("link", name="Activity").click()
    eventually(lambda: page.title() and closed)  # a call to Playwright delivers its events
    admin.create_node("Thing", {"name": "Parcel"})
    expect(page.get_by_role("region", name="Latest changes")).to_contain_text("Parcel")

    provider.restart()
    expect(page.get_by_role("alert")).to_contain_text("not be renewed. Trial provider refused")
    sign_in(page, "bob")


def test_an_outage_prevents_only_new_sign_ins(page, provider):
    provider.restart()
    sign_in(page, "bob")
    provider.stop()
    page.reload()
    run(page, "RETURN 6 * 7 AS answer")
    expect(page.get_by_role("cell", name="42")).to_be_visible()
    with page.expect_event("load"):
        button(page, "Sign out").click()
    button(page, CONTINUE).click()
    expect(page.get_by_role("alert")).to_contain_text("Trial provider cannot be reached")


def test_a_failed_sign_in_names_its_cause(page, provider, cluster):
    provider.restart(lifetime_s=60, lag_s=600)
    alert = page.get_by_role("alert")
    choose(page, "Cancel")
    expect(alert).to_have_text("Trial provider refused: the login was cancelled")
    page.goto(f"{cluster.urls[0]}/?idp_id=trial&code=old&state=old")
    expect(alert).to_contain_text("did not begin in this tab")
    choose(page, "bob")
    expect(alert).to_contain_text("The database refused the token")
    expect(alert).to_contain_text("expired")
    assert "code" not in page.url


def test_the_id_token_is_sent_if_the_settings_ask_for_it(page, provider, cluster):
    provider.restart()
    setting = "dbms.security.oidc.trial.config=token_type_authentication=id_token"
    configure(page, cluster, provider.properties() + setting)
    sign_in(page, "ada")
    with page.expect_response("**/v1/status") as status:
        id_token = page.evaluate(f"{SESSION}.grant.id_token")
    assert status.value.ok
    assert status.value.request.headers["authorization"] == f"Bearer {id_token}"


@pytest.mark.parametrize("discovery", [{}, {"well_known_discovery_uri": None}], ids=["on", "off"])
def test_the_configured_endpoints_get_their_parameters(page, provider, cluster, discovery):
    provider.restart()
    properties = provider.properties(
        issuer=provider.url,
        jwks_uri=f"{provider.url}/jwks",
        auth_endpoint=f"{provider.url}/auth?version=2",
        token_endpoint=f"{provider.url}/token?version=2",
        params="client_id=web;scope=openid profile",
        auth_params="access_type=offline",
        token_params=f"client_secret={SECRET};tenant=ours",
        **discovery,
    )
    configure(page, cluster, properties)
    logins, grants = (record_requests(page, f"{provider.url}/{path}") for path in ("auth", "token"))
    sign_in(page, "bob")
    renew(page)
    assert [(login["version"], login["access_type"]) for login in logins] == [("2", "offline")]
    assert [(grant["version"], grant["tenant"]) for grant in grants] == [("2", "ours")] * 2


def test_a_renewal_sends_the_scope_and_omits_it_once_refused(page, provider, cluster):
    provider.restart()
    scope = "openid profile offline_access"  # the last is granted only with prompt=consent
    configure(page, cluster, provider.properties(params=f"client_id={AUDIENCE};scope={scope}"))
    sign_in(page, "bob")
    grants = record_requests(page, f"{provider.url}/token")
    renew(page)
    assert [grant.get("scope") for grant in grants] == [scope, None]
