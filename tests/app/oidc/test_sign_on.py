"""Tests tokens on both ports of a real server, with a mock provider on loopback."""

import json
import time
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial

import httpx
import pytest
from neo4j import AsyncGraphDatabase, bearer_auth
from neo4j.auth_management import AsyncAuthManagers, ExpiringAuth
from websockets.asyncio.client import connect

from cluster_core.common.config import KeyConfig
from kotoba_client import AsyncClient
from kotoba_server.bolt.connection import BoltConnection
from kotoba_server.client_settings import TOKEN_BYTES_MAX, ClientSettings
from kotoba_server.daemon.dev_cluster import HOST, free_ports
from kotoba_server.gateway.access import identity_provider
from kotoba_server.gateway.main import create_app
from kotoba_server.http.server import EmbeddedServer
from kotoba_server.peers.http_get import http_get
from tests.app.bolt.wire import ALL, BEGIN, COMMIT, Port, framed, greeting, handshake, run
from tests.app.oidc.mock_provider import MockProvider, on_loopback, signing_on
from tests.app.test_database_isolation import CONFIG, ROOT_KEY
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.slow

OK = "SUCCESS"
UNAUTHORIZED, EXPIRED = "ClientError.Security.Unauthorized", "ClientError.Security.TokenExpired"


@pytest.fixture(autouse=True)
def patient_fetches(monkeypatch):
    monkeypatch.setattr(identity_provider, "PAUSE_S", 0.01)
    monkeypatch.setattr(identity_provider, "FETCH_S", 60)


def bearer(token):
    return {"authorization": f"Bearer {token}"}


class Server:
    """Tokens expire by its ``now``."""

    def post(self, token, path="/v1/cypher", **body):
        return self.http.post(path, json=body, headers=bearer(token))

    async def ask(self, token, statement):
        """Return the rows of a statement, or the message of its error."""
        body = (await self.post(token, "/db/neo4j/query/v2", statement=statement)).json()
        return body["errors"][0]["message"] if "errors" in body else body["data"]["values"]

    async def administer(self, *statements):
        for statement in statements:
            await self.cluster.execute_cypher(statement)

    @asynccontextmanager
    async def events(self, token):
        async with connect(f"ws://{self.address}/v1/events", proxy=None, compression=None) as feed:
            await feed.send(json.dumps({"key": token}))
            await feed.recv()
            yield feed


@asynccontextmanager
async def serving(config=CONFIG, **settings):
    server = Server()
    async with AsyncExitStack() as stack:
        enter, server.now = stack.enter_async_context, time.time()
        provider = await enter(on_loopback())
        providers = [provider.settings(**settings)]
        sign_on = await enter(signing_on(providers, http_get, lambda: server.now))
        await sign_on.providers[0].discovered()
        server.cluster = await enter(single_node(config))
        gateway = create_app(server.cluster, sign_on=sign_on, hosts=["tools.example"])
        listener, (http, bolt) = EmbeddedServer(gateway), free_ports(2)
        server.address, server.bolt = f"{HOST}:{http}", Port(listener, bolt)
        await listener.bind(f"{HOST}:{bolt}", partial(BoltConnection, gateway))
        await listener.listen(server.address)
        stack.push_async_callback(listener.close)
        stack.callback(lambda: [close() for close in server.bolt.closers])
        url = f"http://{server.address}"
        server.http = await enter(httpx.AsyncClient(base_url=url, trust_env=False, timeout=60))
        yield server, provider


async def test_the_largest_token_works_wherever_a_key_does(tmp_path):
    async with serving() as (server, provider):
        token = provider.token(groups=["editor", "x" * 12_050])
        assert TOKEN_BYTES_MAX - 100 < len(token) <= TOKEN_BYTES_MAX
        assert (await server.http.get("/v1/indexes", auth=("any", token))).status_code == 200
        user = await server.ask(token, "SHOW CURRENT USER YIELD user, roles")
        assert user == [["ann", ["editor", "PUBLIC"]]]
        assert (await server.post(token, "/db/neo4j/tx/commit", statements=[])).status_code == 200
        assert (await server.http.get("/v1/keys", headers=bearer(token))).status_code == 403
        assert await (await server.bolt.client(token)).ask(run("CREATE ()"), ALL) == [OK, OK]
        async with connect(f"ws://{HOST}:{server.bolt.number}", proxy=None) as browser:
            await browser.send(handshake() + framed(*greeting(token), run("RETURN 'hello'"), ALL))
            while b"hello" not in await browser.recv():
                pass
        (path := tmp_path / "token").write_text(f"{token}\n")
        key = ClientSettings(key_file=path).key
        async with server.events(token), AsyncClient(server.address, api_key=key) as client:
            assert (await client.cypher("MATCH (n) RETURN count(n) AS nodes"))[0]["nodes"] == 1
        for size in (13_000, 30_000):
            assert "16384 bytes" in await server.ask(provider.token(groups="x" * size), "RETURN 1")


