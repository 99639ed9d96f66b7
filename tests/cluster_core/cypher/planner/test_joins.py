"""Tests of joins by value and unions of seeks: the rows that they read, and their answers."""

from contextlib import AsyncExitStack

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.isolation import history
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.cached.scans import CachedScan
from cluster_core.cypher.runtime.operators import joins
from cluster_core.errors import Conflict
from tests.cluster_core.cypher.town import resample, rows_of, steps_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

SIZES = (120, 360)
STORED = """[0, -0.0, 1, 1.0, true, '1', 'a', 'A', [1, 2], [1.0, 2.0], [], ['a', 'a'], null, -1, -2,
    0.0 / 0, 9007199254740993, 9007199254740992.0, date('2020-01-01'), point({x: 1, y: 2})]"""
ASKED = f"{STORED} + [[1, null], [[1, 2]], {{a: 1}}, [1, 1.0, 'a'], false]"


async def fill(node, size):
    for statement in (
        "CREATE CONSTRAINT FOR (n:P) REQUIRE n.id IS UNIQUE",
        "CREATE CONSTRAINT FOR (n:Q) REQUIRE n.id IS UNIQUE",
        "CREATE INDEX FOR (n:P) ON (n.name)",
        "CREATE INDEX FOR (n:P) ON (n.day)",
        "CREATE INDEX FOR ()-[r:R]-() ON (r.id)",
        "CREATE INDEX FOR ()-[r:S]-() ON (r.id)",
        """UNWIND range(1, $size) AS i WITH i, date('2020-01-01') + duration({days: i}) AS day
        CREATE (:P {id: i, name: 'P' + i, plain: i, refs: [i, i + 1], day: day})
            -[:R {id: i, plain: i, day: day}]->(:Q {id: i})""",
        "MATCH (p:P {id: 3}) CREATE (p)-[:S {id: 3}]->(p)",
        f"""WITH {STORED} AS values UNWIND range(0, size(values) - 1) AS k
        CREATE (n:V {{k: k, v: values[k], w: values[k - 2]}})-[:V {{k: k, v: values[k]}}]->(n)""",
        "MATCH (n:V) WHERE n.k % 2 = 0 SET n:W",
        "CALL db.awaitIndexes()",
    ):
        await rows_of(node, statement, size=size)
    await resample(node)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def nodes():
    async with AsyncExitStack() as stack:
        config = ClusterConfig(partition_count=2)
        nodes = [await stack.enter_async_context(single_node(config)) for _ in SIZES]
        for node, size in zip(nodes, SIZES, strict=True):
            await fill(node, size)
        yield nodes


@pytest.fixture
def node(nodes):
    return nodes[0]


@pytest.fixture(autouse=True, params=["cache", "store"])
def source(request, monkeypatch):
    for name in ("CACHED_COST_MIN", "TRACKED_COST_MIN"):
        monkeypatch.setattr(cache_access, name, 0 if request.param == "cache" else float("inf"))
    return request.param


async def profile(node, match, rows):
    statement = f"PROFILE UNWIND range(1, $rows) AS i MATCH {match} RETURN count(*)"
    result = await node.execute_cypher(statement, {"rows": rows}, timeout_ms=60_000)
    return result, {step.name: step.rows for step in steps_of(result.plan)}


@pytest.mark.parametrize("rows", [5, pytest.param(70, marks=pytest.mark.full)])
@pytest.mark.parametrize(
    ("match", "operator", "each", "more"),
    [
        ("()-[:R {id: i}]->()", "RelationshipIndexSeek", 1, 0),
        ("()-[r:R]-() WHERE r.id IN [i, i + 1]", "RelationshipIndexSeek", 4, 0),
        ("()-[r:R]->(:Q) WHERE r.id > 3 AND r.id < 6", "RelationshipIndexSeek", 2, 0),
        ("()-[:R|S {id: i}]->()", "RelationshipUnionSeek", 1, 1),
        ("(n:P) WHERE n.name IN ['P' + i, 'P100']", "NodeIndexSeek", 2, 0),
        ("(n:P) WHERE n.id = i OR n.name = 'P' + (2 * i - 1) % 100", "NodeUnionSeek", 2, -1),
        ("(:P|Q {id: i})", "NodeUnionSeek", 2, 0),
        ("(n) WHERE n:P AND n.name = 'P1' OR n:Q AND n.id = 2", "NodeUnionSeek", 2, 0),
    ],
)
async def test_reads_by_key_do_not_grow_with_the_graph(nodes, rows, match, operator, each, more):
    for node in nodes:
        result, operators = await profile(node, match, rows)
        assert result.rows == [[each * rows + more]]
        assert operator in operators
        assert result.scanned <= 8 * rows


@pytest.mark.parametrize(
    ("match", "count"),
    [
        ("(n:P) WHERE toLower(n.name) = 'p' + i", 50),
        ("(n:P) WHERE n.id % 20 = i % 20 AND i / 20 = n.id / 20", 50),
        ("(n:P) WHERE n.plain IN [i, i + 1, i]", 100),
        ("(n:P) WHERE i IN n.refs", 99),
        ("(n:P) WHERE n.plain = i OR -n.id = -i - 1", 100),
        ("()-[r:R {plain: i}]->()", 50),
        ("()-[r:R {day: date('2020-01-01') + duration({days: i})}]->()", 50),
    ],
)
async def test_a_join_without_an_index_builds_no_product(nodes, match, count):
    for node, size in zip(nodes, SIZES, strict=True):
        result, operators = await profile(node, match, 50)
        assert result.rows == [[count]]
        assert max(operators.values()) <= 2 * count
        assert result.scanned <= 5 * size


