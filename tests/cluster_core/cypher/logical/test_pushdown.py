"""Tests that pushdown and late projection save rows, and change no answer, order or error."""

from random import Random

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.logical.rules import RULES
from tests.cluster_core.cypher.logical.random_chains import MIXED, compare_chains
from tests.cluster_core.cypher.logical.rule_switch import without_rules
from tests.cluster_core.cypher.town import STORAGES, plan_of, resample, rows_of
from tests.cluster_core.single_node import single_node

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.usefixtures("patient_statements"),
]

RING = 60


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request):
    async with single_node(
        ClusterConfig(partition_count=1, storage=STORAGES[request.param])
    ) as node:
        await rows_of(node, "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE")
        await rows_of(node, "UNWIND range(0, $n - 1) AS i CREATE (:N {id: i})", n=RING)
        ring = "MATCH (a:N), (b:N {id: (a.id + 1) % $n}) CREATE (a)-[:T {w: a.id}]->(b)"
        await rows_of(node, ring, n=RING)
        await rows_of(node, MIXED)
        await resample(node)
        yield node


async def most_rows(node, statement, operator=""):
    steps = await plan_of(node, f"PROFILE {statement}", id=7, one=1)
    return max(step.rows for step in steps if step.name.startswith(operator))


@pytest.mark.parametrize(
    "statement",
    [
        "MATCH (a:N)--()--(c) WITH a AS x, c WHERE x.id = $id RETURN c.id",
        "MATCH (a:N)--(b) WITH DISTINCT a.id AS id, b ORDER BY b.id WHERE id = $id + 1 RETURN b.id",
        "MATCH (a:N) OPTIONAL MATCH (a)-->(b) WITH a, count(b) AS n WHERE a.id = $id RETURN n",
        "MATCH (a:N) OPTIONAL MATCH (a)-->(b:N) WITH * WHERE b.id = $id RETURN a.id",
        "MATCH (a:N) UNWIND [1, 2] AS i WITH * WHERE a.id = toInteger($id) RETURN i",
        "UNWIND [{id: 1}, {id: 2}] AS row MATCH (a:N) WITH * WHERE a.id = row.id RETURN a.id",
        "MATCH (a:N {id: $id}), (b:N) WITH * WHERE id(b) = id(a) RETURN b.id",
        "MATCH (a:N) WITH a, a.id AS id MATCH (a)-->(:N {id: $id}) RETURN id",
        "CALL () { MATCH (a:N) RETURN a UNION MATCH (a:N)-->() RETURN a }"
        " WITH a WHERE a.id = $id RETURN a.id",
        "MATCH (a:N) CALL (a) { MATCH (a)--(b) RETURN count(b) > 1 AS ok }"
        " WITH * WHERE a.id = $id AND ok = true RETURN a.id",
        "MATCH (a:N) CALL (a) { MATCH (a)--(b:N) RETURN b } WITH * WHERE b.id = $id RETURN a.id",
        "MATCH (a:N) WHERE COUNT { (a)--(:N {id: $id}) } >= $one RETURN a.id",
        "RETURN COUNT { MATCH (a:N)-->(b) WITH * WHERE a.id = $id }",
        "MATCH p = (:N {id: 0})-[*]->() WITH relationships(p) AS steps"
        " WHERE all(r IN steps WHERE r.w < 3) RETURN count(*)",
        "MATCH (:N {id: 0})-[rs*]->() WITH * WHERE none(r IN rs WHERE r.w = 1 + 2) RETURN count(*)",
        "MATCH (a:N) WITH * WHERE a.id = $id AND apoc.util.validatePredicate(a.id < 0, 'no', [])"
        " SET a.seen = true RETURN a.id",
    ],
)
async def test_a_late_condition_reads_only_its_rows(node, statement):
    with without_rules(*RULES):
        expected = await rows_of(node, statement, id=7, one=1)
        assert await most_rows(node, statement) >= RING
    assert sorted(await rows_of(node, statement, id=7, one=1)) == sorted(expected) != []
    assert await most_rows(node, statement) <= 4


@pytest.mark.parametrize("operator", [">", ">=", "="])
@pytest.mark.parametrize("bound", [-1, -0.5, 0, 1, None, "text"])
async def test_a_count_is_compared_with_any_parameter(node, operator, bound):
    statement = f"MATCH (a:N) WHERE COUNT {{ (a)--(:N {{id: 7}}) }} {operator} $bound RETURN a.id"
    with without_rules(*RULES):
        expected = await rows_of(node, statement, bound=bound)
    assert sorted(await rows_of(node, statement, bound=bound)) == sorted(expected)


async def test_a_long_condition_is_not_copied_into_many_branches(node):
    union = " UNION ALL ".join(["MATCH (a:M) RETURN a"] * 25)
    condition = " OR ".join(f"a.k > {bound}" for bound in range(25))
    steps = await plan_of(node, f"EXPLAIN CALL () {{ {union} }} WITH a WHERE {condition} RETURN a")
    assert [step.name for step in steps].count("Filter") == 1


