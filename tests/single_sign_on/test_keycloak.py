"""Follows the recipe of identity-providers.md with Keycloak, a private authority and a proxy."""

import json

import pytest
from neo4j import GraphDatabase, bearer_auth

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run
from tests.app.oidc.mock_proxy import proxy_to
from tests.app.oidc.recipes import recipe
from tests.dashboard.visit import BROWSER, OPTIONS, PATIENCE_MS, Visitor, button, expect, run
from tests.libraries.neo4j_tools import public_key_hash
from tests.prerequisites import require
from tests.single_sign_on.conftest import KEY
from tests.single_sign_on.keycloak import keycloak
from tests.single_sign_on.test_dashboard_sign_in import SESSION, renew

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(1800)]

PASSWORD = "correct horse"
WHO = "SHOW CURRENT USER YIELD user, roles"


@pytest.fixture
def certs(tmp_path):
    make_certificates(
        tmp_path / "certs", [NodeSpec(name, (HOST,)) for name in ("node1", "keycloak")]
    )
    return tmp_path / "certs"


@pytest.fixture
def provider(tmp_path, certs):
    """Keycloak's administration API, with the realm ``company``."""
    groups = {"ann": "Data Science", "ada": "dba"}
    users = [
        {"username": name, "firstName": name, "lastName": "Test", "email": f"{name}@example.com"}
        | {"enabled": True, "groups": [group], "realmRoles": ["default-roles-company"]}
        | {"credentials": [{"type": "password", "value": PASSWORD}]}
        for name, group in groups.items()
    ]
    realm = {"realm": "company", "enabled": True, "users": users}
    realm["groups"] = [{"name": group} for group in groups.values()]
    with keycloak(tmp_path, free_run(1), certs) as admin:
        admin.post("/admin/realms", json=realm).raise_for_status()
        yield admin


@pytest.fixture
def proxy(provider):
    with proxy_to(provider.base_url.port) as running:
        yield running


@pytest.fixture
def cluster(provider, proxy, certs, tmp_path):
    settings = recipe("Keycloak").replace("HOST", provider.base_url.netloc.decode())
    (file := tmp_path / "oidc.conf").write_text(settings.replace("REALM", "company"))
    (key := tmp_path / "admin.key").write_text(KEY)
    options = {"partition_count": 1, "admin_key_file": key, "oidc_file": file}
    options |= {"oidc_ca": certs / "ca.crt", "oidc_proxy": proxy.url}
    with LocalCluster(
        1, folder=tmp_path, certs=certs, options=options, bolt_port=free_run(1)
    ) as servers:
        address = servers.nodes["node1"].address
        client = json.loads(recipe("Keycloak", "json").replace("db.example.com:8080", address))
        provider.post("/admin/realms/company/clients", json=client).raise_for_status()
        servers.wait_settled(180)
        yield servers


@pytest.fixture
def page(provider, cluster, certs, tmp_path):
    """The sign-in page, in a Chromium that trusts ``certs``. ``last.png`` has its last state."""
    require("chromium")
    from playwright import sync_api

    sync_api.expect.set_options(timeout=PATIENCE_MS)
    trusted = ",".join(map(public_key_hash, certs.glob("*.crt")))
    options = [
        *(*OPTIONS, "--no-proxy-server", f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {HOST}"),
        f"--ignore-certificate-errors-spki-list={trusted}",
    ]
    with (
        sync_api.sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=BROWSER, args=options) as chromium,
        Visitor(chromium, [*cluster.urls, str(provider.base_url)]) as visitor,
    ):
        yield (opened := visitor.open())
        opened.screenshot(path=tmp_path / "last.png")


def sign_in(page, name):
    button(page, "Continue with Keycloak").click()
    page.locator("#username").fill(name)
    page.locator("#password").fill(PASSWORD)
    page.locator("#kc-login").click()
    expect(page.get_by_role("banner")).to_contain_text(f"as {name}")


def test_users_sign_in_renew_and_sign_out(page, provider, proxy, cluster):
    sign_in(page, "ann")
    assert proxy.targets == {provider.base_url.netloc.decode()}

    renew(page)
    url = f"bolt://{cluster.nodes['node1'].bolt_address}"
    auth = bearer_auth(page.evaluate(f"{SESSION}.token"))
    with GraphDatabase.driver(url, auth=auth, ssl_context=cluster.tls) as driver:
        assert driver.execute_query(WHO).records[0].values() == ["ann", ["reader", "PUBLIC"]]

    refresh = {"grant_type": "refresh_token", "client_id": "kotoba"}
    refresh["refresh_token"] = page.evaluate(f"{SESSION}.grant.refresh_token")
    with page.expect_event("load"):
        button(page, "Sign out").click()
    refusal = provider.post(
        "/realms/company/protocol/openid-connect/token", data=refresh, auth=None
    )
    assert refusal.json()["error"] == "invalid_grant"

    sign_in(page, "ada")  # Keycloak asks again
    run(page, WHO)
    expect(page.get_by_role("cell", name="admin")).to_be_visible()
