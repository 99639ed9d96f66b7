"""Tests of explicit Cypher transactions over HTTP."""

from unittest.mock import Mock

import httpx
import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.security.principals import Principal
from cluster_core.errors import InvalidRequest, NotFound
from kotoba_server.audit import AUDIT_LOG
from kotoba_server.gateway.access import Caller, digest_of
from kotoba_server.gateway.executor import V1, CypherExecutor
from kotoba_server.gateway.open_transactions import OpenTransactions
from kotoba_server.gateway.problems import RateLimited, problem_document
from tests.app.fake_database import FakeDatabase
from tests.cluster_core.single_node import single_node
from tests.fuzz.runs import KEY, serving
from tests.waiting import idle

PATH = "/v1/cypher/transactions"
READER = "a-key-that-only-reads"


class Session:
    def __init__(self, http, key=KEY):
        self.http, self.headers = http, {"Authorization": f"Bearer {key}"}

    async def post(self, path, **body):
        return await self.http.post(path, json=body, headers=self.headers)

    async def begin(self):
        return (await self.post(PATH)).json()["id"]

    async def run(self, statement, tx=None, **fields):
        return await self.post("/v1/cypher", statement=statement, transaction=tx, **fields)

    async def commit(self, tx):
        return (await self.post(f"{PATH}/{tx}/commit")).status_code

    async def numbers(self, tx=None):
        return (await self.run("MATCH (a) RETURN a.n", tx)).json()["rows"]


@pytest.fixture
async def admin():
    async with (
        serving(keys=True) as (cluster, address),
        httpx.AsyncClient(base_url=f"http://{address}", timeout=60) as http,
    ):
        await cluster.create_key("reader", "reader", digest_of(READER))
        yield Session(http)


@pytest.mark.slow
async def test_a_transaction_is_isolated_and_loses_no_update(admin):
    tx = await admin.begin()
    await admin.run("CREATE ({n: 1})", tx)
    assert (await admin.numbers(tx), await admin.numbers()) == ([[1]], [])
    assert (await admin.commit(tx), await admin.numbers()) == (200, [[1]])
    assert await admin.commit(tx) == 422
    first, second = await admin.begin(), await admin.begin()
    assert [await admin.numbers(tx) for tx in (first, second)] == [[[1]], [[1]]]
    for tx, status in (first, 200), (second, 409):
        await admin.run("MATCH (a) SET a.n = 2", tx)
        assert await admin.commit(tx) == status
    assert await admin.numbers() == [[2]]


@pytest.mark.slow
async def test_a_failure_or_a_termination_rolls_back(admin):
    for end in (
        lambda tx: admin.run("no Cypher", tx),
        lambda tx: admin.run("RETURN 1", tx, timeout_ms=5),
        lambda tx: admin.http.delete(f"{PATH}/{tx}", headers=admin.headers),
    ):
        tx = await admin.begin()
        await admin.run("CREATE ({n: 1})", tx)
        await end(tx)
        assert await admin.commit(tx) != 200
        assert await admin.numbers() == []


@pytest.mark.slow
async def test_a_transaction_keeps_to_its_key_and_role(admin):
    reader, tx = Session(admin.http, READER), await admin.begin()
    assert ((await reader.run("RETURN 1", tx)).status_code, await reader.commit(tx)) == (404, 404)
    assert await admin.commit(tx) == 200
    assert (await reader.run("CREATE ()", await reader.begin())).status_code == 403


@pytest.mark.slow
async def test_a_transaction_beyond_the_limit_of_a_key_is_audited(admin, caplog, monkeypatch):
    monkeypatch.setattr(OpenTransactions, "begin", Mock(side_effect=RateLimited("Too many")))
    with caplog.at_level("INFO", AUDIT_LOG):
        assert (await admin.post(PATH)).status_code == 429
    assert [line.getMessage() for line in caplog.records if line.name == AUDIT_LOG] == ["refused"]


def test_requests_do_not_overlap_and_a_key_has_a_limit():
    database = FakeDatabase(LimitConfig(key_reads_max=1))
    caller = Caller("http", None, "POST", PATH)
    caller.identity = Principal("shop", "1")
    transactions, executor = (
        OpenTransactions(database),
        CypherExecutor(database, Mock(), V1, caller),
    )
    tx = transactions.begin(executor)
    with pytest.raises(RateLimited):
        transactions.begin(executor)
    with transactions.using(tx, executor), pytest.raises(InvalidRequest):
        transactions.using(tx, executor).__enter__()
    with pytest.raises(NotFound):
        transactions.using("another", executor).__enter__()


@pytest.mark.parametrize(
    ("requested_ms", "longest_ms", "setting", "advice"),
    [
        (None, 50, "--cypher-timeout-ms", "; raise the server's cypher_timeout_ms,"),
        (None, 10, "--cypher-timeout-ms-max", "; raise the server's cypher_timeout_ms_max"),
        (10, 10, "--cypher-timeout-ms-max", "; raise the server's cypher_timeout_ms_max"),
        (10, 50, "--cypher-timeout-ms-max", "; begin it with a longer timeout"),
    ],
)
async def test_a_timeout_names_the_setting_that_applies(requested_ms, longest_ms, setting, advice):
    limits = LimitConfig(timeout_ms_max=10, cypher_timeout_ms=10, cypher_timeout_ms_max=longest_ms)
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as cluster:
        transaction = cluster.begin_cypher(timeout_ms=requested_ms)
        while transaction.is_open:
            await idle(0.01)
        problem = problem_document(transaction.end_error())
    assert (problem["name"], problem["limit"], problem["setting"]) == ("timeout_ms", 10, setting)
    assert advice in problem["detail"]
