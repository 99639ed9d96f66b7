"""Tests of the planner: access paths, join order, and work that a plan omits."""

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from tests.cluster_core.cypher.logical.rule_switch import without_rules
from tests.cluster_core.cypher.town import STORAGES, plan_of, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

PEOPLE = 400


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request: pytest.FixtureRequest) -> AsyncIterator[KotobaCluster]:
    async with single_node(
        ClusterConfig(partition_count=4, storage=STORAGES[request.param])
    ) as node:
        await node.execute_cypher("CREATE INDEX FOR (p:Person) ON (p.rank)")
        await node.execute_cypher("CREATE INDEX FOR (p:Person) ON (p.mixed)")
        await node.execute_cypher("CREATE CONSTRAINT FOR (c:Club) REQUIRE c.id IS UNIQUE")
        await node.execute_cypher(
            """UNWIND range(0, $people - 1) AS i
            CREATE (p:Person {id: i, rank: i / 2, mixed: [i, 'a', null][i % 3], half: i % 2})
            WITH collect(p) AS people
            CREATE (:Club {id: 1})<-[:IN]-(:Person {id: -1, rank: -1, half: 0})
            FOREACH (i IN range(1, $people - 1) |
                FOREACH (a IN [people[i - 1]] | FOREACH (b IN [people[i]] | CREATE (a)-[:T]->(b))))
            """,
            {"people": PEOPLE},
            timeout_ms=60_000,
        )
        await node.execute_cypher("CALL db.awaitIndexes()")
        await node.execute_cypher("MATCH (n) RETURN count(*)")  # waits until all is applied
        yield node


PLANS = [
    ("MATCH (p:Person)-->(c:Club) RETURN p", "NodeScan c:Club"),
    ("MATCH (p:Person) MATCH (p)-->(c:Club) RETURN p", "NodeScan c:Club"),
    ("MATCH (a:Person {half: 1})-[:T]->(b:Person {id: 7}) RETURN a", "NodeScan b:Person"),
    ("MATCH (a:Person {half: 1})-[:T]->(b:Person {rank: $r}) RETURN a", "NodeIndexSeek b:Person"),
    ("MATCH (a:Person)--(c:Club {id: $id}) RETURN a", "NodeUniqueIndexSeek c:Club"),
    ("MATCH (a)-[:T]->(b) WHERE elementId(b) = $cid RETURN a", "NodeByCid"),
    ("MATCH (a)-[r:IN]->(b) RETURN a", "RelationshipScan r:IN"),
    ("MATCH (a:Person) RETURN count(a)", "CountInStore a:Person"),
    ("MATCH (a:Person) RETURN a ORDER BY a.rank LIMIT 3", "NodeIndexScanInOrder"),
]


@pytest.mark.parametrize(("statement", "first"), PLANS, ids=[first for _, first in PLANS])
async def test_the_plan_starts_with_the_expected_operator(
    node: KotobaCluster, statement: str, first: str
) -> None:
    step = (await plan_of(node, f"EXPLAIN {statement}"))[0]
    assert f"{step.name} {step.details}".startswith(first)


@pytest.mark.parametrize(
    ("rest", "operator"),
    [
        ("-[*1..3]-(b) WHERE b <> a RETURN count(DISTINCT b)", "CountReach"),
        ("-[*]-(b) RETURN DISTINCT b", "Reach"),
        ("-[*2..]-(b) RETURN DISTINCT b", "Trails"),
        ("-->()-->(b) RETURN count(*)", "CountRelationships"),
        ("-->()-->(b) RETURN count(DISTINCT b)", "CountEnds"),
        (", (b:Person) WHERE b.id = a.size RETURN b", "NodeJoin"),
    ],
)
async def test_the_plan_contains_the_expected_operator(
    node: KotobaCluster, rest: str, operator: str
) -> None:
    if node.config.storage.column_cache_bytes_max:  # it groups node numbers, and needs no id sets
        operator = {"CountReach": "Reach", "CountEnds": "Expand"}.get(operator, operator)
    assert operator in [step.name for step in await plan_of(node, f"EXPLAIN MATCH (a:Club){rest}")]


@pytest.mark.parametrize(
    "statement",
    [
        "MATCH (p:Person)-->(c:Club) RETURN p",
        "MATCH (p:Person) RETURN p LIMIT 1",
        "MATCH (p:Person) RETURN p ORDER BY p.rank DESC, p.id LIMIT 3",
        "RETURN EXISTS { (:Person)-[:T*]-() }",
    ],
)
async def test_the_plan_reads_a_small_part_of_the_graph(
    node: KotobaCluster, statement: str
) -> None:
    whole = 2 * PEOPLE  # a label scan of the store reads an entry and a record for each
    assert (await node.execute_cypher(statement)).scanned < whole / 3


async def test_reordering_reads_a_hundredth_of_the_written_order(node: KotobaCluster) -> None:
    rest = "(p)-[:T*0..2]->()-[:IN]->(:Club {id: 1}) RETURN p.id"
    chosen = await node.execute_cypher(f"MATCH (p:Person) MATCH {rest}")
    with without_rules("match_fusion"):
        written = await node.execute_cypher(f"MATCH (p:Person) MATCH {rest}")
    assert chosen.rows == written.rows == [[-1]]
    assert 100 * chosen.scanned < written.scanned


@pytest.mark.parametrize(
    "order", ["rank, p.id DESC", "rank DESC, p.id", "mixed, p.id", "mixed DESC, p.id"]
)
async def test_an_index_ordered_limit_returns_a_prefix_of_the_full_order(
    node: KotobaCluster, order: str
) -> None:
    statement = f"MATCH (p:Person) WHERE p.id % 5 <> 0 RETURN p.id ORDER BY p.{order}"
    everything = await rows_of(node, statement)
    for count in (0, 1, 13, 14):
        assert await rows_of(node, f"{statement} LIMIT $count", count=count) == everything[:count]


async def test_profile_reports_rows_and_reads_per_operator(node: KotobaCluster) -> None:
    statement = (
        "PROFILE MATCH (a:Person {rank: 5}) OPTIONAL MATCH (a)-[:T]->(b {id: 12}) RETURN b.id"
    )
    result = await node.execute_cypher(statement)
    steps = await plan_of(node, statement)
    assert [(step.name, step.rows) for step in steps] == [
        ("NodeIndexSeek", 2),
        ("Filter", 2),
        ("Expand", 2),
        ("Filter", 1),
        ("Optional", 2),
        ("Project", 2),
    ]
    assert sum(step.scanned or 0 for step in steps) == result.scanned


async def test_explain_runs_nothing(node: KotobaCluster) -> None:
    await node.execute_cypher("EXPLAIN MATCH (c:Club {id: $missing}) DETACH DELETE c")
    assert await value_of(node, "MATCH (c:Club) RETURN count(c)") == 1
