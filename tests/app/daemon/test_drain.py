"""Tests of what clients see while their server drains."""

import asyncio
import json

import httpx
import pytest
from neo4j import AsyncGraphDatabase, GraphDatabase
from neo4j.exceptions import ClientError, ServiceUnavailable, TransientError

from kotoba_server.daemon import drain
from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.fuzz.runs import serving
from tests.waiting import eventually

pytestmark = pytest.mark.slow

ENDLESS = "CALL apoc.util.sleep(25000) CREATE (:Order)"


class Server:
    def __init__(self, cluster, http, driver):
        self.cluster, self.http, self.driver = cluster, http, driver

    async def begin_drain(self):
        transport = self.cluster.lifecycle._transport
        task = asyncio.create_task(
            drain.drain(self.cluster, transport.app, transport.client_server, drain.DRAIN_S)
        )
        while not transport.app.is_draining:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        return task

    def cypher(self, statement, headers=None, **fields):
        return self.http.post(
            "/v1/cypher", json={"statement": statement, **fields}, headers=headers
        )

    async def until_running(self, condition):
        while not condition((await self.cluster.running_transactions()).transactions):  # noqa: ASYNC110
            await asyncio.sleep(0.01)

    async def orders(self):
        return len((await self.cluster.execute_cypher("MATCH (o:Order) RETURN o")).rows)


@pytest.fixture
async def server(monkeypatch):
    monkeypatch.setattr(drain, "DRAIN_S", 3_600)
    monkeypatch.setattr(drain, "COMMITS_S", 3_600)
    async with (
        serving(keys=False) as (cluster, address),
        httpx.AsyncClient(base_url=f"http://{address}", timeout=60, trust_env=False) as http,
        AsyncGraphDatabase.driver(f"bolt://{cluster.bolt_addresses()[0]}") as driver,
    ):
        yield Server(cluster, http, driver)


async def test_idle_connections_delay_nothing_and_new_work_is_refused(server):
    await server.driver.execute_query("RETURN 1")
    await server.cypher("RETURN 1")
    await (await server.begin_drain())
    for response in (
        await server.cypher("CREATE (:Order)"),
        await server.http.post("/v1/cypher/transactions", json={}),
        await server.http.get("/v1/databases/neo4j/indexes"),
    ):
        assert (response.json()["code"], response.headers["connection"]) == ("unavailable", "close")
    assert (await server.http.get("/readyz")).json()["missing"] == ["this server is stopping"]
    assert (await server.http.get("/livez")).is_success
    with pytest.raises(ServiceUnavailable):
        await server.driver.verify_connectivity()


async def test_an_http_transaction_continues_on_new_connections(server):
    await server.cypher("CREATE DATABASE shop WAIT")
    server.http.headers["connection"] = "close"
    path = "/v1/databases/shop/cypher"
    begun = (await server.http.post(f"{path}/transactions", json={})).json()["id"]
    draining = await server.begin_drain()
    request = {"statement": "CREATE (:Order)", "transaction": begun}
    assert (await server.http.post(path, json=request)).is_success
    assert (await server.http.post(f"{path}/transactions/{begun}/commit", json={})).is_success
    await draining


async def test_a_bolt_transaction_reads_its_result_and_commits(server):
    async with server.driver.session(fetch_size=10) as session:
        transaction = await session.begin_transaction()
        result = await transaction.run("UNWIND range(1, 50) AS n RETURN n")
        draining = await server.begin_drain()
        assert len(await result.values()) == 50
        await transaction.run("CREATE (:Order)")
        await transaction.commit()
    await draining
    assert await server.orders() == 1


async def test_a_streamed_response_is_read_to_its_end(server):
    body = {"statement": "UNWIND range(1, 20000) AS n RETURN $s", "parameters": {"s": "x" * 1000}}
    accept = {"accept": "application/x-ndjson"}
    async with server.http.stream("POST", "/v1/cypher", json=body, headers=accept) as response:
        draining = await server.begin_drain()
        assert not (await asyncio.wait([draining], timeout=0.05))[0]
        _, *rows, summary = (await response.aread()).splitlines()
    assert (len(rows), "error" in json.loads(summary)) == (20_000, False)
    await draining


async def test_work_that_outlasts_the_drain_may_be_retried(server, monkeypatch):
    monkeypatch.setattr(drain, "DRAIN_S", 0)
    async with server.driver.session() as idle, server.driver.session() as busy:
        transaction = await idle.begin_transaction()
        await (await transaction.run("CREATE (:Order)")).consume()
        over_bolt = asyncio.create_task(busy.run(ENDLESS))
        over_http = asyncio.gather(
            server.cypher(ENDLESS), server.cypher(ENDLESS, {"idempotency-key": "k"})
        )
        await server.until_running(lambda running: len(running) == 4)
        await (await server.begin_drain())
        for request in (over_bolt, transaction.commit()):
            with pytest.raises(TransientError):
                await request
    assert [response.status_code for response in await over_http] == [503, 503]
    assert await server.orders() == 0


async def test_a_statement_with_committed_batches_must_not_be_retried(server, monkeypatch):
    monkeypatch.setattr(drain, "DRAIN_S", 0)
    batches = "UNWIND range(1, 4000000000) AS i CALL { CREATE (:Order) } IN TRANSACTIONS OF 1 ROW"
    request = asyncio.create_task(server.cypher(batches))
    await server.until_running(lambda running: any(entry.committed_batches for entry in running))
    await (await server.begin_drain())
    problem = (await request).json()
    assert (problem["code"], problem["committed"]) == ("terminated", await server.orders())


async def test_an_open_transaction_with_committed_batches_must_not_be_retried(server, monkeypatch):
    monkeypatch.setattr(drain, "DRAIN_S", 0)
    batches = "CALL apoc.periodic.iterate('RETURN 1 AS i', 'CREATE (:Order)', {})"
    begun = (await server.http.post("/v1/cypher/transactions", json={})).json()["id"]
    await server.cypher(batches, transaction=begun)
    async with server.driver.session() as session:
        transaction = await session.begin_transaction()
        await (await transaction.run(batches)).consume()
        await (await server.begin_drain())
        assert await server.orders() == 2
        with pytest.raises(ClientError, match="terminated"):
            await transaction.commit()
    response = await server.http.post(f"/v1/cypher/transactions/{begun}/commit", json={})
    assert response.json()["code"] == "terminated"


@pytest.mark.process
@pytest.mark.full
def test_the_processes_of_a_machine_keep_their_quorum_until_all_have_drained():
    options = {"partition_count": 4}
    with LocalCluster(1, processes=3, bolt_port=free_run(3), options=options) as cluster:
        cluster.wait_settled(120)
        (machine,) = cluster.nodes.values()
        with (
            GraphDatabase.driver(f"bolt://{machine.bolt_address}") as driver,
            driver.session() as session,
        ):
            transaction = session.begin_transaction()
            machine.process.terminate()
            eventually(lambda: machine.log.read_text().count("stopping: ") == 3, 60, "the drain")
            transaction.run("CALL apoc.util.sleep(3000) UNWIND range(1, 20) AS n CREATE (:Order)")
            transaction.commit()
        assert machine.process.wait(60) == 0
        assert machine.log.read_text().count("| stopped") == 3