async def test_the_audit_log_has_the_reason_and_the_identity_but_no_token(caplog):
    async with serving() as (server, provider):
        token = provider.token(aud="mail")
        assert (await server.post(token, statement="RETURN 1")).status_code == 401
        assert await (await server.bolt.stranger()).ask(*greeting(token)) == [OK, UNAUTHORIZED]
        await server.ask(provider.token(groups="admin"), "CREATE ROLE clerk")
    *refusals, change = (vars(line) for line in caplog.records if line.name == "kotoba.audit")
    assert ["audience" in line["reason"] for line in refusals] == [True, True]
    assert not any(part in str(refusals) for part in token.split("."))
    assert change["user"] == "oidc:corp:ann"


async def test_expiry_refuses_new_work_and_lets_transactions_finish():
    async with serving() as (server, provider):
        token = provider.token(groups="editor", exp=server.now)
        wire = await server.bolt.client(token)
        assert await wire.ask((BEGIN, {}), run("CREATE ()"), ALL) == [OK] * 3
        begun = await server.post(token, "/db/neo4j/query/v2/tx", statement="CREATE ()")
        commit = f"/db/neo4j/query/v2/tx/{begun.json()['transaction']['id']}/commit"
        async with server.events(token) as feed:
            server.now += 31
            await feed.wait_closed()
            assert (feed.close_code, feed.close_reason) == (4401, "The token has expired")
        await server.administer("CREATE ROLE unrelated")
        assert await wire.ask(run("CREATE ()"), ALL, (COMMIT,), (BEGIN, {})) == [OK] * 3 + [EXPIRED]
        late = await server.post(token, commit)
        assert (late.status_code, late.json()["errors"][0]["code"]) == (401, f"Neo.{EXPIRED}")
        await server.post(provider.token(groups="editor"), commit)
        assert await server.ask(ROOT_KEY, "MATCH (n) RETURN count(n)") == [[3]]


async def test_a_driver_renews_its_token():
    async def fetch():
        issued.append(provider.token(groups="editor", exp=server.now))
        return ExpiringAuth(bearer_auth(issued[-1]))

    issued, options = [], {"auth": AsyncAuthManagers.bearer(fetch), "initial_retry_delay": 0}
    async with (
        serving() as (server, provider),
        AsyncGraphDatabase.driver(server.bolt.url, **options) as driver,
    ):
        for _ in range(3):
            await driver.execute_query("CREATE ()")
            server.now += 31
        assert await server.ask(ROOT_KEY, "MATCH (n) RETURN count(n)") == [[len(issued)]] == [[3]]


async def test_open_connections_notice_a_withdrawn_key_and_a_long_outage():
    async with serving() as (server, provider):
        old = await server.bolt.client(provider.token())
        provider.rotate()
        new = await server.bolt.client(token := provider.token(exp=server.now + 9_000))
        assert await old.ask((BEGIN, {})) == [UNAUTHORIZED]
        provider.documents, server.now = {}, server.now + 5_000
        assert await new.ask((BEGIN, {})) == ["TransientError.General.DatabaseUnavailable"]
        assert (await server.post(token, statement="RETURN 1")).status_code == 503
        assert await server.ask(ROOT_KEY, "RETURN 1") == [[1]]


