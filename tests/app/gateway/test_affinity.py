"""Tests of HTTP transactions whose requests reach another server than the one that began them."""

import asyncio
import json
import random
from contextlib import AsyncExitStack, closing

import httpx
import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.coordinator.statements.execution.transactions import OpenTransaction
from cluster_core.server import forwarding
from kotoba_server.daemon.dev_cluster import HOST, free_ports
from kotoba_server.gateway.affinity import AFFINITY
from kotoba_server.gateway.main import create_app
from kotoba_server.gateway.rendering.large_bodies import SLICE_BYTES
from kotoba_server.peers.transport import HttpTransport
from kotoba_server.query_log import LogFile, QueryLog
from tests.app.gateway.test_neo4j_apis import TX, begin, listed, outcome, values
from tests.app.protocols.sessions import V1, Refused, sessions_of
from tests.app.query_log.logged_server import PASSWORD, LoggedServer, new_user
from tests.app.test_database_isolation import CONFIG, ROOT_KEY
from tests.app.test_streamed_results import LINES
from tests.waiting import eventually

pytestmark = pytest.mark.slow

TEXT = "ab" * SLICE_BYTES
LARGE = {"statement": "RETURN $text", "parameters": {"text": TEXT}}


@pytest.fixture
async def servers(tmp_path):
    """Two servers in this process. Only the second is behind a proxy."""
    addresses, servers = [f"{HOST}:{port}" for port in free_ports(2)], []
    proxied = {"trusted_proxies": [HOST], "hosts": ["graph.example"], "root_path": "/graph"}
    async with AsyncExitStack() as stack:
        for name, address, options in zip(
            ("owner", "entry"), addresses, ({}, proxied), strict=True
        ):
            transport = HttpTransport(random=random.Random(0))
            cluster = KotobaCluster(name, CONFIG, peers=addresses, transport=transport)
            file = stack.enter_context(closing(LogFile(tmp_path / name)))
            transport.app = gateway = create_app(cluster, query_log=QueryLog(file), **options)
            await cluster.start(address)
            stack.push_async_callback(cluster.stop)
            client = httpx.AsyncClient(
                base_url=f"http://{address}", auth=("root", ROOT_KEY), trust_env=False, timeout=60
            )
            await stack.enter_async_context(client)
            servers.append(LoggedServer(cluster, gateway, client, None))
        for server in servers:
            await server.cluster.ready()
        yield servers


async def until(condition):
    await asyncio.to_thread(eventually, condition, 60)


async def test_a_request_keeps_its_users_and_read_policy_and_is_logged_once(servers):
    owner, entry = servers
    await entry.administer(
        *map(new_user, ("service", "bob")),
        "CREATE ROLE analyst",
        "DENY READ {salary} ON GRAPH * TO analyst",
        "GRANT ROLE analyst, reader TO bob",
        "CREATE ROLE proxy",
        "GRANT IMPERSONATE (bob) ON DBMS TO proxy",
        "GRANT ROLE proxy, admin TO service",
        "CREATE ({name: 'Eve', salary: 1})",
    )
    await owner.administer("CREATE ROLE last")  # it has now applied the commands before
    owner.client.auth = entry.client.auth = "service", PASSWORD
    path, read = (
        await begin(owner.client, impersonatedUser="bob"),
        "MATCH (n) RETURN n.name, n.salary",
    )
    response = await entry.client.post(
        path, json={"statement": read}, headers={"x-forwarded-for": "192.0.2.7"}
    )
    assert response.json()["data"]["values"] == [["Eve", None]]
    assert response.headers[AFFINITY] == "owner"
    assert owner.new_lines("query", "executingUser", "source") == [
        (read, "bob", "http 192.0.2.7:0 user:service")
    ]
    assert (await entry.post("bob", f"{path}/commit")).status_code == 404
    assert (await entry.post("service", path, statement="CREATE ()")).status_code == 403
    assert entry.new_lines() == []


@pytest.mark.full
async def test_a_request_keeps_its_write_policy(servers):
    owner, entry = servers
    await entry.administer(
        new_user("bob"),
        "CREATE ROLE clerk AS COPY OF editor",
        "DENY READ {salary} ON GRAPH * TO clerk",
        "DENY DELETE ON GRAPH * TO clerk",
        "GRANT ROLE clerk TO bob",
        "CREATE ({name: 'Eve', salary: 1})",
    )
    await owner.administer("CREATE ROLE last")
    owner.client.auth = "bob", PASSWORD
    for clause, is_allowed in (("SET n = {name: 'Ada'}", True), ("DELETE n", False)):
        path = f"{await begin(owner.client)}/commit"
        response = await entry.post("bob", path, statement=f"MATCH (n) {clause}")
        assert response.is_success == is_allowed
    stored = await owner.cluster.execute_cypher("MATCH (n) RETURN n.name, n.salary")
    assert stored.rows == [["Ada", 1]]


