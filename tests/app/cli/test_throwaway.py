"""Tests of ``kotoba-cluster test``."""

import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
from neo4j import GraphDatabase
from neo4j.exceptions import AuthError, Forbidden

from kotoba_server.daemon.dev_cluster import free_ports
from kotoba_server.settings.loading import child_environment
from tests.documents import ROOT, blocks_of

pytestmark = [pytest.mark.process, pytest.mark.slow]

GUIDE = ROOT / "docs/start/neo4j.md"


@contextmanager
def running(folder, **variables):
    """Yield the Bolt URL, and check that the server leaves no file."""
    http, bolt = (f"127.0.0.1:{port}" for port in free_ports(2))
    name, *arguments = blocks_of(GUIDE, "sh")[0].split()
    program = Path(sys.executable).with_name(name)
    command = [program, *arguments, f"--address={http}", f"--bolt-address={bolt}"]
    env = {**child_environment(), "TMPDIR": str(folder), **variables}
    with subprocess.Popen(command, cwd=folder, env=env, stdout=subprocess.PIPE) as server:
        try:
            assert any(line.startswith(b"ready in") for line in server.stdout)
            yield f"neo4j://{bolt}"
        finally:
            server.terminate()
    assert (server.returncode, list(folder.iterdir())) == (0, [])


def values(url, statement, password="any", user="neo4j"):
    with GraphDatabase.driver(url, auth=(user, password)) as driver:
        return [record[0] for record in driver.execute_query(statement).records]


def test_it_stays_open_keeps_the_order_and_ignores_a_real_folder_and_peers(tmp_path):
    peer = f"127.0.0.1:{free_ports(1)[0]}"
    with running(tmp_path, KOTOBA_DATA_DIR="real", KOTOBA_PEERS=peer) as url:
        values(url, "CREATE USER ada SET PASSWORD 'battery staple'")
        values(url, "UNWIND range(0, 9) AS i CREATE ({i: i})")
        assert values(url, "MATCH (n) RETURN n.i") == list(range(10))


@pytest.mark.full
def test_it_requires_the_password_of_kotoba_auth(tmp_path):
    with running(tmp_path, KOTOBA_AUTH="neo4j/password") as url:
        assert values(url, "RETURN 1", "password") == [1]
        with pytest.raises(AuthError):
            values(url, "RETURN 1")


@pytest.mark.full
def test_the_documented_second_run_has_twelve_partitions_and_no_row_order(tmp_path):
    first, second = blocks_of(GUIDE, "sh", under="Run your tests")
    variables = dict(word.split("=") for word in second.removesuffix(first).split())
    with running(tmp_path, **variables) as url:
        assert values(url, "SHOW DATABASE neo4j YIELD options RETURN options.partitions") == [12]
        values(url, "UNWIND range(0, 49) AS i CREATE ({i: i})")
        found = values(url, "MATCH (n) RETURN n.i")
        assert found != sorted(found) == list(range(50))


@pytest.mark.full
def test_the_documented_roles_give_a_writer_and_a_restricted_reader(tmp_path):
    (script,) = blocks_of(GUIDE, "cypher", under="Copy the roles and users")
    with running(tmp_path, KOTOBA_AUTH="neo4j/correct-horse") as url:
        for statement in filter(str.strip, 2 * script.split(";")):  # it can be repeated
            values(url, statement, "correct-horse")
        values(url, "CREATE (:Employee {name: 'Ada', salary: 1})", "battery-staple", "shop")
        assert values(url, "MATCH (n) RETURN keys(n)", "tr0ub4dor", "reports") == [["name"]]
        with pytest.raises(Forbidden):
            values(url, "CREATE ()", "tr0ub4dor", "reports")
