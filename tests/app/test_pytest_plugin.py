"""Tests of the pytest plugin, in pytest runs of their own that find it by its entry point."""

import os
import signal
import socket
import subprocess
import sys
import tomllib
from contextlib import closing
from dataclasses import replace
from urllib.parse import urlsplit

import pytest

from cluster_core import ClusterConfig
from kotoba_server.daemon.scratch_servers import _FIXED
from kotoba_server.standalone.options import explicit_settings
from pytest_kotoba import Servers
from tests.documents import COMMAND_S, ROOT, blocks_of
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

SETTINGS = "[pytest]\nasyncio_default_fixture_loop_scope = function\nasyncio_mode = auto\n"

UNUSED = """
import sys

def test_nothing_of_the_database_is_imported(pytestconfig):
    assert pytestconfig.pluginmanager.has_plugin("pytest_kotoba")
    heavy = {"cluster_core", "kotoba_server", "kotoba_client", "httpx", "msgspec", "neo4j", "numpy"}
    assert not heavy & sys.modules.keys()

def test_its_packages_are_imported_without_rewritten_assertions():
    import kotoba_client
    assert "@pytest_ar" not in vars(kotoba_client)
"""

LEFTOVERS = """
import pytest
from neo4j import AsyncGraphDatabase

@pytest.mark.parametrize("turn", range(4))
async def test_no_data_index_database_or_user_is_left(kotoba_db, turn):
    url = kotoba_db.bolt_url.replace("bolt", "neo4j")
    async with AsyncGraphDatabase.driver(url, auth=("neo4j", "any")) as driver:
        for statement in ("MATCH (n) RETURN n", "SHOW INDEXES", "SHOW USERS"):
            assert (await driver.execute_query(statement)).records == []
        await driver.execute_query("CREATE (:Left)", database_="neo4j")
    kotoba_db.cypher("CREATE VECTOR INDEX left FOR (n:Left) ON n.v")
    kotoba_db.cypher("CREATE DATABASE left")
    assert kotoba_db.cypher("MATCH (n) RETURN labels(n) AS labels") == [{"labels": ["Left"]}]
    kotoba_db.cypher("CREATE USER ada SET PASSWORD 'battery staple'")
"""

WAITING = """
import select
import sys

def test_until_it_is_ended(kotoba_db):
    print("serving", kotoba_db.http_url, flush=True)
    # A signal that arrives just before a blocking call is handled only when that returns.
    while not select.select([sys.stdin], [], [], 0.1)[0]:
        pass
"""


