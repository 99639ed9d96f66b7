"""Tests of vector indexes with filter properties, through the procedures that ``SEARCH`` calls."""

from dataclasses import replace

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher import engine
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.procedures import register, unregister
from cluster_core.cypher.procedures.search import SEARCH_PROCEDURES
from cluster_core.errors import Forbidden
from tests.cluster_core.cypher.commands.test_administration import CONFIG, SECRET, user_with
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.forced_sharding import set_sharded

pytestmark = pytest.mark.asyncio(loop_scope="module")

EUCLIDEAN = "OPTIONS {indexConfig: {`vector.similarity_function`: 'euclidean'}}"
SCHEMA = (
    f"CREATE VECTOR INDEX near FOR (n:Doc|Note) ON n.v WITH [n.tenant, n.year] {EUCLIDEAN}",
    f"CREATE VECTOR INDEX cites FOR ()-[r:CITES|QUOTES]-() ON (r.v) WITH [r.year] {EUCLIDEAN}",
    "CREATE FULLTEXT INDEX words FOR (n:Doc) ON EACH [n.text]",
)
NEAR = "CALL test.nodes($name, $vector, $filter, $limit) YIELD element RETURN collect(element.k)"
TENANT = [["tenant", "=", 1]]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    for of in ("nodes", "edges"):
        register(replace(SEARCH_PROCEDURES["vector", of], name=f"test.{of}"))
    async with single_node(ClusterConfig(partition_count=2)) as server:
        for command in SCHEMA:
            await rows_of(server, command)
        yield server
    for of in ("nodes", "edges"):
        unregister(f"test.{of}")


@pytest_asyncio.fixture(loop_scope="module")
async def node(server):
    await rows_of(server, "MATCH (n) DETACH DELETE n")
    await rows_of(
        server, "UNWIND range(1, 40) AS k CREATE (:Doc {k: k, v: [k], tenant: k % 10, year: k})"
    )
    return server


def arguments(where=(), name="near", limit=3, vector=(0,)):
    vector = list(vector) if type(vector) is tuple else vector
    return {"name": name, "limit": limit, "vector": vector, "filter": list(where)}


async def near(node, *given, **named):
    return (await node.execute_cypher(NEAR, arguments(*given, **named))).rows[0][0]


async def test_listings_have_the_filter_properties_after_the_vector(server):
    shown = "SHOW VECTOR INDEXES YIELD labelsOrTypes, properties, createStatement"
    _, (labels, properties, statement) = before = await rows_of(server, shown)
    assert (labels, properties) == (["Doc", "Note"], ["v", "tenant", "year"])
    assert "FOR (n:`Doc`|`Note`) ON (n.`v`) WITH [n.`tenant`, n.`year`] OPTIONS" in statement
    assert ("v", "tenant", "year") in [index.properties for index in await server.indexes()]
    await rows_of(server, "DROP INDEX near")
    await rows_of(server, statement)
    assert await rows_of(server, shown) == before


async def test_the_limit_counts_only_the_elements_that_match(node):
    assert await near(node) == [1, 2, 3]
    assert await near(node, TENANT) == [1, 11, 21]
    assert await near(node, [*TENANT, ["year", ">", 1], ["year", "<=", 21]]) == [11, 21]
    assert await near(node, [["tenant", "IN", [9, 4.0, None]]]) == [4, 9, 14]


async def test_a_search_follows_changes_of_filter_properties_before_and_after_their_commit(node):
    transaction = node.begin_cypher()
    await transaction.run(
        "MATCH (a {k: 1}), (b {k: 2}), (c {k: 3}) REMOVE a.tenant SET b.tenant = 1, c.year = 0 "
        "CREATE (:Note {k: 50, v: [5], tenant: 1}), (:Note {k: 51, v: [0], tenant: 2})"
    )
    assert (await transaction.run(NEAR, arguments(TENANT))).rows == [[[2, 50, 11]]]
    assert await near(node, TENANT) == [1, 11, 21]
    await transaction.commit()
    assert await near(node, TENANT) == [2, 50, 11]
    assert await near(node, [["tenant", "IS NULL", None]]) == [1]


