"""Tests of read-only statements on the graph of ``town.py``."""

from collections import Counter
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.procedures import Procedure, register, unregister
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Kind
from tests.cluster_core.cypher.town import STORAGES, TOWN, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

ADA = "MATCH (a:Person {name: 'Ada'})"
ADA_AND_CY = f"{ADA}, (c:Cook)"
NAMES = "[n IN nodes(p) | n.name]"


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def town(request: pytest.FixtureRequest) -> AsyncIterator[KotobaCluster]:
    async with single_node(
        ClusterConfig(partition_count=4, storage=STORAGES[request.param])
    ) as node:
        await node.execute_cypher(TOWN)
        yield node


ANSWERS: list[tuple[str, list[Any]]] = [
    # Patterns
    ("MATCH (n:Person&!Cook) WHERE n.age > 20 RETURN n.name", ["Ada", "Bob"]),
    ("MATCH (n:Cook|City) RETURN n.name", ["Cy", "Rome"]),
    ("MATCH (n WHERE n.age < 30)<-[r WHERE r.since = 1]-(m) RETURN m.name", ["Ada"]),
    (f"{ADA}--(b)--(c) WHERE c = a RETURN b.name", ["Cy", "Cy"]),
    (f"{ADA}-[:LIVES_IN]-(b) MATCH (b)-[:LIVES_IN]-(c) RETURN c.name", ["Ada", "Cy"]),
    ("MATCH (a)-->(b)-->(c)-->(a) RETURN a.name", ["Ada", "Bob", "Cy"]),
    ("MATCH ()-[r {since: 2}]->() WITH r MATCH (a)-[r]-() RETURN a.name", ["Bob", "Cy"]),
    ("MATCH (a:Person), (b:Person) WHERE a.age = b.age + 11 RETURN b.name", ["Bob"]),
    ("MATCH (a:Person) OPTIONAL MATCH (a)-->(c:City) RETURN count(c)", [2]),
    ("OPTIONAL MATCH (a:Nobody) MATCH (a) RETURN 1", []),
    (f"{ADA} WITH elementId(a) AS cid MATCH (b) WHERE id(b) IN [cid, 'x', 1] RETURN b.age", [36]),
    ("MATCH p = (c:Cook) RETURN [p = (c)-[:KNOWS*2]->() | length(p)] + length(p)", [[2, 2, 0]]),
    (f"{ADA} RETURN [p IN [7] | [p = (a)-->(:City) WHERE length(p) = 1 | 1] + p]", [[[1, 7]]]),
    (f"{ADA} RETURN [p = (a)-->(c:City) | size([p = (c)<--() | p]) + length(p)]", [[3]]),
    ("MATCH p = (:Cook)-->() RETURN count(*) + size([p = (:City)<--() | p])", [4]),
    # Variable length
    (f"{ADA}-[r:KNOWS*2]->() RETURN [x IN r | x.since]", [[1, 2], [9, 3]]),
    (f"{ADA} MATCH ()-[r:KNOWS*2]->(a) RETURN [x IN r | x.since]", [[2, 3], [9, 3]]),
    (f"{ADA}-[r* WHERE r.since < 3]->(b) RETURN b.name", ["Bob", "Cy"]),
    (f"{ADA}-[r*]->(b) WHERE none(x IN r WHERE x.since > 1) RETURN b.name", ["Bob"]),
    (f"{ADA}-[:KNOWS*0..1]->(b) RETURN DISTINCT b.name", ["Ada", "Bob", "Cy"]),
    ("MATCH (a {age: 25})-[*1..2]-(b) RETURN count(DISTINCT b)", [3]),
    ("MATCH (a {age: 25})-[*1..3]-(b) RETURN count(DISTINCT b)", [4]),
    ("MATCH (a {age: 25})-[*1..3]-(b) WHERE b <> a RETURN count(DISTINCT b)", [3]),
    (
        "MATCH (:City)<-[l:LIVES_IN]-()-[r:KNOWS* WHERE l IS NOT NULL AND r.since = 1]->() "
        "RETURN count(*)",
        [1],
    ),
    # Shortest paths
    (f"{ADA_AND_CY}, p = shortestPath((a)-[*]->(c)) RETURN {NAMES}", [["Ada", "Cy"]]),
    (f"{ADA_AND_CY}, p = allShortestPaths((a)-[*]-(c)) RETURN length(p)", [1, 1]),
    (
        f"{ADA_AND_CY}, p = ANY SHORTEST (a)-[:LIVES_IN]-+(c) RETURN {NAMES}",
        [["Ada", "Rome", "Cy"]],
    ),
    (
        f"{ADA_AND_CY}, p = shortestPath((a)-[r*]->(c)) "
        f"WHERE all(x IN r WHERE x.since < 5) RETURN {NAMES}",
        [["Ada", "Bob", "Cy"]],
    ),
    (
        "MATCH p = allShortestPaths((:City)-[*]-({name: 'Bob'})) "
        f"WHERE none(n IN nodes(p) WHERE n:Cook) RETURN {NAMES}",
        [["Rome", "Ada", "Bob"]],
    ),
    (
        f"{ADA_AND_CY}, p = allShortestPaths((a)-[*]-(c)) WHERE length(p) > 1 RETURN length(p)",
        [2, 2],
    ),
    (f"{ADA_AND_CY}, p = shortestPath((a)-[*]-(c)) WHERE length(p) > 9 RETURN p", []),
    (f"{ADA}, (d {{name: 'Di'}}) RETURN shortestPath((a)-[*]-(d))", [None]),
    (f"{ADA} RETURN length(shortestPath((a)-[*0..]-(a)))", [0]),
    # Subqueries
    ("MATCH (a:Person) WHERE NOT (a)--() RETURN a.name", ["Di"]),
    ("MATCH (a:Person) WHERE EXISTS { (a)-[*]->(:City) } RETURN count(*)", [3]),
    ("MATCH (a:Person) RETURN COUNT { (a)-[:KNOWS]->() }", [0, 1, 1, 2]),
    (
        f"{ADA} RETURN COLLECT {{ MATCH (a)-->(b) RETURN b.name ORDER BY b.name }}",
        [["Bob", "Cy", "Rome"]],
    ),
    (f"{ADA} RETURN [k IN [1, 2] | [(a)-[{{since: k}}]->(b) | b.name]]", [[["Bob"], []]]),
    ("MATCH (a:Person) CALL (a) { MATCH (a)-->(b) RETURN count(b) AS n } RETURN n", [0, 1, 2, 3]),
    (
        "MATCH (a:Person) CALL { WITH a MATCH (a)-->(b) RETURN b ORDER BY b.name LIMIT 1 } "
        "RETURN a.name + b.name",
        ["AdaBob", "BobCy", "CyAda"],
    ),
    (
        "MATCH (a {name: 'Di'}) OPTIONAL CALL (a) { MATCH (a)--() RETURN a AS b } RETURN b",
        [None],
    ),
    ("UNWIND [1, 2] AS x CALL (*) { RETURN x AS y UNION RETURN 1 AS y } RETURN y", [1, 1, 2]),
    # Expressions that wait
    ("UNWIND [0, 2] AS x RETURN CASE x WHEN 0 THEN [] ELSE [y IN [4] | y / x] END", [[], [2]]),
    ("UNWIND [0, 2] AS x RETURN x = 0 OR any(y IN [4] WHERE y / x = 2)", [True, True]),
    ("UNWIND [[], [1], [1, 2]] AS l RETURN reduce(sum = 10, x IN l | sum + x)", [10, 11, 13]),
    ("MATCH ()-[r {since: 2}]->() RETURN startNode(r).name + endNode(r).name", ["BobCy"]),
    (
        f"{ADA} RETURN a {{.*, age: null, old: a.age > 30}}",
        [{"age": None, "name": "Ada", "old": True}],
    ),
    ("WITH range(0, 30) + [null] AS l UNWIND [1, 2, 40] AS x RETURN x IN l", [None, True, True]),
    # Counts
    ("MATCH (n:Person) WHERE n.age >= 36 RETURN count(n)", [2]),
    ("MATCH (n:Person) WHERE n.name CONTAINS 'd' RETURN count(*)", [1]),
    ("MATCH (n:Person) WHERE n.age IN [null] RETURN count(*)", [0]),
    ("MATCH ()-[r:KNOWS]->() RETURN count(r)", [4]),
    ("MATCH (a)-[:KNOWS]-()-[:KNOWS]-() RETURN count(*)", [14]),
    ("UNWIND [1, 2] AS x MATCH (:Person) RETURN count(*)", [8]),
    # Procedures
    ("CALL db.labels()", ["City", "Cook", "Person"]),
    ("CALL db.relationshipTypes() YIELD relationshipType AS t WHERE t < 'L' RETURN t", ["KNOWS"]),
    ("CALL db.propertyKeys", ["age", "name", "since"]),
    ("SHOW FUNCTIONS YIELD name, aggregating WHERE name = 'sum' RETURN aggregating", [True]),
]


