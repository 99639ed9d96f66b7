"""Tests of choosing a transaction's isolation level over Bolt and HTTP, and of reporting it."""

import asyncio
from contextlib import asynccontextmanager
from typing import NamedTuple

import httpx
import msgspec
import pytest
from neo4j import AsyncDriver, AsyncGraphDatabase, Query
from neo4j.exceptions import ClientError, TransientError

import kotoba_client
from cluster_core.cluster import KotobaCluster
from cluster_core.common.reports.activity import RunningTransaction
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from tests.fuzz.runs import serving

KEY = "kotoba.isolation"
LEVELS = SERIALIZABLE, READ_COMMITTED = "serializable", "read-committed"
V1, QUERY = "/v1/cypher/transactions", "/db/neo4j/query/v2"
SHOW = "SHOW TRANSACTIONS YIELD isolation, metaData, currentQuery WHERE currentQuery <> ''"
SHOW += " RETURN isolation, metaData"
READ, INCREMENT = "MATCH (c:Counter) RETURN c.n", "MATCH (c:Counter) SET c.n = c.n + 1"
ADVICE = (
    "set the server's isolation, or the transaction's metadata kotoba.isolation, to read-committed"
)


class Server(NamedTuple):
    cluster: KotobaCluster
    http: httpx.AsyncClient
    bolt: AsyncDriver


@asynccontextmanager
async def started(**limits):
    async with (
        serving(keys=False, **limits) as (cluster, address),
        httpx.AsyncClient(base_url=f"http://{address}", timeout=60, trust_env=False) as http,
        AsyncGraphDatabase.driver(f"bolt://{cluster.bolt_addresses()[0]}") as bolt,
    ):
        await cluster.execute_cypher("CREATE (:Counter {n: 0})")
        yield Server(cluster, http, bolt)


@asynccontextmanager
async def over_bolt(server, metadata, **options):
    async with server.bolt.session(**options) as session:
        transaction = await session.begin_transaction(metadata)

        async def rows(statement):
            return await (await transaction.run(statement)).values()

        yield rows


@asynccontextmanager
async def over_v1(server, metadata):
    begun = (await server.http.post(V1, json={"metadata": metadata})).json()["id"]

    async def rows(statement):
        body = {"statement": statement, "transaction": begun}
        return (await server.http.post("/v1/cypher", json=body)).json()["rows"]

    yield rows
    await server.http.delete(f"{V1}/{begun}")


@asynccontextmanager
async def over_query_api(server, metadata, **options):
    begun = await server.http.post(f"{QUERY}/tx", json={"txMetadata": metadata, **options})
    path = f"{QUERY}/tx/{begun.json()['transaction']['id']}"

    async def rows(statement):
        response = await server.http.post(path, json={"statement": statement})
        return response.json()["data"]["values"]

    yield rows
    await server.http.delete(path)


@pytest.mark.parametrize("setting", LEVELS)
async def test_metadata_overrides_the_setting(setting):
    async with started(isolation=setting) as server:
        for begin in over_bolt, over_v1, over_query_api:
            for choice in {}, {KEY: SERIALIZABLE}, {KEY: READ_COMMITTED}:
                level, metadata = choice.get(KEY, setting), {"job": 7, **choice}
                async with begin(server, metadata) as rows:
                    assert await rows(SHOW) == [[level, metadata]]
                    await rows(READ)  # a first statement may read a closed snapshot
                    [[before]] = await rows(READ)
                    await server.cluster.execute_cypher(INCREMENT)
                    assert await rows(READ) == [[before + (level == READ_COMMITTED)]]


async def test_the_transactional_api_has_the_level_of_the_server():
    async with started(isolation=READ_COMMITTED) as server:
        begun = await server.http.post("/db/neo4j/tx", json={"statements": [{"statement": SHOW}]})
        assert begun.json()["results"][0]["data"][0]["row"] == [READ_COMMITTED, {}]


