"""Tests of what ends with a revocation, and with the drop of a database."""

import asyncio
import json
from contextlib import asynccontextmanager
from dataclasses import replace

import httpx
import pytest

from cluster_core.catalog.access import users
from cluster_core.catalog.credentials import User
from cluster_core.common.config import ImportConfig
from cluster_core.common.hlc import first_of_ms, format_timestamp
from kotoba_server.gateway.access import digest_of
from kotoba_server.gateway.main import create_app
from tests.app.asgi import Socket
from tests.app.test_database_isolation import CONFIG, ROOT
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.slow

ADA = ("ada", "long-password")
ADA_AND_HER_GRANTS = (
    "CREATE USER ada SET PASSWORD 'long-password' CHANGE NOT REQUIRED",
    "CREATE ROLE clerk",
    "GRANT ALL ON DATABASE shop, stock TO clerk",
    "GRANT ALL ON GRAPH shop, stock TO clerk",
    "GRANT ROLE clerk TO ada",
)
SLEEP = "CALL apoc.util.sleep(600000)"
BATCHES = (
    "UNWIND [0, 600000] AS ms CALL (ms) { CALL apoc.util.sleep(ms) CREATE (:Batch) } "
    "IN TRANSACTIONS OF 1 ROW"
)


class Shop:
    """A server on which ``ada`` owns the database ``shop``."""

    def __init__(self, cluster, gateway, http) -> None:
        self.cluster, self.gateway, self.http = cluster, gateway, http
        self.running = cluster.node.activity.local.running

    async def post(self, statement, auth=ADA, **fields) -> httpx.Response:
        body = {"statement": statement, **fields}
        return await self.http.post("/v1/databases/shop/cypher", json=body, auth=auth)

    async def start(self, statement, auth=ADA, *, committed_batches=0) -> asyncio.Task:
        task = asyncio.ensure_future(self.post(statement, auth, timeout_ms=600_000))
        while not task.done() and not any(  # noqa: ASYNC110
            activity.committed_batches == committed_batches for activity in self.running.values()
        ):
            await asyncio.sleep(0.001)
        assert not task.done(), task.result().text
        return task

    async def subscribe(self, since) -> dict:
        """Return the first message of a feed that resumes at ``since``."""
        headers = [(b"authorization", ROOT["authorization"].encode())]
        query = "types=Change" + (f"&since={since}" if since else "")
        socket = Socket(self.gateway, query, "/v1/databases/shop/events", headers=headers)
        assert (await socket.next())["type"] == "websocket.accept"
        message = await socket.next()
        await socket.leave()
        return json.loads(message["text"]) if "text" in message else message


@asynccontextmanager
async def open_shop(config=CONFIG):
    async with single_node(config) as cluster:
        gateway = create_app(cluster)
        transport = httpx.ASGITransport(gateway)
        async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as http:
            for statement in ("CREATE DATABASE shop", *ADA_AND_HER_GRANTS):
                await cluster.execute_cypher(statement)
            yield Shop(cluster, gateway, http)


async def require_terminated(shop, task) -> None:
    assert all(activity.reason for activity in shop.running.values()), "it runs on"
    assert (await task).json()["code"] == "terminated"
    assert not shop.running


@pytest.mark.parametrize(
    "revocation",
    [
        "REVOKE WRITE ON GRAPH shop FROM clerk",
        "REVOKE ROLE clerk FROM ada",
        "ALTER USER ada SET STATUS SUSPENDED",
        "ALTER USER ada SET PASSWORD 'another-password'",
        "DROP USER ada",
    ],
)
async def test_a_revocation_stops_a_statement_between_its_batches(revocation):
    async with open_shop() as shop:
        task = await shop.start(BATCHES, committed_batches=1)
        await shop.cluster.execute_cypher(revocation)
        await require_terminated(shop, task)
        left = await shop.cluster.database("shop").execute_cypher("MATCH (n) RETURN count(n)")
        assert [list(row) for row in left.rows] == [[1]]


async def test_a_statement_stops_with_its_key_and_with_no_other_revocation():
    async with open_shop() as shop:
        key = await shop.cluster.create_key("app", "reader", digest_of("secret"))
        task = await shop.start(SLEEP, ("", "secret"))
        await shop.cluster.execute_cypher("DROP USER ada")
        assert [activity.reason for activity in shop.running.values()] == [None]
        await shop.cluster.revoke_key(key.id)
        await require_terminated(shop, task)


@pytest.mark.parametrize("databases", [None, ["shop"]])
async def test_statements_and_transactions_end_when_their_key_expires(databases, monkeypatch):
    async with open_shop() as shop:
        auth, expiry = ("", "secret"), shop.cluster.now() + first_of_ms(3_600_000)
        await shop.cluster.create_key(
            "app", "writer", digest_of("secret"), expires_at=expiry, databases=databases
        )
        task = await shop.start(SLEEP, auth)
        begun = await shop.http.post("/v1/databases/shop/cypher/transactions", json={}, auth=auth)
        (await shop.post("CREATE ()", auth, transaction=begun.json()["id"])).raise_for_status()
        await shop.cluster.execute_cypher("DROP USER ada")
        assert [activity.reason for activity in shop.running.values()] == [None, None]
        monkeypatch.setattr(shop.cluster.node.api_keys, "now", lambda: expiry)
        assert "API key has expired" in (await task).json()["detail"]
        await require_terminated(shop, task)


