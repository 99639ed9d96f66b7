"""Tests ``--processes``, which runs several servers on one machine, with real processes."""

import json
import os
import re
import signal
import socket
from pathlib import Path
from typing import Final

import httpx
import pytest

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import HOST, ClusterFailed, LocalCluster, free_run
from tests.waiting import eventually

pytestmark = pytest.mark.process

WITHIN_S: Final = 120.0
SMALL: Final = {"partition_count": 4}


def output(cluster: LocalCluster, machine: str = "node1") -> str:
    return cluster.nodes[machine].log.read_text()


def pids(cluster: LocalCluster, name: str) -> list[int]:
    """Return the process id of each start of this server."""
    said = output(cluster, name.partition("-")[0])
    return [int(pid) for pid in re.findall(rf"{name} runs as process (\d+)", said)]


def create(cluster: LocalCluster, url: str) -> str:
    def attempt() -> object:
        body = {"op": "create_node", "labels": ["Stone"]}
        path = "/v1/operations?forward=true"
        answer = httpx.post(url + path, json=body, verify=cluster.tls, timeout=WITHIN_S)
        return answer.is_success and answer.json()["cid"]

    return str(eventually(attempt, WITHIN_S, "a write"))


def get(cluster: LocalCluster, url: str) -> httpx.Response:
    return httpx.get(url, verify=cluster.tls, timeout=WITHIN_S)


@pytest.mark.slow
def test_a_machine_is_one_service_and_restarts_a_dead_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    options = {**SMALL, "log_format": "json"}
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(WITHIN_S)
        heard = iter(lambda: manager.recv(1_000), None)
        whole = b"READY=1\nSTATUS=cluster of node1-1, node1-2"
        with LocalCluster(1, folder=tmp_path, options=options, processes=2) as cluster:
            machine = cluster.nodes["node1"].process
            assert machine is not None
            assert b"READY" not in next(heard), "one of the two has said nothing yet"
            assert whole in heard
            cid = create(cluster, cluster.urls[0])

            machine.send_signal(signal.SIGHUP)
            os.kill(pids(cluster, "node1-2")[0], signal.SIGKILL)
            assert b"node1-2: ended by signal 9" in next(heard)
            assert whole in heard
            eventually(
                lambda: get(cluster, f"{cluster.urls[1]}/v1/nodes/{cid}").is_success, WITHIN_S
            )
            assert (len(pids(cluster, "node1-1")), len(pids(cluster, "node1-2"))) == (1, 2)

            machine.send_signal(signal.SIGTERM)
            assert next(heard) == b"STOPPING=1"
            assert machine.wait(WITHIN_S) == 0
    lines = output(cluster).splitlines()
    assert {"node1-1 | stopped", "node1-2 | stopped"} <= set(lines)
    logged = [json.loads(line) for line in lines if line.startswith("{")]
    assert {one.get("process") for one in logged} == {None, "node1-1", "node1-2"}


@pytest.mark.slow
def test_no_process_runs_if_one_cannot_start(tmp_path: Path) -> None:
    port = free_run(2)
    with (
        socket.create_server((HOST, port + 1)),
        LocalCluster(1, port=port, folder=tmp_path, processes=2) as cluster,
    ):
        machine = cluster.nodes["node1"].process
        assert machine is not None
        assert machine.wait(WITHIN_S) == 2
    assert "node1-2 | kotoba-cluster: --address" in output(cluster)
    with pytest.raises(ProcessLookupError):
        os.kill(pids(cluster, "node1-1")[0], 0)


@pytest.mark.slow
def test_more_processes_join_and_fewer_are_refused(tmp_path: Path) -> None:
    port = free_run(2)

    def machine(processes: int) -> LocalCluster:
        return LocalCluster(1, port=port, folder=tmp_path, options=SMALL, processes=processes)

    with machine(1) as one:
        one.wait_ready(WITHIN_S)
        cid = create(one, one.urls[0])
    with machine(2) as two:
        two.wait_ready(WITHIN_S)
        eventually(lambda: get(two, f"{two.urls[1]}/v1/nodes/{cid}").is_success, WITHIN_S)
    with machine(1) as one, pytest.raises(ClusterFailed, match="kotoba members remove node1-2"):
        one.wait_ready(WITHIN_S)


@pytest.mark.slow
def test_three_machines_with_tls_survive_the_loss_of_one(tmp_path: Path) -> None:
    machines, certs = ["node1", "node2", "node3"], tmp_path / "certs"
    make_certificates(certs, [NodeSpec(f"{one}-{n}", (HOST,)) for one in machines for n in (1, 2)])
    with LocalCluster(3, folder=tmp_path, options=SMALL, certs=certs, processes=2) as cluster:
        cluster.wait_settled(WITHIN_S)
        url = cluster.urls[-1]
        for partition in get(cluster, f"{url}/v1/partitions").json()["partitions"]:
            assert sorted(one["node_id"][:-2] for one in partition["replicas"]) == machines
        cids = [create(cluster, one) for one in cluster.urls]

        first = cluster.nodes["node1"].process
        assert first is not None
        first.send_signal(signal.SIGHUP)
        eventually(lambda: output(cluster).count("reloaded the certificate") == 2, WITHIN_S)

        cluster.kill("node1")
        eventually(lambda: not any(map(_listens, cluster.urls[:2])), WITHIN_S, "no orphans")
        cids.append(create(cluster, url))
        eventually(
            lambda: all(get(cluster, f"{url}/v1/nodes/{cid}").is_success for cid in cids), WITHIN_S
        )


def _listens(url: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, httpx.URL(url).port)) == 0