async def test_auto_commit_statements_and_read_mode_stay_serializable():
    metadata = {KEY: READ_COMMITTED}
    expected = [[SERIALIZABLE, metadata]]
    async with started(isolation=READ_COMMITTED) as server:
        async with server.bolt.session() as session:
            assert await (await session.run(Query(SHOW, metadata))).values() == expected
        response = await server.http.post(QUERY, json={"statement": SHOW, "txMetadata": metadata})
        assert response.json()["data"]["values"] == expected
        async with over_bolt(server, metadata, default_access_mode="READ") as rows:
            assert await rows(SHOW) == expected
        async with over_query_api(server, metadata, accessMode="READ") as rows:
            assert await rows(SHOW) == expected


async def test_the_level_holds_in_the_database_that_the_first_statement_uses():
    async with started() as server:
        await server.bolt.execute_query("CREATE DATABASE shop OPTIONS {partitions: 1} WAIT")
        async with over_bolt(server, {KEY: READ_COMMITTED}) as rows:
            await rows("USE shop CREATE ()")
            (listed,) = (await server.cluster.running_transactions()).transactions
            assert (listed.database, listed.isolation) == ("shop", READ_COMMITTED)


async def test_typed_json_has_typed_metadata():
    headers = {"content-type": "application/vnd.neo4j.query"}
    async with started() as server:
        typed = {KEY: {"$type": "String", "_value": READ_COMMITTED}}
        body = {"statement": SHOW, "txMetadata": typed}
        begun = await server.http.post(f"{QUERY}/tx", json=body, headers=headers)
        assert begun.json()["data"]["values"] == [[READ_COMMITTED, {KEY: READ_COMMITTED}]]
        body["txMetadata"] = {KEY: READ_COMMITTED}
        refused = await server.http.post(f"{QUERY}/tx", json=body, headers=headers)
        assert f"txMetadata.{KEY}" in refused.json()["errors"][0]["message"]


async def test_an_unknown_level_is_refused():
    message = f"{KEY} must be 'serializable' or 'read-committed'"
    async with started() as server, server.bolt.session() as session:
        for level in "READ COMMITTED", "", 1, None, [READ_COMMITTED], {}:
            metadata = {KEY: level}
            with pytest.raises(ClientError, match=message):
                await session.begin_transaction(metadata)
            with pytest.raises(ClientError, match=message):
                await session.run(Query(INCREMENT, metadata))
            refused = await server.http.post(V1, json={"metadata": metadata})
            assert (refused.status_code, message in refused.json()["detail"]) == (422, True)
            for path in QUERY, f"{QUERY}/tx":
                body = {"statement": INCREMENT, "txMetadata": metadata}
                refused = await server.http.post(path, json=body)
                assert (refused.status_code, message in refused.text) == (400, True)
        assert not (await server.cluster.running_transactions()).transactions
        assert (await server.cluster.execute_cypher(READ)).rows == [[0]]


async def test_the_listings_show_the_level(capsys):
    async with started() as server, over_v1(server, {KEY: READ_COMMITTED}):
        url = str(server.http.base_url)
        async with kotoba_client.AsyncClient(url) as client:
            (listed,) = (await client.running_transactions()).transactions
        assert (listed.isolation, listed.metadata) == (READ_COMMITTED, {KEY: READ_COMMITTED})
        assert (
            await asyncio.to_thread(run, client_app, "kotoba", ["--url", url, "transactions"]) == 0
        )
        assert READ_COMMITTED in capsys.readouterr().out

        (earlier,) = (await server.http.get(V1)).json()["transactions"]
        del earlier["isolation"]  # as the previous release reports it
        assert msgspec.convert(earlier, RunningTransaction).isolation == SERIALIZABLE


@pytest.mark.parametrize("statements", [[INCREMENT], ["RETURN 1", "CREATE ()"]])
async def test_a_conflict_over_bolt_names_the_setting(statements):
    async with started() as server, server.bolt.session() as session:
        transaction = await session.begin_transaction()
        for statement in READ, READ:
            await (await transaction.run(statement)).consume()
        await server.cluster.execute_cypher(INCREMENT)

        async def finish():
            for statement in statements:
                await (await transaction.run(statement)).consume()
            await transaction.commit()

        with pytest.raises(TransientError) as raised:
            await finish()
        assert ADVICE in raised.value.message