@pytest.mark.parametrize(("statement", "values"), ANSWERS, ids=range(len(ANSWERS)))
async def test_read_statements_return_the_expected_rows(
    town: KotobaCluster, statement: str, values: list[Any]
) -> None:
    found = [value for (value,) in await rows_of(town, statement)]
    assert sorted(map(repr, found)) == sorted(map(repr, values))


async def test_sorting_is_stable_across_batches(
    town: KotobaCluster,
) -> None:
    expected = sorted(range(2500), key=lambda x: (-(x % 7), x % 3))
    sort = "UNWIND range(0, 2499) AS x RETURN x ORDER BY x % 7 DESC, x % 3"
    assert await rows_of(town, f"{sort} SKIP 990") == [[x] for x in expected[990:]]
    assert await rows_of(town, f"{sort} SKIP 3 LIMIT 1200") == [[x] for x in expected[3:1203]]


async def test_an_optional_match_keeps_the_order_of_its_rows(town: KotobaCluster) -> None:
    statement = """MATCH (a:Person) WITH a ORDER BY a.name DESC
        OPTIONAL MATCH (a)-[:LIVES_IN]->(c) RETURN collect(a.name)"""
    assert await value_of(town, statement) == ["Di", "Cy", "Bob", "Ada"]


async def test_a_runtime_error_has_its_line_and_column(town: KotobaCluster) -> None:
    with pytest.raises(CypherError) as caught:
        await rows_of(town, "MATCH (a:Cook)\nRETURN 1 + a.age / $zero", zero=0)
    assert (caught.value.extra["cypher"]["line"], caught.value.extra["cypher"]["column"]) == (2, 12)


