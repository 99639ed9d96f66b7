"""Tests of the local development cluster."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kotoba_server.daemon.dev_cluster import (
    ClusterFailed,
    LocalCluster,
    free_ports,
    free_run,
    node_command,
)
from tests.waiting import eventually

SLEEPER = "import sys; sys.stdin.read()"
"""A stand-in for a node: it ends when its parent does."""


@pytest.fixture
def sleepers(tmp_path: Path) -> Iterator[LocalCluster]:
    cluster = LocalCluster(2, folder=tmp_path)
    for node in cluster.nodes.values():
        node.command = [sys.executable, "-c", SLEEPER]
    yield cluster
    cluster.close()


def test_a_port_is_not_handed_out_again_while_it_is_still_unbound() -> None:
    ports = [port for _ in range(50) for port in free_ports(2)]
    ports += [first + place for first in map(free_run, [3] * 20) for place in range(3)]
    assert len(set(ports)) == 160


@pytest.mark.slow
@pytest.mark.process
def test_a_cluster_is_settled_only_with_all_its_servers(tmp_path: Path) -> None:
    key = tmp_path / "admin.key"
    key.write_text("0123456789abcdef" * 4)
    with LocalCluster(3, options={"partition_count": 4, "admin_key_file": key}) as cluster:
        cluster.wait_settled()
        leader = cluster.wait_leader()
        cluster.kill(leader)
        eventually(lambda: cluster.wait_leader() != leader, 60, "another leader")
        cluster.wait_ready()
        with pytest.raises(ClusterFailed, match=f"has not settled: .*{leader}"):
            cluster.wait_settled(5)
        cluster.start(leader)
        cluster.wait_settled()


def test_the_command_line_includes_every_setting() -> None:
    command = node_command({"node_id": "a", "forward": True, "stop_on_stdin_eof": False})
    assert command[0] == sys.executable
    assert command[-3:] == ["--node-id=a", "--forward", "--no-stop-on-stdin-eof"]


def test_each_server_has_all_others_as_peers(tmp_path: Path) -> None:
    cluster = LocalCluster(3, port=9000, folder=tmp_path, options={"tick_ms": 20})
    command = cluster.nodes["node2"].command
    assert "--address=127.0.0.1:9001" in command
    assert "--peers=127.0.0.1:9000,127.0.0.1:9002" in command
    assert f"--data-dir={tmp_path / 'node2'}" in command
    assert "--tick-ms=20" in command
    assert "--stop-on-stdin-eof" in command
    assert cluster.urls == [f"http://127.0.0.1:{port}" for port in (9000, 9001, 9002)]


def test_the_secret_is_shared_and_persists_across_runs(tmp_path: Path) -> None:
    LocalCluster(1, folder=tmp_path)
    secret = (tmp_path / "cluster-secret").read_text()
    LocalCluster(1, folder=tmp_path)
    assert (tmp_path / "cluster-secret").read_text() == secret
    assert len(secret) >= 32


def test_only_an_unexpected_exit_marks_a_server_as_dead(sleepers: LocalCluster) -> None:
    sleepers.start()
    assert all(node.is_running for node in sleepers.nodes.values())
    sleepers.kill("node1")
    assert sleepers.dead() == []
    process = sleepers.nodes["node2"].process
    assert process is not None
    process.kill()
    process.wait()
    assert [node.node_id for node in sleepers.dead()] == ["node2"]


def test_a_server_can_be_restarted(sleepers: LocalCluster) -> None:
    sleepers.start("node1")
    sleepers.restart("node1")
    assert sleepers.nodes["node1"].is_running
    sleepers.stop("node1")
    assert not sleepers.nodes["node1"].is_running


def test_a_server_that_exits_at_startup_is_reported_with_its_last_output(tmp_path: Path) -> None:
    cluster = LocalCluster(1, folder=tmp_path)
    cluster.nodes["node1"].command = [sys.executable, "-c", "print('no disk'); exit(3)"]
    cluster.start()
    with pytest.raises(ClusterFailed, match=r"node1 ended:\nno disk"):
        cluster.wait_ready(10.0)
    cluster.close()


def test_the_temporary_folder_is_removed_with_the_cluster() -> None:
    cluster = LocalCluster(1)
    folder = cluster.folder
    assert folder.exists()
    cluster.close()
    assert not folder.exists()


@pytest.mark.slow
def test_servers_exit_when_their_parent_is_killed(tmp_path: Path) -> None:
    parent = f"""
import sys, time
from pathlib import Path
from kotoba_server.daemon.dev_cluster import LocalCluster
cluster = LocalCluster(1, folder=Path({str(tmp_path)!r}))
cluster.nodes["node1"].command = [sys.executable, "-c", {SLEEPER!r} + "; print('ended')"]
cluster.start()
print("started", flush=True)
time.sleep(60)
"""
    with subprocess.Popen([sys.executable, "-c", parent], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"started\n"
        process.kill()
    log = tmp_path / "node1.log"
    eventually(lambda: "ended" in log.read_text(), 60, "the server ends")
