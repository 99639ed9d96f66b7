"""Tests of the membership commands while a real server joins and leaves."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster
from kotoba_server.settings import child_environment

pytestmark = [pytest.mark.process, pytest.mark.slow]

START_S = 60.0


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    """Of one node, which another one has joined."""
    with LocalCluster(1, folder=tmp_path, options={"partition_count": 4}) as cluster:
        cluster.wait_ready(START_S)
        cluster.start(cluster.add().node_id)
        cluster.wait_ready(START_S)
        yield cluster


def kotoba(url: str, *arguments: str) -> str:
    done = subprocess.run(
        [
            sys.executable,
            "-c",
            "from kotoba_server.cli import client; client()",
            "--url",
            url,
            *arguments,
        ],
        env=child_environment(),
        capture_output=True,
        text=True,
        check=False,
        timeout=2 * START_S,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_a_leaving_server_reports_its_progress(cluster: LocalCluster) -> None:
    first, second = cluster.urls
    assert "2 servers, all well" in kotoba(first, "members")
    until = time.monotonic() + START_S
    while "every replica is where it belongs" not in kotoba(second, "rebalance"):
        assert time.monotonic() < until
    said = kotoba(second, "members", "remove", "node2", "--wait-s", str(START_S))
    assert said == "node2 is removed: it can be switched off\n"
    assert "1 server, all well" in kotoba(first, "members")
    assert httpx.get(f"{second}/v1/members").status_code == 503
    cluster.stop("node2")
