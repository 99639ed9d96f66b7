"""A graph goes from a real Neo4j to Kotoba, and returns through cypher-shell and neo4j-admin."""

import json
import os
import shlex
import subprocess
from collections import Counter
from contextlib import closing
from importlib.resources import files

import pytest
from neo4j import GraphDatabase

from benchmarks.neo4j_server import _CLASS_PATH_GOAL, LTS, QUICK_START, _java, class_path_of
from benchmarks.operations.neo4j_import import elements
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.cli.exports.neo4j import admin_files
from kotoba_server.cli.exports.neo4j.conversion import _UNKNOWN_ZONES
from kotoba_server.gateway.schemas.values import CID_EXAMPLE
from pytest_kotoba import Servers
from tests.app.cli.test_neo4j_import import DEFINITIONS, GRAPH, STORE_VALUES, answers
from tests.documents import ROOT
from tests.neo4j_server import real_neo4j
from tests.prerequisites import require
from tests.sessions import session_of

pytestmark = [pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

TEXTS = [
    *("", " a ", "\ta\t", '"', '""', 'a"b', "\\", '\\"', "\\u0041", "\\\\u0060", "C:\\users", "'"),
    *("a,b", "a;b", "a\n", "\r", "\r\n", "\n:exit\n", "; // /*", "`", "=1+1", "null", "$a", "\x1f"),
    *("\ufeffa", "\x85\u2028\x7f", "🙂", "a:int", ":ID", "a(b)", "a{b:1}", "a[]", "a:", "_id"),
    *("a\\`b", "\\\r", "a\\\\", "a\\\nb", "a\n\nb", "\x01a\x02", "a\x1fb", "a\tb\x0c"),
]
"""Each is a value, an item of a list, a property key, and mostly a label and a type."""
NAMES = [text for text in TEXTS if text]
STORE_TEXTS = """
UNWIND $texts AS text UNWIND [text, [text], [text, 'a', text]] AS value
CREATE (n:Text {id: randomUUID(), value: value})-[:HAS {text: value}]->(n)
"""
STORE_NAMES = """
UNWIND $rows AS row CREATE (n:$(row.label):Named {id: randomUUID()})-[r:$(row.label)]->(n)
SET n += row.properties, r += row.properties
"""
STORE_OFFSETS = """
UNWIND [time({hour: 1, timezone: '-01:00:30'}), datetime({year: 2020, timezone: '+01:00:30'}),
    datetime('2020-10-25T02:30+02:00[Europe/Oslo]'),
    datetime('2020-10-25T02:30+01:00[Europe/Oslo]'),
    datetime('1930-06-01T12:00[Europe/Amsterdam]'), datetime('1960-06-01T12:00:00.5[Asia/Tokyo]'),
    duration('PT-0.5S')] AS one
UNWIND [one, [one]] AS value CREATE (n:Offset {id: randomUUID(), value: value})
CREATE (n)-[:AT {value: value, mixed: [datetime('2020-01-02T03:04:05.000000006[Asia/Tokyo]'),
    datetime('1960-01-02T03:04:05.5-03:30'), datetime('2020-01-02T03:04Z')]}]->(n)
"""
STORE_BULK = """
UNWIND range(1, 2100) AS i CREATE (:Bulk {id: -i, tags: []})-[:TO {i: i}]->({id: -i - 0.5})
"""
"""More than a page of the export, and than a transaction of the script."""
ODD_INDEX = "INDEX `a\\u005Cu0041;` FOR (n:`\\u005C`) ON n.`C:\\u005Cusers`"
ONLY_IN_KOTOBA = f"""
CREATE (:Changed {{id: 'changed', link: kotoba.link('{CID_EXAMPLE}'), numbers: [1, 2.5],
    mixed: [1, 'a', null], big: [9007199254740993, 0.5], bytes: $bytes, none: $none,
    zoned: datetime('2020-01-01T12:00[EST]'),
    points: [point({{x: 1, y: 2}}), point({{x: 1, y: 2, z: 3}})]}})
"""
REPORTED = {"big", "link", "mixed", "none", "points", "zoned", "twice"}
SHELL_POM = f"""<project><modelVersion>4.0.0</modelVersion>
<groupId>kotoba</groupId><artifactId>shell</artifactId><version>0</version>
<dependencies><dependency>
<groupId>org.neo4j</groupId><artifactId>cypher-shell</artifactId><version>{LTS}</version>
</dependency></dependencies></project>"""


def kotoba(database, *arguments):
    return run(client_app, "kotoba", ["--url", database.http_url, *arguments])


def content(driver):
    """Return the elements and the schema. Kotoba stores zero without a sign."""
    return Counter(text.replace("-0.0", "0.0") for text in elements(driver)), answers(driver)


@pytest.fixture(scope="module")
def moved(tmp_path_factory):
    """A database that was imported from Neo4j, and the content of the original."""
    folder = tmp_path_factory.mktemp("original")
    rows = [{"label": name.replace("\x1f", "a"), "properties": {name: name}} for name in NAMES]
    with closing(Servers()) as servers, servers.database() as database:
        with real_neo4j(folder) as server, GraphDatabase.driver(server.url) as driver:
            driver.execute_query(STORE_VALUES)
            driver.execute_query(GRAPH, bytes=None, long="é" * 200_000)
            driver.execute_query(STORE_TEXTS, texts=TEXTS)
            driver.execute_query(STORE_NAMES, rows=rows)
            driver.execute_query(STORE_OFFSETS)
            driver.execute_query(STORE_BULK)
            for definition in (*DEFINITIONS, ODD_INDEX):
                driver.execute_query(f"CREATE {definition}")
            driver.execute_query("CALL db.awaitIndexes()")
            original = content(driver)
            with pytest.MonkeyPatch.context() as patch:
                patch.chdir(folder)
                assert kotoba(database, "import", "--from", server.url) == 0
        yield database, original


@pytest.fixture(scope="module")
def tools(tmp_path_factory):
    """The command lines of Neo4j's programs."""
    require("maven", "mvn", "java")
    folder = tmp_path_factory.mktemp("shell")
    (folder / "pom.xml").write_text(SHELL_POM)
    execute(["mvn", "--quiet", "--batch-mode", "-Dmdep.outputFile=jars", _CLASS_PATH_GOAL], folder)
    java = _java(17), "--add-opens=java.base/java.nio=ALL-UNNAMED", *QUICK_START, "-cp"
    return {
        "cypher-shell": [*java, (folder / "jars").read_text(), "org.neo4j.shell.Main"],
        "neo4j-admin": [*java, class_path_of(LTS), "org.neo4j.cli.AdminTool"],
    }


def execute(command, folder, **variables):
    environment = os.environ | {"LC_ALL": "C.UTF-8"} | variables
    done = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]


