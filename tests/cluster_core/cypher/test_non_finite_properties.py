"""Tests of stored NaN and infinity: every access path agrees with the plain expression."""

from math import inf, nan

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import AlreadyExists, ConstraintViolated
from cluster_core.scan.plan import Comparison, FindNodes
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

NUMBERS = [nan, -nan, inf, inf, -inf, None, *(n / 2 for n in range(-60, 4))]
ROWS = [{"k": 1, "x": x, "list": x and [x]} for x in NUMBERS]
PATTERNS = ("(n:Plain)", "(n:Indexed)", "(n:Composite {k: 1})", "()-[n:INDEXED]->()")
CONDITIONS = (
    *("n.x = $nan", "n.x <> $nan", "n.x = Inf", "n.x <> Inf", "n.x IN [$nan, -Inf, 'a', 1]"),
    *("n.x > 1", "n.x >= Inf", "n.x > Inf", "n.x < Inf", "n.x <= $nan", "n.x >= $nan"),
    *("NOT n.x < 1", "n.x = n.x", "n.x IN n.list", "n.x IN ['a', 1]", "isNaN(n.x)"),
    *("n.list = [$nan]", "n.list IN [[$nan], [Inf]]", "n.list = n.list"),
)
ENDINGS = (
    *(f"WHERE {condition} RETURN count(*)" for condition in CONDITIONS),
    "WHERE n.x > 0 RETURN n.x ORDER BY n.x DESC LIMIT 3",
    "WHERE n.x IS NOT NULL RETURN n.x ORDER BY n.x DESC LIMIT 3",
    "RETURN n.x ORDER BY n.x LIMIT 2",
    "RETURN n.x AS x, count(*) ORDER BY x",
    "RETURN DISTINCT n.list AS list ORDER BY list",
    "RETURN min(n.x), max(n.x), sum(n.x), stDev(n.x), count(n.x), count(DISTINCT n.x)",
)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    async with single_node(ClusterConfig(partition_count=2)) as node:
        for statement in (
            "CREATE INDEX FOR (n:Indexed) ON (n.x)",
            "UNWIND $rows AS row CREATE (n:Plain:Indexed:Composite)-[r:INDEXED]->(n) "
            "SET n = row, r = row",
            "CREATE INDEX FOR (n:Indexed) ON (n.list)",
            "CREATE INDEX FOR (n:Composite) ON (n.k, n.x)",
            "CREATE INDEX FOR ()-[r:INDEXED]-() ON (r.x)",
            "CREATE CONSTRAINT FOR (n:Unique) REQUIRE n.x IS UNIQUE",
            "CALL db.awaitIndexes()",
        ):
            await rows_of(node, statement, rows=ROWS)
        yield node


@pytest.fixture(params=[inf, 0], ids=["store", "cache"])
def source(request, monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", request.param)
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 30)


@pytest.mark.parametrize("pattern", PATTERNS)
async def test_stored_values_behave_like_computed_ones(node, source, pattern):
    for ending in ENDINGS:
        expected = await rows_of(node, f"UNWIND $rows AS n WITH n {ending}", rows=ROWS, nan=nan)
        found = await rows_of(node, f"MATCH {pattern} {ending}", nan=nan)
        assert repr(found) == repr(expected), ending


@pytest.mark.parametrize("label", ["Plain", "Indexed"])
@pytest.mark.parametrize("name", ["x", "list"])
async def test_a_join_pairs_infinities_but_no_nan(node, source, label, name):
    join = f"MATCH (a:Plain) WHERE NOT a.x < 2 MATCH (b:{label} {{{name}: a.{name}}}) RETURN b.x"
    assert await rows_of(node, join) == [[inf]] * 4


@pytest.mark.parametrize("label", ["Plain", "Indexed"])
async def test_a_json_query_finds_nan_by_equality_but_in_no_range(node, label):
    for op, value, count in ("eq", nan, 2), ("in", [nan], 2), ("gt", 2, 2), ("le", nan, 0):
        query = FindNodes(labels=(label,), where=Comparison("x", op, value))
        assert len((await node.execute_query(query)).rows) == count, op


@pytest.mark.parametrize(("value", "matches"), [(inf, 1), ([nan], 0)])
async def test_a_unique_value_has_one_owner(node, value, matches):
    create, count = "CREATE (:Unique {x: $x})", "RETURN count { (:Unique {x: $x}) }"
    assert await value_of(node, f"{create} {count}", x=value) == matches
    assert await value_of(node, count, x=value) == matches
    with pytest.raises(AlreadyExists):
        await rows_of(node, create, x=value)


@pytest.mark.parametrize(
    ("pattern", "error"), [("(n:Gap)", AlreadyExists), ("()-[n:GAP]->()", ConstraintViolated)]
)
async def test_nan_may_repeat_under_a_constraint(node, pattern, error):
    create = f"UNWIND $values AS x CREATE {pattern} SET n.x = x"
    await rows_of(node, create, values=[nan, nan])
    await rows_of(node, f"CREATE CONSTRAINT FOR {pattern} REQUIRE n.x IS KEY")
    await rows_of(node, create, values=[nan, nan, 1])
    await rows_of(node, f"MATCH {pattern} WHERE n.x = 1 SET n.x = NaN")
    await rows_of(node, create, values=[1])
    assert await value_of(node, f"MATCH {pattern} WHERE n.x IS NOT NULL RETURN count(*)") == 6
    with pytest.raises(error):
        await rows_of(node, f"MATCH {pattern} WHERE isNaN(n.x) WITH n LIMIT 1 SET n.x = 1")


@pytest.mark.parametrize(
    "merge", ["MERGE (node:M {x: x})", "CALL apoc.merge.node(['M'], {x: x}) YIELD node"]
)
async def test_merge_matches_infinity_and_refuses_nan(node, merge):
    statement = f"UNWIND $values AS x {merge} RETURN count(DISTINCT node)"
    assert await value_of(node, statement, values=[inf, -inf, inf]) == 2
    for value in (nan, [nan]):
        with pytest.raises(CypherError, match="NaN"):
            await rows_of(node, statement, values=[1, value])


async def test_setting_nan_again_writes_no_version(node):
    statement = "MERGE (n:Again) SET n.x = $x, n.list = [1, $x] RETURN n"
    first, second = [await value_of(node, statement, x=x) for x in (nan, -nan)]
    assert first.record.version == second.record.version


async def test_search_indexes_leave_the_values_out(node):
    for statement in (
        "CREATE VECTOR INDEX near FOR (n:S) ON n.x OPTIONS {indexConfig: {`vector.dimensions`: 2}}",
        "CREATE FULLTEXT INDEX words FOR (n:S) ON EACH [n.x]",
        "CREATE POINT INDEX FOR (n:S) ON (n.x)",
        "UNWIND [NaN, [NaN, 1.0], [Inf, 1.0], [1.0, 2.0], 'NaN'] AS x CREATE (:S {x: x})",
        "CALL db.awaitIndexes()",
    ):
        await rows_of(node, statement)
    search = "CALL db.index.{} YIELD node RETURN node.x"
    assert await value_of(node, search.format("vector.queryNodes('near', 9, [1, 1])")) == [1, 2]
    assert await value_of(node, search.format("fulltext.queryNodes('words', 'NaN')")) == "NaN"
