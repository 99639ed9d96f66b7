"""With ``as_of``, a restricted user sees only what both the past and the latest labels allow."""

import math

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.security.read_policy import ReadPolicy, ReadRule
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.reads.restricted_reader import RestrictedReader
from tests.cluster_core.cypher.restricted.pruned_copy import client_of, denying
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.usefixtures("patient_statements")

DENIALS = denying(("traverse", "nodes", "Secret"), ("read", "nodes", "Boss", "bio"))
GRANTS = ReadPolicy(
    frozenset(
        [
            ReadRule(False, "traverse", "edges"),
            ReadRule(False, "traverse", "nodes", "Person"),
            ReadRule(False, "read", "nodes", "Person", "id"),
            ReadRule(False, "read", "nodes", "Public"),
        ]
    )
)
SETUP = [
    "UNWIND [1, 2, 3] AS id CREATE (:Person:Public {id: id, bio: 'sea ' + id})",
    "MATCH (a), (b) WHERE b.id = a.id + 1 CREATE (a)-[:KNOWS]->(b)",
    "CREATE CONSTRAINT FOR (p:Person) REQUIRE p.bio IS UNIQUE",
    "CREATE FULLTEXT INDEX bios FOR (p:Person) ON EACH [p.bio]",
    "CALL db.awaitIndexes()",
]
ANSWERS = {
    "MATCH (p:Person) RETURN p.id, p.bio ORDER BY p.id": [[2, None], [3, "sea 3"]],
    "MATCH (p:Person) RETURN count(*)": [[2]],
    "MATCH ()-[r]->() RETURN count(r)": [[1]],
    "MATCH (p {id: 2}) RETURN COUNT { (p)--() }, keys(p)": [[1, ["id"]]],
    "MATCH (p:Public) WHERE p.bio IS NULL RETURN p.id": [[2]],
    "MATCH (p:Public) RETURN p.id ORDER BY p.bio DESC LIMIT 1": [[2]],
    "UNWIND [1, 2, 3] AS id MATCH (:Person {bio: 'sea ' + id}) RETURN id": [[3]],
    "CALL db.index.fulltext.queryNodes('bios', 'sea') YIELD node RETURN node.id": [[3]],
    "CALL apoc.meta.stats() YIELD nodeCount RETURN nodeCount": [[2]],
    "RETURN apoc.cypher.runFirstColumnSingle('MATCH (p) RETURN min(p.bio)', {})": [["sea 3"]],
}


@pytest.fixture
async def server():
    async with single_node(ClusterConfig(partition_count=2)) as server:
        for statement in SETUP:
            await server.execute_cypher(statement)
        yield server


async def now(server):
    return (await server.execute_cypher("MATCH (p) RETURN max(p.bio)")).timestamp


@pytest.mark.parametrize("cached_cost_min", [0, math.inf], ids=["cache", "store"])
@pytest.mark.parametrize(
    ("policy", "change"),
    [(DENIALS, "SET a:Secret, b:Boss"), (GRANTS, "REMOVE a:Person, b:Public")],
    ids=["denied", "no longer granted"],
)
async def test_new_labels_hide_the_past(server, policy, change, cached_cost_min, monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", cached_cost_min)
    past = await now(server)
    for write in f"MATCH (a {{id: 1}}), (b {{id: 2}}) {change}", "MATCH (p) DETACH DELETE p":
        await server.execute_cypher(write)
        for text, rows in ANSWERS.items():
            result = await server.execute_cypher(text, as_of=past, client=client_of(policy))
            assert result.rows == rows, (write, text)


async def test_labels_that_hide_no_more_leave_the_past_in_the_cache(server, monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    await server.execute_cypher("MATCH (p {id: 1}) SET p:Secret")
    past = await now(server)
    await server.execute_cypher("MATCH (p) SET p:Retired, p.bio = null REMOVE p:Secret")
    monkeypatch.setattr(RestrictedReader, "pages", None)
    text = "MATCH (p) RETURN min(p.bio)"
    result = await server.execute_cypher(text, as_of=past, client=client_of(DENIALS))
    assert result.rows == [["sea 2"]]


@pytest.mark.parametrize("consistency", ["strong", "eventual"])
async def test_the_latest_versions_count_toward_no_limit(consistency, monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", math.inf)
    limits = LimitConfig(query_scanned_max=250, query_bytes_max=2 << 20)
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as server:
        await server.execute_cypher("UNWIND range(1, 100) AS id CREATE ({id: id})")
        past = await now(server)
        for change in "<= 10 SET p:Secret", "% 2 = 0 DELETE p", "> 0 SET p.bio = $bio":
            await server.execute_cypher(f"MATCH (p) WHERE p.id {change}", {"bio": "x" * 50_000})
        result = await server.execute_cypher(
            "MATCH (p) RETURN count(p.id)",
            as_of=past,
            consistency=consistency,
            client=client_of(DENIALS),
        )
        assert result.rows == [[90]]