def documented(program):
    """Return the arguments of the manual's commands for ``program``."""
    commands = session_of(ROOT / "docs/use/export.md", under="Go back to Neo4j")
    lines = [shlex.split(command.text, comments=True) for command in commands]
    return [words[1:] for words in lines if words[0] == program]


def import_files(tools, home, folder):
    (home / "conf").mkdir(parents=True)
    (home / "conf/neo4j.conf").touch()
    places = {"NEO4J_HOME": str(home), "NEO4J_CONF": str(home / "conf")}
    execute([*tools["neo4j-admin"], *documented("neo4j-admin")[0]], folder, **places)


def assert_returns(original, tools, home, arguments, folder):
    """Start Neo4j, run cypher-shell, and compare. Return the node that only Kotoba had."""
    with real_neo4j(home) as server, GraphDatabase.driver(server.url) as driver:
        command, places = [*tools["cypher-shell"], *arguments], {"HOME": str(home)}
        # From Java 18, the locale no longer chooses the encoding.
        legacy = [command[0], "-Dfile.encoding=ISO-8859-1", *command[1:]]
        with pytest.raises(AssertionError, match="needs a UTF-8 locale"):
            execute(legacy, folder, NEO4J_URI=server.url, **places)
        execute(command, folder, NEO4J_URI=server.url, **places)
        removal = "MATCH (n:Changed) WITH n, properties(n) AS was DELETE n RETURN was"
        changed = [row["was"] for row in driver.execute_query(removal).records]
        (found, schema), (expected, expected_schema) = content(driver), original
    assert (list(found - expected), list(expected - found)) == ([], [])
    assert schema == expected_schema
    return changed


