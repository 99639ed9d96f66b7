"""Tests that a data folder of an unsupported format is refused untouched."""

import asyncio
import errno
import os
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from cluster_core import ClusterConfig, KotobaCluster
from cluster_core.common.ports import DATA, Protocols
from cluster_core.common.release import VERSION
from cluster_core.common.versioning import data_format
from cluster_core.common.versioning.data_format import (
    FORMAT_AT_START,
    FORMAT_VERSION,
    OLDEST_READ,
    begin_folder,
    check_folder,
)
from cluster_core.errors import StorageFailed, StorageFull
from cluster_core.storage import RocksEngine
from cluster_core.topology.membership.handshake import SPOKEN
from kotoba_server.daemon.dev_cluster import ClusterFailed, LocalCluster

NEWER = b'{"format":%d,"program":"9.1.0","unheard of":[1]}' % (FORMAT_VERSION + 1)
OLDER = b'{"format":1,"program":"0.0.7"}'

REFUSED = [
    pytest.param(NEWER, "start 9.1.0 or a later version on it", id="newer"),
    pytest.param(OLDER, "FORMAT of the data folder is missing or wrong", id="older"),
    pytest.param(None, f'write {{"format":{FORMAT_VERSION}}} into that', id="lost, alone"),
    pytest.param(None, "copy it from another server of this cluster", id="lost"),
    pytest.param(b"", "the file FORMAT of the data folder cannot be read", id="damaged"),
    pytest.param(b'{"format":2,"program":"\xff"}', "the file FORMAT of the data", id="no UTF-8"),
]


def folder_of(path: Path, said: bytes | None) -> Path:
    RocksEngine(path).close()
    (path / "FORMAT").unlink()
    if said is not None:
        (path / "FORMAT").write_bytes(said)
    return path


def contents(folder: Path) -> dict[str, tuple[int, bytes]]:
    """Of all files, with the times of their last change."""
    files = (path for path in folder.rglob("*") if path.is_file())
    return {str(path): (path.stat().st_mtime_ns, path.read_bytes()) for path in files}


@pytest.mark.parametrize(("said", "sentence"), REFUSED)
def test_another_format_is_refused_untouched(
    tmp_path: Path, said: bytes | None, sentence: str
) -> None:
    folder = folder_of(tmp_path / "node1", said)
    before = contents(tmp_path)
    ways: list[tuple[type[Exception], Callable[[], object]]] = [
        (StorageFailed, partial(RocksEngine, folder)),
        (ClusterFailed, partial(LocalCluster, 1, folder=tmp_path)),
    ]
    for error, opens in ways:
        with pytest.raises(error, match=sentence):
            opens()
    assert contents(tmp_path) == before


@pytest.mark.parametrize("left", ["*.sst", "*.log"])
def test_a_partial_store_is_left_untouched(tmp_path: Path, left: str) -> None:
    """RocksDB would refuse it once, and at the next start replace it with an empty store."""
    engine = RocksEngine(tmp_path)
    batch = engine.batch()
    batch.put(DATA, b"key", b"value")
    engine.write(batch)
    if left == "*.sst":
        engine.flush()
    engine.close()
    (tmp_path / "CURRENT").unlink()
    for path in {*tmp_path.glob("[0-9]*")} - {*tmp_path.glob(left)}:
        path.unlink()
    before = contents(tmp_path)
    assert before
    for _ in range(2):
        with pytest.raises(StorageFailed, match="lacks the file CURRENT"):
            RocksEngine(tmp_path)
    assert contents(tmp_path) == before


@pytest.mark.slow
def test_a_server_reports_an_unsupported_format_in_one_line(tmp_path: Path) -> None:
    folder = folder_of(tmp_path / "node1", NEWER)
    before = contents(folder)
    command = [sys.executable, "-m", "kotoba_server", "--node-id=node1", f"--data-dir={folder}"]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 1
    assert "start 9.1.0 or a later version on it" in ended.stderr
    assert ended.stderr.count("\n") == 1
    assert contents(folder) == before


def test_a_refused_rollback_names_this_release(tmp_path, monkeypatch):
    folder, number = folder_of(tmp_path, b'{"format":6,"program":"0.1.0"}'), FORMAT_AT_START
    begin_folder(folder)
    monkeypatch.setattr(data_format, "FORMAT_VERSION", number - 1)
    with pytest.raises(StorageFailed, match=f"has format {number}, .* start {VERSION} or a later"):
        check_folder(folder)


def test_a_full_disk_is_reported_as_such(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The node then waits for room, and begins again."""

    def full(_: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", full)
        with pytest.raises(StorageFull):
            RocksEngine(tmp_path)
    RocksEngine(tmp_path).close()
    check_folder(tmp_path)


def test_an_older_readable_format_is_upgraded_before_anything_else(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = folder_of(tmp_path, b'{"format":%d,"program":"0.0.9"}' % OLDEST_READ)

    def cut_off(*_: object) -> None:
        raise OSError(errno.EIO, "the power fails")

    with monkeypatch.context() as patch:
        patch.setattr(Path, "replace", cut_off)
        with pytest.raises(StorageFailed):
            RocksEngine(folder)
    check_folder(folder)
    assert b"0.0.9" in (folder / "FORMAT").read_bytes()
    RocksEngine(folder).close()
    assert b'"format":%d' % FORMAT_AT_START in (folder / "FORMAT").read_bytes()
    assert not (folder / "FORMAT.new").exists()


def test_a_folder_without_data_is_reinitialized(tmp_path: Path) -> None:
    """The power may fail between the two."""
    (tmp_path / "FORMAT").write_bytes(b"")
    begin_folder(tmp_path)
    assert b'"format":%d' % FORMAT_AT_START in (tmp_path / "FORMAT").read_bytes()
    check_folder(tmp_path)


def test_the_newest_format_is_that_of_the_newest_cluster_version() -> None:
    assert data_format.format_of(SPOKEN.newest) == FORMAT_VERSION
    assert data_format.format_of(SPOKEN.oldest) == data_format.FORMAT_AT_START


@pytest.mark.slow
async def test_the_format_rises_with_the_cluster_version(tmp_path, monkeypatch) -> None:
    async def run_next_release():
        cluster = KotobaCluster("node1", ClusterConfig(partition_count=1), data_dir=tmp_path)
        cluster.lifecycle.protocols = Protocols(SPOKEN.oldest, SPOKEN.newest + 1)
        await cluster.start("127.0.0.1:8080")
        try:
            await cluster.ready()
            while cluster.node.cluster_version.current == SPOKEN.newest:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        finally:
            await cluster.stop()

    with monkeypatch.context() as next_release:
        next_release.setattr(data_format, "FORMAT_VERSION", FORMAT_VERSION + 1)
        RocksEngine(tmp_path).close()
        assert b'"format":%d' % FORMAT_AT_START in (tmp_path / "FORMAT").read_bytes()
        await run_next_release()
        RocksEngine(tmp_path).close()
    with pytest.raises(StorageFailed, match=f"has format {FORMAT_VERSION + 1}"):
        check_folder(tmp_path)