async def test_an_export_stops_with_a_privilege_that_only_its_arguments_made_it_need(tmp_path):
    config = replace(CONFIG, imports=ImportConfig(export_folder=str(tmp_path)))
    async with open_shop(config) as shop:
        task = await shop.start(f"CALL apoc.export.csv.query('{SLEEP} RETURN 1', 'a.csv', {{}})")
        while not task.done() and not any(tmp_path.iterdir()):  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        await shop.cluster.execute_cypher("REVOKE WRITE ON GRAPH shop FROM clerk")
        await require_terminated(shop, task)
        assert not (tmp_path / "a.csv").exists()


async def test_an_idle_transaction_is_rolled_back_with_a_privilege_that_it_has_used():
    async with open_shop() as shop:
        path, ids = "/v1/databases/shop/cypher/transactions", []
        for first in ("MATCH (n) RETURN n", "CREATE ()"):
            ids.append((await shop.http.post(path, json={}, auth=ADA)).json()["id"])
            for statement in (first, "RETURN 1"):
                (await shop.post(statement, transaction=ids[-1])).raise_for_status()
        await shop.cluster.execute_cypher("REVOKE WRITE ON GRAPH shop FROM clerk")
        assert [activity.id for activity in shop.running.values()] == ids[:1]
        commits = [await shop.http.post(f"{path}/{each}/commit", json={}, auth=ADA) for each in ids]
        assert [commit.status_code for commit in commits] == [200, 403]


@pytest.mark.parametrize(
    "statements",
    [("DROP DATABASE shop", "CREATE DATABASE shop"), ("CREATE OR REPLACE DATABASE shop",)],
)
async def test_a_database_inherits_no_grant_or_key_of_a_dropped_namesake(statements):
    async with open_shop() as shop:
        for name, databases in (("both", ["shop", "stock"]), ("only", ["shop"])):
            await shop.cluster.create_key(name, "writer", digest_of(name), databases=databases)
        for statement in statements:
            await shop.cluster.execute_cypher(statement)
        refusals = [await shop.post("RETURN 1", auth) for auth in (ADA, ("", "both"), ("", "only"))]
        assert [refusal.status_code for refusal in refusals] == [403, 403, 401]
        shown = await shop.cluster.execute_cypher("SHOW ROLE clerk PRIVILEGES YIELD graph")
        assert {graph for (graph,) in shown.rows} == {"stock"}
        keys = (await shop.http.get("/v1/keys", headers=ROOT)).json()["keys"]
        assert [key["databases"] for key in keys] == [None, ["stock"]]


async def belongings(shop, auth) -> tuple[int, int, str]:
    """Return a user's calls of one statement, its named graphs, and what a repeated write made."""
    calls = "CALL kotoba.statements() YIELD statement AS s WHERE s CONTAINS 'project' RETURN s"
    counts = [await shop.post(text, auth) for text in (calls, "CALL gds.graph.list()")]
    written = await shop.http.post(
        "/v1/databases/shop/cypher",
        json={"statement": "CREATE (n:N) RETURN elementId(n)"},
        headers={"Idempotency-Key": "once"},
        auth=auth,
    )
    statements, graphs = (len(response.json()["rows"]) for response in counts)
    return statements, graphs, written.json()["rows"][0][0]


@pytest.mark.parametrize("is_from_older_release", [False, True])
@pytest.mark.parametrize("removal", ["DROP USER ada", "RENAME USER ada TO eve", None])
async def test_a_user_inherits_nothing_of_a_namesake(removal, is_from_older_release, monkeypatch):
    create, *_, grant = ADA_AND_HER_GRANTS
    if is_from_older_release:  # such a user was stored without a uid
        monkeypatch.setattr(users, "User", lambda *fields: User(*fields[:-1]))
    limits = replace(CONFIG.limits, key_idempotency_max=3)
    async with open_shop(replace(CONFIG, limits=limits)) as shop:
        monkeypatch.undo()
        await shop.post("CALL gds.graph.project('g', '*', '*')")
        own = await belongings(shop, ADA)
        assert own[:2] == (1, 1)
        await shop.cluster.execute_cypher(
            "ALTER USER ada SET PASSWORD 'changed-password' CHANGE NOT REQUIRED"
        )
        assert await belongings(shop, ("ada", "changed-password")) == own

        replacing = create.replace("CREATE", "CREATE OR REPLACE")
        for statement in (removal, create, grant) if removal else (replacing, grant):
            await shop.cluster.execute_cypher(statement)
        for _ in range(2):  # the second would exceed the former user's rate limit
            statements, graphs, written = await belongings(shop, ADA)
            assert (statements, graphs, written == own[2]) == (0, 0, False)
        if removal and "RENAME" in removal:
            assert await belongings(shop, ("eve", "changed-password")) == own


async def test_a_feed_does_not_resume_in_a_later_database_of_the_same_name():
    async with open_shop() as shop:
        written = await shop.cluster.database("shop").execute_cypher("CREATE ()")
        await shop.cluster.execute_cypher("CREATE OR REPLACE DATABASE shop")
        refusal = await shop.subscribe(format_timestamp(written.timestamp))
        assert refusal.get("code") == 4410
        first = (await shop.subscribe(None))["timestamp"]
        assert (await shop.subscribe(first))["type"] == "Resolved"
