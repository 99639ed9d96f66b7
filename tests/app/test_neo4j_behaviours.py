"""Tests of mixed lists, the code of a timeout, and the setting ``neo4j_behaviours``."""

import httpx
import pytest
from neo4j import AsyncGraphDatabase, Query
from neo4j.exceptions import Neo4jError
from typer.testing import CliRunner

from cluster_core.errors import AlreadyExists
from cluster_core.graph.requests.operations import CreateNode
from kotoba_server.cli.server import server_app
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.fuzz.runs import serving

ENDLESS = "UNWIND range(1, 100000) AS a UNWIND range(1, 100000) AS b WITH sum(a % b) AS total"
TIMED_OUT = "Neo.ClientError.Transaction.TransactionTimedOut"
WRITES = (
    "CREATE (e {list: $list})",
    "CREATE ()-[e:R {list: $list}]->()",
    "UNWIND range(1, 40) AS i MERGE (e:Merged {list: $list})",
    "UNWIND range(1, 40) AS i CREATE (e) SET e += {list: $list}",
    "CALL apoc.create.node([], {list: $list}) YIELD node AS e",
)


async def test_mixed_numbers_are_stored_as_floats():
    stored = "[2.0, 1.5]"
    async with serving(keys=False) as (cluster, _):
        for write in WRITES:
            written = await value_of(cluster, f"{write} RETURN DISTINCT e.list", list=[2, 1.5])
            assert repr(written) == stored, write
        assert repr(await value_of(cluster, "MATCH (e:Merged) RETURN e.list")) == stored
        census = "CALL apoc.meta.relTypeProperties() YIELD propertyTypes RETURN propertyTypes"
        assert await rows_of(cluster, census) == [[["DoubleArray"]]]
        for other in (
            [1, 2],
            [True, 1.5],
            [1, 1.5, "a"],
            [],
            [2**53 + 1, 2, 0.5],
            [2**63 - 1, 0.5],
        ):
            written = await value_of(cluster, f"{WRITES[0]} RETURN e.list", list=other)
            assert repr(written) == repr(other)


async def test_a_stored_list_with_integers_is_the_same_key_as_its_floats():
    async with serving(keys=False) as (cluster, _):
        await rows_of(cluster, "CREATE CONSTRAINT FOR (n:Unique) REQUIRE n.key IS UNIQUE")
        await rows_of(cluster, "CREATE INDEX FOR (n:Indexed) ON (n.key)")
        await rows_of(cluster, "CALL db.awaitIndexes()")
        for label in ("Unique", "Indexed", "Plain"):
            await cluster.execute_operation(CreateNode((label,), {"key": [2, 1.5]}))
            merge = f"MERGE (n:{label} {{key: $key}}) RETURN n.key"
            for key in ([2, 1.5], [2.0, 1.5]):
                assert repr(await rows_of(cluster, merge, key=key)) == "[[[2, 1.5]]]"
        with pytest.raises(AlreadyExists):
            await rows_of(cluster, "CREATE (:Unique {key: [2, 1.5]})")
        await rows_of(cluster, "MATCH (n) SET n.key = n.key")
        for label in ("Unique", "Indexed", "Plain"):
            found = await rows_of(cluster, f"MATCH (n:{label} {{key: [2, 1.5]}}) RETURN n.key")
            assert repr(found) == "[[[2.0, 1.5]]]"
        with pytest.raises(AlreadyExists):
            await cluster.execute_operation(CreateNode(("Unique",), {"key": [2, 1.5]}))


async def test_only_the_timeout_of_a_client_gets_its_code():
    async with (
        serving(keys=False, cypher_timeout_ms=50) as (cluster, address),
        AsyncGraphDatabase.driver(f"bolt://{cluster.bolt_addresses()[0]}") as driver,
        driver.session() as session,
        httpx.AsyncClient(base_url=f"http://{address}", trust_env=False, timeout=60) as http,
    ):
        statement = f"{ENDLESS} RETURN total"
        for timeout, code in ((0.05, f"{TIMED_OUT}ClientConfiguration"), (None, TIMED_OUT)):
            with pytest.raises(Neo4jError) as implicit:
                await (await session.run(Query(f"{ENDLESS} CREATE ()", timeout=timeout))).data()
            transaction = await session.begin_transaction(timeout=timeout)
            with pytest.raises(Neo4jError) as explicit:
                await (await transaction.run(statement)).data()
            await transaction.close()
            response = await http.post(
                "/db/neo4j/tx/commit",
                json={"statements": [{"statement": statement}]},
                headers={"max-execution-time": "50"} if timeout else {},
            )
            (error,) = response.json()["errors"]
            assert [implicit.value.code, explicit.value.code, error["code"]] == [code] * 3


@pytest.mark.parametrize(
    ("options", "variable"), [(["--neo4j-behaviours=float-lists"], None), ([], "float-lists")]
)
def test_the_development_cluster_passes_them_to_its_servers(options, variable, monkeypatch):
    calls = []
    monkeypatch.setattr("kotoba_server.cli.commands.dev.dev", lambda *given: calls.append(given))
    CliRunner().invoke(server_app, ["dev", *options], env={"KOTOBA_NEO4J_BEHAVIOURS": variable})
    ((*_, settings, _),) = calls
    assert settings["neo4j_behaviours"] == "float-lists"
