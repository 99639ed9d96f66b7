"""Tests streamed Cypher results over Bolt and NDJSON, against a complete server."""

import asyncio
import json

import httpx
import pytest
import pytest_asyncio
from neo4j import AsyncGraphDatabase
from neo4j.exceptions import ClientError, TransientError

from cluster_core.coordinator.statements.execution.streaming import SuspendedStatement
from cluster_core.cypher.runtime import result as result_buffer
from kotoba_client import AsyncClient, Client, InvalidRequest
from kotoba_server.cli.shell.runner import Runner
from tests.app.bolt.wire import ALL, BEGIN, DISCARD, PULL, RESET, ROLLBACK, Port, run
from tests.fuzz.runs import serving
from tests.waiting import idle

pytestmark = pytest.mark.asyncio(loop_scope="module")

COUNT = 3_500
NUMBERS = f"UNWIND range(1, {COUNT}) AS n RETURN n"
ALL_NUMBERS = list(range(1, COUNT + 1))
FEW = "UNWIND range(1, 350) AS n RETURN n"
FEW_NUMBERS = ALL_NUMBERS[:350]
FAILING = f"UNWIND range(1, {COUNT}) AS n RETURN n + 0 / ({COUNT} - n) AS n"
ENDLESS = "UNWIND range(1, 9000) AS a UNWIND range(1, 9000) AS b RETURN $text"
TEXT = "x" * 2_000
LINES = {"accept": "application/x-ndjson"}


@pytest.fixture(autouse=True)
def small_parts(monkeypatch):
    monkeypatch.setattr(result_buffer, "PART_BYTES", 1)


@pytest.fixture
def computed(monkeypatch):
    """The row count of each part after the first."""
    counts, next_part = [], SuspendedStatement.next

    async def counting(statement):
        part = await next_part(statement)
        counts.append(len(part.rows))
        return part

    monkeypatch.setattr(SuspendedStatement, "next", counting)
    return counts


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def served():
    async with serving(keys=False) as cluster_and_address:
        yield cluster_and_address


@pytest.fixture
def cluster(served):
    return served[0]


@pytest.fixture
def address(served):
    return served[1]


@pytest_asyncio.fixture(loop_scope="module")
async def driver(cluster):
    async with AsyncGraphDatabase.driver(f"bolt://{cluster.bolt_addresses()[0]}") as opened:
        yield opened


@pytest_asyncio.fixture(loop_scope="module")
async def wire(cluster):
    opened = await Port(None, int(cluster.bolt_addresses()[0].rpartition(":")[2])).client()
    yield opened
    opened.writer.close()


def running(cluster):
    return cluster.node.default.statements._admission.statements.used


async def until_stopped(cluster):
    async with asyncio.timeout(10):
        while running(cluster):  # noqa: ASYNC110
            await asyncio.sleep(0.001)


async def until_blocked(cluster, computed):
    """Wait until no further part is computed, although the statement has not ended."""
    async with asyncio.timeout(30):
        before = None
        while len(computed) != before:
            before = len(computed)
            await idle(0.2)
    assert running(cluster) == 1
    assert sum(computed) * len(TEXT) < 64 << 20


@pytest.mark.usefixtures("short_batches")
@pytest.mark.parametrize("fetch_size", [-1, 70, 100])
async def test_the_driver_receives_every_row(driver, computed, fetch_size):
    async def read(runner):
        return await (await runner.run(FEW)).value()

    async with driver.session(fetch_size=fetch_size) as session:
        assert await read(session) == FEW_NUMBERS
        assert (await session.last_bookmarks()).raw_values
        assert await session.execute_read(read) == FEW_NUMBERS
    assert computed == [100, 100, 50] * 2


@pytest.mark.usefixtures("short_batches")
async def test_the_driver_reads_and_writes_while_it_iterates(driver, computed):
    async def copy(transaction):
        seen = []
        async for (n,) in await transaction.run(FEW):
            seen.append(n)
            if n == 1:
                assert await (await transaction.run(FEW)).value() == FEW_NUMBERS
            if n % 150 == 0:
                await transaction.run("CREATE (:Copy {n: $n})", n=n)
        return seen

    async with driver.session(fetch_size=100) as session:
        assert await session.execute_write(copy) == FEW_NUMBERS
    assert sorted(computed) == [50, 50, 100, 100, 100, 100]
    copies = await driver.execute_query(
        "MATCH (c:Copy) UNWIND range(1, 120) AS i RETURN c ORDER BY c.n"
    )
    assert [node["n"] for (node,) in copies.records] == [150] * 120 + [300] * 120


async def test_the_driver_raises_a_failure_after_the_first_rows(driver, cluster):
    async with driver.session() as session:
        result = await session.run(FAILING)
        assert [record["n"] for record in await result.fetch(3)] == [1, 2, 3]
        with pytest.raises(ClientError, match="ArithmeticError"):
            await result.value()
    assert not running(cluster)


async def test_a_discarded_profile_counts_all_rows(driver):
    async with driver.session() as session:
        summary = await (await session.run(f"PROFILE {NUMBERS}")).consume()
    assert summary.profile["rows"] == COUNT


