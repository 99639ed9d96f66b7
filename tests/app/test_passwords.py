"""Tests of passwords and privileges over HTTP, WebSocket and Bolt, and of KOTOBA_AUTH."""

import json
import logging
from contextlib import asynccontextmanager

import httpx
import pytest
from neo4j import AsyncGraphDatabase
from neo4j.exceptions import AuthError, ClientError
from websockets.asyncio.client import connect

from cluster_core.common.scheduling.deadlines import within
from kotoba_server.client_settings import SettingError
from kotoba_server.daemon.dev_cluster import LocalCluster
from kotoba_server.daemon.exposure import missing_defences
from kotoba_server.settings import NodeSettings, load_settings
from kotoba_server.settings.listing import listed_settings
from tests.cluster_core.catalog.test_users import PASSWORD, create
from tests.fuzz.runs import KEY, serving

pytestmark = pytest.mark.slow

ADA = ("ada", PASSWORD)
NODE = {"op": "create_node", "labels": ["A"]}
COUNT = {"query": {"kind": "count", "of": "nodes"}}


@asynccontextmanager
async def as_ada(*roles, **options):
    async with serving(keys=True) as (cluster, address):
        await create(cluster, "ada", *roles, **options)
        async with httpx.AsyncClient(base_url=f"http://{address}", auth=ADA, timeout=60) as http:
            yield cluster, http


def driver_of(cluster, auth):
    return AsyncGraphDatabase.driver(f"bolt://{cluster.bolt_addresses()[0]}", auth=auth)


async def test_http_basic_is_authorized_by_privileges_and_audited_by_name(caplog):
    caplog.set_level(logging.INFO, "kotoba.audit")
    async with as_ada() as (cluster, http):

        async def statuses():
            return [
                (await http.get("/v1/status")).status_code,
                (await http.post("/v1/query", json=COUNT)).status_code,
                (await http.post("/v1/operations", json=NODE)).status_code,
                (await http.get("/v1/keys")).status_code,
            ]

        assert await statuses() == [200, 403, 403, 403]
        for role, expected in (
            ("reader", [200, 200, 403, 403]),
            ("architect", [200, 200, 201, 403]),
            ("admin", [200, 200, 201, 200]),
        ):
            await cluster.node.users.grant_roles([role], ["ada"], within(60))
            assert await statuses() == expected
        wrong = await http.get("/v1/status", auth=("ada", "not the password"))
        assert (wrong.status_code, wrong.headers["www-authenticate"][:6]) == (401, "Bearer")
        assert (await http.get("/v1/keys", auth=("anybody", KEY))).status_code == 200
    lines = [vars(record) for record in caplog.records if record.name == "kotoba.audit"]
    assert {line.get("user") for line in lines} == {"ada", None}
    assert "password" not in str([line["outcome"] for line in lines]) + caplog.text


async def test_a_user_cannot_crowd_an_admin_out_of_the_audit_log(caplog, monkeypatch):
    monkeypatch.setattr("kotoba_server.audit.LINES_MAX", 2)
    monkeypatch.setattr("kotoba_server.audit.WINDOW_S", 3_600)
    caplog.set_level(logging.INFO, "kotoba.audit")
    async with as_ada() as (_, http):
        own = {"statement": "EXPLAIN ALTER CURRENT USER SET PASSWORD FROM 'a' TO 'b'"}
        for _ in range(3):
            assert (await http.post("/v1/cypher", json=own)).status_code == 200
        await http.post("/v1/cypher", json={"statement": "CREATE ROLE a"}, auth=("", KEY))
        await http.get("/v1/keys", auth=("", KEY))
    assert "CREATE ROLE a" in [vars(record).get("statement") for record in caplog.records]
    assert "/v1/keys" in [vars(record).get("path") for record in caplog.records]


