"""Tests of lock waits as clients see them: listings, metrics, errors, and the limits of a key."""

import asyncio
import re
from contextlib import AsyncExitStack, asynccontextmanager

import httpx
import msgspec
import pytest
from neo4j import AsyncGraphDatabase, Query
from neo4j.exceptions import TransientError

import kotoba_client
from cluster_core.common.reports.activity import RunningTransaction
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from tests.app.bolt.test_administration import PASSWORD, add_user, rows
from tests.fuzz.runs import KEY, serving

pytestmark = pytest.mark.slow

LOCK_A, LOCK_B = (f"MATCH (n:{label}) SET n.count = n.count + 1" for label in "AB")
IN_BATCHES = "MATCH (n:A) CALL (n) { SET n.count = n.count + 1 } IN TRANSACTIONS"


class Server:
    """A server with the nodes :A and :B, and its administrator's clients."""

    def __init__(self, cluster, address, stack):
        self.cluster, self.url, self._stack = cluster, f"http://{address}", stack

    async def connect(self):
        self.bolt = await self.driver("", KEY)
        headers = {"Authorization": f"Bearer {KEY}"}
        client = httpx.AsyncClient(base_url=self.url, headers=headers, timeout=60)
        self.http = await self._stack.enter_async_context(client)

    async def driver(self, name, password=PASSWORD):
        url = f"bolt://{self.cluster.bolt_addresses()[0]}"
        driver = AsyncGraphDatabase.driver(url, auth=(name, password), max_transaction_retry_time=0)
        return await self._stack.enter_async_context(driver)

    async def begin(self, statement, database=None):
        session = await self._stack.enter_async_context(self.bolt.session(database=database))
        transaction = await session.begin_transaction()
        await execute(transaction, statement)
        return transaction

    async def auto_commit(self, statement):
        async with self.bolt.session() as session:
            await execute(session, statement)

    async def post(self, statement, **fields):
        return await self.http.post("/v1/cypher", json={"statement": statement, **fields})

    async def begin_over_http(self, statement):
        begun = (await self.http.post("/v1/cypher/transactions", json={})).json()["id"]
        (await self.post(statement, transaction=begun)).raise_for_status()
        return begun

    async def blocked(self, count=1):
        async with asyncio.timeout(30):
            while True:
                listed = (await self.cluster.running_transactions()).transactions
                if len(found := [one for one in listed if one.blocked_by]) >= count:
                    return found
                await asyncio.sleep(0.01)

    async def shown(self, id):
        result = await self.bolt.execute_query("SHOW TRANSACTIONS $id YIELD *", id=id)
        return result.records[0]

    async def metrics(self):
        found = re.findall(r"(?m)^kotoba_lock_(\w+) (\S+)", (await self.http.get("/metrics")).text)
        return {name: float(value) for name, value in found}


@asynccontextmanager
async def started(lock_waits="hold", **limits):
    async with (
        serving(keys=True, lock_waits=lock_waits, **limits) as served,
        AsyncExitStack() as stack,
    ):
        server = Server(*served, stack)
        await server.connect()
        await rows(server.bolt, "CREATE (:A {count: 0}), (:B {count: 0})")
        yield server


async def execute(runner, statement):
    await (await runner.run(statement)).consume()


def milliseconds(duration):
    return 1000 * duration.seconds + duration.nanoseconds // 1_000_000


# Listings.