@pytest.fixture
def extended(moved):
    """Like ``moved``, with a node whose values Neo4j cannot hold, and a redundant index."""
    with GraphDatabase.driver(moved[0].bolt_url) as driver:
        driver.execute_query(ONLY_IN_KOTOBA, bytes=b"\0\x7f\x80\xff", none=b"")
        driver.execute_query("CREATE INDEX twice FOR (n:Person) ON n.id")
        yield moved
        driver.execute_query("MATCH (n:Changed) DELETE n")
        driver.execute_query("DROP INDEX twice")


def reported(capsys):
    lines = json.loads(capsys.readouterr().err)["not_carried_over"]
    return {line.split("'")[1] for line in lines}


def assert_converted(node):
    assert (node["link"], repr(node["numbers"])) == (CID_EXAMPLE, "[1.0, 2.5]")
    assert node["none"] == ""
    assert json.loads(node["mixed"]) == [1, "a", None]
    assert json.loads(node["big"]) == [9007199254740993, 0.5]
    assert len(json.loads(node["points"])) == 2
    assert node["zoned"].iso_format() == "2020-01-01T12:00:00.000000000-05:00"


def test_the_script_restores_the_graph(extended, tools, tmp_path, monkeypatch, capsys):
    database, original = extended
    monkeypatch.chdir(tmp_path)
    capsys.readouterr()
    assert kotoba(database, *documented("kotoba")[0], "--json") == 3
    assert reported(capsys) == {*REPORTED, "bytes"}
    load = documented("cypher-shell")[0]
    (node,) = assert_returns(original, tools, tmp_path / "neo4j", load, tmp_path)
    assert_converted(node)
    assert node["bytes"] == "AH+A/w=="


@pytest.mark.parametrize("is_crowded", [False, True], ids=["default limits", "small limits"])
def test_the_files_restore_the_graph(extended, tools, tmp_path, monkeypatch, capsys, is_crowded):
    database, original = extended
    if is_crowded:
        monkeypatch.setattr(admin_files, "_TABLES_MAX", 2)
        monkeypatch.setattr(admin_files, "_DEFERRED_CHARACTERS_MAX", 1_000)
    monkeypatch.chdir(tmp_path)
    capsys.readouterr()
    assert kotoba(database, *documented("kotoba")[1], "--json") == 3
    assert reported(capsys) == REPORTED
    home, folder = tmp_path / "neo4j", tmp_path / "graph"
    import_files(tools, home, folder)
    (node,) = assert_returns(original, tools, home, documented("cypher-shell")[1], folder)
    assert_converted(node)
    assert node["bytes"] == b"\0\x7f\x80\xff"


