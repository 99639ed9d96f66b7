"""Tests of labels, types and property keys that come from expressions."""

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.parser.parser import parse
from cluster_core.errors import InvalidRequest
from tests.cluster_core.cypher.town import STORAGES, TOWN, plan_of, rows_of, value_of
from tests.cluster_core.single_node import single_node

CONFIG = ClusterConfig(partition_count=2)

MATCHED = {
    "(n:$('Cook'))": "Cy",
    "(n:$(['Person', 'Cook']))": "Cy",
    "(n:$any($places))": "Cy Rome",
    "(n:$all([]))": "Ada Bob Cy Di Rome",
    "(n:$any([]))": "",
    "(n:Person&!$any($places))": "Ada Bob Di",
    "(n:City|$('Cook')&%)": "Cy Rome",
    "(n) WHERE n:$(n.name)|$('City')": "Rome",
    "({name: 'Ada'})-[:$('LIVES' + '_IN')]->(n)": "Rome",
    "({name: 'Ada'})-[:$any(['KNOWS', 'LIVES_IN'])]->(n)": "Bob Cy Rome",
    "({name: 'Ada'})-[:$all(['KNOWS', 'LIVES_IN'])]->(n)": "",
    "({name: 'Bob'})-[:$('KNOWS')*2]->(n)": "Ada",
    "({name: 'Bob'}) (()-[:$('KNOWS')]->(:!$('City'))){2} (n)": "Ada",
    "SHORTEST 2 ({name: 'Bob'})-[:$any(['KNOWS', 'LIVES_IN'])]->+(n:$('City'))": "Rome Rome",
    "(n IS $('Cook'))": "Cy",
    "(n) WHERE (n)-[:$('LIVES_IN')]->(:$any($places))": "Ada Cy",
    "(c:City), (n:$(COLLECT { MATCH (c)--(p:Cook) RETURN labels(p) }[0]))": "Cy",
}


@pytest.mark.parametrize("storage", STORAGES)
async def test_a_pattern_matches_dynamic_labels_and_types(storage):
    async with single_node(ClusterConfig(partition_count=2, storage=STORAGES[storage])) as node:
        await rows_of(node, TOWN)
        for pattern, names in MATCHED.items():
            statement = f"MATCH {pattern} RETURN n.name ORDER BY n.name"
            rows = await rows_of(node, statement, places=["Cook", "City"])
            assert " ".join(name for (name,) in rows) == names, pattern
        counts = "UNWIND ['City', 'Person'] AS l MATCH (:$(l)) RETURN l, count(*) ORDER BY l"
        assert await rows_of(node, counts) == [["City", 1], ["Person", 4]]
        plan = await plan_of(node, "EXPLAIN MATCH (n:Person:$('Cook')) RETURN n")
        assert plan[0].details == "n:Person"


async def test_writes_take_labels_types_and_keys_from_each_row():
    async with single_node(CONFIG) as node:
        statement = """
            UNWIND [['A', 'R', 'x'], [['B', 'C'], ['S'], 'y']] AS row
            CREATE (n:Old:Fixed:$(row[0]) {x: 0, y: 0})-[r:$(row[1])]->()
            SET n:$(type(r)), r[row[2]] = 1 REMOVE n:$(['Old', 'C']), n[row[2]]
            RETURN labels(n), keys(n), type(r), keys(r)"""
        assert await rows_of(node, statement) == [
            [["A", "Fixed", "R"], ["y"], "R", ["x"]],
            [["B", "Fixed", "S"], ["x"], "S", ["y"]],
        ]


async def test_merge_sees_what_earlier_rows_created_under_other_labels():
    async with single_node(CONFIG) as node:
        nodes = """
            UNWIND [['A', 'B'], 'A', 'C', 'B', 'C'] AS l MERGE (n:$(l) {k: 1})
            ON CREATE SET n.rows = 1 ON MATCH SET n.rows = n.rows + 1"""
        await rows_of(node, nodes)
        rows = await rows_of(node, "MATCH (n) RETURN labels(n), n.rows ORDER BY n.rows")
        assert rows == [[["C"], 2], [["A", "B"], 3]]
        links = "MATCH (a:A), (c:C) UNWIND ['R', 'S', 'R'] AS t MERGE (a)-[:$(t)]->(c)"
        for created in (2, 0):
            assert (await node.execute_cypher(links)).effects.relationships_created == created


@pytest.mark.parametrize(
    ("pattern", "write"),
    [
        ("(:A)", "CREATE (:$(name))"),
        ("(:$(name))", "CREATE (:A)"),
        ("(:A)", "CREATE (:Other) SET hub:$(name)"),
        ("(:$(name))", "SET hub:A"),
        ("(hub)-[:A]->()", "CREATE (hub)-[:$(name)]->(hub)"),
        ("(hub)-[:$(name)]->()", "CREATE (hub)-[:A]->(hub)"),
    ],
)
async def test_a_subquery_sees_the_dynamic_writes_of_earlier_rows(pattern, write):
    async with single_node(CONFIG) as node:
        statement = f"""
            CREATE (hub:Hub) WITH hub UNWIND ['A', 'A'] AS name
            CALL (hub, name) {{ OPTIONAL MATCH p = {pattern} {write} RETURN p IS NOT NULL AS seen }}
            RETURN collect(seen)"""
        assert await value_of(node, statement) == [False, True]


async def test_merge_without_a_type_changes_no_existing_relationship():
    async with single_node(CONFIG) as node:
        await rows_of(node, "CREATE ()-[:R]->()")
        with pytest.raises(InvalidRequest, match="exactly one type"):
            await rows_of(node, "MERGE ()-[r:$($types)]->() ON MATCH SET r.seen = true", types=[])
        assert await rows_of(node, "MATCH ()-[r]->() RETURN r.seen") == [[None]]


def test_the_tree_has_a_nested_value_only_once():
    assert (
        repr(parse("RETURN n:A|$(toString(n:$(toString(n:!$(innermost)))))")).count(
            "Variable(name='innermost')"
        )
        == 1
    )


async def test_an_invalid_name_fails_the_statement():
    async with single_node(CONFIG) as node:
        await rows_of(node, "CREATE ()")
        for statement, name, said in [
            ("MATCH (n:$($x)) RETURN n", None, "not null"),
            ("MATCH (n) SET n:$($x)", ["A", 1], "not an integer"),
            ("MATCH (n) REMOVE n:$(1)", "A", "takes a string or a list"),
            ("CREATE (:$($x))", "", "must not be empty"),
            ("MERGE (:$($x))", [["A"]], "not a list"),
            ("CREATE ()-[:$($x)]->()", ["R", "S"], "exactly one type"),
            ("MERGE ()-[:$($x)]->()", [], "exactly one type"),
            ("CREATE ()-[:R:$($x)]->()", "S", "exactly one type"),
            ("CREATE (:$any($x))", "A", "must be listed"),
            ("MATCH (n) SET n:A|$($x)", "B", "name the labels"),
        ]:
            with pytest.raises(InvalidRequest, match=said):
                await rows_of(node, statement, x=name)
        assert await rows_of(node, "MATCH (n) RETURN labels(n)") == [[[]]]
