"""Tests that concurrent imports of the same keys create no duplicates while leaders are killed."""

import csv
import itertools
import subprocess
import sys
import time
from pathlib import Path
from typing import Final

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster

pytestmark = [pytest.mark.process, pytest.mark.slow]

KEYS: Final = 10_000
READY_S: Final = 60.0
PAUSE_S: Final = 0.5
CHUNK: Final = 10
"""Rows per request: few enough that the import takes seconds even on a fast machine."""
KOTOBA: Final = [sys.executable, "-c", "from kotoba_server.cli import client; client()"]


def test_two_updates_of_the_same_keys_create_each_node_once_under_leader_kills(
    tmp_path: Path,
) -> None:
    with (tmp_path / "people.csv").open("w", newline="") as stream:
        rows = ([f"p{n}", f"Person {n}"] for n in range(KEYS))
        csv.writer(stream).writerows([["id:ID", "name"], *rows])
    with LocalCluster(3, folder=tmp_path / "nodes") as cluster:
        cluster.wait_ready(READY_S)
        with Client(*cluster.urls, timeout_s=READY_S) as db:
            db.create_index("Person", "id", unique=True)
            updates = [begin(cluster, tmp_path, name) for name in ("Left", "Right")]
            killed = kill_in_turn(cluster, updates)
            assert [one.wait() for one in updates] == [0, 0], told(tmp_path)
            assert killed >= 2, "each of them led some partitions"

            found = db.find_nodes("Person").all()
            assert len(found) == KEYS, "none doubled"
            assert {node.properties["id"] for node in found} == {f"p{n}" for n in range(KEYS)}
            both = db.find_nodes(["Left", "Right"]).count()
            assert both == KEYS, "each update found what the other had made"


def begin(cluster: LocalCluster, folder: Path, label: str) -> subprocess.Popen[bytes]:
    """Start an updating import that adds ``label`` to every node."""
    url = cluster.urls[0]
    options = ["--update", f"--nodes=Person:{label}=people.csv", f"--state={label}"]
    with (folder / f"{label}.log").open("wb") as log:
        return subprocess.Popen(
            [*KOTOBA, "--url", url, "import", *options, f"--chunk={CHUNK}", "--connections=2"],
            cwd=folder,
            stdout=log,
            stderr=log,
        )


def kill_in_turn(cluster: LocalCluster, updates: list[subprocess.Popen[bytes]]) -> int:
    """Kill and restart the servers in turn until both imports end. Return the number of kills."""
    for killed, node_id in enumerate(itertools.cycle(list(cluster.nodes))):
        time.sleep(PAUSE_S)
        if all(one.poll() is not None for one in updates):
            return killed
        cluster.kill(node_id)
        time.sleep(PAUSE_S)
        cluster.start(node_id)
        cluster.wait_ready(READY_S)
    raise AssertionError("endless")


def told(folder: Path) -> str:
    return "\n".join(path.read_text() for path in folder.glob("*.log"))