KEY_BYTES = {
    "true": (2, 5),
    "1": (10, 20),
    "1.5": (10, 20),
    "'é'": (5, 11),
    "date()": (9, 19),
    "localtime()": (9, 19),
    "time()": (13, 27),
    "localdatetime()": (13, 27),
    "datetime({timezone: 'Asia/Tokyo'})": (17, 35),
    "duration('P1D')": (29, 59),
    "point({x: 1, y: 2})": (20, 38),
    "point({x: 1, y: 2, z: 3})": (28, 54),
}
"""The bytes that a value, and a list of two, take from the 8,164 of a string in the same key."""
COMPOSITE = "INDEX {0} FOR (n:{0}) ON (n.text, n.other)"
KEYWORD = "OPTIONS {{indexConfig: {{`fulltext.analyzer`: 'keyword'}}}}"
LONGEST_TEXTS = [
    *((COMPOSITE, value, 8_164 - sizes[0]) for value, sizes in KEY_BYTES.items()),
    *((COMPOSITE, f"[{value}, {value}]", 8_164 - sizes[1]) for value, sizes in KEY_BYTES.items()),
    (COMPOSITE, "[]", 8_161),
    ("CONSTRAINT {0} FOR (n:{0}) REQUIRE n.text IS UNIQUE", "null", 8_164),
    ("CONSTRAINT {0} FOR ()-[r:{0}]-() REQUIRE r.text IS UNIQUE", "null", 8_164),
    ("TEXT INDEX {0} FOR (n:{0}) ON n.text", "null", 32_766),
    ("FULLTEXT INDEX {0} FOR (n:{0}) ON EACH [n.other] " + KEYWORD, "['a', $text]", 32_766),
]
"""A definition, the value of ``other``, and the longest ``text`` that Neo4j indexes with it."""
STORE_MEETINGS = """
UNWIND $zones AS zone UNWIND ['1975-07-15', '2027-01-15', '2027-07-15'] AS day
WITH datetime(day + 'T12:00[' + zone + ']') AS at
CREATE (n:Meeting {at: at})-[:AGAIN {at: [at]}]->(n)
"""
MEETINGS = """
MATCH (n:Meeting)-[r]->() UNWIND [n.at] + r.at AS at
RETURN at.timezone AS zone, at.epochSeconds AS instant, keys(n) + keys(r) ORDER BY zone, instant
"""


@pytest.mark.parametrize("format_", ["cypher", "neo4j-admin"])
def test_neo4j_takes_every_zone_and_the_indexes_that_fit(tools, tmp_path, capsys, format_):
    home, target = tmp_path / "neo4j", tmp_path / "graph"
    zones = set(files("tzdata").joinpath("zones").read_text().split())
    fitting, oversized = ({f"{n}{i}" for i in range(len(LONGEST_TEXTS))} for n in ("fit", "over"))
    with (
        closing(Servers()) as servers,
        servers.database() as database,
        GraphDatabase.driver(database.bolt_url) as driver,
    ):
        driver.execute_query(STORE_MEETINGS, zones=sorted(zones - _UNKNOWN_ZONES))
        meetings = [row.values() for row in driver.execute_query(MEETINGS).records]
        for i, (definition, other, longest) in enumerate(LONGEST_TEXTS):
            for name, length in ((f"fit{i}", longest), (f"over{i}", longest + 1)):
                driver.execute_query(f"CREATE {definition.format(name)}")
                element = f":{name} {{text: $text, other: {other}}}"
                driver.execute_query(f"CREATE (n{element})-[{element}]->(n)", text="x" * length)
        driver.execute_query("CALL db.awaitIndexes()")
        capsys.readouterr()
        assert kotoba(database, "export", f"--format={format_}", str(target), "--json") == 3
    assert reported(capsys) == oversized
    if format_ == "neo4j-admin":
        import_files(tools, home, target)
        target /= "finish.cypher"
    with real_neo4j(home) as server, GraphDatabase.driver(server.url) as driver:
        shell = [*tools["cypher-shell"], "-f", str(target)]
        execute(shell, tmp_path, NEO4J_URI=server.url, HOME=str(home))
        assert [row.values() for row in driver.execute_query(MEETINGS).records] == meetings
        online = driver.execute_query("SHOW INDEXES WHERE state = 'ONLINE' AND type <> 'LOOKUP'")
        assert {row["name"] for row in online.records} == fitting