async def test_a_missing_parameter_is_reported_before_execution(town: KotobaCluster) -> None:
    with pytest.raises(CypherError, match=r"\$name was not given"):
        await rows_of(town, "MATCH (a:Nobody) RETURN $name")


async def test_a_custom_procedure_is_callable_until_it_is_unregistered(
    town: KotobaCluster,
) -> None:
    async def halves(store: Store, whole: float) -> list[list[float]]:
        return [[whole / 2], [whole]]

    register(Procedure("my.halves", {"whole": Kind.FLOAT}, {"part": Kind.FLOAT}, halves))
    try:
        assert repr(await rows_of(town, "CALL my.halves", whole=3)) == "[[1.5], [3.0]]"
    finally:
        unregister("my.halves")
    with pytest.raises(CypherError, match="no procedure"):
        await rows_of(town, "CALL my.halves", whole=3)


@pytest.mark.parametrize("arrow", ["-[*]->", "<-[*..2]-", "-[*]-", "-[:KNOWS*2..]-"])
async def test_shortest_paths_have_minimal_length(town: KotobaCluster, arrow: str) -> None:
    ends = "MATCH (a), (b) WHERE a <> b"
    every = await rows_of(town, f"{ends} MATCH p = (a){arrow}(b) RETURN [a, b], length(p), p")
    least = {tuple(pair): length for pair, length, _ in sorted(every, key=lambda row: -row[1])}
    shortest = Counter(path for pair, length, path in every if length == least[tuple(pair)])

    found = await rows_of(town, f"{ends} MATCH p = allShortestPaths((a){arrow}(b)) RETURN p")
    assert Counter(path for (path,) in found) == shortest
    found = await rows_of(town, f"{ends} MATCH p = shortestPath((a){arrow}(b)) RETURN p")
    assert len(found) == len(least)
    assert all(path in shortest for (path,) in found)
