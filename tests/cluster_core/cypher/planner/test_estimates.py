"""Tests that estimates choose the right end in hierarchies, at hubs and for lists of any length."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution import store
from cluster_core.coordinator.statements.execution.store import cache_access
from tests.cluster_core.cypher.town import resample, rows_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

SIZES = [2_000, pytest.param(20_000, marks=[pytest.mark.slow, pytest.mark.full])]


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=SIZES)
async def node(request):
    """A country has 2 cities of 10 people. Person 0 follows everybody. One account owns all."""
    async with single_node(ClusterConfig(partition_count=8)) as node:
        for statement in (
            "CREATE CONSTRAINT FOR (n:Person) REQUIRE n.id IS UNIQUE",
            "CREATE CONSTRAINT FOR (n:Account) REQUIRE n.id IS UNIQUE",
            "CREATE (:Account {id: 1}), (:Bucket), (:Bucket)",
            """UNWIND range(0, $size / 20 - 1) AS i CALL (i) { CREATE (country:Country {id: i})
            FOREACH (j IN [2 * i, 2 * i + 1] | CREATE (city:City)-[:PART_OF]->(country)
                FOREACH (k IN range(0, 9) | CREATE (:Person {id: 10 * j + k})-[:LIVES_IN]->(city)))
            } IN TRANSACTIONS OF 100 ROWS""",
            """MATCH (hub:Person {id: 0}), (account:Account), (p:Person)
            CALL (*) { CREATE (hub)-[:FOLLOWS]->(p)<-[:OWNS]-(account) } IN TRANSACTIONS""",
            "CALL db.awaitIndexes()",
        ):
            with pytest.MonkeyPatch.context() as patch:  # the cache is built from the whole graph
                patch.setattr(cache_access, "PREFIX_SAVING_MIN", float("inf"))
                await rows_of(node, statement, size=request.param)
        await resample(node)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(cache_access, "PATIENCE_S_MIN", 30)
            await rows_of(
                node,
                "UNWIND range(0, 999) AS i MATCH (:Person {id: i})-[:FOLLOWS]->(p) RETURN count(p)",
            )
            yield node


async def count_and_reads(node, match, **parameters):
    result = await node.execute_cypher(f"{match} RETURN count(*)", parameters)
    return result.rows[0][0], result.scanned


@pytest.mark.parametrize("length", ["*", "*0..", "*2..9"])
async def test_a_hierarchy_is_searched_from_its_known_end(node, length):
    match = f"MATCH (:Person)-[:LIVES_IN|PART_OF{length}]->(:Country {{id: $id}})"
    count, reads = await count_and_reads(node, match, id=3)
    assert count == 20
    assert reads < 50


async def test_a_hub_and_a_leaf_each_get_their_plan(node):
    match = (
        "MATCH (:Person {id: $id})-[:FOLLOWS]->()-[:LIVES_IN]->()-[:PART_OF]->(:Country {id: 3})"
    )
    for key, expected, reads_max in [(1, 0, 5), (0, 20, 100)] * 2:
        count, reads = await count_and_reads(node, match, id=key)
        assert count == expected
        assert reads < reads_max


async def test_the_shorter_list_is_looked_up(node):
    match = """MATCH (p:Person)-[:LIVES_IN]->()-[:PART_OF]->(c:Country)
        WHERE p.id IN $people AND c.id IN $countries"""
    many = list(range(2_000))
    for people, countries, expected in [([1], many, 1), (many, [1], 20)] * 2:
        count, reads = await count_and_reads(node, match, people=people, countries=countries)
        assert count == expected
        assert reads < 50


@pytest.mark.parametrize(
    ("label", "has_cache"), [("Bucket", True), ("None", True), ("None", False)]
)
async def test_a_clean_up_starts_at_its_rare_label(node, monkeypatch, label, has_cache):
    if not has_cache:
        monkeypatch.setattr(store.SnapshotStore, "cache_statistics", lambda _: None)
    match = f"""MATCH (n:{label})<-[:OWNS]-(:Account {{id: $id}}) WHERE n.updated <> 5
        WITH n LIMIT 100 DETACH DELETE n"""
    count, reads = await count_and_reads(node, match, id=1)
    assert count == 0
    assert reads < 20
