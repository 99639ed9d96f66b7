"""Tests of plugins on three server processes, through Neo4j's driver."""

import json
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import httpx
import pytest
from neo4j import GraphDatabase, Query
from neo4j.exceptions import ClientError, DriverError, Forbidden, Neo4jError

from kotoba_server.daemon.dev_cluster import LocalCluster, free_run, node_command
from tests.app.plugins.lab_server import SAMPLE, line_of
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.full, pytest.mark.timeout(300)]

PASSWORD = "correct horse"
ADMINISTRATION = f"""CREATE DATABASE shop WAIT
CREATE USER ann SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED
CREATE USER bob SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED
CREATE ROLE clerk
GRANT ACCESS ON DATABASE shop TO clerk
GRANT MATCH {{id}} ON GRAPH shop NODES Item TO clerk
GRANT ROLE clerk TO ann
CREATE ROLE deputy
GRANT IMPERSONATE (ann) ON DBMS TO deputy
GRANT ROLE reader, deputy TO bob"""
KEYS = "CALL lab.read('MATCH (n:Item) RETURN n') YIELD value RETURN lab.keys(value)"


def connect(server, user="neo4j"):
    return GraphDatabase.driver(f"bolt://{server.bolt_address}", auth=(user, PASSWORD))


def run(server, text, user="neo4j", database="shop", **options):
    with connect(server, user) as driver:
        return [row[0] for row in driver.execute_query(text, database_=database, **options).records]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    options = {
        "plugins_dir": shutil.copytree(SAMPLE, folder / "plugins"),
        "query_log_dir": folder / "log",
        "partition_count": 2,
        "timeout_ms": 60_000,
    }
    variables = {"KOTOBA_AUTH": f"neo4j/{PASSWORD}"}
    with LocalCluster(
        folder=folder, options=options, bolt_port=free_run(3), variables=variables
    ) as cluster:
        cluster.wait_ready()
        for command in ADMINISTRATION.splitlines():
            run(cluster.nodes["node1"], command, database="system")
        run(cluster.nodes["node1"], "CALL lab.write(['CREATE (:Item {id: 1, cost: 0})'])")
        yield cluster


def test_every_server_applies_the_database_and_the_privileges_of_the_caller(cluster):
    for server in cluster.nodes.values():
        assert run(server, KEYS, database="neo4j") == []
        assert run(server, KEYS, "bob") == [["cost", "id"]]
        assert run(server, KEYS, "ann") == [["id"]]
        assert run(server, KEYS, "bob", impersonated_user_="ann") == [["id"]]
        for user in ("ann", "bob"):
            with pytest.raises(Forbidden):
                run(server, "CALL lab.write(['CREATE ()'])", user)
        with pytest.raises(Forbidden):
            run(server, "RETURN lab.pid()", "ann", "neo4j")

    def logged():
        lines = map(json.loads, (cluster.folder / "log/node1.jsonl").read_text().split("\n")[:-1])
        return [
            tuple(map(line.get, ("authenticatedUser", "executingUser", "query"))) for line in lines
        ]

    eventually(lambda: ("bob", "ann", KEYS) in logged(), 60)


def test_concurrent_procedures_lose_no_update_and_a_rollback_undoes_them(cluster):
    increment = """CALL lab.read('MATCH (n:Item) RETURN n.cost') YIELD value
    CALL lab.write(['MATCH (n:Item) SET n.cost = $cost + 1'], {cost: value})"""
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(run, [*cluster.nodes.values()] * 4, [increment] * 12))
    with connect(cluster.nodes["node2"]) as driver, driver.session(database="shop") as session:
        transaction = session.begin_transaction()
        transaction.run(increment)
        assert transaction.run("CALL lab.read('MATCH (n) RETURN n.cost')").value() == [13]
        transaction.rollback()
        assert session.run("MATCH (n) RETURN n.cost").value() == [12]


def test_the_open_results_of_a_transaction_interleave(cluster):
    text = """CALL lab.naturals() YIELD value AS i WITH i LIMIT 40
    CALL lab.read('UNWIND range(1, 100) AS j RETURN j') YIELD value RETURN value"""
    with connect(cluster.nodes["node1"]) as driver, driver.session() as session:
        with session.begin_transaction() as transaction:
            results = [transaction.run(text) for _ in range(5)]
            assert [sum(result.value()) for result in results] == [202_000] * 5
        for _ in range(5):  # A discarded result must return its worker.
            endless = session.run("CALL lab.naturals()")
            assert endless.peek()["value"] == 0
            endless.consume()


def test_a_client_that_leaves_returns_its_worker(cluster):
    for _ in range(5):
        with connect(cluster.nodes["node1"]) as driver:
            session = driver.session()
            assert session.run("CALL lab.naturals()").peek()["value"] == 0
            session._connection.kill()
            with suppress(DriverError, Neo4jError):
                session.close()


def test_a_timeout_and_a_crash_fail_only_their_statements(cluster):
    with connect(server := cluster.nodes["node2"]) as driver, driver.session() as session:
        with pytest.raises(Neo4jError, match="TimedOut"):
            session.run(Query("RETURN lab.spin()", timeout=1)).consume()
        with pytest.raises(ClientError, match=line_of("crashes")) as failure:
            session.run("RETURN lab.crash()").consume()
        assert failure.value.code == "Neo.ClientError.Procedure.ProcedureCallFailed"
        assert session.run("RETURN lab.same(1)").value() == [1]
    assert "Traceback" not in server.log.read_text()


def test_servers_with_different_files_are_an_issue(cluster):
    def issues():
        url = f"{cluster.urls[0]}/v1/issues"
        return httpx.get(url, auth=("neo4j", PASSWORD), timeout=60).raise_for_status().text

    assert "plugins_differ" not in issues()
    (cluster.folder / "plugins/_new.py").touch()
    cluster.stop("node3")
    assert cluster.nodes["node3"].log_tail(1).endswith("stopped")
    cluster.start("node3")
    cluster.wait_ready()
    eventually(lambda: "plugins_differ" in issues(), 60)


def test_a_server_does_not_start_without_its_plugins(tmp_path):
    (tmp_path / "acme.py").write_text("\nimport not_installed")
    address = f"127.0.0.1:{free_run(1)}"
    command = node_command(
        {"address": address, "data_dir": tmp_path / "data", "plugins_dir": tmp_path}
    )
    ended = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert ended.returncode == 2
    assert "--plugins-dir: acme.py, line 2: ModuleNotFoundError" in ended.stderr
