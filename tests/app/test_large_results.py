"""Tests that a result beyond the size limits arrives whole or fails, against a complete server."""

import asyncio
import json

import httpx
import pytest
import pytest_asyncio
from neo4j import AsyncGraphDatabase
from neo4j.exceptions import ClientError

from cluster_core.errors import TooLarge
from kotoba_client import AsyncClient, Client, ResultLost
from kotoba_server.cli.shell import runner as shell
from tests.app.test_streamed_results import LINES, TEXT, running, until_stopped
from tests.fuzz.runs import serving

pytestmark = pytest.mark.asyncio(loop_scope="module")

COUNT = 7_000
NUMBERS = f"UNWIND range(1, {COUNT}) AS n RETURN n"
ROWS = [[n] for n in range(1, COUNT + 1)]
FAILING = "UNWIND range(1, $last) AS n RETURN n + 0 / ($last - n) AS n"
ENDLESS = f"UNWIND range(1, 9000) AS a UNWIND range(1, 9000) AS b RETURN '{TEXT}'"
BEGIN = "/v1/cypher/transactions"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def served():
    limits = {"query_bytes_max": 64 << 10, "cypher_response_bytes_max": 100_000}
    async with serving(keys=False, **limits) as cluster_and_address:
        yield cluster_and_address


@pytest.fixture
def cluster(served):
    return served[0]


@pytest_asyncio.fixture(loop_scope="module")
async def http(served):
    async with httpx.AsyncClient(base_url=f"http://{served[1]}", trust_env=False) as client:
        yield client


async def post(http, statement, headers=None, **fields):
    return await http.post("/v1/cypher", json={"statement": statement, **fields}, headers=headers)


async def begin(http, isolation="serializable"):
    return (await http.post(BEGIN, json={"metadata": {"kotoba.isolation": isolation}})).json()["id"]


async def count_of(cluster, label):
    return (await cluster.execute_cypher(f"MATCH (n:{label}) RETURN count(n)")).rows[0][0]


async def test_json_has_all_rows_and_the_summary(http, cluster):
    response = await post(http, f"PROFILE {NUMBERS}")
    answer = response.json()
    assert (answer["rows"], answer["truncated"], answer["plan"]["rows"]) == (ROWS, False, COUNT)
    assert "content-length" not in response.headers
    assert not running(cluster)


async def test_a_failure_has_its_status_up_to_the_size_limit_and_then_breaks_the_response(
    http, cluster, caplog
):
    assert (await post(http, FAILING, parameters={"last": 1_500})).status_code == 422
    body = bytearray()
    request = {"statement": FAILING, "parameters": {"last": COUNT}}
    async with http.stream("POST", "/v1/cypher", json=request) as response:
        with pytest.raises(httpx.RemoteProtocolError):  # noqa: PT012
            async for data in response.aiter_bytes():
                body += data
    with pytest.raises(json.JSONDecodeError):
        json.loads(body)
    assert json.loads(body.splitlines()[-1])["error"]["cypher"]["type"] == "ArithmeticError"
    assert not running(cluster)
    assert not [record for record in caplog.records if record.levelname == "ERROR"]


@pytest.mark.parametrize("isolation", ["serializable", "read-committed"])
async def test_a_transaction_returns_all_rows_and_goes_on(http, cluster, isolation):
    before, transaction = await count_of(cluster, "Kept"), await begin(http, isolation)
    await post(http, "CREATE (:Kept)", transaction=transaction)
    assert (await post(http, NUMBERS, transaction=transaction)).json()["rows"] == ROWS
    lines = (await post(http, NUMBERS, LINES, transaction=transaction)).text.splitlines()
    assert list(map(json.loads, lines[1:-1])) == ROWS
    assert (await http.post(f"{BEGIN}/{transaction}/commit", json={})).status_code == 200
    assert await count_of(cluster, "Kept") == before + 1


async def test_a_stream_occupies_its_transaction_and_rolls_it_back_if_abandoned(http, cluster):
    transaction = await begin(http)
    await post(http, "CREATE (:Abandoned)", transaction=transaction)
    request = {"statement": ENDLESS, "transaction": transaction}
    async with http.stream("POST", "/v1/cypher", json=request):
        refused = await post(http, "RETURN 1", transaction=transaction)
        assert "still running" in refused.json()["detail"]
    await until_stopped(cluster)
    assert (await http.post(f"{BEGIN}/{transaction}/commit", json={})).status_code == 422
    assert await count_of(cluster, "Abandoned") == 0


