"""Tests of the clauses of Cypher 25. The expected rows are those of Neo4j 2026.08."""

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.parser.parser import parse
from tests.cluster_core.cypher.town import STORAGES, plan_of, rows_of, value_of
from tests.cluster_core.single_node import single_node

GRAPH = """CREATE (a:A {i: 1, v: [1.0, 0.0], t: 1})-[:T {i: 1}]->(:B {i: 2})-[:T {i: 2}]->
    (:A {i: 3, v: [0.0, 1.0], t: 2})-[:T {i: 3}]->(a), (:A {i: 4, v: [-1.0, 0.0], t: 1})"""
TABLE = "UNWIND [1, 1, 3] AS x RETURN x NEXT"
NEAR = "SEARCH d IN (VECTOR INDEX near FOR"

COMPOSED = {
    "FOR x IN [1, 2] LET a = x * 2, b = 0 FILTER WHERE a > 2 RETURN ALL *": [[4, 0, 2]],
    "FOR x IN [1, 2] ORDER BY x DESC LET y = 1 RETURN collect(x)": [[[2, 1]]],
    f"{TABLE} RETURN sum(x)": [[5]],
    f"{TABLE} RETURN sum(x) AS s UNION ALL RETURN count(*) AS s": [[3], [5]],
    f"{TABLE} RETURN x LIMIT 1 UNION ALL RETURN x LIMIT 1": [[1], [1]],
    f"{TABLE} {{ RETURN count(x) AS s }} NEXT RETURN *": [[3]],
    f"{TABLE} WHEN x = 1 THEN RETURN count(x) AS s ELSE RETURN sum(x) AS s": [[1], [1], [3]],
    f"{TABLE} WHEN x = 1 THEN WITH 1 AS y RETURN x + y AS x": [[2], [2]],
    f"{TABLE} WHEN x > 0 THEN RETURN 0 AS y WHEN 1 / (x - 1) = 0 THEN RETURN 1 AS y": [[0]] * 3,
    "FOR x IN [] RETURN x NEXT RETURN count(x) AS s UNION ALL RETURN count(*) AS s": [[0], [0]],
    "FOR x IN [1, 2] FINISH NEXT RETURN 1": [[1]],
    "FOR x IN [] FINISH NEXT RETURN 1": [[1]],
    "RETURN 1 AS a UNION RETURN 2 AS a NEXT RETURN sum(a)": [[3]],
    "{ RETURN 1 AS a UNION RETURN 1 AS a } UNION ALL RETURN 1 AS a": [[1], [1]],
    "WHEN null THEN RETURN count(*) AS x": [],
    "WHEN (:A)-->() THEN MATCH (n:A) RETURN count(n) AS c": [[3]],
    "FOR x IN [1, 2] CALL (x) { WHEN x = 1 THEN RETURN 'a' AS s } RETURN *": [["a", 1]],
    "FOR x IN [1, 2] RETURN COLLECT { FOR y IN [5] RETURN y NEXT RETURN y + x }": [[[6]], [[7]]],
    "FOR x IN [1, 1, 2] RETURN count(*) GROUP BY x": [[1], [2]],
    "FOR x IN [1, 1, 2] RETURN x + 1 GROUP BY x": [[2], [3]],
    "FOR x IN [1, 1, 2] RETURN x + 1 AS y, count(*) GROUP BY y": [[2, 2], [3, 1]],
    "FOR x IN [] RETURN count(*) GROUP BY ()": [[0]],
    "FOR l IN [[1, 2], [9, 0], [null], []] RETURN l, allReduce(a = 0, x IN l | 9 / x, a > 1)": [
        *([[1, 2], True], [[9, 0], False], [[None], None], [[], True])
    ],
    "MATCH (n:B) RETURN property_exists(n, i), property_exists(n, j), n IS NOT A": [
        [True, False, True]
    ],
    "MATCH (n:B) RETURN n IS LABELED B, [n][0] IS NOT LABELED A|B": [[True, False]],
    "LET n = null RETURN property_exists(n, i), n IS LABELED B": [[None, None]],
    "MATCH REPEATABLE ELEMENTS ({i: 1})-[r]-()<-[r]-(c) RETURN c.i": [[1]],
    "RETURN COUNT { REPEATABLE ELEMENTS ({i: 1})--()--() }": [[4]],
    "MATCH REPEATABLE ELEMENTS ({i: 1})-->{4,9}(n) RETURN count(DISTINCT n)": [[3]],
    "MATCH REPEATABLE ELEMENTS (:B)-[*1..2]-(n) RETURN count(DISTINCT n)": [[3]],
}
PATHS = {
    "REPEATABLE ELEMENTS p = ({i: 1})-[*2]-()": [121, 123, 131, 132],
    "REPEATABLE ELEMENTS p = ({i: 1}) (()-->()<--()){1,2}": [121, 12121],
    "REPEATABLE ELEMENTS p = SHORTEST 2 ({i: 1})-->{1,9}(:B)": [12, 12312],
    "DIFFERENT RELATIONSHIPS p = WALK ({i: 1})--{2}()": [123, 132],
    "p = TRAIL ({i: 1})-->+()": [12, 123, 1231],
    "p = ACYCLIC ({i: 1})-->+()": [12, 123],
    "p = ACYCLIC ({i: 1})-->()-->()-->()": [],
    "p = SHORTEST 2 ACYCLIC PATHS ({i: 1})--+()": [12, 13, 123, 132],
    "p = SHORTEST $k ({i: 1})--+(:B)": [12, 132],
}
SEARCHES = {
    f"MATCH (d:A) {NEAR} [1.0, 0.0] LIMIT 2) SCORE AS s RETURN d.i, s": [[1, 1.0], [3, 0.5]],
    f"MATCH (d) WHERE s < 1 {NEAR} [1.0, 0.0] LIMIT 2) SCORE AS s RETURN d.i": [[3]],
    f"MATCH (d) {NEAR} [1.0, 0.0] WHERE 2 > d.t >= 1 LIMIT 2) RETURN d.i": [[1], [4]],
    f"MATCH (d)-->() {NEAR} [-1.0, 0.0] LIMIT 2) RETURN d.i": [[3], [1]],
    f"MATCH (d {{i: 3}}) MATCH (d) {NEAR} [1.0, 0.0] LIMIT 3) SCORE AS s RETURN s": [[0.5]],
    f"""MATCH (e) OPTIONAL MATCH (d) {NEAR} e.v WHERE d.t = e.t LIMIT 1) WHERE d.i < 4
    RETURN e.i, d.i ORDER BY e.i""": [[1, 1], [2, None], [3, 3], [4, 1]],
}


