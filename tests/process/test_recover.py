"""Tests recovery from quorum loss on real servers, by docs/operate/disaster-recovery.md."""

import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import httpx
import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster, LocalNode
from tests.documents import ROOT, Command, Shell, blocks_of, commands_of, matches, typed_in
from tests.sessions import connect_driver, ports_for
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

DOCUMENT: Final = ROOT / "docs/operate/disaster-recovery.md"
SHOWN_PORTS: Final = (8080, 8081, 8082)
THINGS: Final = 30
WAIT_S: Final = 120.0


def test_a_survivor_of_three_recovers(tmp_path: Path) -> None:
    with LocalCluster(3, folder=tmp_path / "data", options={"partition_count": 8}) as cluster:
        cluster.wait_settled(WAIT_S)
        nodes = list(cluster.nodes.values())
        before = status(nodes[0])["cluster_id"]
        for number in range(THINGS):
            create(nodes[number % 3])
        until(lambda: count(nodes[0], "eventual") == THINGS)
        assert "stop the server first" in refusal(nodes[0])
        cluster.stop("node1")
        assert "node2 is not lost, because a server responds" in refusal(nodes[0])
        for node in nodes[1:]:
            cluster.kill(node.node_id)
        ports = [int(node.address.partition(":")[2]) for node in nodes]
        mapped = ports_for(*SHOWN_PORTS) | dict(zip(SHOWN_PORTS, ports, strict=True))
        with Shell(tmp_path, mapped, backup_targets=tmp_path) as shell:
            for command in session():
                output = shell.run(command.text)
                assert matches(output, command.shown), output
            until(lambda: all(count(node) == THINGS for node in nodes))
            assert status(nodes[0])["cluster_id"] != before
            for node in nodes:
                create(node)
            until(lambda: status(nodes[0])["partitions"]["under_replicated"] == 0)
            assert [first_count(node) for node in nodes] == [THINGS + 3] * 3
            assert f"{THINGS + 3} rows" in shell.do("kotoba backup $PWD")
            connect_driver(shell)


def test_two_survivors_of_four_recover_by_one_plan(tmp_path: Path) -> None:
    with LocalCluster(4, folder=tmp_path / "data", options={"partition_count": 4}) as cluster:
        cluster.wait_settled(WAIT_S)
        left = [cluster.nodes["node1"], cluster.nodes["node4"]]
        before = status(left[0])["cluster_id"]
        for number in range(THINGS):
            create(left[number % 2])
        until(lambda: all(count(node, "eventual") == THINGS for node in left))
        cluster.kill("node2")
        cluster.kill("node3")
        cluster.stop()
        with Shell(tmp_path, {}) as shell:
            said = [
                shell.do(command)
                for command in typed_in(DOCUMENT, under="Recover from quorum loss")
            ]
        assert "node1, node4 will be a new cluster" in said[2]
        for node in left:
            cluster.start(node.node_id)
        until(lambda: all(count(node) == THINGS for node in left))
        assert status(left[0])["cluster_id"] == status(left[1])["cluster_id"] != before
        for node in left:
            create(node)
        assert [first_count(node) for node in left] == [THINGS + 2] * 2


def session() -> list[Command]:
    """Return the documented commands for the case of one surviving server."""
    blocks = blocks_of(DOCUMENT, "console", under="Recover from quorum loss")
    commands = [one for block in blocks for one in commands_of(block)]
    assert len(commands) == 5
    return commands


def refusal(node: LocalNode) -> str:
    """Assert that ``recover`` refuses, and return its message."""
    command = [
        sys.executable,
        "-m",
        "kotoba_server",
        "recover",
        f"--data-dir={node.data_dir}",
        "--yes",
    ]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S, check=False)
    assert ended.returncode == 1
    return ended.stderr


def until(condition: Callable[[], bool]) -> None:
    eventually(condition, WAIT_S)


def create(node: LocalNode) -> None:
    """Create one node. The client retries while leaders change."""
    with Client(node.url, timeout_s=WAIT_S) as db:
        db.create_node("Thing")


def count(node: LocalNode, consistency: str = "strong") -> int:
    """Return the number of nodes in the graph, or -1 if the query fails."""
    body = {"query": {"kind": "count", "of": "nodes"}, "consistency": consistency}
    try:
        answer = httpx.post(f"{node.url}/v1/query", json=body, timeout=30.0)
    except httpx.TransportError:
        return -1
    return int(answer.json()["rows"][0]["count"]) if answer.is_success else -1


def first_count(node: LocalNode) -> int:
    """Return the first strong count that the server answers."""
    (found,) = eventually(lambda: [one for one in [count(node)] if one >= 0], WAIT_S, "a count")
    return found


def status(node: LocalNode) -> dict[str, Any]:
    found: dict[str, Any] = httpx.get(f"{node.url}/v1/status", timeout=30.0).json()
    return found