async def test_a_failed_stream_rolls_its_transaction_back(http):
    transaction = await begin(http)
    response = await post(http, FAILING, LINES, parameters={"last": COUNT}, transaction=transaction)
    assert "error" in json.loads(response.text.splitlines()[-1])
    assert (await http.post(f"{BEGIN}/{transaction}/commit", json={})).status_code == 422


@pytest.mark.parametrize("batched", ["", "IN TRANSACTIONS"])
async def test_a_retried_write_without_its_rows_says_that_it_was_committed(served, batched):
    cluster, address = served
    label = f"Once{len(batched)}"
    write = f"UNWIND range(1, 1500) AS i CALL () {{ CREATE (:{label}) }} {batched} RETURN i"
    async with AsyncClient(address) as client:
        first = await client.cypher(write, idempotency_key=label)
    retries = []
    async with AsyncClient(address, on_retry=retries.append) as client:
        with pytest.raises(ResultLost, match="was committed") as raised:
            await client.cypher(write, idempotency_key=label)
        assert client.session == raised.value.problem.timestamp >= first.timestamp
    assert (len(first), await count_of(cluster, label), retries) == (1_500, 1_500, [])


async def test_a_write_whose_response_is_too_large_says_that_it_was_committed(http, cluster):
    """A control character takes six bytes in JSON."""
    read, given = "UNWIND range(1, 3) AS i RETURN $text", {"text": "\1" * 20_000}
    write = f"CREATE (:Escaped) WITH 1 AS one {read}"
    answer = (await post(http, write, parameters=given)).json()
    assert (answer["code"], await count_of(cluster, "Escaped")) == ("result_lost", 1)
    body = {"statement": write, "parameters": given}
    (error,) = (await http.post("/db/neo4j/query/v2", json=body)).json()["errors"]
    assert error["message"].startswith("The statement was committed")
    refused = await post(http, read, parameters=given)
    assert (refused.status_code, "committed" in refused.text) == (413, False)


async def test_neo4j_s_interfaces_return_all_rows_or_refuse_a_write(http, cluster):
    async with AsyncGraphDatabase.driver(f"bolt://{cluster.bolt_addresses()[0]}") as driver:
        assert [list(row) for row in (await driver.execute_query(NUMBERS)).records] == ROWS
        with pytest.raises(ClientError, match="too large"):
            await driver.execute_query(f"CREATE (:Refused) WITH 1 AS one {NUMBERS}")
    assert await count_of(cluster, "Refused") == 0
    path = f"/db/neo4j/query/v2/tx/{(await begin(http)).rpartition('-')[2]}/commit"
    assert (await http.post(path, json={"statement": NUMBERS})).json()["data"]["values"] == ROWS


async def test_a_search_with_too_large_hits_fails(cluster):
    await cluster.execute_cypher("CREATE FULLTEXT INDEX notes FOR (n:Note) ON EACH [n.title]")
    create = "UNWIND range(1, 50) AS i CREATE (:Note {title: 'found', text: $text})"
    await cluster.execute_cypher(create, {"text": TEXT})
    await cluster.execute_cypher("CALL db.awaitIndexes()")
    assert len((await cluster.search("notes", text="found")).hits) == 10
    with pytest.raises(TooLarge, match="query_bytes_max"):
        await cluster.search("notes", text="found", limit=50)


@pytest.mark.parametrize("as_json", [False, True])
async def test_the_shell_prints_a_large_result_in_parts(served, capsys, monkeypatch, as_json):
    monkeypatch.setattr(shell, "_PRINTED_BYTES", 10_000)
    with Client(served[1]) as client:
        runner = shell.Runner(client, {}, as_json=as_json)
        assert await asyncio.to_thread(runner.run, f":begin\n{NUMBERS};\n:commit") == 0
    printed = capsys.readouterr().out
    if as_json:
        answer = json.loads(printed)
        assert (answer["rows"], printed) == (ROWS, json.dumps(answer, indent=2) + "\n")
    else:
        *lines, summary = map(str.strip, printed.splitlines())
        assert [[int(line)] for line in lines if line.isdigit()] == ROWS
        assert (lines.count("n"), summary.startswith("7,000 rows")) == (5, True)