async def test_no_change_is_left_out_of_the_audit_log(caplog, monkeypatch):
    def audited():
        lines = [vars(record) for record in caplog.records if record.msg == "administration"]
        caplog.clear()
        return [(line["outcome"], line.get("statement", line["path"])) for line in lines]

    async def run(statement, auth=("", KEY), path="/v1/cypher"):
        await http.post(path, json={"statement": statement}, auth=auth)
        return audited()

    monkeypatch.setattr("kotoba_server.audit.LINES_MAX", 1)
    monkeypatch.setattr("kotoba_server.audit.WINDOW_S", 3_600)
    own = "ALTER CURRENT USER SET PASSWORD FROM '{}' TO 'another password'"
    async with as_ada("architect") as (cluster, http):
        await run("SHOW USERS")
        await run(f"EXPLAIN {own}", ADA)
        assert await run("SHOW USERS") == await run(own.format("wrong"), ADA) == []

        assert await run("CREATE ROLE a") == [("200", "CREATE ROLE a")]
        long = f"GRANT ROLE {'a, ' * 100}reader TO ada"
        assert await run(long, path="/db/system/query/v2") == [("200", long)]
        assert await run("GRANT ROLE a /* set password later */ TO ada") == [
            ("200", "GRANT ROLE a /* set password*******/ TO ada")
        ]
        assert await run("// set password later\nCREATE USER b SET PASSWORD 'a secret'") == [
            ("200", "CREATE USER b SET PASSWORD '******'")
        ]
        async with driver_of(cluster, ("", KEY)) as driver:
            await driver.execute_query("DROP ROLE a")
        assert audited() == [("200", "DROP ROLE a"), ("200", "COMMIT")]
        await http.post("/v1/keys", json={"name": "shop", "role": "reader"}, auth=("", KEY))
        assert audited() == [("201", "/v1/keys")]
        index = "CREATE INDEX FOR (n:A) ON (n.a)"
        assert await run(index, ADA) == [("200", index)]
        assert await run("CALL apoc.schema.assert({}, {})", ADA) == [("200", "/v1/cypher")]
        assert await run(own.format(ADA[1]), ADA) == [
            ("200", "ALTER CURRENT USER SET PASSWORD FROM '******' TO '******'")
        ]


async def test_basic_credentials_are_refused_from_a_page_on_another_port():
    async with as_ada("editor") as (_, http):
        own = str(http.base_url).rstrip("/")
        for origin, status in (("http://127.0.0.1:1", 403), (own, 201)):
            response = await http.post("/v1/operations", json=NODE, headers={"origin": origin})
            assert response.status_code == status


async def test_a_user_and_a_key_of_one_name_share_no_idempotency_keys_or_transactions():
    async with as_ada("admin") as (_, http):
        key = (await http.post("/v1/keys", json={"name": "ada", "role": "writer"})).json()["key"]
        headers = {"idempotency-key": "same"}
        made = [
            (await http.post("/v1/operations", json=NODE, headers=headers, auth=auth)).json()["cid"]
            for auth in (ADA, ("ada", key), ADA)
        ]
        assert made[0] == made[2] != made[1]
        begun = (await http.post("/v1/cypher/transactions", json={})).json()["id"]
        commit = f"/v1/cypher/transactions/{begun}/commit"
        assert (await http.post(commit, json={}, auth=("ada", key))).status_code == 404


async def test_a_limited_key_reaches_only_its_databases():
    async with as_ada("admin") as (_, http):
        for database, status in (("Neo4j", 201), ("shop", 403)):
            body = {"name": "app", "role": "admin", "databases": [database]}
            key = (await http.post("/v1/keys", json=body)).json()
            assert key["databases"] == [database.lower()]
            auth = ("", key["key"])
            assert (await http.post("/v1/operations", json=NODE, auth=auth)).status_code == status
            assert (await http.get("/v1/keys", auth=auth)).status_code == 403
        listed = (await http.get("/v1/keys")).json()["keys"]
        assert [key["databases"] for key in listed] == [None, ["neo4j"], ["shop"]]


async def test_an_open_transaction_cannot_commit_after_its_privilege_is_revoked():
    async with as_ada("reader", "editor") as (cluster, http), driver_of(cluster, ADA) as driver:
        begun = (await http.post("/v1/cypher/transactions", json={})).json()["id"]
        async with driver.session() as session:
            transaction = await session.begin_transaction()
            for statement in ("CREATE ()", "RETURN 1"):
                await (await transaction.run(statement)).consume()
                body = {"statement": statement, "transaction": begun}
                assert (await http.post("/v1/cypher", json=body)).status_code == 200
            await cluster.node.users.revoke_roles(["editor"], ["ada"], within(60))
            with pytest.raises(ClientError, match=r"Security\.Forbidden"):
                await transaction.commit()
        commit = await http.post(f"/v1/cypher/transactions/{begun}/commit", json={})
        assert commit.status_code == 403


