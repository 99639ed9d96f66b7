"""Tests of ``kotoba backups`` and ``verify`` on a folder, and of ``backup`` with a fake server."""

import asyncio
import json
import re
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest
import respx

from cluster_core.common.hlc import first_of_ms, rfc3339
from cluster_core.jobs.archive.manifests import Span
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.targets import open_store
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from tests.app.fake_cluster import BACKUP_JOB
from tests.cluster_core.jobs.archive.examples import deleted, edge, shelve, updated, vertex

BACKUPS = "http://127.0.0.1:8080/v1/backups"
NOW_MS = time.time_ns() // 1_000_000

Kotoba = Callable[..., tuple[int, str]]


def ago(days: int) -> int:
    return first_of_ms(NOW_MS - days * 86_400_000)


@pytest.fixture
def kotoba(capsys: pytest.CaptureFixture[str]) -> Kotoba:
    def typed(*arguments: object) -> tuple[int, str]:
        code = run(client_app, "kotoba", [*map(str, arguments)])
        return code, "".join(capsys.readouterr())

    return typed


@pytest.fixture
def target(tmp_path: Path) -> Path:
    """Two chains, of which the second has two increments; and two that were given up."""

    async def fill(repository: BackupRepository) -> None:
        ada, bob = vertex("Ada", ago(50)), vertex("Bob", ago(50))
        knows = edge(ada, bob, ago(45))
        await shelve(repository, None, ago(50), [ada, bob])
        await shelve(repository, None, ago(40), [ada, bob, knows])
        await shelve(repository, ago(40), ago(20), [updated(ada, ago(30))])
        await shelve(repository, ago(20), ago(10), [deleted(knows, ago(15))])
        for days in (8, 6):
            await repository.begin(Span("c1", None, ago(days)))

    asyncio.run(fill(BackupRepository(open_store(str(tmp_path)))))
    return tmp_path


def folder(target: Path, after: int | None, upto: int) -> Path:
    return target / Span("c1", after and ago(after), ago(upto)).folder


def test_each_restore_point_of_a_chain_is_verified(kotoba: Kotoba, target: Path) -> None:
    for options, told in (
        ((), "2 nodes and 0 edges, of a full backup and 2 increments"),
        (("--as-of", rfc3339(ago(16))), "2 nodes and 1 edge, of a full backup and 2 increments"),
        (("--as-of", rfc3339(ago(50))), "2 nodes and 0 edges, of a full backup and 0 increments"),
    ):
        code, said = kotoba("verify", target, *options)
        assert (code, told in said) == (0, True), said
    code, said = kotoba("verify", target, "--as-of", rfc3339(ago(45)))
    assert (code, "no backup covers" in said) == (1, True)


