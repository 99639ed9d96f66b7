"""Tests of listing and stopping statements over HTTP, Bolt and the command line."""

import asyncio

import httpx
import pytest
from neo4j import AsyncGraphDatabase, Query
from neo4j.exceptions import ClientError

import kotoba_client
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.gateway.access import digest_of
from tests.cluster_core.single_node import count
from tests.fuzz.runs import KEY, serving

pytestmark = pytest.mark.slow

ENDLESS = "UNWIND range(1, 4000000000) AS i CALL { CREATE () } IN TRANSACTIONS OF 1 ROW"


async def under_way(cluster):
    async with asyncio.timeout(30):
        while True:
            for one in (await cluster.running_transactions()).transactions:
                if one.committed_batches:
                    return one
            await asyncio.sleep(0.01)


async def over_bolt(cluster, statement):
    url = f"bolt://{cluster.bolt_addresses()[0]}"
    async with AsyncGraphDatabase.driver(url) as driver, driver.session() as session:
        return await (await session.run(statement)).data()


async def over_http(address):
    async with httpx.AsyncClient(timeout=60) as client:
        await client.post(f"http://{address}/v1/cypher", json={"statement": ENDLESS})


@pytest.mark.parametrize("protocol", ["http", "bolt"])
async def test_a_write_stops_when_its_client_disconnects(protocol):
    async with serving(keys=False) as (cluster, address):
        request = over_http(address) if protocol == "http" else over_bolt(cluster, ENDLESS)
        task = asyncio.create_task(request)
        assert (await under_way(cluster)).protocol == protocol
        task.cancel()
        async with asyncio.timeout(30):
            while (await cluster.running_transactions()).transactions:  # noqa: ASYNC110
                await asyncio.sleep(0.01)


async def test_the_command_line_terminates_the_statement_of_a_driver(capsys):
    async with serving(keys=False) as (cluster, address):

        def kotoba(*arguments):
            words = ["--url", f"http://{address}", "transactions", *arguments]
            return asyncio.to_thread(run, client_app, "kotoba", words)

        task = asyncio.create_task(over_bolt(cluster, Query(ENDLESS, metadata={"job": 7})))
        target = (await under_way(cluster)).id
        (shown,) = await over_bolt(cluster, f"SHOW TRANSACTIONS '{target}' YIELD *")
        assert (shown["currentQuery"], shown["metaData"]) == (ENDLESS, {"job": 7})
        assert await kotoba() == 0
        printed = capsys.readouterr().out
        assert all(part in printed for part in (target, ENDLESS, "committed batches"))
        assert await kotoba("terminate", target) == 0
        with pytest.raises(ClientError) as raised:
            await task
        assert raised.value.code == "Neo.ClientError.Transaction.Terminated"
        assert f"; {await count(cluster, 'nodes')} of its" in raised.value.message
        assert await kotoba("terminate", target) == 1


async def test_only_an_admin_reaches_the_transactions_of_other_keys():
    async with serving(keys=True) as (cluster, address):
        for key in ("a" * 64, "b" * 64):
            await cluster.create_key("shop", "writer", digest_of(key))
        owner, other, admin = (
            kotoba_client.AsyncClient(f"http://{address}", api_key=key)
            for key in ("a" * 64, "b" * 64, KEY)
        )
        async with owner, other, admin:
            task = asyncio.create_task(owner.cypher(ENDLESS))
            target = (await under_way(cluster)).id
            assert target in [one.id for one in (await owner.running_transactions()).transactions]
            assert not (await other.running_transactions()).transactions
            assert not (await other.cypher("SHOW TRANSACTIONS $id", {"id": target})).rows
            with pytest.raises(kotoba_client.NotFound):
                await other.terminate_transaction(target)
            assert (await admin.terminate_transaction(target)).username == "shop"
            with pytest.raises(kotoba_client.Terminated) as raised:
                await task
            assert raised.value.problem.committed == await count(cluster, "nodes")
