"""Tests of the expressions, clauses and statement prefixes that Cypher 5 adds to openCypher."""

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.semantics.normal_forms import is_normalized, normalized
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.town import STORAGES, TOWN, rows_of, value_of
from tests.cluster_core.single_node import single_node

VALUES = {
    "[1 :: INT, 1 + 0.5 IS TYPED INT, null IS NOT :: DATE, null IS NOT TYPED DATE!]": [
        *(True, False, False, True)
    ],
    "[date IN [1, 'a', 0.5] WHERE date IS :: INT | date]": [1],
    "[x IN [1, 'a', 0.5] WHERE x IS :: INT | FLOAT]": [1, 0.5],
    "[x IN [1, 'a', 0.5] WHERE x IS :: INT | FLOAT | x * 2]": [2, 1.0],
    "[x IN [null, 2, 3, 9, 'ab', 'xy', 0.5] | CASE x WHEN IS NULL THEN 0 WHEN 1, 2 THEN 1 "
    "WHEN >= 9, = 3 THEN 2 WHEN STARTS WITH 'a', =~ '.y' THEN 3 "
    "WHEN IS NOT TYPED INT THEN 4 END]": [0, 1, 2, 2, 3, 3, 4],
    "CASE 1 WHEN CASE 2 WHEN > 1 THEN 1 END THEN 'inner' END": "inner",
    "CASE null WHEN null, <> 1 THEN 1 ELSE 2 END": 2,
    "[trim(BOTH '-' FROM '-a-'), trim(TRAILING FROM ' a '), trim('-' FROM '-a'), "
    "trim(FROM ' a'), trim(null FROM 'a')]": ["a", " a", "a", "a", None],
    "[both IN [' a'] | [from IN ['b '] | trim(both) + trim(from + both)]]": [["ab  a"]],
    "[normalize('e\u0301'), normalize('\u00e9', nfd), normalize(null)]": [
        "\u00e9",
        "e\u0301",
        None,
    ],
    "['\u00b2' IS NORMALIZED, '\u00b2' IS NOT NFKC NORMALIZED, 1 IS NOT NORMALIZED]": [
        *(True, True, None)
    ],
    "[count(ALL 1), count(ALL (2)), collect(all(x IN [1] WHERE x = 2))]": [1, 1, [False]],
    "any(x IN {a: 'one'}.a WHERE x = 'one')": True,
    "datetime({year: 2020, timezone: 'America/New York'}).timezone": "America/New_York",
    "datetime('2020-01-01T00:00[America/New York]').offset": "-05:00",
    "[point({x: 1, y: 2}) :: POINT!, [point({x: 1, y: 2})] :: PROPERTY VALUE]": [True, True],
    "valueType([point({x: 1, y: 2}), null])": "LIST<POINT> NOT NULL",
    "db.nameFromElementId('any')": "neo4j",
}

ROWS = {
    "MATCH (n:Person) ORDER BY n.name DESC OFFSET 1 LIMIT 2 RETURN collect(n.name)": [
        [["Cy", "Bob"]]
    ],
    "MATCH (n) LIMIT 4 SKIP 1 RETURN count(*)": [[3]],
    "MATCH (n) WITH n WHERE n.age > 30 ORDER BY n.age LIMIT 1 RETURN n.name": [["Ada"]],
    "MATCH (n) WHERE n.age IS :: INTEGER! RETURN count(*)": [[3]],
    "MATCH (n:Person) RETURN CASE n.age WHEN < 30, IS NULL THEN 0 ELSE 1 END AS old, count(*) "
    "ORDER BY old": [[0, 2], [1, 2]],
    "MATCH (n:Person) RETURN n {.name} ORDER BY n.age LIMIT 1": [[{"name": "Bob"}]],
    "MATCH (n:Person) RETURN n {.name} ORDER BY COUNT { (n)--() } LIMIT 1": [[{"name": "Di"}]],
    "MATCH (n) RETURN DISTINCT n {x: size(n.name)} ORDER BY n.x DESC LIMIT 1": [[{"x": 4}]],
    "MATCH (n:City) WITH n {.*} RETURN n": [[{"name": "Rome"}]],
    "USE neo4j CALL { USE `Neo4j` MATCH (n:City) RETURN n } RETURN n.name AS a "
    "UNION USE GRAPH neo4j RETURN 'Rome' AS a": [["Rome"]],
}


