"""Tests restoring a backup of three real servers into five with twice as many partitions."""

import json
from pathlib import Path
from typing import Any

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.app.cli.test_bulk_processes import ROWS, kotoba, write_files

pytestmark = [pytest.mark.process, pytest.mark.slow]

READY_S = 120.0


def test_a_backup_of_three_servers_is_restored_into_five(tmp_path: Path) -> None:
    people, knows = write_files(tmp_path)
    backups = tmp_path / "backups"
    backups.mkdir()
    options = {"partition_count": 4, "backup_targets": str(backups)}
    with LocalCluster(3, folder=tmp_path / "old", options=options) as old:
        old.wait_settled(READY_S)
        run(old, "indexes", "add", "--unique", "Person", "n")
        run(old, "import", "--bulk", f"--nodes=Person={people}", f"--edges=KNOWS={knows}")
        run(old, "backup", str(backups))
        write(old, op="update_node", cid=person(1), properties={"n": -1})
        moment = write(old, op="delete_node", cid=person(2), detach=True).json()["timestamp"]
        before = exported(old, tmp_path)
        write(old, op="delete_node", cid=person(3), detach=True)
        run(old, "backup", str(backups))
    with LocalCluster(5, folder=tmp_path / "new", options={**options, "partition_count": 8}) as new:
        new.wait_settled(READY_S)
        body = {"target": str(backups), "as_of": moment}
        httpx.post(f"{new.urls[0]}/v1/restore", json=body, timeout=60).raise_for_status()
        driver = new.wait_leader()
        new.kill(driver)
        new.start(driver)
        new.wait_ready(READY_S)
        told = json.loads(run(new, "restore", "--watch", "--json"))
        assert (told["state"], told["nodes"]) == ("done", ROWS - 1)
        assert exported(new, tmp_path) == before
        assert (
            write(new, op="create_node", labels=["Person"], properties={"n": -1}).status_code == 409
        )
        assert write(new, op="create_node", labels=["Person"], properties={"n": 1}).is_success
        refused = kotoba(new, "restore", str(backups))
        assert (refused.returncode, refused.stderr.count("\n")) == (1, 1)
        assert "this cluster has nodes" in refused.stderr


def run(cluster: LocalCluster, *arguments: str) -> str:
    ended = kotoba(cluster, *arguments)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def person(n: int) -> dict[str, Any]:
    return {"label": "Person", "key": {"n": n}}


def write(cluster: LocalCluster, **operation: Any) -> httpx.Response:
    url = f"{cluster.urls[0]}/v1/operations?forward=true&timeout_ms=30000"
    return httpx.post(url, json=operation, timeout=60)


def exported(cluster: LocalCluster, folder: Path) -> list[str]:
    """Each node and edge with its CID, version and times."""
    nodes, edges = folder / "nodes.ndjson", folder / "edges.ndjson"
    run(cluster, "export", f"--nodes={nodes}", f"--edges={edges}")
    return sorted([*nodes.read_text().splitlines(), *edges.read_text().splitlines()])