async def test_show_transactions_tells_who_waits_for_whom_and_for_how_long():
    async with started() as server:
        holder, waiter = await server.begin(LOCK_A), await server.begin(LOCK_B)
        waiting = asyncio.create_task(execute(waiter, LOCK_A))
        (blocked,) = await server.blocked()
        (holder_id,) = blocked.blocked_by
        shown = await server.shown(blocked.id)
        assert shown["status"] == f"Blocked by: [{holder_id}]"
        assert shown["currentQueryStatus"] == "waiting"
        assert (shown["activeLockCount"], shown["currentQueryActiveLockCount"]) == (2, 1)
        waited_ms = milliseconds(shown["currentQueryWaitTime"])
        assert 0 < waited_ms <= milliseconds(shown["waitTime"])
        information = {"blockedBy": [holder_id], "waitTimeMillis": waited_ms}
        assert shown["resourceInformation"] == information
        shown = await server.shown(holder_id)
        assert (shown["status"], shown["resourceInformation"]) == ("Running", {})
        assert (shown["activeLockCount"], shown["currentQueryWaitTime"]) == (1, None)

        await holder.commit()
        await waiting
        own = await waiter.run("SHOW TRANSACTIONS $id YIELD *", id=blocked.id)
        shown = await own.single()
        assert (shown["status"], shown["currentQueryStatus"]) == ("Running", "running")
        assert milliseconds(shown["waitTime"]) >= waited_ms
        assert milliseconds(shown["currentQueryWaitTime"]) == 0


async def test_a_statement_is_blocked_with_its_batch_in_the_client_and_the_command_line(
    capsys, monkeypatch
):
    monkeypatch.setenv("KOTOBA_API_KEY", KEY)
    async with started() as server, kotoba_client.AsyncClient(server.url, api_key=KEY) as client:
        holder = await server.begin_over_http(LOCK_A)
        waiting = asyncio.create_task(server.post(IN_BATCHES))
        await server.blocked(2)
        listed = (await client.running_transactions()).transactions
        (batch,) = (one for one in listed if one.outer_id)
        (outer,) = (one for one in listed if one.id == batch.outer_id)
        for one in (batch, outer):
            assert (one.state, one.blocked_by, one.lock_count) == ("running", [holder], 1)
            assert one.waited_ms == one.statement_waited_ms > 0
        words = ["--url", server.url, "transactions"]
        assert await asyncio.to_thread(run, client_app, "kotoba", words) == 0
        assert f"blocked by {holder}, locks 1, waited " in capsys.readouterr().out
        await client.terminate_transaction(holder)
        assert (await waiting).status_code == 200


async def test_a_statement_keeps_the_waiting_time_of_its_ended_batches():
    both = "UNWIND ['A', 'B'] AS l MATCH (n) WHERE l IN labels(n) "
    both += "CALL (n) { SET n.count = 7 } IN TRANSACTIONS OF 1 ROW"
    async with started() as server:
        first, second = await server.begin(LOCK_A), await server.begin(LOCK_B)
        waiting = asyncio.create_task(server.auto_commit(both))
        earlier = await server.blocked(2)
        await first.rollback()
        while (later := await server.blocked(2))[0].blocked_by == earlier[0].blocked_by:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        outer, batch = sorted(later, key=lambda one: one.outer_id or "")
        assert outer.waited_ms >= batch.waited_ms + min(one.waited_ms for one in earlier) - 1
        await second.rollback()
        await waiting


async def test_a_limited_user_learns_only_the_id_of_its_blocker():
    async with started() as server:
        await rows(server.bolt, "CREATE DATABASE shop")
        await rows(server.bolt, "CREATE (:A {count: 0})", "shop")
        await add_user(server.bolt, "ada", "ACCESS ON DATABASE shop", "ALL ON GRAPH shop")
        ada, holder = await server.driver("ada"), await server.begin(LOCK_A, "shop")
        waiting = asyncio.create_task(rows(ada, LOCK_A, "shop"))
        (blocked,) = await server.blocked()
        (holder_id,) = blocked.blocked_by
        assert (await server.shown(holder_id))["database"] == "shop"
        listing = "SHOW TRANSACTIONS YIELD transactionId, status"
        listed = dict(await rows(ada, listing, "shop"))
        assert listed[blocked.id] == f"Blocked by: [{holder_id}]"
        assert holder_id not in listed
        await holder.commit()
        await waiting


async def test_a_listing_of_the_previous_release_decodes_without_the_lock_fields():
    added = ("blocked_by", "lock_count", "waited_ms", "statement_lock_count", "statement_waited_ms")
    async with started() as server:
        await server.begin(LOCK_A)
        (listed,) = (await server.http.get("/v1/cypher/transactions")).json()["transactions"]
    for name in added:
        del listed[name]
    for kind in (RunningTransaction, kotoba_client.models.RunningTransaction):
        decoded = msgspec.convert(listed, kind)
        assert not any(getattr(decoded, name) for name in added)