@pytest.fixture(params=STORAGES)
async def node(request):
    async with single_node(ClusterConfig(partition_count=2, storage=STORAGES[request.param])) as it:
        await rows_of(it, GRAPH)
        yield it


async def test_the_clauses_answer_as_in_neo4j(node):
    for text, expected in COMPOSED.items():
        assert sorted(await rows_of(node, text), key=repr) == sorted(expected, key=repr), text
    for pattern, expected in PATHS.items():
        text = f"MATCH {pattern} RETURN collect(reduce(s = 0, n IN nodes(p) | 10 * s + n.i))"
        assert sorted(await value_of(node, text, k=2)) == expected, text


async def test_a_search_gives_its_hits_to_the_pattern_best_first(node):
    await rows_of(node, "CREATE VECTOR INDEX near FOR (d:A) ON d.v WITH [d.t]")
    await rows_of(node, "CALL db.awaitIndexes()")
    for text, expected in SEARCHES.items():
        assert await rows_of(node, text) == expected, text


async def test_only_the_chosen_arm_writes_and_the_next_query_sees_it(node):
    text = f"""{TABLE} WHEN x = 1 THEN MERGE (n:One) RETURN n ELSE CREATE (n:Other) RETURN n
        NEXT SET n.seen = true NEXT MATCH (n {{seen: true}}) RETURN labels(n)[0] AS l ORDER BY l"""
    assert await rows_of(node, text) == [["One"], ["Other"]]


async def test_dynamic_cypher_may_begin_with_when(node):
    run = "CALL apoc.cypher.run('/**/ when x = 1 THEN RETURN 2 AS y', {x: 1}) YIELD value"
    assert await value_of(node, f"{run} RETURN value.y") == 2
    action = "WHEN n.i > 2 THEN SET n:Late"
    await rows_of(node, "CALL apoc.periodic.iterate('MATCH (n) RETURN n', $a, {})", a=action)
    assert await value_of(node, "MATCH (n:Late) RETURN count(n)") == 2


async def test_an_acyclic_search_does_not_enumerate_the_trails_of_a_clique(node):
    await rows_of(node, "UNWIND range(1, 6) AS i CREATE (:K {i: i})")
    await rows_of(node, "MATCH (a:K), (b:K) WHERE a <> b CREATE (a)-[:E]->(b)")
    for prefix in ("", "SHORTEST 100"):
        text = f"MATCH {prefix} ACYCLIC (:K {{i: 1}})-->+() RETURN count(*)"
        assert await value_of(node, text) == 5 + 20 + 60 + 120 + 120


