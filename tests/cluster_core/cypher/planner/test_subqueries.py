"""Tests of semi-joins, shared subqueries and early reduction: the same answers from fewer rows."""

from contextlib import contextmanager
from math import inf
from random import Random
from unittest.mock import patch

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.planner import patterns, queries
from cluster_core.cypher.runtime import grouping
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.operators import sorting
from cluster_core.cypher.runtime.operators.semi_joins import FirstMatch
from cluster_core.cypher.runtime.pipeline import Subplan
from tests.cluster_core.cypher.logical.rule_switch import without_rules
from tests.cluster_core.cypher.town import STORAGES, resample, rows_of, steps_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

PEOPLE = 400
GIVEN = {"p": 7, "q": 11, "jwt": {"sub": 7}}
KNOWS = "(a)-[:KNOWS]->(b:Person) WHERE b.id = $p"
SELECTIVE = [
    f"EXISTS {{ MATCH {KNOWS} }}",
    "(a)-[:KNOWS]-(:Person {id: $p})",
    f"COUNT {{ {KNOWS} }} > 0",
    f"COUNT {{ {KNOWS} }} = 2",
    f"size([{KNOWS} | 1]) > 0",
    f"single(b IN [{KNOWS} | 1] WHERE true)",
    f"EXISTS {{ {KNOWS} }} AND NOT (EXISTS {{ (a)-[:KNOWS]->(b:Person) WHERE NOT (b.id > 5) }})",
    f"EXISTS {{ {KNOWS} }} OR (a)<-[:KNOWS]-(:Person {{id: $q}})",
    "EXISTS { (a)-[:KNOWS]->(b:Person) WHERE EXISTS { (b)-[:KNOWS]->(:Person {id: $p}) } }",
    "EXISTS { (a)-[:KNOWS]->(b:Person) WHERE $jwt.sub IS NOT NULL AND b.id = $jwt.sub }",
]
FAR = "(a)-[:KNOWS]->()-[:KNOWS]->()-[:KNOWS]->(:Person {id: $p})"
OTHERS = [
    "(a)-[:KNOWS*1..2]->(:Person {id: $p})",
    "EXISTS { (a)-[:KNOWS*1..2]->(b) WHERE b.age > a.age }",
    f"NOT {FAR}",
    f"a.id = 3 OR {FAR}",
    f"COUNT {{ {KNOWS} }} < 2",
    f"isEmpty([{KNOWS} | 1])",
    f"none(x IN [{KNOWS} | 1] WHERE true)",
    f"EXISTS {{ MATCH {KNOWS} RETURN count(*) }}",
    f"EXISTS {{ MATCH {KNOWS} RETURN b SKIP 1 }}",
    f"EXISTS {{ OPTIONAL MATCH {KNOWS} }}",
    f"EXISTS {{ MATCH {KNOWS} RETURN b UNION MATCH (a)<--(b:Person {{id: $q}}) RETURN b }}",
    "EXISTS { (b:Person {id: $p}) WHERE b.age = a.age }",
    "EXISTS { (a)-[:KNOWS]->(b) WHERE EXISTS { (b)-->(c:Person {id: $p}) WHERE c.age < a.age } }",
    "EXISTS { (a)-[:KNOWS]->()-[:KNOWS]->(c) WHERE c.age = a.age }",
]
PLACES = [
    "MATCH (a:Person) WITH * WHERE %s RETURN a.id ORDER BY a.id",
    "MATCH (a:Person) WHERE %s RETURN a.id SKIP 1 LIMIT 3",
    "MATCH (c:City)<-[:IN]-(a) WHERE %s RETURN c.id, a.id SKIP 1 LIMIT 3",
    "MATCH (a:Person) WHERE %s RETURN a.id ORDER BY a.id DESC LIMIT 2",
    "MATCH (a:Person)-[:KNOWS]->(f) WHERE %s RETURN count(*)",
    "UNWIND [2, 1, 2] AS i MATCH (a:Person) WHERE %s RETURN i",
    "MATCH (c:City) OPTIONAL MATCH (c)<--(a) WHERE %s RETURN c.id, count(a) ORDER BY c.id",
    "MATCH (n) OPTIONAL MATCH (n)<-[:KNOWS]-(a) RETURN sum(CASE WHEN %s THEN n.id END)",
    "MATCH (a:Person) WHERE %s SET a.mark = 1 REMOVE a.mark RETURN sum(a.id)",
]
ROWS = "UNWIND range(20, 1, -1) AS i"
BRANCHES = "MATCH (c:City) OPTIONAL MATCH (c)<-[:IN]-(a) OPTIONAL MATCH (c)<-[:LIKES]-(b)"
REDUCED = {
    "hash": f"MATCH (a:Person) WHERE NOT {FAR} RETURN sum(a.id)",
    "first match": """MATCH (c:City) WHERE EXISTS {
        (c)<-[:IN]-()-[:KNOWS]-()-[:KNOWS]-(d) WHERE d.age > c.id } RETURN sum(c.id)""",
    "hops": "MATCH ()-[:IN]->(:City)<-[:LIKES]-(b) RETURN sum(DISTINCT b.id)",
    "last hop": "MATCH (c:City) OPTIONAL MATCH (c)<-[:IN]-() RETURN sum(DISTINCT c.id)",
    "clauses": "MATCH ()-[:IN]->(c) OPTIONAL MATCH (c)<-[:LIKES]-(b) RETURN max(b.id + c.id)",
    "hops of each row": """UNWIND [9, 20, 9] AS age CALL (age) {
        MATCH (a:Person)-[:IN]->(c) WHERE a.age < age OPTIONAL MATCH (c)<-[:LIKES]-(b)
        RETURN count(DISTINCT b) AS n } RETURN age, n""",
    "branches": f"{BRANCHES} RETURN c.id, count(DISTINCT a), min(b.id), max(c.id) ORDER BY c.id",
    "maps of null": f"""{BRANCHES} RETURN c.id % 3 AS k, size(collect(DISTINCT {{age: a.age}})),
        sum(DISTINCT coalesce(b.id, -1)) ORDER BY k""",
    "input branch": """MATCH (c:City)<-[:IN]-(a) OPTIONAL MATCH (c)<-[:LIKES]-(b)
        RETURN c.id, count(DISTINCT a), count(DISTINCT b) ORDER BY c.id""",
    "count": f"{ROWS} RETURN sum(COUNT {{ (c:City) WHERE c.id % 2 = 0 }})",
    "collect": f"{ROWS} RETURN i IN COLLECT {{ MATCH (c:City) RETURN c.id * 2 }}",
    "exists": f"{ROWS} RETURN EXISTS {{ (c:City) WHERE c.id % 2 > 1 }}",
    "call": """UNWIND range(9, 1, -1) AS i
        CALL () { MATCH (c:City) RETURN c.id AS id ORDER BY -id LIMIT 2 } RETURN i, id""",
    "optional": f"{ROWS} OPTIONAL MATCH (c:City) WHERE c.id % 2 > 1 RETURN count(*), count(c)",
}


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request):
    """Person 0 knows person 7 twice, and the last two cities have no relationships."""
    random = Random(0)
    knows = [[0, 7], [0, 7], [7, 7]]
    knows += ([source, random.randrange(PEOPLE)] for source in [*range(PEOPLE)] * 3)
    config = ClusterConfig(partition_count=1, storage=STORAGES[request.param])
    with patch.multiple(cache_access, CACHED_COST_MIN=0, PATIENCE_S_MIN=30):
        async with single_node(config) as node:
            await rows_of(node, "CREATE CONSTRAINT FOR (p:Person) REQUIRE p.id IS UNIQUE")
            await rows_of(
                node,
                """UNWIND range(0, 21) AS id CREATE (c:City {id: id}) WITH collect(c) AS cities
                UNWIND range(0, $count - 1) AS id
                WITH id, cities[id % 20] AS home, cities[id % 19] AS liked
                CREATE (home)<-[:IN]-(p:Person {id: id, age: id % 37})-[:LIKES]->(liked)
                WITH collect(p) AS people UNWIND $knows AS pair
                WITH people[pair[0]] AS a, people[pair[1]] AS b CREATE (a)-[:KNOWS]->(b)""",
                count=PEOPLE,
                knows=knows,
            )
            await resample(node)
            yield node