@pytest.fixture
def start(tmp_path):
    """Start pytest on a source text, with the package's metadata as an installation has it."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    ((name, module),) = project["entry-points"]["pytest11"].items()
    installed = tmp_path / "site" / "kotoba_db_cluster-0.dist-info"
    installed.mkdir(parents=True)
    (installed / "METADATA").write_text("Name: kotoba-db-cluster\nVersion: 0\n")
    (installed / "entry_points.txt").write_text(f"[pytest11]\n{name} = {module}\n")
    files = ("kotoba_client/__init__.py", f"{module}/__init__.py")
    (installed / "RECORD").write_text("".join(f"{file},,\n" for file in files))
    for file in ("kotoba_client", module):
        folder = ROOT / ("clients/python" if file == "kotoba_client" else "app")
        (installed.parent / file).symlink_to(folder / file)
    inherited = {key: value for key, value in os.environ.items() if not key.startswith("PYTEST_")}

    def started(source, *options):
        (tmp_path / "test_example.py").write_text(source)
        (tmp_path / "pytest.ini").write_text(SETTINGS)
        others = [f"-pno:{name}" for name in ("schemathesis", "respx", "hypothesispytest", "anyio")]
        return subprocess.Popen(
            [sys.executable, "-m", "pytest", "-q", "-Werror", *others, *options, "test_example.py"],
            cwd=tmp_path,
            env=inherited | {"PYTHONPATH": str(installed.parent)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    return started


def assert_passes(process, count):
    output, _ = process.communicate(timeout=2 * COMMAND_S)
    assert (process.returncode, f"{count} passed" in output) == (0, True), output


def test_a_run_that_does_not_use_the_fixture_imports_nothing_of_the_database(start):
    assert_passes(start(UNUSED), 2)


def test_the_documented_example_passes(start):
    (example,) = blocks_of(ROOT / "docs/use/embedding.md", "py")
    assert_passes(start(example), 2)


def test_each_test_of_each_worker_gets_a_new_server(start):
    assert_passes(start(LEFTOVERS, "--numprocesses=2"), 4)


@pytest.mark.usefixtures("interruptible")
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_the_servers_end_with_pytest(start, number):
    with start(WAITING, "--capture=no") as process:
        url = next(line for line in process.stdout if line.startswith("serving")).split()[1]
        process.send_signal(number)
        process.wait(COMMAND_S)
        process.stdout.read()  # The child shares this pipe, which therefore ends with it.
    with socket.socket() as probe:
        assert probe.connect_ex(("127.0.0.1", urlsplit(url).port)) != 0


def test_databases_exist_side_by_side_and_a_crashed_child_is_replaced():
    with closing(Servers()) as servers:
        with servers.database() as first, servers.database() as second:
            first.cypher("CREATE (:Only {a: $a})", {"a": 1})
            assert first.cypher("MATCH (n) RETURN n.a AS a") == [{"a": 1}]
            assert second.cypher("MATCH (n) RETURN n") == []
            servers._child.kill()
        with servers.database() as third:
            assert third.cypher("RETURN 1 AS one") == [{"one": 1}]


@pytest.mark.full
def test_the_variables_of_a_server_allow_files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for variable in ("KOTOBA_IMPORT_DIR", "KOTOBA_EXPORT_DIR"):
        monkeypatch.setenv(variable, ".")
    (tmp_path / "people.csv").write_text("Ada\n")
    with closing(Servers()) as servers, servers.database() as database:
        database.cypher("LOAD CSV FROM 'file:///people.csv' AS row CREATE ({name: row[0]})")
        database.cypher("CALL apoc.export.json.all('all.json', {})")
    assert "Ada" in (tmp_path / "all.json").read_text()


@pytest.mark.full
def test_variables_keep_it_open_and_its_rows_in_order(monkeypatch):
    monkeypatch.setenv("KOTOBA_STAY_OPEN", "true")
    monkeypatch.setenv("KOTOBA_ROW_ORDER", "created")
    with closing(Servers()) as servers, servers.database() as database:
        database.cypher("CREATE USER ada SET PASSWORD 'battery staple'")
        database.cypher("UNWIND range(0, 9) AS i CREATE ({i: i})")
        assert database.cypher("MATCH (n) RETURN n.i AS i") == [{"i": i} for i in range(10)]


@pytest.mark.full
def test_a_variable_shortens_the_pause_between_expiry_sweeps(monkeypatch):
    monkeypatch.setenv("KOTOBA_EXPIRY_INTERVAL_MS", "100")
    with closing(Servers()) as servers, servers.database() as database:
        database.cypher("CREATE INDEX codes FOR (c:Code) ON (c.sent)")
        database.cypher("CALL db.awaitIndexes()")
        database.cypher("CALL kotoba.expiry.set('codes', duration('PT0S'))")
        for _ in range(2):  # the second sweep follows a whole pause
            database.cypher("CREATE (:Code {sent: 0})")
            eventually(lambda: not database.cypher("MATCH (c:Code) RETURN c"), 45, "expiry")


def test_its_limits_are_the_defaults_of_the_core_on_any_machine():
    config = explicit_settings(_FIXED).cluster_config()
    assert replace(config, memory_bytes_max=None) == ClusterConfig(partition_count=1)