async def test_a_large_request_passes_between_stopping_servers_in_any_database(servers):
    owner, entry = servers
    await owner.cluster.create_database("shop")
    path = httpx.URL((await owner.client.post("/db/shop/tx")).headers["location"]).path
    for server in servers:
        server.gateway.refuse_new_work()
    text = random.Random(0).randbytes(2 * SLICE_BYTES).hex()
    body = listed("CREATE () RETURN $text", parameters={"text": text})
    headers = {"host": "graph.example", "x-forwarded-proto": "https"}
    answer = (await entry.client.post(f"/graph{path}", json=body, headers=headers)).json()
    assert answer["results"][0]["data"][0]["row"] == [text]
    assert answer["commit"] == f"https://graph.example/graph{path}/commit"
    assert (await entry.client.post(f"{path}/commit")).json()["errors"] == []
    assert (await entry.cluster.execute_cypher("USE shop MATCH (n) RETURN count(n)")).rows == [[1]]


async def test_only_an_unreachable_owner_invites_a_retry(servers):
    owner, entry = servers
    for name, status in ("", 404), ("owner", 404), ("entry", 404), ("gone", 503):
        assert (await entry.client.post(f"{TX}/1", headers={AFFINITY: name})).status_code == status
    assert len(entry.new_lines()) == 4
    path = await begin(owner.client)
    owner.cluster.node.rpc.unregister("forward.holds")  # as in an earlier release
    assert (await entry.client.post(path)).status_code == 404
    assert (await owner.client.post(f"{path}/commit")).status_code == 202


async def test_a_client_that_disconnects_stops_its_statement(servers):
    owner, entry = servers
    endless = "UNWIND range(1, 100000) AS a UNWIND range(1, 100000) AS b "
    running = owner.cluster.node.activity.local.running
    for rest in "RETURN sum(a % b)", "CALL () { CREATE () } IN TRANSACTIONS OF 1 ROW":
        path = await begin(owner.client, txType="IMPLICIT", maxExecutionTime=3_600)
        (activity,) = running.values()
        request = asyncio.create_task(entry.client.post(path, json={"statement": endless + rest}))
        await until(lambda activity=activity: activity.statement_text)
        request.cancel()
        await until(lambda: not (running or owner.gateway.is_busy() or entry.gateway.is_busy()))


async def test_a_commit_outlasts_a_broken_connection_and_its_outcome_is_unknown(
    servers, monkeypatch
):
    owner, entry = servers
    commit = OpenTransaction.commit

    async def commit_after_a_break(transaction):
        for near, far in (owner, entry), (entry, owner):
            near.cluster.node.rpc.on_peer_down(far.cluster.node.node_id)
            near.cluster.node.rpc.on_peer_up(far.cluster.node.node_id)
        await asyncio.sleep(0)
        return await commit(transaction)

    monkeypatch.setattr(OpenTransaction, "commit", commit_after_a_break)
    path = await begin(owner.client, statement="CREATE ()")
    assert outcome(await entry.client.post(f"{path}/commit")) == (504, "TransactionCommitFailed")
    await until(lambda: not owner.gateway.is_busy())
    assert await values(entry.client, "MATCH (n) RETURN count(n)") == [[1]]


async def test_an_owner_is_busy_until_it_has_sent_the_last_slice(servers):
    owner, entry = servers
    rpc, slices = entry.cluster.node.rpc, []

    async def write(peer, chunk):
        slices.append((len(chunk.data) <= SLICE_BYTES, owner.gateway.is_busy()))
        await entry.cluster.forwarding._serve_write(peer, chunk)

    rpc.unregister("forward.write")
    rpc.serve(forwarding._WRITE, write)
    response = await entry.client.post(f"{await begin(owner.client)}/commit", json=LARGE)
    assert response.json()["data"]["values"] == [[TEXT]]
    assert slices == [(True, True)] * 3


async def test_a_lost_chunk_in_either_direction_leaves_the_outcome_unknown(servers):
    owner, entry = servers
    for method in "forward.write", "forward.read":
        entry.cluster.node.rpc.unregister(method)
        response = await entry.client.post(f"{await begin(owner.client)}/commit", json=LARGE)
        assert outcome(response) == (504, "TransactionCommitFailed")
        assert not owner.gateway.is_busy()