async def test_nested_disjunctions_are_not_all_expanded(node):
    statement = ""
    for level in range(4):
        keys = " OR ".join(f"{'ab'[key % 2]}{level}.id = {key}" for key in range(8))
        inner = f" AND COUNT {{ {statement} }} > a{level}.id" if statement else ""
        statement = f"MATCH (a{level}:N)-[:T*1..3]->(b{level}:N) WHERE ({keys}){inner}"
    names = [step.name for step in await plan_of(node, f"EXPLAIN {statement} RETURN count(*)")]
    assert names.count("UnionSeek") <= 4
    assert len(names) < 600


async def test_values_are_computed_only_for_the_rows_within_a_limit(node):
    statement = "MATCH (a:N) RETURN [(a)-->(b) | b.id] ORDER BY -a.id LIMIT 2"
    assert await rows_of(node, statement) == [[[0]], [[RING - 1]]]
    assert await most_rows(node, statement, "Expand") == 2


async def test_an_aggregating_subquery_runs_only_for_the_rows_within_a_limit(node):
    statement = (
        "MATCH (a:N) CALL (a) { MATCH (a)-->(b) RETURN collect(b.id) AS ids }"
        " CALL (a) { MATCH (a)<--(b) RETURN max(b.id) AS last }"
        " RETURN ids, last ORDER BY -a.id LIMIT 2"
    )
    assert await rows_of(node, statement) == [[[0], RING - 2], [[RING - 1], RING - 3]]
    assert await most_rows(node, statement, "Expand") == 2


@pytest.mark.parametrize(
    ("clauses", "count"),
    [
        ("MATCH (a:M)-->() WITH a WHERE a.flag", 3),
        ("MATCH (a:M) UNWIND range(1, a.k) AS i WITH a WHERE 4 / a.k = 2", 2),
        ("MATCH (a:M) WITH a WHERE a.v > 0 MATCH (a)-->() WHERE a.flag", 2),
        ("MATCH (:M {k: 1})-[s*]->({k: 2}) WITH s WHERE all(r IN s WHERE 1 / r.w = 1)", 1),
        ("UNWIND [1, 2] AS i MATCH (a:Absent) WITH * WHERE elementId(a) = [i][0].id", 0),
        ("MATCH p = shortestPath((:M {k: 1})-[*]->(:M {k: 3})) WITH p WHERE length(p) > 1", 0),
        ("CREATE (a:Gone) DELETE a WITH a UNWIND [] AS i WITH a WHERE a.k = 1", 0),
        ("MATCH (a:M) UNWIND [] AS i WITH a WHERE size(range(0, a.k * 1000000000)) > 1", 0),
        ("MATCH (a:N {k: 9}) WITH a MATCH (b) WHERE elementId(b) = toString(1 / 0)", 0),
        ("MATCH (a:N {k: 9}) WITH a MATCH (:N {id: 1})-[*1..2 {w: 1 / 0}]->(a)", 0),
        (
            "MATCH (a:N {k: 9}) WITH a MATCH (:N {id: 0})-[s*]->(a)"
            " WHERE all(r IN s WHERE 1 / r.w = 1)",
            0,
        ),
        ("MATCH (a:N {k: 9}) WITH a MATCH (b) WHERE id(b) IN [1]", 0),
        ("WITH [1][0] AS n MATCH (a:N {k: 9}) WITH * MATCH (n)-->(a)", 0),
        ("CREATE (g:Gone) DELETE g WITH g MATCH (a:N {k: 9}) WITH * MATCH (:N {id: g.id})", 0),
    ],
)
async def test_a_condition_has_no_effect_on_rows_that_never_reach_it(node, clauses, count):
    assert await rows_of(node, f"{clauses} RETURN count(*)") == [[count]]


@pytest.mark.parametrize(
    "condition", ["a.flag", "1 / a.k = 1", "a.k = 1 / 0", "elementId(a) = 1 / 0"]
)
async def test_a_condition_still_fails_for_a_row_that_reaches_it(node, condition):
    with pytest.raises(CypherError, match=r"by zero|boolean"):
        await rows_of(node, f"MATCH (a:M) UNWIND [1] AS i WITH * WHERE {condition} RETURN i")


@pytest.mark.parametrize("test", ["a.id = i", "a.id = i + 0", "a.id IN [i]", "b.id = i"])
async def test_the_order_of_the_input_is_kept(node, test):
    statement = (
        f"UNWIND $ids AS i MATCH (a:N) WITH * MATCH (a)-->(b:N) WITH * WHERE {test} RETURN i"
    )
    assert await rows_of(node, statement, ids=[9, 2, 30, 2]) == [[9], [2], [30], [2]]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
async def test_random_statements_have_the_same_rows_without_the_rules(node, seed):
    await compare_chains(node, Random(seed))