async def test_a_new_password_ends_connections_and_websockets():
    async with as_ada("reader") as (cluster, http), driver_of(cluster, ADA) as driver:
        await driver.execute_query("RETURN 1")
        async with connect(f"ws://{http.base_url.netloc.decode()}/v1/events") as socket:
            await socket.send(json.dumps({"user": "ada", "password": PASSWORD}))
            await socket.recv()
            await cluster.node.users.alter_user("ada", within(60), password="another password")
            await socket.wait_closed()
            assert socket.close_code == 4401
        with pytest.raises(AuthError):
            await driver.execute_query("RETURN 1")


async def test_the_longest_password_fits_a_first_message_in_escaped_json():
    async with as_ada("reader") as (cluster, http):
        password = "\N{KEY}" * 256
        await cluster.node.users.alter_user("ada", within(60), password=password)
        async with connect(f"ws://{http.base_url.netloc.decode()}/v1/events") as socket:
            await socket.send(json.dumps({"user": "ada", "password": password}))
            assert json.loads(await socket.recv())


async def test_a_required_password_change_is_reported_as_neo4j_does():
    async with as_ada("admin", must_change_password=True) as (cluster, http):
        assert (await http.get("/v1/status")).json()["code"] == "password_change_required"
        async with driver_of(cluster, ADA) as driver:
            await driver.verify_connectivity()
            with pytest.raises(ClientError, match=r"Security\.CredentialsExpired"):
                await driver.execute_query("RETURN 1")


async def test_a_connection_to_an_open_cluster_proves_its_password_once_that_closes():
    async with (
        serving(keys=False) as (cluster, _),
        driver_of(cluster, ADA) as right,
        driver_of(cluster, ("ada", "no")) as wrong,
    ):
        for driver in (right, wrong):
            await driver.execute_query("RETURN 1")
        await create(cluster, "ada")
        await right.execute_query("RETURN 1")
        with pytest.raises(AuthError):
            await wrong.execute_query("RETURN 1")


@pytest.mark.process
def test_server_processes_are_founded_with_the_first_user_and_keep_no_password():
    variables = {"KOTOBA_AUTH": "/".join(ADA)}
    with LocalCluster(2, options={"partition_count": 1}, variables=variables) as cluster:
        cluster.wait_ready(120)
        for url in cluster.urls:
            assert httpx.get(f"{url}/v1/keys", timeout=60).status_code == 401
            assert httpx.get(f"{url}/v1/keys", auth=ADA, timeout=60).status_code == 200
        cluster.stop()
        files = [path for path in cluster.folder.rglob("*") if path.is_file()]
        small = [path.read_bytes() for path in files if path.stat().st_size < 1 << 24]
        assert any(b"ada" in content for content in small)
        assert not any(PASSWORD.encode() in content for content in small)


def test_the_first_user_comes_from_a_variable_or_file_and_is_never_shown(monkeypatch, tmp_path):
    monkeypatch.setenv("KOTOBA_AUTH", "ada/secret/words")
    settings = load_settings(NodeSettings, {})
    config = settings.cluster_config()
    assert config.keys.first_user == ("ada", "secret/words")
    assert "secret/words" not in f"{settings!r} {config!r} {listed_settings(settings)}"
    assert any("--tls-cert" in missing for missing in missing_defences(settings))
    (tmp_path / "auth").write_text("none\n")
    assert load_settings(NodeSettings, {"auth_file": tmp_path / "auth"}).first_user is None
    for text in ("secret-words", "ada/secret", "a b/secret-words"):
        monkeypatch.setenv("KOTOBA_AUTH", text)
        with pytest.raises(SettingError, match="KOTOBA_AUTH") as raised:
            load_settings(NodeSettings, {})
        assert "secret" not in str(raised.value)


async def test_the_refusals_after_a_first_create_user_name_their_cause():
    cause = "restored backup.*CREATE USER.*--stay-open|--stay-open.*CREATE USER"
    async with serving(keys=False) as (cluster, address):
        async with driver_of(cluster, None) as driver, driver.session() as session:
            await (await session.run(f"CREATE USER ada SET PASSWORD '{PASSWORD}'")).consume()
            with pytest.raises(ClientError, match=cause):
                await session.run("DROP USER ada")
        async with driver_of(cluster, ("neo4j", "any")) as driver:
            with pytest.raises(AuthError, match=cause):
                await driver.verify_connectivity()
        async with httpx.AsyncClient(timeout=60) as http:
            assert "CREATE USER" in (await http.get(f"http://{address}/v1/status")).text