# Metrics.


async def test_the_metrics_count_waits_and_passed_holders():
    async with started("yield") as server:
        assert set((await server.metrics()).values()) == {0}
        await server.begin(LOCK_A)
        waiting = asyncio.create_task(server.post(LOCK_A, timeout_ms=4_000))
        await server.blocked()
        assert (await server.metrics())["waiters"] == 1
        assert (await waiting).status_code == 200
        metrics = await server.metrics()
        assert metrics.pop("wait_seconds_total") > 1
        expected = {"waiters": 0, "waits_total": 1, "deadlocks_total": 0, "holders_passed_total": 1}
        assert metrics == expected


# Errors.


async def test_a_deadlock_has_neo4js_code_over_bolt():
    async with started() as server:
        older, younger = await server.begin(LOCK_A), await server.begin(LOCK_B)
        crossing = execute(older, LOCK_B), execute(younger, LOCK_A)
        (error,) = filter(None, await asyncio.gather(*crossing, return_exceptions=True))
        assert error.code == "Neo.TransientError.Transaction.DeadlockDetected"
        assert (await server.metrics())["deadlocks_total"] == 1


async def test_a_deadlock_is_a_conflict_with_a_reason_over_http():
    async with started() as server:
        older, younger = await server.begin_over_http(LOCK_A), await server.begin_over_http(LOCK_B)
        crossing = server.post(LOCK_B, transaction=older), server.post(LOCK_A, transaction=younger)
        (problem,) = (one.json() for one in await asyncio.gather(*crossing) if one.is_error)
        assert (problem["status"], problem["code"]) == (409, "conflict")
        assert problem["reason"] == "deadlock"


@pytest.mark.parametrize("statement", [LOCK_A, IN_BATCHES])
async def test_a_wait_until_the_timeout_is_a_lock_timeout(statement):
    async with started() as server:
        await server.begin(LOCK_A)
        with pytest.raises(TransientError) as raised:
            await server.auto_commit(Query(statement, timeout=1))
        assert raised.value.code == "Neo.TransientError.Transaction.LockAcquisitionTimeout"
        problem = (await server.post(statement, timeout_ms=1_000)).json()
        assert (problem["status"], problem["code"]) == (409, "conflict")
        assert problem["reason"] == "lock_timeout"


async def test_an_ordinary_conflict_says_what_changed_and_what_to_do():
    async with started("yield") as server:
        stale = await server.begin("MATCH (n:A) RETURN n.count")
        await server.auto_commit(LOCK_A)
        with pytest.raises(TransientError) as raised:  # noqa: PT012
            await execute(stale, LOCK_B)
            await stale.commit()
        assert raised.value.code == "Neo.TransientError.Transaction.Outdated"
        assert "changed the property `count` of a :A node" in raised.value.message
        assert "Lock a node before you read it" in raised.value.message


# The limits of a key.


@pytest.mark.parametrize("protocol", ["http", "bolt"])
async def test_waiters_leave_their_key_room_to_read_and_to_commit(protocol):
    async with started(key_reads_max=2) as server:
        holder = await server.begin_over_http(LOCK_A)
        write, waiting = server.post if protocol == "http" else server.auto_commit, []
        for count in (1, 2):
            waiting.append(asyncio.create_task(write(LOCK_A)))
            await server.blocked(count)
        assert (await server.post("RETURN 1")).status_code == 200
        assert await rows(server.bolt, "RETURN 1") == [[1]]
        committed = await server.http.post(f"/v1/cypher/transactions/{holder}/commit", json={})
        assert committed.status_code == 200
        await asyncio.gather(*waiting)
        assert await rows(server.bolt, "MATCH (n:A) RETURN n.count") == [[3]]

        for _ in range(2):
            await server.begin("RETURN 1")
        assert (await server.post("RETURN 1")).status_code == 429
