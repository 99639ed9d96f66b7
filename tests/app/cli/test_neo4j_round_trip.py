"""A graph goes from a real Neo4j to Kotoba, and returns through cypher-shell and neo4j-admin."""

import json
import os
import shlex
import subprocess
from collections import Counter
from contextlib import closing

import pytest
from neo4j import GraphDatabase

from benchmarks.bolt_import import elements
from benchmarks.neo4j_server import _CLASS_PATH_GOAL, LTS, QUICK_START, _class_path, _java
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.cli.exports.neo4j import admin_files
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
    datetime('1930-06-01T12:00[Europe/Amsterdam]'), duration('PT-0.5S')] AS one
UNWIND [one, [one]] AS value CREATE (:Offset {id: randomUUID(), value: value})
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
REPORTED = {"big", "link", "mixed", "none", "numbers", "points", "zoned", "twice"}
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
        "neo4j-admin": [*java, _class_path(LTS), "org.neo4j.cli.AdminTool"],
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
    (home / "conf").mkdir(parents=True)
    (home / "conf/neo4j.conf").touch()
    places = {"NEO4J_HOME": str(home), "NEO4J_CONF": str(home / "conf")}
    execute([*tools["neo4j-admin"], *documented("neo4j-admin")[0]], folder, **places)
    (node,) = assert_returns(original, tools, home, documented("cypher-shell")[1], folder)
    assert_converted(node)
    assert node["bytes"] == b"\0\x7f\x80\xff"