async def test_only_mapped_groups_count_and_their_roles_must_exist():
    mapping = {"staff": {"reader"}, "temps": {"limited"}}
    async with serving(roles_by_group=mapping) as (server, provider):
        roles = "SHOW CURRENT USER YIELD roles"
        staff, temp = (provider.token(groups=["staff", group]) for group in ("admin", "temps"))
        assert await server.ask(staff, roles) == [[["reader", "PUBLIC"]]]
        assert (await server.ask(temp, roles)).endswith("does not exist: limited")
        await server.administer("CREATE ROLE limited")
        wire = await server.bolt.client(temp)
        assert await wire.ask((BEGIN, {}), run("MATCH (n) RETURN n"), ALL) == [OK] * 3
        await server.administer("DROP ROLE limited")
        assert await wire.ask(run("MATCH (n) RETURN n")) == [UNAUTHORIZED]


@pytest.mark.parametrize("mapping", [None, {"temps": {"temps"}}])
async def test_a_token_whose_groups_were_left_out_evades_no_denial(mapping, caplog):
    async with serving(roles_by_group=mapping) as (server, provider):
        overages = {"_claim_names": {"groups": "src1"}}, {"hasgroups": True}
        tokens = [provider.token(groups=None, **claims) for claims in overages]
        salaries = "MATCH (n) RETURN n.salary"
        await server.administer(
            "CREATE ({salary: 1})",
            "CREATE ROLE temps",
            "GRANT ACCESS ON DATABASE neo4j TO PUBLIC",
            "GRANT MATCH {*} ON GRAPH neo4j TO PUBLIC",
        )
        assert [await server.ask(token, salaries) for token in tokens] == [[[1]], [[1]]]
        assert caplog.text.count("group overage") == 2
        await server.administer("DENY READ {salary} ON GRAPH * TO temps")
        assert [await server.ask(token, salaries) for token in tokens] == [[[None]], [[None]]]
        await server.administer("RENAME ROLE temps TO others")
        assert await server.ask(tokens[0], salaries) == [[None]]
        without_groups = provider.token(groups=None, _claim_names={"address": "src1"})
        assert await server.ask(without_groups, salaries) == [[1]]
        await server.administer("REVOKE MATCH {*} ON GRAPH neo4j FROM PUBLIC")
        assert await server.ask(tokens[0], "SHOW CURRENT USER YIELD roles") == [[["PUBLIC"]]]


async def test_a_later_denial_applies_to_a_cached_token():
    async with serving() as (server, provider):
        headers = bearer(provider.token(groups=["reader", "temps"]))
        assert (await server.http.get("/v1/indexes", headers=headers)).status_code == 200
        await server.administer("CREATE ROLE temps", "DENY READ {salary} ON GRAPH * TO temps")
        assert (await server.http.get("/v1/indexes", headers=headers)).status_code == 403


async def test_a_denial_holds_for_a_token_that_continues_a_transaction():
    async with serving() as (server, provider):
        await server.administer(
            "CREATE ({salary: 1})", "CREATE ROLE temps", "DENY READ {salary} ON GRAPH * TO temps"
        )
        before, after = (provider.token(groups=["reader", group]) for group in ("staff", "temps"))
        path, salaries = "/db/neo4j/query/v2/tx", "MATCH (n) RETURN n.salary"
        assert await server.ask(after, salaries) == [[None]]
        begun = (await server.post(before, path, statement=salaries)).json()
        assert begun["data"]["values"] == [[1]]
        path += f"/{begun['transaction']['id']}"
        continued = (await server.post(after, path, statement=salaries)).json()
        assert continued.keys() & {"errors", "data"} == {"errors"}


async def test_a_token_impersonates_while_its_role_may():
    async with serving() as (server, provider):
        await server.administer(
            "CREATE USER bob SET PASSWORD 'long-password' CHANGE NOT REQUIRED",
            "GRANT ROLE editor TO bob",
            "CREATE ROLE service",
            "GRANT IMPERSONATE (bob) ON DBMS TO service",
        )
        wire = await server.bolt.client(provider.token(groups="service"))
        assert await wire.ask((BEGIN, {"imp_user": "bob"}), run("CREATE ()"), ALL) == [OK] * 3
        await server.administer("DROP ROLE service")
        assert await wire.ask((COMMIT,)) == ["ClientError.Security.Forbidden"]