async def test_the_shortest_acyclic_paths_skip_the_cycles_through_their_start(node):
    await rows_of(node, "UNWIND range(1, 14) AS i CREATE (:K {i: i})")
    await rows_of(node, "MATCH (a:K), (b:K) WHERE a.i < b.i CREATE (a)-[:E]->(b)")
    for quantifier, ends in (("+", 13), ("*", 14)):
        text = f"MATCH ANY SHORTEST ACYCLIC (:K {{i: 1}})--{quantifier}() RETURN count(*)"
        assert await value_of(node, text) == ends


async def test_the_new_keywords_are_still_names(node):
    names = "next, let, filter, for, when, search, all, where, acyclic, repeatable, group"
    items = ", ".join(f"2 AS {name}" for name in names.split(", "))
    assert await rows_of(node, f"WITH {items} RETURN {names}") == [[2] * 11]
    assert await rows_of(node, "WITH [7] AS all RETURN all[0] AS next NEXT RETURN next") == [[7]]
    assert await rows_of(node, "WITH 3 AS all RETURN all - 1") == [[2]]
    assert await rows_of(node, "RETURN all(x IN [1] WHERE x = 1)") == [[True]]
    assert await rows_of(node, "MATCH walk = (n:B) RETURN n IS Labeled AS a") == [[False]]
    assert await plan_of(node, "EXPLAIN WITH '' AS filter SHOW SETTINGS filter YIELD name RETURN 1")


async def test_mistakes_and_missing_features_are_named(node):
    for text, message in {
        "LET a = 1, b = a RETURN b": "`a` is not defined",
        "LET a = 1 LET a = 2 RETURN a": "already defined",
        "LET a = count(*) RETURN a": "not allowed here",
        f"RETURN {', '.join(f'1 AS v{i}' for i in range(99))} NEXT "
        + " UNION ".join(["RETURN 1 AS x"] * 99): "5000 columns in all",
        "FILTER true": "must end with RETURN",
        "RETURN 1 NEXT RETURN 2": "before NEXT needs a name",
        "FOR x IN [1] RETURN 1 AS y NEXT RETURN x": "`x` is not defined",
        "MATCH (n) NEXT RETURN 1": "must end with RETURN",
        "WHEN true THEN RETURN 1 AS x ELSE FINISH": "columns of the same names",
        "WHEN true THEN RETURN 1 AS x UNION RETURN 2 AS x": "put braces",
        "RETURN EXISTS { WHEN false THEN FINISH }": "must end with RETURN",
        "WHEN true THEN CALL () { CREATE () } IN TRANSACTIONS": "inside a subquery or WHEN",
        "CREATE () NEXT TERMINATE TRANSACTIONS 'x'": "TERMINATE can be combined only",
        "FOR x IN [1] RETURN x, count(*) GROUP BY ()": "add it to GROUP BY",
        "MATCH REPEATABLE ELEMENTS ()-->+() RETURN 1": "needs an upper bound",
        "MATCH REPEATABLE ELEMENTS TRAIL ()-->() RETURN 1": "cannot be combined with TRAIL",
        "CREATE ACYCLIC ()": "path mode",
        "MATCH ANY $zero ()-->+() RETURN 1": "must be positive",
        "MATCH ANY $absent ()-->+() RETURN 1": "was not given",
        f"MATCH (d) {NEAR} [1] WHERE d.t <> 1 LIMIT 1) RETURN d": "can only test properties",
        f"MATCH (d) {NEAR} [1] WHERE d.t = COUNT {{ (d)--() }} LIMIT 1) RETURN d": "cannot use `d`",
        f"MATCH (e) {NEAR} [1] LIMIT 1) RETURN e": "not a node or a relationship of this MATCH",
        "RETURN ai.text.embed('a', 'b')": "ai.* is not supported",
        "CALL apoc.trigger.list()": "triggers are not supported",
        "CYPHER debugSession=attach RETURN 1": "debugger is not supported",
        "CALL debug.help()": "debugger is not supported",
        "RETURN abac.native.user_tags()": "attribute rules are not supported",
        "SHOW CURRENT GRAPH TYPE": "graph types are not supported",
        "ALTER CURRENT GRAPH TYPE SET {}": "graph types are not supported",
        "CREATE DATABASE shop DEFAULT LANGUAGE CYPHER 25": "DEFAULT LANGUAGE is not supported",
        "ALTER DATABASE neo4j SET DEFAULT LANGUAGE CYPHER 25": "DEFAULT LANGUAGE is not supported",
        "SHOW AUTH RULES": "authorization rules are not supported",
    }.items():
        with pytest.raises(CypherError) as raised:
            await rows_of(node, text, zero=0)
        assert message in raised.value.detail, text


@pytest.mark.parametrize("opening", ["{", "WHEN true THEN {"])
def test_deep_nesting_is_refused(opening):
    with pytest.raises(CypherError, match="nested too deeply"):
        parse(f"{opening * 300} RETURN 1 AS a {'}' * 300}")
