"""Tests of quantified path patterns and path selectors: syntax, scoping, plans and bounds."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import OutcomeUnknown, TooLarge
from tests.cluster_core.cypher.town import STORAGES, TOWN, plan_of, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

ADA = "(:Person {name: 'Ada'})"


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request):
    """The town, and a complete graph of ten with a leaf. The latter has countless trails."""
    limits = LimitConfig(cypher_memory_bytes_max=8 << 20)
    config = ClusterConfig(partition_count=2, limits=limits, storage=STORAGES[request.param])
    async with single_node(config) as node:
        await node.execute_cypher(TOWN)
        await node.execute_cypher(
            """UNWIND range(1, 10) AS i CREATE (:K {i: i}) WITH count(*) AS made
            MATCH (a:K), (b:K) WHERE a.i < b.i CREATE (a)-[:T]->(b)"""
        )
        await node.execute_cypher("MATCH (k:K {i: 1}) CREATE (k)-[:T]->(:Leaf)")
        yield node


@pytest.mark.parametrize(
    ("statement", "rows"),
    [
        (
            "MATCH ((a {name: 'Ada'})-[:KNOWS]->(b)){1} ((c)-[:LIVES_IN]->(d))+"
            " RETURN b = c, [n IN a + b + d | n.name]",
            [[True, ["Ada", "Cy", "Rome"]]],
        ),
        (
            "MATCH p = (x {name: 'Di'}) ((a:City)-[r]-(b)--())* (y) RETURN a, r, x = y, length(p)",
            [[[], [], True, 0]],
        ),
        (
            "MATCH (x {name: 'Di'}) OPTIONAL MATCH (x) ((a)--(b)--())+ (y) RETURN a, y",
            [[None, None]],
        ),
        ("OPTIONAL MATCH (x:Nobody) MATCH (x) (()--()--())* (y) RETURN y", []),
        ("OPTIONAL MATCH (x:Nobody) MATCH ANY 2 (x)--*(y) RETURN y", []),
        (
            "MATCH (x:Person) RETURN x.name, COUNT { (x) (()-[:KNOWS]->()-[:KNOWS]->()){2} },"
            " EXISTS { ANY (x)-[:KNOWS]->+()-->(:City) } ORDER BY x.name",
            [["Ada", 2, True], ["Bob", 0, True], ["Cy", 0, True], ["Di", 0, False]],
        ),
        (
            f"MATCH {ADA}-[r {{since: 1}}]->(), (x) ((a)-[s:KNOWS]-(b:Person)){{1}} (y)"
            " RETURN count(*), count(CASE WHEN r IN s THEN 1 END)",
            [[6, 0]],
        ),
        (
            f"MATCH ()-[r {{since: 2}}]->() MATCH p = ANY {ADA}-->+()-[r]->() RETURN length(p)",
            [[2]],
        ),
        (f"MATCH ({ADA}-[r:KNOWS]->(b) WHERE r.since > 5) RETURN b.name", [["Cy"]]),
        ("MATCH p = SHORTEST 3 (n:City) RETURN length(p)", [[0]]),
        ("MATCH (n:City) SET n IS Old REMOVE n IS Old RETURN n IS City, n IS Old", [[True, False]]),
        ("MATCH (n IS Cook)-[r IS LIVES_IN]->(IS City) RETURN n.name", [["Cy"]]),
    ],
)
async def test_a_pattern_matches(node, statement, rows):
    assert await rows_of(node, statement) == rows


@pytest.mark.parametrize(
    ("selector", "count"),
    [
        ("ANY", 1),
        ("ANY PATH", 1),
        ("ANY 2 PATHS", 2),
        ("ANY SHORTEST PATH", 1),
        ("SHORTEST 100", 3),
        ("ALL SHORTEST PATHS", 2),
        ("SHORTEST GROUP", 2),
        ("SHORTEST 2 PATH GROUPS", 3),
        ("ALL PATHS", 3),
    ],
)
async def test_each_selector_keeps_its_number_of_paths(node, selector, count):
    statement = f"MATCH {selector} {ADA}-[:KNOWS]-{{1,3}}(:Cook) RETURN count(*)"
    assert await value_of(node, statement) == count


async def test_a_statement_that_writes_sees_its_own_relationships(node):
    statement = """CREATE (s:New)-[:N]->(:New)-[:N]->(:New) WITH s
        MATCH (s) (()-[r]->()-->())+ (t) MATCH p = SHORTEST 2 (s)-->+(t)
        FOREACH (n IN nodes(p) | DETACH DELETE n) RETURN size(r), length(p)"""
    assert await rows_of(node, statement) == [[1, 2]]


@pytest.mark.parametrize(
    ("clause", "said"),
    [
        ("MATCH ((a)-->(b))*", "could match no node"),
        ("MATCH ((a)){2}", "needs a relationship"),
        ("MATCH (()-->+()){2}", "another repetition"),
        ("MATCH ((()-->())+ ()-->()){2}", "another repetition"),
        ("MATCH () (()-->()){3,2}", "upper bound"),
        ("MATCH () (()-->()){0}", "upper bound"),
        ("MATCH (p = ()-->())+", "path variable"),
        ("MATCH (p = ()-->())", "needs a selector"),
        ("MATCH () (()-->())", "needs a quantifier"),
        ("MATCH ((a)-->(b))+ WHERE a.x > 1", "has no properties"),
        ("MATCH (a) ((a)-->(b))+", "already defined"),
        ("MATCH ((a)-->(b))+ (b)", "cannot be"),
        ("MATCH ((a)-->(b))+ ((b)-->(c))+", "already defined"),
        ("CYPHER 5 MATCH (()-[r]->()-[r]->())+", "used twice"),
        ("MATCH (()-[r]->())+ ()-[r*]->()", "used twice"),
        ("MATCH SHORTEST 0 ()-->+()", "positive integer"),
        ("MATCH SHORTEST 1.5 ()-->+()", "positive integer"),
        ("MATCH SHORTEST ()-->+()", "number of paths"),
        ("MATCH SHORTEST 2 (a)-->+(), (a)-->()", "of its own"),
        ("MATCH shortestPath(((a)-->(b))+)", "exactly two nodes"),
        ("CREATE (()-[:T]->()){2}", "cannot be created"),
        ("MERGE ANY ()-[:T]->()", "not allowed"),
    ],
)
async def test_an_invalid_pattern_is_refused(node, clause, said):
    with pytest.raises(CypherError, match=said):
        await rows_of(node, f"{clause} RETURN 1")


@pytest.mark.parametrize(
    ("pattern", "operator"),
    [
        ("(x) ((a:K)-[r:T]->(b) WHERE a.i < b.i)+ (y)", "Trails"),
        ("(x) ((a)-[r:T]-(b) WHERE r.w > 1)+ (y)", "Trails"),
        ("ANY (x) ((a)-[r:T]->(b:K))+ (y)", "ShortestPath"),
        ("(x) ((a)-[r:T]-(b:K))+ (y)", "Repeat"),
        ("ANY 2 (x)-[r]-+(y)", "SelectPaths"),
    ],
)
async def test_a_pattern_of_one_relationship_uses_the_simple_operators(node, pattern, operator):
    plan = await plan_of(node, f"EXPLAIN MATCH {pattern} RETURN *")
    assert operator in [it.name for it in plan]


@pytest.mark.parametrize(
    ("pattern", "count"),
    [
        ("SHORTEST 3 (:Leaf)--+(b)", 30),  # no trail leads back to the leaf
        ("SHORTEST 2 GROUPS (:K {i: 2})--+(:Leaf)", 9),
        ("ANY (:K {i: 2})--+(:Leaf)--+(b)", 0),
        ("ANY (:Leaf)--{12,}(:K {i: 2})", 1),
        ("ANY (p = (:K {i: 2})--+()--(:Leaf) WHERE none(n IN nodes(p) WHERE n.i = 1))", 0),
        ("ANY (:Leaf) (()--()--())+ (b)", 10),
        ("ANY 2 (:Leaf)--{1,1000000000}(:City)", 0),
        ("ANY (:K {i: 2}) ((a)--(b))+ (:Leaf) WHERE size(a) > 2", 0),
        ("ANY ((:K {i: 2}) ((a)--(b))+ (:Leaf) WHERE none(n IN a WHERE n.i = 1))", 0),
    ],
)
async def test_a_selector_does_not_enumerate_all_trails(node, pattern, count):
    assert await value_of(node, f"MATCH {pattern} RETURN count(*)") == count


async def test_a_limit_ends_an_endless_pattern(node):
    for pattern in ("(:Leaf) (()--()--())+ (b)", "SHORTEST 1000000000 (:Leaf)--+(b:K {i: 2})"):
        assert len(await rows_of(node, f"MATCH {pattern} RETURN b LIMIT 3")) == 3


@pytest.mark.parametrize(
    "pattern", ["(:Leaf) (()--()--())+ ()", "ANY (p = (:Leaf)--+(:K) WHERE length(p) < 0)"]
)
async def test_an_endless_search_is_stopped(node, pattern):
    with pytest.raises((OutcomeUnknown, TooLarge), match=r"timeout_ms|cypher_memory_bytes_max"):
        await node.execute_cypher(f"MATCH {pattern} RETURN count(*)", timeout_ms=100)


async def test_the_states_of_a_search_count_against_the_memory_limit(node):
    with pytest.raises(TooLarge, match="cypher_memory_bytes_max"):
        await rows_of(node, "MATCH ANY 2 (:Leaf)--{1000000}(b) RETURN count(*)")
