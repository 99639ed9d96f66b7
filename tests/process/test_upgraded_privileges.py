"""Tests privileges in a rolling upgrade from 0.6.0, the last release without denials."""

import os
import subprocess
import sys

import httpx
import pytest

from cluster_core.common.versioning.versions import ROLE_RULES
from cluster_core.jobs.archive.manifests import decode_manifest
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.prerequisites import missing
from tests.previous_release import CommitMissing, extract, start_from
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

RELEASE = "87a07ad"
PATIENCE_S = 120.0
PASSWORD = "correct horse"
DENY = "DENY READ {salary} ON GRAPH `neo4j` NODE Employee TO `clerk`"
DECODE = """
import sys
from cluster_core.jobs.archive.manifests import decode_manifest
decode_manifest(sys.stdin.buffer.read())
"""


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

    def error_of_release(manifest):
        command, environment = (
            [sys.executable, "-P", "-c", DECODE],
            {**os.environ, "PYTHONPATH": str(release)},
        )
        return subprocess.run(
            command, input=manifest, env=environment, capture_output=True, check=False
        ).stderr

    def upgrade(name):
        cluster.stop(name)
        cluster.nodes[name].command = current[name]
        cluster.start(name)
        cluster.wait_ready(PATIENCE_S)

    def is_upgraded():
        statuses = (send(f"{url}/v1/status").json() for url in cluster.urls)
        return all(status["upgrade"]["cluster_version"] >= ROLE_RULES for status in statuses)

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
            "GRANT ROLE clerk TO ada",
            "CREATE (:Employee {salary: 1})",
        ):
            rows(first, statement)
        assert [role.name for role in decode_manifest(back_up()).accounts.roles] == ["clerk"]

        upgrade("node1")
        rows(first, "GRANT MATCH {*} ON HOME GRAPH ELEMENTS * TO clerk")
        before = listings(cluster.urls[2])
        for name in ("node2", "node3"):
            assert (
                "needs cluster version 12" in send(f"{first}/v1/cypher", {"statement": DENY}).text
            )
            upgrade(name)
        eventually(is_upgraded, PATIENCE_S, "the new version")
        for url in cluster.urls:
            assert (listings(url), read_status(url)) == (before, 200)
        assert error_of_release(back_up()) == b""

        rows(first, DENY)
        assert b"has format 3" in error_of_release(back_up())
        clone = [f"--url={first}", "--database=copy", "restore", str(target), "--from=neo4j"]
        assert run(client_app, "kotoba", clone) == 0
        upgrade("node1")
        for url in cluster.urls:
            assert [DENY] in rows(url, "SHOW PRIVILEGES AS COMMANDS")
            assert read_status(url) == read_status(url, "/v1/databases/copy") == 403
