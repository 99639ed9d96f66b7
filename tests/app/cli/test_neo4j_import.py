"""Tests of ``kotoba import --from`` real Neo4j servers, with routing and a password."""

import json
import re
from contextlib import closing

import pytest
from neo4j import GraphDatabase

from benchmarks.neo4j_server import LTS, NEWEST
from benchmarks.operations.neo4j_import import elements
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from pytest_kotoba import Servers
from tests.neo4j_server import real_neo4j

pytestmark = [pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

PASSWORD = "correct horse"
VALUES = (
    "true, false",
    "0, 128, -32769, 9007199254740993, 9223372036854775807, -9223372036854775808",
    "1.0, -0.0, 0.1, 5e-324, 1.7976931348623157e308, 1e19",
    "0.0 / 0.0, 1.0 / 0.0, -1.0 / 0.0",
    r"'', ' ', 'NaN', '2020-01-01', 'line\r\nbreak \u2028 \u0000 \\ 🙂'",
    "date('1984-10-11'), date('+999999999-12-31'), date('-999999999-01-01')",
    "localtime('00:00'), localtime('23:59:59.999999999')",
    "time('01:02:03.000000004-01:30'), time('00:00+18:00')",
    "localdatetime('1969-02-03T04:05:06.000000007'), localdatetime('-0044-03-15T12:00')",
    "datetime('2026-01-01T00:00:00.123456789+05:45'), datetime('1969-01-01T00:00Z')",
    "datetime('2026-10-25T02:30+01:00[Europe/Berlin]'), datetime('2020-01-01T00:00[UTC]')",
    "datetime('1880-01-01T00:00[Europe/Oslo]'), datetime('+12100-07-01T12:00[US/Pacific]')",
    "duration('P1M-2DT-3.000000004S'), duration('PT0S'), duration({seconds: 9000000000000000001})",
    "point({x: 0.1, y: -1e300})",
    "point({x: 1, y: 2, z: 3})",
    "point({longitude: -180, latitude: 90})",
    "point({longitude: 1, latitude: 2, height: 3})",
    "",
)
"""Each value is stored alone, and each line as a list."""
STORE_VALUES = f"""
UNWIND [{", ".join(f"[{line}]" for line in VALUES)}] AS list UNWIND list + [list] AS value
CREATE (n:Value {{id: randomUUID(), value: value}})-[:HAS {{value: value}}]->(n)
"""
GRAPH = """
CREATE (a:Person:`odd ``label`` é` {
    id: 1, name: 'Ada', bio: 'designed engines', home: point({x: 1, y: 2}), `a.b ``c```: 1, `/`: 2,
    bytes: $bytes, long: $long
}), (b:Person {id: 2, name: 'Bo', taste: [0.0, 1.0]}), (c {id: 3}),
(:Person {id: 4, name: 4, bio: 4, home: 'nowhere', taste: [1, 2, 3]}),
(a)-[:KNOWS {id: 1, since: 1833, note: 'old pals', place: point({x: 3, y: 4}), mood: [1, 2]}]->(b),
(a)-[:KNOWS]->(c), (a)-[:KNOWS]->(c), (c)-[:`odd type`]->(a)
WITH a CALL db.create.setNodeVectorProperty(a, 'taste', [0.9, 0.1])
"""
KNOWS = "FOR ()-[r:KNOWS]-()"
DEFINITIONS = (
    "INDEX FOR (n:Value) ON n.value",
    "INDEX FOR ()-[r:HAS]-() ON r.value",
    "INDEX `by ``two``` FOR (n:`odd ``label`` é`) ON (n.name, n.`a.b ``c```)",
    f"INDEX {KNOWS} ON (r.since, r.note)",
    "TEXT INDEX FOR (n:Value) ON n.value",
    f"TEXT INDEX {KNOWS} ON r.note",
    "POINT INDEX FOR (n:Value) ON n.value",
    f"POINT INDEX {KNOWS} ON r.place",
    "FULLTEXT INDEX bios FOR (n:Person|Value) ON EACH [n.bio, n.value] "
    "OPTIONS {indexConfig: {`fulltext.analyzer`: 'english'}}",
    "FULLTEXT INDEX notes FOR ()-[r:KNOWS|HAS]-() ON EACH [r.note]",
    "VECTOR INDEX tastes FOR (n:Person) ON n.taste OPTIONS {indexConfig: "
    "{`vector.dimensions`: 2, `vector.similarity_function`: 'euclidean', `vector.hnsw.m`: 8}}",
    f"VECTOR INDEX moods {KNOWS} ON r.mood",
    "CONSTRAINT FOR (n:Person) REQUIRE n.id IS UNIQUE",
    "CONSTRAINT FOR (n:Person) REQUIRE (n.name, n.home) IS UNIQUE",
    f"CONSTRAINT {KNOWS} REQUIRE r.id IS UNIQUE",
    f"CONSTRAINT {KNOWS} REQUIRE (r.since, r.id) IS UNIQUE",
)
"""With the two lookup indexes of a new database, these are all kinds of Neo4j Community 5."""
FILTERED = "VECTOR INDEX FOR (n:Person|Value) ON n.taste WITH [n.name, n.id]"
"""Only Cypher 25 has it."""
QUESTIONS = (
    "SHOW INDEXES YIELD name, state, type, entityType, labelsOrTypes, properties, owningConstraint",
    "SHOW CONSTRAINTS YIELD name, type, entityType, labelsOrTypes, properties",
    "SHOW INDEXES YIELD name, options RETURN name, [setting IN ['fulltext.analyzer', "
    "'vector.dimensions', 'vector.similarity_function', 'vector.hnsw.m'] "
    "| options.indexConfig[setting]]",
    "MATCH (n:Value) WHERE n.value > 1 RETURN n.id",
    "MATCH (n:Value) WHERE n.value CONTAINS 'break' RETURN n.id",
    "MATCH (n:Value) WHERE point.distance(n.value, point({x: 1, y: 2, z: 4})) < 2 RETURN n.id",
    "MATCH (n)-[r:HAS]->() WHERE r.value < date('2000-01-01') RETURN n.id",
    "CALL db.index.fulltext.queryNodes('bios', 'engine') YIELD node RETURN node.id",
    "CALL db.index.fulltext.queryRelationships('notes', 'old') YIELD relationship AS r RETURN r.id",
    "CALL db.index.vector.queryNodes('tastes', 1, [1, 0]) YIELD node RETURN node.id",
    "CALL db.index.vector.queryRelationships('moods', 1, [1, 1]) YIELD relationship AS r "
    "RETURN r.id",
)


@pytest.fixture(scope="module", params=[LTS, NEWEST])
def source(request, tmp_path_factory):
    """The URL and a driver of a server with the graph."""
    settings = {"dbms.security.auth_enabled": "true"}
    if request.param == NEWEST:
        settings["db.query.default_language"] = "CYPHER_25"
    with real_neo4j(tmp_path_factory.mktemp("neo4j"), request.param, settings) as server:
        with GraphDatabase.driver(server.url, auth=("neo4j", "neo4j")) as driver:
            change = "ALTER CURRENT USER SET PASSWORD FROM 'neo4j' TO $password"
            driver.execute_query(change, password=PASSWORD, database_="system")
        with GraphDatabase.driver(server.url, auth=("neo4j", PASSWORD)) as driver:
            driver.execute_query(STORE_VALUES)
            driver.execute_query(GRAPH, bytes=bytes(range(256)), long="é" * 200_000)
            for definition in (*DEFINITIONS, FILTERED) if request.param == NEWEST else DEFINITIONS:
                driver.execute_query(f"CREATE {definition}")
            driver.execute_query("CALL db.awaitIndexes()")
            yield f"neo4j://{server.address}", driver


@pytest.fixture
def target():
    with closing(Servers()) as servers, servers.database() as database:
        yield database


def answers(driver):
    return {
        question: sorted(row.values() for row in driver.execute_query(f"CYPHER 5 {question}")[0])
        for question in QUESTIONS
    }


@pytest.mark.parametrize("options", [(), ("--bulk",)], ids=["online", "bulk"])
def test_every_value_index_and_constraint_is_copied(
    source, target, options, tmp_path, monkeypatch, capsys
):
    url, original = source
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KOTOBA_FROM_PASSWORD", PASSWORD)
    arguments = ["--url", target.http_url, "import", "--from", url, "--json", *options]
    code, output = run(client_app, "kotoba", arguments), capsys.readouterr()
    assert code == 0, output
    expected = answers(original)
    assert all(expected.values())
    # Kotoba stores zero without a sign.
    stored = [re.sub(r"-0\.0\b", "0.0", text) for text in elements(original)]
    with GraphDatabase.driver(target.bolt_url) as copy:
        assert sorted(elements(copy)) == sorted(stored)
        assert answers(copy) == expected
    assert json.loads(output.out)["not_carried_over"] == ["users: neo4j"]


def test_the_source_reports_to_no_other_machine(source):
    switches = "SHOW SETTINGS YIELD name, value WHERE name =~ '.*(fleet|usage_report).*enabled'"
    assert {row["value"] for row in source[1].execute_query(switches).records} == {"false"}