async def test_rows_are_computed_only_when_they_are_pulled(wire, computed):
    assert await wire.ask(run(NUMBERS), (PULL, {"n": 10})) == ["SUCCESS"] * 2
    assert not computed
    wire.say((DISCARD, {"n": 2_000}), (PULL, {"n": 1}))
    assert await wire.next() == ("SUCCESS", {"has_more": True})
    assert await wire.next() == ("RECORD", [2_011])


@pytest.mark.parametrize("begin", [(), ((BEGIN, {}),)], ids=["auto-commit", "transaction"])
@pytest.mark.parametrize("stop", [(DISCARD, {"n": -1}), (RESET,), (ROLLBACK,), None])
async def test_a_bolt_client_stops_a_statement(wire, cluster, computed, begin, stop):
    assert set(await wire.ask(*begin, run(ENDLESS, text=""), (PULL, {"n": 1}))) == {"SUCCESS"}
    assert running(cluster) == 1
    if stop is None:
        wire.writer.close()
    else:
        await wire.ask(stop)
    await until_stopped(cluster)
    assert not computed


async def test_a_full_bolt_socket_suspends_the_statement_and_a_reset_ends_it(
    wire, cluster, computed
):
    wire.say(run(ENDLESS, text=TEXT), ALL)
    assert [(await wire.next())[0] for _ in range(2)] == ["SUCCESS", "RECORD"]
    await until_blocked(cluster, computed)
    assert await wire.ask((RESET,)) == ["ClientError.Transaction.Terminated"]
    assert (await wire.next())[0] == "SUCCESS"
    assert not running(cluster)


async def post(address, statement, **headers):
    async with httpx.AsyncClient(trust_env=False) as http:
        url = f"http://{address}/v1/cypher"
        return await http.post(url, json={"statement": statement}, headers=headers)


async def test_ndjson_is_streamed_sooner_than_json(address):
    streamed, whole = await post(address, NUMBERS, **LINES), await post(address, NUMBERS)
    columns, *rows, summary = map(json.loads, streamed.text.splitlines())
    assert (columns["columns"], rows) == (whole.json()["columns"], whole.json()["rows"])
    assert (summary["truncated"], len(rows)) == (False, COUNT)
    assert streamed.headers["kotoba-session"] == summary["timestamp"]
    assert ("content-length" in streamed.headers, "content-length" in whole.headers) == (
        False,
        True,
    )
    assert "content-length" in (await post(address, "RETURN 1", **LINES)).headers


async def test_a_failure_is_the_last_line_of_ndjson(address, cluster):
    response = await post(address, FAILING, **LINES)
    _, *rows, last = map(json.loads, response.text.splitlines())
    assert rows == [[n] for n in ALL_NUMBERS[: len(rows)]] != []
    assert last == {"error": (await post(address, FAILING)).json()}
    assert not running(cluster)


async def test_a_full_http_socket_suspends_the_statement_and_closing_ends_it(
    address, cluster, computed
):
    async with AsyncClient(address) as client:
        rows = client.cypher_rows(ENDLESS, {"text": TEXT})
        assert await anext(rows) == {"$text": TEXT}
        await until_blocked(cluster, computed)
        await rows.aclose()
        await until_stopped(cluster)


async def test_the_python_client_yields_rows_and_raises_failures(address):
    async with AsyncClient(address) as client:
        assert [row["n"] async for row in client.cypher_rows(NUMBERS)] == ALL_NUMBERS
        typed = client.cypher_rows("RETURN $a AS a", {"a": [b"\0", "\u2028", float("inf")]})
        assert [row async for row in typed] == [{"a": [b"\0", "\u2028", float("inf")]}]
        rows = client.cypher_rows(FAILING)
        assert await anext(rows) == {"n": 1}
        with pytest.raises(InvalidRequest, match="zero"):
            _ = [row async for row in rows]
        with pytest.raises(InvalidRequest):
            await anext(client.cypher_rows("RETURN unknown"))


async def test_the_shell_prints_the_whole_result_or_only_the_error(address, capsys):
    with Client(address) as client:
        runner = Runner(client, {}, as_json=True)
        assert len((await asyncio.to_thread(runner.ask, NUMBERS))["rows"]) == COUNT
        assert await asyncio.to_thread(runner.run, FAILING) == 2
    printed = capsys.readouterr()
    assert not printed.out
    assert "ArithmeticError" in printed.err


@pytest.mark.parametrize(
    ("statement", "error"),
    [
        ("UNWIND range(1, 500) AS n RETURN $text", TransientError),
        ("UNWIND range(1, 5000) AS n RETURN $text", TransientError),
        ("CREATE (w) DELETE w WITH 1 AS one UNWIND range(1, 500) AS n RETURN $text", ClientError),
    ],
)
async def test_preempted_rows_are_retried_only_if_that_is_safe(cluster, driver, statement, error):
    async with driver.session(fetch_size=10) as session:
        result = await session.run(statement, text=TEXT)
        await result.peek()
        reserved = cluster.memory._transient_work()
        (rows,) = [work for work in reserved if work.share == "results"]
        assert rows.owner.preempt()
        assert (cluster.memory.used_bytes["results"], running(cluster)) == (0, 0)
        with pytest.raises(error, match="nother user or database"):
            await result.value()
