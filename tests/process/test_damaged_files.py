"""Tests file corruption on real servers: self-repair with three, manual recovery with one."""

import random

import httpx
import pytest

from cluster_core.common.versioning.data_format import FORMAT_VERSION, declared_format
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.documents import ROOT, Shell, typed_in
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

COUNT = 60
OPTIONS = {"partition_count": 4, "consistency_check_interval_ms": 1_000}
WAIT_S = 120


def cypher(node, statement, **parameters):
    body = {"statement": statement, "parameters": parameters, "timeout_ms": 60_000}
    response = httpx.post(f"{node.url}/v1/cypher", json=body, timeout=70, follow_redirects=True)
    assert response.status_code == 200, response.text
    return response.json()["rows"]


def get(node, path):
    return httpx.get(f"{node.url}{path}", timeout=30)


def write(node):
    for number in range(COUNT):
        pad = random.Random(number).randbytes(500).hex()
        cypher(node, "CREATE (:Paid {n: $n, pad: $pad})", n=number, pad=pad)


def total(node):
    return cypher(node, "MATCH (p:Paid) RETURN count(p), sum(size(p.pad))")


def flip_largest(folder, pattern):
    path = max(folder.glob(pattern), key=lambda path: path.stat().st_size)
    with path.open("r+b") as file:
        at = file.seek(path.stat().st_size // 2)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ 1]))
    return path.name


def issues(node):
    try:
        return {one["code"]: one["summary"] for one in get(node, "/v1/issues").json()["issues"]}
    except httpx.TransportError:
        return {}


def test_a_log_that_lost_writes_waits_for_the_only_intact_copy(tmp_path):
    with LocalCluster(3, folder=tmp_path, options=OPTIONS) as cluster:
        cluster.wait_settled(WAIT_S)
        damaged, intact, _ = nodes = list(cluster.nodes.values())
        cluster.kill("node3")
        write(damaged)
        cluster.kill("node1")
        cluster.kill("node2")
        name = flip_largest(tmp_path / "node1", "*.log")
        cluster.start("node1")
        cluster.start("node3")
        eventually(lambda: "no quorum" in issues(damaged).get("store_damaged", ""), WAIT_S)
        assert name in issues(damaged)["store_damaged"]
        assert get(damaged, "/readyz").status_code == 503
        assert 'kotoba_damaged_stores{state="waiting"} 1.0' in get(damaged, "/metrics").text
        cluster.start("node2")
        eventually(lambda: list(issues(intact)) == ["store_repaired"], WAIT_S)
        cluster.kill("node2")
        assert [total(node) for node in (nodes[0], nodes[2])] == [[[COUNT, COUNT * 1000]]] * 2


def test_the_scrub_finds_a_damaged_sst_file_and_every_read_is_answered(tmp_path):
    with LocalCluster(3, folder=tmp_path, options=OPTIONS) as cluster:
        cluster.wait_settled(WAIT_S)
        node = cluster.nodes["node1"]
        write(node)
        cluster.restart("node1")
        cluster.wait_ready(WAIT_S)
        name = flip_largest(tmp_path / "node1", "*.sst")

        def is_repaired():
            assert total(node) == [[COUNT, COUNT * 1000]]
            return "store_repaired" in issues(node)

        eventually(is_repaired, WAIT_S)
        assert name in issues(node)["store_repaired"]
        eventually(lambda: not (tmp_path / "node1" / "quarantine").exists(), WAIT_S)
        assert declared_format(tmp_path / "node1") == FORMAT_VERSION
        eventually(lambda: get(node, "/v1/health").json()["is_healthy"], WAIT_S)


def test_the_only_copy_refuses_to_start_until_it_is_recovered(tmp_path):
    with LocalCluster(1, folder=tmp_path / "data", options=OPTIONS) as cluster:
        cluster.wait_ready(WAIT_S)
        node = cluster.nodes["node1"]
        write(node)
        cluster.kill("node1")
        name = flip_largest(tmp_path / "data" / "node1", "*.log")
        cluster.start("node1")
        assert node.process.wait(WAIT_S) == 1
        cluster.stop("node1")
        assert name in node.log_tail(1)
        assert f"run: kotoba-cluster recover --data-dir={tmp_path}/data/node1" in node.log_tail(1)
        (command,) = typed_in(ROOT / "docs/operate/damage.md")
        with Shell(tmp_path, {}) as shell:
            assert "what was written after" in shell.do(f"{command} --yes")
        cluster.start("node1")
        cluster.wait_ready(WAIT_S)
        numbers = [number for (number,) in cypher(node, "MATCH (p:Paid) RETURN p.n ORDER BY p.n")]
        assert numbers == list(range(len(numbers)))
        assert 0 < len(numbers) < COUNT
