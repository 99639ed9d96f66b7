"""Tests privileges after a full stop of 0.6.0, the last release without denials."""

import httpx
import pytest

from cluster_core.jobs.archive.manifests import decode_manifest
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.prerequisites import missing
from tests.previous_release import PREVIOUS_CLUSTER_VERSION, CommitMissing, extract, start_from
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

RELEASE = "87a07ad"
PATIENCE_S = 120.0
PASSWORD = "correct horse"
DENY = "DENY READ {salary} ON GRAPH `neo4j` NODE Employee TO `clerk`"


@pytest.fixture
def release(tmp_path):
    try:
        return extract(RELEASE, tmp_path / "previous")
    except CommitMissing:
        missing("git-history", RELEASE)


def send(url, body=None, user="root"):
    """Send a request, and repeat it while the server is unavailable."""

    def attempt():
        method = "GET" if body is None else "POST"
        response = httpx.request(
            method, url, json=body, auth=(user, PASSWORD), timeout=60, trust_env=False
        )
        return response.status_code < 500 and response

    return eventually(attempt, PATIENCE_S, f"a response from {url}")


def rows(url, statement, user="root"):
    return (
        send(f"{url}/v1/cypher", {"statement": statement}, user).raise_for_status().json()["rows"]
    )


def listings(url):
    return [
        rows(url, f"SHOW PRIVILEGES {form}") for form in ("", "AS COMMANDS", "AS REVOKE COMMANDS")
    ]


def read_status(url, prefix="/v1"):
    return send(f"{url}{prefix}/query", {"query": {"kind": "find_nodes"}}, "ada").status_code


@pytest.mark.timeout(600)
def test_an_upgrade_keeps_all_grants_and_then_allows_denials(release, tmp_path, monkeypatch):
    target = tmp_path / "backups"
    target.mkdir()
    cluster = LocalCluster(
        3, folder=tmp_path, options={"partition_count": 1, "backup_targets": target}
    )
    _, current = start_from(release, cluster)
    first = cluster.urls[0]

    def back_up():
        assert run(client_app, "kotoba", [f"--url={first}", "backup", str(target)]) == 0
        return max(target.rglob("backup.json")).read_bytes()

    def start_this_release(*names):
        for name in names:
            cluster.stop(name)
            cluster.nodes[name].command = current[name]
        for name in names:
            cluster.start(name)
        cluster.wait_ready(PATIENCE_S)

    def is_upgraded():
        statuses = (send(f"{url}/v1/status").json() for url in cluster.urls)
        return all(
            status["upgrade"]["cluster_version"] >= PREVIOUS_CLUSTER_VERSION for status in statuses
        )

    with cluster:
        cluster.wait_settled(PATIENCE_S)
        monkeypatch.setenv("KOTOBA_USER", "root")
        monkeypatch.setenv("KOTOBA_PASSWORD", PASSWORD)
        for statement in (
            *(
                f"CREATE USER {name} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED"
                for name in ("root", "ada")
            ),
            "CREATE ROLE clerk AS COPY OF editor",
            "GRANT MATCH {*} ON HOME GRAPH TO clerk",
            "GRANT ROLE clerk TO ada",
            "CREATE (:Employee {salary: 1})",
        ):
            rows(first, statement)
        before = listings(first)

        start_this_release(*current)
        eventually(is_upgraded, PATIENCE_S, "the new version")
        for url in cluster.urls:
            assert (listings(url), read_status(url)) == (before, 200)
            assert send(f"{url}/v1/cypher", {"statement": "SHOW USERS"}, "ada").status_code == 403
        assert [role.name for role in decode_manifest(back_up()).accounts.roles] == ["clerk"]

        rows(first, DENY)
        back_up()
        clone = [f"--url={first}", "--database=copy", "restore", str(target), "--from=neo4j"]
        assert run(client_app, "kotoba", clone) == 0
        start_this_release("node1")
        for url in cluster.urls:
            assert [DENY] in rows(url, "SHOW PRIVILEGES AS COMMANDS")
            assert read_status(url) == read_status(url, "/v1/databases/copy") == 403