@contextmanager
def as_written():
    async def passing(self, batch):
        yield batch

    rules = "existence_tests", "decorrelation", "early_deduplication", "separate_aggregation"
    with (
        without_rules(*rules),
        patch.object(patterns, "_DEGREE_ROWS_MIN", inf),
        patch.object(FirstMatch, "accept", passing),
        patch.multiple(queries, is_repeatable=lambda _: False, is_pure=lambda _: False),
    ):
        yield


async def profiled(node, statement):
    """Return the answer, and the most rows that any operator produced."""
    result = await node.execute_cypher(f"PROFILE {statement}", GIVEN, timeout_ms=60_000)
    return result.rows, max(step.rows for step in steps_of(result.plan))


async def rows_with_and_without(node, statement):
    answer, rows = await profiled(node, statement)
    with as_written():
        expected, written_rows = await profiled(node, statement)
    assert answer == expected, statement
    return rows, written_rows


@pytest.mark.parametrize("condition", SELECTIVE)
async def test_a_filter_on_a_key_reads_only_the_neighbours_of_that_key(node, condition):
    statement = f"MATCH (a:Person) WHERE {condition} RETURN a.id ORDER BY a.id"
    rows, written_rows = await rows_with_and_without(node, statement)
    assert 0 < rows < 40 < PEOPLE <= written_rows


@pytest.mark.parametrize("name", REDUCED)
async def test_the_same_answer_takes_far_fewer_rows(node, name):
    rows, written_rows = await rows_with_and_without(node, REDUCED[name])
    assert 3 * rows < written_rows or rows == PEOPLE < written_rows


@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize("place", PLACES)
async def test_a_condition_has_the_same_answer_in_any_place(node, place):
    for condition in (SELECTIVE + OTHERS)[PLACES.index(place) % 3 :: 3]:
        await rows_with_and_without(node, place.replace("%s", condition))


