"""Tests backups of real servers to a folder and to S3, and the commands in docs/backup.md."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

import pytest

from benchmarks.s3_server import BUCKET, s3_server
from kotoba_client import Client
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.documents import ROOT, Shell, blocks_of, commands_of, comparable, typed_in
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

DOCUMENT: Final = ROOT / "docs" / "backup.md"
START_S: Final = 60.0
MOMENT: Final = re.compile(r"[0-9-]{10}T[0-9:.]+Z")


def kotoba(*arguments: str) -> int:
    return run(client_app, "kotoba", [*arguments])


def test_the_session_of_the_document(tmp_path: Path) -> None:
    target = tmp_path / "backups"
    target.mkdir()
    options = {"backup_targets": target, "partition_count": 4}
    with LocalCluster(1, folder=tmp_path / "cluster", options=options) as cluster:
        cluster.wait_ready(START_S)
        with Shell(tmp_path, {8080: int(cluster.urls[0].rpartition(":")[2])}) as shell:
            for block in blocks_of(DOCUMENT, "console"):
                for command in commands_of(block):
                    output = shell.run(command.text.replace("/var/backups", str(target)))
                    shown = comparable(output.replace(str(target), "/var/backups"))
                    assert shown == comparable(command.shown), f"{command.text}\n{output}"
            assert "every 1 min, a full one every 24 h" in " ".join(
                shell.run("kotoba backups").split()
            )
            look_at_the_target(shell, target)


def look_at_the_target(shell: Shell, target: Path) -> None:
    listing, verify, expire = (
        command.replace("/var/backups", str(target)) for command in typed_in(DOCUMENT)
    )
    *_, newest = MOMENT.findall(shell.do(listing))
    shell.do(expire)
    assert "2 nodes" in shell.do(MOMENT.sub(newest, verify))


@pytest.fixture
def bucket(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    pytest.importorskip("moto", reason="moto is not installed: pip install --group s3")
    with s3_server() as environment:
        for name, value in environment.items():
            monkeypatch.setenv(name, value)
        yield f"{BUCKET}/graph"


def test_a_bucket_gets_whole_backups_though_the_leader_is_killed(
    bucket: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    options = {"backup_targets": f"{bucket},s3://missing", "partition_count": 8}
    with LocalCluster(3, folder=tmp_path, options=options) as cluster:
        cluster.wait_ready(START_S)
        with Client(*cluster.urls) as client:
            people = [client.create_node("Person", {"n": n}).cid for n in range(30)]
            for source, target in pairwise(people):
                client.create_edge("KNOWS", source, target)
            leader = client.status().leader
            assert leader is not None
            client.back_up(bucket)
            cluster.kill(leader)
            eventually(lambda: client.backup_jobs()[0].upto, START_S, "a backup")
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