@pytest.mark.parametrize("in_blocks", [False, pytest.param(True, marks=pytest.mark.full)])
@pytest.mark.parametrize(
    ("pattern", "condition"),
    [
        ("(n:V)", "coalesce(n.v) = x"),
        ("(n:V)", "n.v = x"),
        ("(n:V)", "n.v IN x"),
        ("(n:V)", "x IN n.v"),
        ("(n:V)", "[n.v] = [x] AND n.k % 2 = i % 2"),
        ("(n:V)", "{a: n.v} = x"),
        ("(n)", "n.v = x OR n.w IN x OR n.k = i"),
        ("(n)", "n:W OR n:V AND n.v = x"),
        ("()-[n:V]-()", "n.v = x"),
        ("()-[n:V]->()", "n.v IN x OR n.k = i"),
    ],
)
async def test_a_join_has_the_rows_of_a_filter_in_input_order(
    node, monkeypatch, in_blocks, pattern, condition
):
    if in_blocks:
        monkeypatch.setattr(joins, "_MEMORY_SHARE", 1 << 60)
        monkeypatch.setattr(joins, "BATCH", 16)
        monkeypatch.setattr(joins, "_KERNEL_BATCHES", 1)
    match = f"WITH {ASKED} AS xs UNWIND range(0, 24) AS i WITH i, xs[i] AS x MATCH {pattern} WHERE"
    found = await rows_of(node, f"{match} {condition} RETURN i, n.k")
    expected = await rows_of(node, f"{match} n:V AND coalesce({condition}, false) RETURN i, n.k")
    assert sorted(found) == sorted(expected) != []
    assert [i for i, _ in found] == sorted(i for i, _ in found)


@pytest.mark.parametrize(
    ("condition", "guard", "count"),
    [
        ("100 / (n.id - 1) = 100 / (i + 1)", "n.id <> 1", 6),
        ("100 / n.id = 100 / i", "n.id <= i", 5),
        ("(n.id = i * i / i OR n.name = 'P1')", "n.plain - i <= 0", 9),
    ],
)
async def test_a_failing_key_raises_only_for_a_match(node, condition, guard, count):
    match = "UNWIND range(0, 5) AS i MATCH (n:P) WHERE"
    assert await value_of(node, f"{match} {guard} AND {condition} RETURN count(*)") == count
    with pytest.raises(CypherError, match="zero"):
        await rows_of(node, f"{match} {condition} RETURN count(*)")


async def test_a_true_alternative_overrides_the_error_of_another(node):
    match = "(n:P) WHERE (n.id = 1 / (i - 1) OR n.name = 'P1') AND n.plain + 0 < 2"
    result, operators = await profile(node, match, 5)
    assert (result.rows, "NodeUnionSeek" in operators) == ([[5]], True)


async def test_exists_builds_its_hash_table_for_many_rows_at_once(nodes):
    match = "(q:Q {id: i}) WHERE NOT EXISTS { MATCH (n:P) WHERE n.id * 2 = q.id }"
    result, _ = await profile(nodes[1], match, 200)
    assert result.rows == [[100]]
    assert result.scanned <= 10 * SIZES[1]


async def test_one_hash_table_serves_all_batches(node):
    result, operators = await profile(node, "(n:P) WHERE n.id + 0 = i", 2_500)
    assert result.rows == [[SIZES[0]]] == [[operators["NodeHashJoin"]]]
    assert result.scanned <= 2 * SIZES[0]


@pytest.mark.parametrize("source", ["cache"], indirect=True)
async def test_matches_from_the_stores_index_are_paired_in_one_batch(node, monkeypatch):
    lengths, accept = [], CachedScan.accept

    async def counting(stage, batch):
        async for output in accept(stage, batch):
            lengths.append(len(output))
            yield output

    monkeypatch.setattr(CachedScan, "accept", counting)
    await profile(node, "(n:P) WHERE n.day < date('2020-01-04') AND n.id <> i", 100)
    assert lengths == [200]


@pytest.mark.parametrize(
    "match",
    [
        "()-[r:S {id: i}]->()",
        "()-[r:S]->() WHERE r.id + 0 = i",
        "()-[r:S|R {id: i}]->()",
    ],
)
@pytest.mark.usefixtures("brief_locks")
async def test_a_join_sees_changes_and_conflicts_with_them(node, monkeypatch, match):
    monkeypatch.setattr(history, "ENTRY_BYTES", 1 << 60)  # no history fits
    read = f"UNWIND range(-70, -1) AS i MATCH {match} RETURN i"
    transaction = node.begin_cypher()
    assert (await transaction.run(read)).rows == []
    await rows_of(node, "MATCH (p:P {id: 1}) CREATE (p)-[:S {id: -1}]->(p)")
    assert await rows_of(node, read) == [[-1]]
    assert (await transaction.run(read)).rows == []
    await transaction.run("CREATE ()-[:S {id: -3}]->()")
    assert (await transaction.run(read)).rows == [[-3]]
    with pytest.raises(Conflict):
        await transaction.commit()
    await rows_of(node, "MATCH ()-[r:S {id: -1}]->() SET r.id = -2")
    assert await rows_of(node, read) == [[-2]]
    await rows_of(node, "MATCH ()-[r:S {id: -2}]->() DELETE r")
    assert await rows_of(node, read) == []
