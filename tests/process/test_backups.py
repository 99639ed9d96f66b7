"""Tests backups of real servers to S3."""

import json
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

import pytest

from benchmarks.harness.s3_server import BUCKET, s3_server
from kotoba_client import Client
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

START_S: Final = 60.0


def kotoba(*arguments: str) -> int:
    return run(client_app, "kotoba", [*arguments])


@pytest.fixture
def bucket(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    with s3_server() as environment:
        for name, value in environment.items():
            monkeypatch.setenv(name, value)
        yield f"{BUCKET}/graph"


def test_a_bucket_gets_complete_backups_though_the_leader_is_killed(
    bucket: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    options = {"backup_targets": f"{bucket},s3://missing", "partition_count": 8}
    with LocalCluster(3, folder=tmp_path, options=options) as cluster:
        cluster.wait_settled(START_S)
        with Client(*cluster.urls) as client:
            people = [client.create_node("Person", {"n": n}).cid for n in range(30)]
            for source, target in pairwise(people):
                client.create_edge("KNOWS", source, target)
            leader = cluster.wait_leader()
            client.back_up(bucket)
            cluster.kill(leader)
            eventually(lambda: any(job.upto for job in client.backup_jobs()), START_S, "a backup")
            client.delete_node(people[1], detach=True)
        url = next(f"--url={node.url}" for node in cluster.nodes.values() if node.is_running)
        assert kotoba(url, "backup", bucket) == 0
        assert "3 rows" in capsys.readouterr().out
        assert kotoba(url, "backup", "s3://missing") == 1
        assert "s3://missing cannot be listed: 404 Not Found, NoSuchBucket" in (
            capsys.readouterr().err
        )
    assert kotoba("verify", bucket, "--json") == 0
    found: dict[str, Any] = json.loads(capsys.readouterr().out)
    assert (found["nodes"], found["edges"], len(found["backups"])) == (29, 27, 2)