async def test_expressions_have_their_values():
    async with single_node(ClusterConfig(partition_count=1)) as node:
        for expression, value in VALUES.items():
            assert await value_of(node, f"RETURN {expression}") == value, expression


@pytest.mark.parametrize("storage", STORAGES)
async def test_clauses_give_their_rows(storage):
    async with single_node(ClusterConfig(partition_count=2, storage=STORAGES[storage])) as node:
        await rows_of(node, TOWN)
        for statement, rows in ROWS.items():
            assert await rows_of(node, statement) == rows, statement


async def test_a_map_projection_is_named_after_its_variable_if_that_name_is_free():
    async with single_node(ClusterConfig(partition_count=1)) as node:
        for items, columns in {
            "m {.a}, 1": ["m", "1"],
            "m, m {.a}": ["m", "m {.a}"],
            "*, m {.a}": ["m", "m {.a}"],
            "m {.a}, m {.b}": ["m {.a}", "m {.b}"],
        }.items():
            result = await node.execute_cypher(f"WITH {{a: 1}} AS m RETURN {items}")
            assert list(result.columns) == columns


async def test_merge_reads_the_properties_of_its_earlier_nodes():
    async with single_node(ClusterConfig(partition_count=2)) as node:
        statement = """
            UNWIND [1, 2, 1] AS k MERGE (a:A {k: k})-[r:R {k: b.k}]->(b:B {k: a.k * 10})
            RETURN collect(r.k)"""
        for created in (4, 0):
            result = await node.execute_cypher(statement)
            assert (result.rows, result.effects.nodes_created) == ([[[10, 20, 10]]], created)


@pytest.mark.parametrize(
    ("prefix", "mode"),
    [
        ("CYPHER", "run"),
        ("CYPHER 4.4", "run"),
        ("CYPHER 25", "run"),
        ("CYPHER 2025.06", "run"),
        ("CYPHER 5 runtime = Slotted planner=dp replan=force EXPLAIN", "explain"),
        ("CYPHER runtime = parallel parallelRuntimeSupport=all", "run"),
        ("PROFILE CYPHER runtime=parallel CYPHER inferSchemaParts=off USE neo4j", "profile"),
    ],
)
def test_options_and_modes_come_in_any_order(prefix, mode):
    statement = parse(f"{prefix} CREATE user = ()")
    assert (statement.mode, statement.body) == (mode, parse("CREATE user = ()").body)


@pytest.mark.parametrize(
    ("marked", "said"),
    [
        ("CYPHER »speed=high RETURN 1", "expected an option"),
        ("CYPHER runtime=»fast RETURN 1", "slotted"),
        ("CYPHER replan=skip replan=»force RETURN 1", "two different values"),
        ("EXPLAIN »PROFILE RETURN 1", "cannot be combined"),
        ("DROP DATABASE shop »DUMP DATA", "take a backup"),
        ("CREATE DATABASE shop »TOPOLOGY 1 PRIMARY", "replication factor"),
        ("USE graph.byName»('shop') RETURN 1", "no function"),
        ("»CREATE OR REPLACE COMPOSITE DATABASE shop", "no composite"),
        ("»STOP DATABASE neo4j", "not altered"),
        ("CREATE OR REPLACE USER ada »IF NOT EXISTS SET PASSWORD 'x'", "cannot have both"),
        ("CREATE USER ada SET STATUS ACTIVE»", "`SET PASSWORD`"),
        ("GRANT »reader TO ada", "`ROLE` before"),
        ("USE neo4j CALL { »USE system SHOW ROLES } RETURN 1", "only one database"),
        ("»SHOW SERVERS", "`kotoba` command"),
        ("MATCH (n) ORDER »n.a RETURN n", "`BY`"),
        ("RETURN normalize('a', »'NFC')", "`NFKD`"),
        ("RETURN trim(BOTH 'a'»)", "`FROM`"),
    ],
)
def test_invalid_syntax_is_refused_at_its_position(marked, said):
    with pytest.raises(CypherError) as caught:
        parse(marked.replace("»", ""))
    assert said in caught.value.detail
    assert caught.value.offset == marked.index("»")


def test_the_work_of_normalization_is_bounded():
    assert normalized("e\u0301" * 200) == "\u00e9" * 200
    with pytest.raises(TooLarge, match="combining marks"):
        normalized("e" + "\u0301\u0f73" * 60)
    with pytest.raises(TooLarge, match="characters"):
        is_normalized("\u00e9" * 300_000, "NFD")
