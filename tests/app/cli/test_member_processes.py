"""Tests of the membership commands while a real server joins and leaves."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster
from kotoba_server.settings import child_environment
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

START_S = 60.0


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    """Of one node, which another one has joined."""
    with LocalCluster(1, folder=tmp_path, options={"partition_count": 4}) as cluster:
        cluster.wait_ready(START_S)
        cluster.start(cluster.add().node_id)
        cluster.wait_settled(START_S)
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


def wait_for(text: str, url: str, command: str) -> None:
    eventually(lambda: text in kotoba(url, command), START_S, text)


def test_a_leaving_server_reports_its_progress(cluster: LocalCluster) -> None:
    first, second = cluster.urls
    wait_for("2 servers, all well", first, "members")
    wait_for("every replica is where it belongs", second, "rebalance")
    said = kotoba(second, "members", "remove", "node2", "--wait-s", str(START_S))
    assert said == "node2 is removed: it can be switched off\n"
    wait_for("1 server, all well", first, "members")
    assert httpx.get(f"{second}/v1/members").status_code == 503
    cluster.stop("node2")