@pytest.mark.parametrize("files", ["*.car.zst", "backup.json"])
def test_a_flipped_bit_is_reported_in_one_sentence(
    kotoba: Kotoba, target: Path, files: str
) -> None:
    file = next(folder(target, 20, 10).glob(files))
    content = bytearray(file.read_bytes())
    content[len(content) // 2] ^= 1
    file.write_bytes(content)
    code, said = kotoba("verify", target)
    assert (code, said.count("\n")) == (1, 1)
    assert file.parent.name in said
    assert "is damaged" in said
    assert kotoba("verify", target, "--as-of", rfc3339(ago(21)))[0] == 0


def test_an_increment_without_its_base_is_reported(kotoba: Kotoba, target: Path) -> None:
    shutil.rmtree(folder(target, 40, 20))
    code, said = kotoba("verify", target)
    assert (code, "lacks a backup that it builds on" in said) == (1, True)
    assert "increments that lack their base: 1" in kotoba("backups", target)[1]


def test_the_rows_of_a_backup_are_read_without_its_base(kotoba: Kotoba, target: Path) -> None:
    def rows(which: str) -> list[dict[str, Any]]:
        return [*map(json.loads, kotoba("backups", target, "--rows", which)[1].splitlines())]

    shutil.rmtree(folder(target, None, 40))
    assert [(row["op"], row["label"]) for row in rows("last")] == [("delete_edge", "KNOWS")]
    (row,) = rows(folder(target, 40, 20).name)
    assert (row["op"], row["properties"]) == ("update_node", {"at": ago(30)})
    assert kotoba("backups", target, "--rows", "increment")[0] == 1


def test_expiry_keeps_required_and_in_progress_backups(kotoba: Kotoba, target: Path) -> None:
    before = set(target.glob("c1/*"))
    assert kotoba("backups", target, "--expire", "25d", "--dry-run")[1].count("would go") == 2
    assert set(target.glob("c1/*")) == before
    assert kotoba("backups", target, "--expire", "25d")[0] == 0
    assert before - set(target.glob("c1/*")) == {folder(target, None, 50), folder(target, None, 8)}
    assert kotoba("verify", target)[0] == 0
    assert len(json.loads(kotoba("backups", target, "--json")[1])["backups"]) == 3


def test_nothing_expires_while_a_backup_is_unreadable(kotoba: Kotoba, target: Path) -> None:
    (folder(target, 20, 10) / "backup.json").write_text('{"format": 5}')
    code, said = kotoba("backups", target, "--expire", "1d")
    assert (code, "has format 5, and this program reads 1 to 4" in said) == (1, True)


@pytest.mark.parametrize(
    ("arguments", "code", "told"),
    [
        (("verify", "/there/is/none"), 1, "there is no such folder"),
        (("verify", "ftp://host"), 2, "must be the absolute path of a folder, or begin with s3://"),
        (("verify", ".", "--as-of", "noon"), 2, "--as-of must be"),
        (("backup", "/b", "--every", "often"), 2, "--every must be like 10s"),
        (("backup", "/b", "--full-every", "1d"), 2, "goes with --every"),
        (("backups", "--expire", "1d"), 2, "need a target"),
    ],
)
def test_invalid_arguments_are_reported_with_an_exit_code(
    kotoba: Kotoba, arguments: list[str], code: int, told: str
) -> None:
    said = kotoba(*arguments)
    assert (said[0], told in said[1]) == (code, True), said


def job(**backup: Any) -> dict[str, Any]:
    document: dict[str, Any] = msgspec.to_builtins(BACKUP_JOB)
    document["backups"][0] |= backup
    return document


@respx.mock
def test_waiting_for_a_backup_continues_without_a_leader(kotoba: Kotoba) -> None:
    respx.post(BACKUPS).respond(202, json=job(state="queued", ended_at=None))
    no_leader = {"type": "/", "title": "", "status": 503, "detail": "soon", "code": "no_leader"}
    answers = [respx.MockResponse(503, json=no_leader), respx.MockResponse(json={"jobs": [job()]})]
    respx.get(BACKUPS).side_effect = answers
    respx.get(path="/v1/databases").respond(403, json={"code": "forbidden", "detail": "no"})
    code, said = kotoba("backup", "/var/backups")
    assert (code, "1,000 rows, 87.9 KiB, in /var/backups" in said) == (0, True), said


@respx.mock
def test_a_backup_that_fails_says_why(kotoba: Kotoba) -> None:
    failed = job(state="failed", detail="no space left")
    respx.post(BACKUPS).respond(202, json=job(state="queued", ended_at=None))
    respx.get(BACKUPS).respond(json={"jobs": [failed], "targets": []})
    code, said = kotoba("backup", "/var/backups")
    assert (code, "there is no backup: no space left" in said) == (1, True)
    assert "the last one failed: no space left" in kotoba("backups")[1]


@respx.mock
def test_a_running_backup_shows_the_time_left(kotoba: Kotoba, monkeypatch) -> None:
    monkeypatch.setattr("kotoba_server.importer.progress._LINE_EVERY_S", 0)
    monkeypatch.setattr("kotoba_server.cli.commands.backup.LOOK_EVERY_S", 0)
    running = job(state="copying", ended_at=None, partitions_done=0, progress=0.01)
    respx.post(BACKUPS).respond(202, json=running)
    answers = [respx.MockResponse(json={"jobs": [state]}) for state in (running, job())]
    respx.get(BACKUPS).side_effect = answers
    respx.get(path="/v1/databases").respond(json={"databases": []})
    assert re.search(r"backup: 1,000 rows, .* left\n", kotoba("backup", "/var/backups")[1])


def test_verification_shows_the_time_left(kotoba: Kotoba, target: Path, monkeypatch) -> None:
    monkeypatch.setattr("kotoba_server.importer.progress._LINE_EVERY_S", 0)
    assert re.search(r"verifying: 3 rows, .* left\n", kotoba("verify", target)[1])