async def test_a_token_is_not_the_native_user_of_its_name():
    async with serving(username_claim="name") as (server, provider):
        password = "eyJhbGciOiJSUzI1NiJ9.like.a-token"
        await server.administer(
            f"CREATE USER ada SET PASSWORD '{password}' CHANGE NOT REQUIRED",
            "GRANT ROLE architect TO ada",
        )
        token, namesake = (provider.token(name="ada", sub=sub, groups="reader") for sub in "12")
        for user in ("", "ada"):
            roles = await server.ask(token, f"SHOW USER {user} PRIVILEGES YIELD role")
            assert {role for (role,) in roles} == {"reader", "PUBLIC"}
        change = f"ALTER CURRENT USER SET PASSWORD FROM '{password}' TO 'another-password'"
        assert "identity provider" in await server.ask(token, change)

        path = "/v1/cypher/transactions"
        commit = f"{path}/{(await server.post(token, path)).json()['id']}/commit"
        (running,) = server.cluster.node.activity.local.running.values()
        assert running.tenant.user == running.client.principal.idempotency_scope == "oidc:corp:1"
        assert (await server.http.post(commit, json={}, auth=("ada", password))).status_code == 404
        assert (await server.post(namesake, commit)).status_code == 404
        await server.ask(token, "CALL gds.graph.project('mine', '*', '*')")
        graphs = "CALL gds.graph.list() YIELD graphName RETURN graphName"
        assert [await server.ask(user, graphs) for user in (token, namesake)] == [[["mine"]], []]

        assert await server.ask(provider.token(name="ada", groups="admin"), "DROP USER ada") == []
        assert (await server.post(token, commit)).status_code == 200


async def test_both_ports_name_the_providers_to_allowed_pages():
    async with serving(params={"client_id": "web"}) as (server, provider):
        entry = {"id": "corp", "name": "corp", "auth_flow": "pkce", "params": {"client_id": "web"}}
        entry |= {"auth_endpoint": f"{provider.url}/auth", "config": {}}
        entry |= {"token_endpoint": f"{provider.url}/token"}
        entry |= {"well_known_discovery_uri": provider.settings().well_known_discovery_uri}
        for url in ("/", f"http://{HOST}:{server.bolt.number}/"):
            response = await server.http.get(url, headers={"origin": "https://tools.example"})
            assert response.headers["access-control-allow-origin"] == "https://tools.example"
            assert response.headers["content-type"] == "application/json"
            document = response.json()
            assert document.pop("auth_config") == {"oidc_providers": [entry]}
            assert document.keys() - {"query", "transaction"} == {"neo4j_version", "neo4j_edition"}
            foreign = await server.http.get(url, headers={"origin": "https://other.example"})
            assert foreign.status_code == 403
            assert (await server.http.get(f"{url}v1/status")).is_client_error
        assert "node_id" in (await server.http.get("/", headers=bearer(ROOT_KEY))).json()


async def test_the_dashboard_may_connect_to_the_provider_but_not_load_from_it():
    async with serving() as (server, provider):
        policy = (await server.http.get("/dashboard")).headers["content-security-policy"]
        directives = map(str.split, policy.split(";"))
        assert [name for name, *sources in directives if provider.url in sources] == ["connect-src"]


async def test_a_cluster_without_an_administrator_admits_nobody():
    async with serving(replace(CONFIG, keys=KeyConfig())) as (server, provider):
        assert (await server.http.get("/v1/status")).status_code == 401
        assert "first administrator" in await server.ask(provider.token(groups="admin"), "RETURN 1")


async def test_staying_open_admits_nobody_beside_single_sign_on():
    keys = KeyConfig(stay_open=True, password_cost=1)
    async with serving(replace(CONFIG, keys=keys)) as (server, provider):
        await server.cluster.execute_cypher("CREATE USER ada SET PASSWORD 'correct horse'")
        for auth in None, ("ada", "correct horse"), ("any", provider.token(groups="admin")):
            assert (await server.http.get("/v1/status", auth=auth)).status_code == 401


async def test_without_providers_tokens_are_refused():
    async with single_node(CONFIG) as cluster:
        transport = httpx.ASGITransport(create_app(cluster))
        async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as http:
            assert "auth_config" not in (await http.get("/")).raise_for_status().json()
            refusal = await http.get("/", headers=bearer(MockProvider().token()))
            assert "no --oidc-file" in refusal.json()["detail"]
