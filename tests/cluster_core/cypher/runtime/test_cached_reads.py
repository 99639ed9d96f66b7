"""Tests of reads through the column cache: what they touch, and values that change type."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.graph.model.values import INT_MAX
from tests.cluster_core.cypher.town import plan_of, resample, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.slow,
    pytest.mark.usefixtures("patient_statements"),
]

COUNT = 1_200
BIG = 1 << 60
LIMITS = LimitConfig(query_scanned_max=3 * COUNT, cypher_memory_bytes_max=1 << 19)
"""The memory limit makes batches of 512 rows."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    """A ring of nodes with two hubs. Some nodes are in the base, and others in the tail."""
    async with single_node(ClusterConfig(partition_count=2, limits=LIMITS)) as node:
        await rows_of(node, "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE")
        await rows_of(node, "CREATE CONSTRAINT FOR (n:N) REQUIRE n.wide IS UNIQUE")
        for first in range(0, COUNT, 200):
            await rows_of(
                node,
                """UNWIND range($first, $first + 199) AS i
                CREATE (n:N {id: i, wide: $big - i, odd: CASE i WHEN 700 THEN 0.5 ELSE i END})
                WITH n MATCH (before:N {id: n.id - 1}), (hub:N {id: n.id % 2})
                CREATE (before)-[:NEXT]->(n)-[:TO]->(hub)""",
                first=first,
                big=BIG,
            )
        await rows_of(node, "MATCH (n:N) RETURN max(n.id)")
        await rows_of(node, "MATCH (n:N) WHERE n.id IN [3, 1198] SET n.touched = true")
        await rows_of(node, "CREATE (:N {id: 2.5}), (:N {id: 'text'}), (:N)")
        await resample(node)
        yield node


@pytest.mark.parametrize(
    ("rest", "ids"),
    [
        ("WHERE n.id >= 2 AND n.id < 5 RETURN n.id ORDER BY n.id + 0", [2, 2.5, 3, 4]),
        ("WHERE n.id > 1197 RETURN n.id ORDER BY n.id + 0", [1198, 1199]),
        ("RETURN n.id ORDER BY n.id LIMIT 6", ["text", 0, 1, 2, 2.5, 3]),
        ("RETURN n.id ORDER BY n.id DESC LIMIT 4", [None, 1199, 1198, 1197]),
        ("WHERE n.id < 900 RETURN n.id ORDER BY n.id DESC SKIP 1 LIMIT 2", [898, 897]),
        ("WHERE n.wide < $big - 1197 RETURN n.id ORDER BY n.id + 0", [1198, 1199]),
        ("RETURN n.id ORDER BY n.wide LIMIT 3", [1199, 1198, 1197]),
    ],
)
async def test_a_constraint_serves_ranges_and_order(node, rest, ids):
    result = await node.execute_cypher(f"MATCH (n:N) {rest}", {"big": BIG})
    assert [it for (it,) in result.rows] == ids
    assert result.scanned < COUNT / 4


async def test_cached_reads_do_not_count_toward_the_scan_limit(node):
    result = await node.execute_cypher("MATCH (a:N)-[:NEXT*1..5]->(b) RETURN count(b.id)")
    assert result.rows == [[5 * COUNT - 15]]
    assert result.scanned > LIMITS.query_scanned_max


async def test_paths_through_hubs_are_counted_without_listing_them(node):
    result = await node.execute_cypher(
        "MATCH (a)-[:TO]->(h)<-[:TO]-(b) WHERE b.id > 9 RETURN count(*)"
    )
    sources = [range(2, COUNT, 2), range(1, COUNT, 2)]
    assert result.rows == [[sum((len(it) - 1) * sum(i > 9 for i in it) for it in sources)]]
    assert result.scanned < 4 * COUNT


async def test_aggregates_are_exact_when_one_batch_has_another_type(node):
    ((total, least, distinct),) = await rows_of(
        node, "MATCH (n:N) RETURN sum(n.odd), min(abs(n.odd - 1)), count(DISTINCT n.odd * 2 % 2)"
    )
    assert (total, least, distinct) == (sum(range(COUNT)) - 699.5, 0, 2)
    assert await value_of(node, "MATCH (n:N) RETURN sum(n.wide / 1024)") == sum(
        (BIG - i) // 1024 for i in range(COUNT)
    )


@pytest.mark.parametrize("value", ["sum(n.wide)", "max(n.wide * 8)", f"max(n.odd + {INT_MAX})"])
async def test_an_overflow_is_an_error(node, value):
    with pytest.raises(CypherError, match="overflow"):
        await rows_of(node, f"MATCH (n:N) RETURN {value}")


@pytest.mark.parametrize(
    "condition",
    ["n.odd <> 0 AND 2400 / n.odd = 2", "CASE n.odd WHEN 0 THEN false ELSE 2400 / n.odd = 2 END"],
)
async def test_a_division_is_skipped_for_rows_that_do_not_reach_it(node, condition):
    assert await value_of(node, f"MATCH (n:N) WITH n WHERE {condition} RETURN count(*)") == 399


async def test_an_expansion_keeps_the_order_of_sorted_rows(node):
    statement = """MATCH (n:N) WHERE 0 < n.id < 9 WITH n ORDER BY n.id DESC
        MATCH (n)-[:NEXT]-() RETURN collect(n.id)"""
    assert await value_of(node, statement) == [i for i in range(8, 0, -1) for _ in range(2)]


async def test_a_join_by_value_reads_only_its_matches(node):
    result = await node.execute_cypher(
        "UNWIND range(-50, 149) AS i MATCH (n:N {odd: i * 1.0}) RETURN count(n), sum(n.id)"
    )
    assert (result.rows, result.scanned < COUNT / 4) == ([[150, sum(range(150))]], True)


async def test_profile_has_the_time_of_each_operator(node):
    steps = await plan_of(node, "PROFILE MATCH (n:N)-[:NEXT]->(m) RETURN m.id % 3, count(*)")
    assert all(step.time_ms > 0 for step in steps)


@pytest.mark.parametrize(
    ("rest", "expected"),
    [
        ("RETURN max(n.wide + 1)", {"NodeScan": "columns", "Aggregate": "columns"}),
        ("RETURN max(apoc.text.base64Encode(toString(n.id)))", {"Aggregate": "both"}),
        (
            "RETURN COUNT { (n)-->(m) WHERE apoc.text.base64Encode(toString(m.id)) = '' }",
            {"Project": "columns", "Expand": "columns", "Filter": "both"},
        ),
        ("WITH n ORDER BY n.wide + 1 LIMIT 2 SET n.odd = n.odd", {"Top": "columns", "Set": "rows"}),
    ],
)
async def test_profile_tells_columns_from_rows(node, rest, expected, monkeypatch):
    monkeypatch.setattr(cache_access, "PREFIX_SAVING_MIN", 1)
    steps = await plan_of(node, f"PROFILE MATCH (n:N) {rest}")
    assert {step.name: step.execution for step in steps}.items() >= expected.items()
    assert not any(step.execution for step in await plan_of(node, f"EXPLAIN MATCH (n:N) {rest}"))


async def test_a_lookup_tells_apart_integers_with_one_float_key(node, monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    await rows_of(node, "MATCH (n:N) RETURN n.id ORDER BY n.wide LIMIT 1")  # builds the index
    assert await rows_of(node, "MATCH (n:N {wide: $wide}) RETURN n.id", wide=BIG - 5) == [[5]]
