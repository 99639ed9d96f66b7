"""Tests a clone on three real servers, beside a writer and without the server that began it."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.app.cli.test_bulk_processes import ROWS, kotoba, write_files
from tests.process.test_restore import READY_S, run

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full]

UPDATE = "UNWIND range(1, 20) AS n MATCH (p:Person {n: n}) SET p.round = coalesce(p.round, 0) + 1"


def test_a_clone_is_one_snapshot_although_its_server_is_killed(tmp_path: Path) -> None:
    people, knows = write_files(tmp_path)
    stop = Event()

    def keep_writing() -> None:
        with Client(*cluster.urls, timeout_s=READY_S) as writer:
            while not stop.wait(0.1):
                writer.cypher(UPDATE)

    def exported(*command: str) -> list[str]:
        nodes, edges = tmp_path / "nodes.ndjson", tmp_path / "edges.ndjson"
        run(cluster, *command, f"--nodes={nodes}", f"--edges={edges}")
        return sorted([*nodes.read_text().splitlines(), *edges.read_text().splitlines()])

    with LocalCluster(3, folder=tmp_path / "data", options={"partition_count": 4}) as cluster:
        cluster.wait_settled(READY_S)
        run(cluster, "indexes", "add", "--unique", "Person", "n")
        run(cluster, "import", "--bulk", f"--nodes=Person={people}", f"--edges=KNOWS={knows}")
        with ThreadPoolExecutor(1) as pool, Client(*cluster.urls, timeout_s=READY_S) as client:
            writing = pool.submit(keep_writing)
            try:
                client.cypher(UPDATE)
                as_of = client.clone_database("neo4j", "copy", partition_count=3).as_of
                cluster.kill(leader := cluster.wait_leader())
                cluster.start(leader)
                cluster.wait_ready(READY_S)
                status = json.loads(run(cluster, "-d", "copy", "restore", "--watch", "--json"))
            finally:
                stop.set()
            writing.result()
        assert (status["state"], status["nodes"]) == ("done", ROWS)
        assert exported("-d", "copy", "export") == exported("export", f"--as-of={as_of}")
        refused = kotoba(cluster, "databases", "clone", "copy", "past", f"--as-of={as_of}")
        assert (refused.returncode, refused.stderr.count("\n")) == (1, 1)
        assert "history is kept only since" in refused.stderr