async def test_relationships_of_several_types_are_filtered(node):
    await rows_of(
        node,
        "MATCH (n:Doc) CREATE (n)-[:CITES {v: [n.k], year: n.k}]->(n), "
        "(n)-[:QUOTES {v: [n.k + 0.5], year: n.k}]->(n)",
    )
    call = "CALL test.edges('cites', [0], [['year', '>=', 7]], 3) YIELD element AS r"
    found = await value_of(node, f"{call} RETURN collect(type(r) + r.year)")
    assert found == ["CITES7", "QUOTES7", "CITES8"]


async def test_the_holders_of_a_sharded_index_apply_the_filter(node, monkeypatch):
    set_sharded(monkeypatch)
    await rows_of(node, f"CREATE VECTOR INDEX parts FOR (n:Doc) ON n.v WITH [n.tenant] {EUCLIDEAN}")
    transaction, database = node.begin_cypher(), node.node.default
    await transaction.run("MATCH (n:Doc) WHERE n.k < 3 SET n.tenant = n.k - 1")
    assert (await transaction.run(NEAR, arguments(TENANT, "parts"))).rows == [[[2, 11, 21]]]
    transaction.rollback()
    assert database.searches.of(database.indexes.cache().searches["parts"]).is_sharded
    await rows_of(node, "DROP INDEX parts")


async def test_a_user_who_may_read_only_a_second_database_searches_only_there():
    search = "MATCH (n) SEARCH n IN (VECTOR INDEX near FOR [0] WHERE n.year > 1 LIMIT 1) RETURN n.v"
    async with single_node(CONFIG) as node:
        await rows_of(node, f"CREATE USER root SET PASSWORD '{SECRET}' CHANGE NOT REQUIRED")
        await rows_of(node, "CREATE DATABASE shop WAIT")
        shop = node.database("shop")
        await rows_of(shop, SCHEMA[0])
        await rows_of(shop, "UNWIND [1, 2, 3] AS k CREATE (:Doc {v: [k], year: k})")
        ada = await user_with(node, "ACCESS ON DATABASE shop", "MATCH {*} ON GRAPH shop")
        assert (await shop.execute_cypher(search, client=ada)).rows == [[[2]]]
    requirements = (await engine.prepare(search, CONFIG.limits)).requirements
    requirements.authorize(ada.principal, "shop")
    with pytest.raises(Forbidden):
        requirements.authorize(ada.principal, "neo4j")


async def test_a_null_vector_or_a_limit_of_zero_finds_nothing(node):
    assert await near(node, vector=None, limit=None) == []
    assert await near(node, vector=["no vector"], limit=0) == []
    assert await near(node, limit=2.0) == [1, 2]


@pytest.mark.parametrize(
    ("given", "code", "message"),
    [
        ({"name": "absent", "vector": None}, "Schema.IndexNotFound", "no vector index `absent`"),
        ({"name": "words"}, "ArgumentError", "is a full-text index"),
        ({"name": "cites"}, "TypeError", "needs a relationship variable"),
        ({"where": [["v", "=", None]], "limit": 0}, "Statement.PropertyNotFound", "`v` is not a"),
        ({"where": [["year", "<", [1]]]}, "ArgumentError", "with a list"),
        ({"limit": -1}, "ArgumentError", "must be from 0 to"),
        ({"limit": None}, "TypeError", "not null"),
        ({"vector": "a"}, "TypeError", "list of numbers"),
        ({"vector": [1, None]}, "ArgumentError", "query vector must be"),
        ({"vector": [1] * 4_097}, "TypeError", "dimensions"),
    ],
)
async def test_a_bad_search_is_explained_under_the_code_of_neo4j(server, given, code, message):
    with pytest.raises(CypherError, match=message) as raised:
        await near(server, **given)
    assert (raised.value.neo4j_code or raised.value.type) == code