V1_BEGIN = "/v1/cypher/transactions"


async def test_a_transaction_of_v1_keeps_its_options_at_another_server(servers):
    owner, entry = servers
    await entry.administer(
        *map(new_user, ("service", "ada")),
        "CREATE DATABASE shop WAIT",
        "GRANT ROLE editor TO ada",
        "CREATE ROLE proxy",
        "GRANT IMPERSONATE (ada) ON DBMS TO proxy",
        "GRANT ROLE proxy TO service",
    )
    await owner.administer("CREATE ROLE last")
    count, as_ada = "MATCH (n) RETURN count(n)", {"database": "shop", "impersonated": "ada"}
    async with sessions_of(V1, [owner.client, *[entry.client] * 3], None) as connect:
        assert await (await connect("service", **as_ada)).transact("CREATE ()", count) == [[1]]
        assert owner.new_lines("event", "authenticatedUser", "executingUser", "database") == [
            (event, "service", "ada", "shop") for event in ("success", "success", "commit")
        ]
        assert entry.new_lines() == []
        with pytest.raises(Refused, match="read access mode"):
            await (await connect("service", read_only=True, **as_ada)).transact("CREATE ()")
        for name in "service", "":
            with pytest.raises(Refused, match="Cannot impersonate"):
                await (await connect("ada", impersonated=name)).begin()
        session = await connect("service", **as_ada)
        await session.begin()
        await session.run("CREATE ()")
        assert (await entry.post("ada", f"{session.transaction}/commit")).status_code == 404
        await session.rollback()  # although the service itself cannot see the database
        assert not owner.cluster.node.activity.local.running
    assert (await entry.cluster.execute_cypher(f"USE shop {count}")).rows == [[1]]


@pytest.mark.full
async def test_v1_forwards_a_large_body_and_reports_a_lost_commit(servers):
    owner, entry = servers
    begun = (await owner.client.post(V1_BEGIN, json={})).json()["id"]
    response = await entry.client.post("/graph/v1/cypher", json=LARGE | {"transaction": begun})
    assert response.json()["rows"] == [[TEXT]]
    for unknown in "", "é", "x" * 1_000, "neo4j-transaction-1":
        body = {"statement": "RETURN 1", "transaction": unknown}
        assert (await entry.client.post("/v1/cypher", json=body)).status_code == 404
    entry.cluster.node.rpc.unregister("forward.read")
    assert (await entry.client.post(f"{V1_BEGIN}/{begun}/commit", json={})).status_code == 504


@pytest.mark.full
async def test_an_entry_server_buffers_no_unbounded_response(servers, monkeypatch):
    owner, entry = servers
    forward = entry.cluster.forwarding.forward
    monkeypatch.setattr(
        entry.cluster.forwarding, "forward", lambda *given, bytes_max: forward(*given, 1)
    )
    assert (await entry.client.post(await begin(owner.client), json=LARGE)).status_code == 504


async def test_a_stream_is_relayed_as_the_client_reads_it(servers):
    owner, entry = servers
    running = owner.cluster.node.activity.local.running

    async def request(last, divisor="1"):
        number = (await begin(owner.client)).rpartition("/")[2]
        return {
            "statement": f"UNWIND range(1, {last}) AS n RETURN n, $text, 1 / {divisor}",
            "parameters": {"text": "x" * 200},
            "transaction": f"neo4j-transaction-{number}",
        }

    body = await request(20_000)
    response = await entry.client.post("/v1/cypher", json=body | {"statement": "RETURN 1"})
    assert "content-length" in response.headers
    response = await entry.client.post("/v1/cypher", json=body)
    assert "content-length" not in response.headers
    assert [row[0] for row in response.json()["rows"]] == list(range(1, 20_001))
    committed = await entry.client.post(f"{V1_BEGIN}/{body['transaction']}/commit", json={})
    assert committed.status_code == 200

    with pytest.raises(httpx.RemoteProtocolError):
        await entry.client.post("/v1/cypher", json=await request(20_000, "(20000 - n)"))
    body = await request(20_000, "(20000 - n)")
    response = await entry.client.post("/v1/cypher", json=body, headers=LINES)
    assert json.loads(response.text.splitlines()[-1])["error"]["status"] == 422

    async with entry.client.stream("POST", "/v1/cypher", json=await request(900_000)) as response:
        assert (await anext(response.aiter_bytes())).startswith(b'{"columns"')
        assert running
    await until(lambda: not (running or owner.gateway.is_busy() or entry.gateway.is_busy()))
