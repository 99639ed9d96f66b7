"""Tests Neo4j's drivers with a real provider's tokens: renewal, key rotation and an outage."""

import time

import httpx
import pytest
from neo4j import GraphDatabase, bearer_auth
from neo4j.auth_management import AuthManagers, ExpiringAuth
from neo4j.exceptions import AuthError, Forbidden, TokenExpired, TransientError

from tests.libraries.neo4j_tools import run, url_of
from tests.single_sign_on.provider import SECRET, SHORT_LIVED, new_key
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

WITHIN_S = 120


def run_with(cluster, token, statement="SHOW CURRENT USER YIELD user"):
    """Return the first value of a statement, which runs on a new connection without retries."""
    url = f"bolt://{cluster.nodes['node1'].bolt_address}"
    with GraphDatabase.driver(url, auth=bearer_auth(token)) as driver, driver.session() as session:
        return session.run(statement).value()[0]


def http_status(cluster, token):
    headers = {"Authorization": f"Bearer {token}"}
    return httpx.get(f"{cluster.urls[0]}/v1/status", headers=headers, timeout=WITHIN_S).status_code


def count(admin, label):
    return admin.cypher(f"MATCH (n:{label}) RETURN count(n) AS total")[0]["total"]


def test_groups_are_roles(provider, cluster):
    provider.restart()
    assert run_with(cluster, provider.token("bob")) == "bob"
    assert run_with(cluster, provider.token("ada"), "CREATE () RETURN 1") == 1
    with pytest.raises(Forbidden):
        run_with(cluster, provider.token("bob"), "CREATE () RETURN 1")


def test_the_python_driver_renews_its_token_and_a_transaction_outlives_it(provider, cluster, admin):
    provider.restart(**SHORT_LIVED)
    tokens, writes = [], 0

    def fetch():
        tokens.append(provider.token("ada"))
        return ExpiringAuth(bearer_auth(tokens[-1]))  # only the server's error causes a renewal

    with (
        GraphDatabase.driver(url_of(cluster), auth=AuthManagers.bearer(fetch)) as driver,
        driver.session() as session,
        session.begin_transaction() as migration,
    ):
        while len(tokens) < 2:
            driver.execute_query("CREATE (:FromPython)")
            migration.run("CREATE (:Migrated)").consume()
            writes += 1
            time.sleep(0.2)
    assert count(admin, "FromPython") == count(admin, "Migrated") == writes
    with pytest.raises(TokenExpired):
        run_with(cluster, tokens[0])


def test_the_javascript_driver_renews_its_token(provider, cluster, admin):
    provider.restart(**SHORT_LIVED)
    arguments = (url_of(cluster), f"{provider.url}/token", f"ada:{SECRET}")
    writes = int(run(*provider.command("renewal.js"), *arguments))
    assert count(admin, "FromJavaScript") == writes > 0


def test_a_new_key_is_accepted_and_a_withdrawn_key_is_not(provider, cluster):
    provider.restart()
    tokens = [provider.token("bob")]
    for _ in range(2):
        assert run_with(cluster, tokens[0]) == "bob"
        provider.keys = [new_key(), provider.keys[0]]
        provider.restart()
        tokens.append(provider.token("bob"))
        eventually(lambda: http_status(cluster, tokens[-1]) == 200, WITHIN_S)
    assert [run_with(cluster, token) for token in tokens[1:]] == ["bob", "bob"]
    with pytest.raises(AuthError):
        run_with(cluster, tokens[0])


def test_known_keys_outlast_an_outage_and_a_restarted_server_recovers(provider, cluster, admin):
    provider.restart()
    assert run_with(cluster, provider.token("ada")) == "ada"
    token = provider.token("bob")
    provider.stop()
    assert run_with(cluster, token) == "bob"

    cluster.restart("node1")
    cluster.wait_ready(WITHIN_S)
    assert count(admin, "Absent") == 0  # API keys need no provider
    assert http_status(cluster, token) == 503
    with pytest.raises(TransientError):
        run_with(cluster, token)

    provider.restart()
    manager = AuthManagers.bearer(lambda: ExpiringAuth(bearer_auth(token)))
    with GraphDatabase.driver(url_of(cluster), auth=manager) as driver:
        assert driver.execute_query("SHOW CURRENT USER").records[0]["user"] == "bob"
