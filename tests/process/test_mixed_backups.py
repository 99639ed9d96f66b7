"""Tests backups and standbys between this release and the previous one."""

import json

import httpx
import pytest

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.previous_release import start_from
from tests.process.test_mixed_releases import PATIENCE_S, assert_clean_logs, until_the_version_rises
from tests.process.test_mixed_releases import previous_release as previous_release  # noqa: PLC0414
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(600)]

WRITES = (
    "UNWIND range(1, 3000) AS n CREATE (:A {n: n})-[:R {n: n}]->(:B {n: n})",
    "MATCH (a:A)-[r]->() WHERE a.n % 50 = 1 SET a.seen = true, r.seen = true",
    "MATCH (a:A) WHERE a.n % 100 < 2 DETACH DELETE a",
)
"""Five pages of one partition, each with later versions and recent deletions."""
NODES, EDGES, DELETED = 5_940, 2_940, 120


@pytest.fixture
def kotoba(capsys):
    def output_of(cluster, *arguments):
        code = run(client_app, "kotoba", [f"--url={cluster.urls[0]}", *map(str, arguments)])
        output = capsys.readouterr()
        assert code == 0, output.err
        return output.out

    return output_of


@pytest.fixture
def target(tmp_path):
    (tmp_path / "backups").mkdir()
    return tmp_path / "backups"


def cluster_of(size, target, name, **options):
    options |= {"partition_count": 1, "backup_targets": str(target)}
    return LocalCluster(size, folder=target.with_name(name), options=options)


def fill(cluster):
    cluster.wait_settled(PATIENCE_S)
    for statement in WRITES:
        url = f"{cluster.urls[0]}/db/neo4j/query/v2"
        httpx.post(
            url, json={"statement": statement}, timeout=PATIENCE_S, trust_env=False
        ).raise_for_status()


def checksum_of(kotoba, cluster, target):
    """Take a full backup and return its checksum, which covers CIDs, versions and times."""
    target.mkdir()
    backup = json.loads(kotoba(cluster, "backup", target, "--share=1", "--json"))
    found = json.loads(kotoba(cluster, "verify", target, "--json"))
    assert (found["nodes"], found["edges"]) == (NODES, EDGES)
    assert backup["rows"] == NODES + EDGES + 2 * DELETED
    return found["sum"]


def test_replicas_of_both_releases_continue_and_check_each_others_pages(
    previous_release, kotoba, target
):
    cluster = cluster_of(3, target, "mixed")
    _, current = start_from(previous_release, cluster)
    with cluster:
        fill(cluster)
        expected = checksum_of(kotoba, cluster, target / "before")
        cluster.kill("node2")
        cluster.nodes["node2"].command = current["node2"]
        cluster.start("node2")
        cluster.wait_settled(PATIENCE_S)
        assert checksum_of(kotoba, cluster, target / "three") == expected
        # Without a third replica to outvote either release, they must agree on every page.
        cluster.kill("node3")
        cluster.wait_leader(PATIENCE_S)
        assert checksum_of(kotoba, cluster, target / "two") == expected
        assert_clean_logs(cluster)


def test_the_previous_release_restores_and_follows_this_one(previous_release, kotoba, target):
    with cluster_of(1, target, "primary") as primary:
        fill(primary)
        until_the_version_rises(primary)
        expected = checksum_of(kotoba, primary, target / "primary")
        rows = kotoba(primary, "backups", target / "primary", "--rows=last").splitlines()
        assert not any('"delete_' in row for row in rows[: NODES + EDGES])
        restored = cluster_of(1, target, "restored")
        standby = cluster_of(1, target, "standby", primary_addresses=primary.urls[0])
        start_from(previous_release, restored)
        start_from(previous_release, standby)
        with restored:
            restored.wait_settled(PATIENCE_S)
            kotoba(restored, "restore", target / "primary")
            assert checksum_of(kotoba, restored, target / "restored") == expected
        with standby:
            standby.wait_settled(PATIENCE_S)
            kotoba(standby, "standby", primary.urls[0])
            eventually(
                lambda: kotoba(standby, "standby", "status").startswith("following"), PATIENCE_S
            )
            assert checksum_of(kotoba, standby, target / "standby") == expected


def test_a_member_or_standby_of_the_previous_release_holds_vectors_back(
    previous_release, kotoba, target
):
    primary = cluster_of(2, target, "primary")
    standby = cluster_of(1, target, "standby", primary_addresses=primary.urls[0])
    current = {cluster: start_from(previous_release, cluster)[1] for cluster in (primary, standby)}

    def upgrade(cluster, name):
        cluster.kill(name)
        cluster.nodes[name].command = current[cluster][name]
        cluster.start(name)
        cluster.wait_settled(PATIENCE_S)

    def response_to(cluster, statement):
        url = f"{cluster.urls[0]}/v1/cypher"
        return httpx.post(url, json={"statement": statement}, timeout=PATIENCE_S, trust_env=False)

    def store():
        return response_to(primary, "CREATE ({v: vector([1], 1, INT8), id: uuid(0, 1)})")

    with primary, standby:
        for cluster in (primary, standby):
            cluster.wait_settled(PATIENCE_S)
        kotoba(standby, "standby", primary.urls[0])
        eventually(lambda: kotoba(standby, "standby", "status").startswith("following"), PATIENCE_S)
        upgrade(primary, "node1")
        assert "upgrade the servers that" in store().text
        upgrade(primary, "node2")
        until_the_version_rises(primary)
        assert "which a standby has not reached" in store().text
        upgrade(standby, "node1")
        eventually(lambda: store().is_success, PATIENCE_S, "the open gate")
        read = "MATCH (n) RETURN size(n.v), uuid.leastSignificantBits(n.id)"
        eventually(lambda: response_to(standby, read).json().get("rows") == [[1, 1]], PATIENCE_S)
