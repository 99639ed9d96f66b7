"""Tests of real servers that are bootstrapped with an admin key."""

import contextlib
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path

import httpx
import pytest

from benchmarks.harness.usage import file_sizes
from kotoba_server.daemon.dev_cluster import LocalCluster
from kotoba_server.settings import child_environment

pytestmark = [pytest.mark.process, pytest.mark.slow]

ADMIN = "0123456789abcdef" * 4
CREATE = '{"op": "create_node", "labels": ["Person"]}'


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    file = tmp_path_factory.mktemp("keys") / "admin.key"
    file.write_text(ADMIN)
    with LocalCluster(3, options={"admin_key_file": file, "partition_count": 4}) as cluster:
        cluster.wait_ready()
        yield cluster


def kotoba(url: str, key: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [
            sys.executable,
            "-c",
            "from kotoba_server.cli import client; client()",
            "--url",
            url,
            *arguments,
        ],
        env={**child_environment(), "KOTOBA_API_KEY": key, "PATH": os.environ["PATH"]},
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )


def statuses(cluster: LocalCluster, key: str) -> list[int]:
    headers = {"authorization": f"Bearer {key}"}
    return [httpx.get(f"{url}/v1/status", headers=headers).status_code for url in cluster.urls]


def wait_for(status: int, cluster: LocalCluster, key: str) -> None:
    """Until all nodes answer so. How soon they have to, the simulation checks."""
    deadline = time.monotonic() + 30
    while statuses(cluster, key) != [status] * 3:
        assert time.monotonic() < deadline
        time.sleep(0.05)


def test_a_key_is_required_from_startup(cluster: LocalCluster) -> None:
    assert [httpx.get(f"{url}/v1/status").status_code for url in cluster.urls] == [401] * 3
    assert statuses(cluster, ADMIN) == [200] * 3


def test_a_key_works_everywhere_until_it_is_revoked(cluster: LocalCluster) -> None:
    first, second, third = cluster.urls
    made = kotoba(first, ADMIN, "keys", "create", "shop", "--role", "writer")
    assert made.returncode == 0, made.stderr
    key = made.stdout.strip()
    wait_for(200, cluster, key)
    for url in cluster.urls:  # none of them redirects a client that would lose its key on the way
        written = kotoba(url, key, "op", CREATE)
        assert written.returncode == 0, written.stderr
    refused = kotoba(second, key, "keys", "list")
    assert refused.returncode == 1
    assert "forbidden" in refused.stderr
    gone = kotoba(third, ADMIN, "keys", "revoke", sha256(key.encode()).hexdigest()[:16])
    assert gone.returncode == 0, gone.stderr
    wait_for(401, cluster, key)
    refused = kotoba(first, key, "events")
    assert refused.returncode == 1
    assert "KOTOBA_API_KEY" in refused.stderr


def test_bulk_commands_send_the_api_key(cluster: LocalCluster, tmp_path: Path) -> None:
    people = tmp_path / "people.csv"
    people.write_text("id:ID,name\n1,Ann\n2,Bob\n")
    imported = kotoba(cluster.urls[0], ADMIN, "import", "--nodes", f"Imported={people}")
    assert imported.returncode == 0, imported.stderr
    exported = kotoba(cluster.urls[1], ADMIN, "export", "--nodes", "-")
    assert exported.returncode == 0, exported.stderr
    assert "Ann" in exported.stdout


def test_no_file_or_log_contains_a_key(cluster: LocalCluster) -> None:
    made = kotoba(cluster.urls[0], ADMIN, "keys", "create", "ops", "--role", "admin")
    keys = [ADMIN.encode(), made.stdout.strip().encode()]
    searched = 0
    for path in file_sizes(cluster.folder):
        with contextlib.suppress(FileNotFoundError):  # RocksDB deletes files
            content = path.read_bytes()
            searched += 1
            assert not any(key in content for key in keys), path
    assert searched > 6
    for node in cluster.nodes.values():
        assert ADMIN not in " ".join(node.command)