@pytest.mark.parametrize("name", ["hash", "hops", "collect", "call"])
async def test_a_shortcut_gives_up_without_spare_memory(node, name):
    with patch.object(ExecutionContext, "spare_bytes", 0):
        await rows_with_and_without(node, REDUCED[name])


async def test_a_key_from_the_row_keeps_the_order_and_duplicates_of_the_rows(node):
    statement = """UNWIND [11, 7, null, 11] AS id MATCH (a:Person)
        WHERE (a)-[:KNOWS]-(:Person {id: id}) RETURN id"""
    assert (await rows_with_and_without(node, statement))[0] < 40


async def test_branches_that_no_aggregate_reads_keep_all_input_rows(node):
    branch = "OPTIONAL MATCH (a)-[:IN]->(x#) OPTIONAL MATCH (x#)-->(y#) OPTIONAL MATCH (y#)-->()"
    statement = f"""MATCH (a:Person) WHERE (a)-[:IN]->() {branch.replace("#", "1")}
        {branch.replace("#", "2")} RETURN count(DISTINCT a), max(a.id)"""
    assert await rows_of(node, statement) == [[PEOPLE, PEOPLE - 1]]


async def test_a_subquery_exceeds_no_limit_for_a_row_that_its_pattern_lacks(node):
    statement = f"""MATCH (a:Person) WHERE a.age = 0 AND EXISTS {{
        {KNOWS} AND size(range(0, a.age * 1000000000)) = 1 }} RETURN min(a.id)"""
    assert await value_of(node, statement, **GIVEN) == 0


async def test_a_subquery_fails_only_for_a_row_that_its_pattern_has(node):
    failing = f"EXISTS {{ {KNOWS} AND 1 / a.id >= 0 }} RETURN sum(a.id)"
    await rows_with_and_without(node, f"MATCH (a:Person) WHERE a.age > 0 AND {failing}")
    with pytest.raises(CypherError, match="by zero"):
        await profiled(node, f"MATCH (a:Person) WHERE {failing}")
    assert await rows_of(node, "MATCH (a:Absent) RETURN COLLECT { RETURN 1 / $z }", z=0) == []


@pytest.mark.parametrize("use", ["RETURN EXISTS { %s }", "CALL (a) { %s LIMIT 1 } RETURN b.id"])
async def test_lookups_by_key_share_a_pipeline(node, use):
    subquery = "MATCH (b:Person {id: $p}) WHERE b.age < a.age RETURN b"
    with patch.object(Subplan, "started", autospec=True, side_effect=Subplan.started) as started:
        await profiled(node, f"MATCH (a:Person) {use.replace('%s', subquery)}")
    assert started.call_count < 10


async def test_an_uncorrelated_subquery_sees_the_writes_of_earlier_rows(node):
    statement = """UNWIND range(1, 3) AS i CALL () {
            CREATE (t:Temporary) WITH t UNWIND [1, 2] AS j
            CALL () { MATCH (u:Temporary) RETURN count(u) AS n }
            RETURN t, n + COUNT { (:Temporary) } AS twice }
        DELETE t RETURN collect(twice)"""
    assert await value_of(node, statement) == [2, 2, 4, 4, 6, 6]


async def test_a_random_subquery_runs_for_each_row(node):
    statement = """UNWIND range(1, 9) AS i CALL () { RETURN rand() AS x }
        WITH x, COLLECT { RETURN rand() } AS y RETURN count(DISTINCT x) + count(DISTINCT y)"""
    assert await value_of(node, statement) == 18


async def test_early_deduplication_tells_an_integer_from_a_float(node):
    statement = """UNWIND [1, 1.0] AS x MATCH ()-[:IN]->(c) OPTIONAL MATCH (c)<-[:LIKES]-(b {id: 0})
        RETURN collect(DISTINCT toString(x + b.id))"""
    assert await value_of(node, statement) == ["1", "1.0"]


@pytest.mark.parametrize("value", ["range(k, 500)", "{items: range(k, 500)}"])
@pytest.mark.parametrize(
    ("clauses", "expected"),
    [
        ("WITH key, count(i) AS n RETURN collect(n)", [2_400, 1_200]),
        ("WITH DISTINCT key, i % 2 AS odd RETURN count(*)", 4),
        ("WITH k, i ORDER BY key, i DESC RETURN collect([k, i])[1199..1201]", [[1, 1], [2, 1200]]),
    ],
)
async def test_a_key_that_many_rows_share_is_examined_once(node, value, clauses, expected):
    statement = f"UNWIND [2, 1, 2] AS k WITH k, {value} AS key UNWIND range(1, 1200) AS i {clauses}"
    with (
        patch.object(grouping, "equivalence_key", wraps=grouping.equivalence_key) as grouped,
        patch.object(sorting, "sort_key", wraps=sorting.sort_key) as ranked,
    ):
        assert await value_of(node, statement) == expected
    assert grouped.call_count + ranked.call_count == 3
