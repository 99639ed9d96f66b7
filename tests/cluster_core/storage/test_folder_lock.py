"""Tests the lock of a data folder on a mount that shares no locks."""

import errno
import subprocess
import sys
import time
from contextlib import closing, contextmanager

import pytest

from cluster_core.common import liveness_file
from cluster_core.common.ports import DATA
from cluster_core.errors import FolderInUse, StorageFailed
from cluster_core.storage import RocksEngine, folder_lock
from cluster_core.storage.folder_lock import FolderLock
from tests.waiting import eventually

HOLDER = """
import sys
from cluster_core.storage.folder_lock import FolderLock
lock = FolderLock(sys.argv[1])
print(flush=True)
input()
"""


@pytest.fixture(autouse=True)
def unshared_locks(monkeypatch):
    monkeypatch.setattr(folder_lock, "_try_lock", lambda _: True)


@contextmanager
def holder_of(folder):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", HOLDER, folder], **pipes) as process:
        process.stdout.readline()
        try:
            yield process
        finally:
            process.kill()


def test_a_second_holder_is_refused_until_the_first_has_ended(tmp_path, monkeypatch):
    monkeypatch.setattr(liveness_file, "WATCH_S", 60)
    with holder_of(tmp_path) as holder:
        with pytest.raises(FolderInUse, match="named volume"):
            FolderLock(tmp_path)
        holder.communicate(b"\n")
    assert not any(tmp_path.iterdir())
    FolderLock(tmp_path).release()
    assert not any(tmp_path.iterdir())


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_a_crash_on_this_machine_needs_no_watch(tmp_path, monkeypatch):
    with holder_of(tmp_path):
        pass
    assert (tmp_path / liveness_file.NAME).exists()
    monkeypatch.setattr(time, "sleep", None)
    FolderLock(tmp_path).release()


@pytest.mark.parametrize("content", [b"", b"\xff\0", b"another-boot 1 token 7\n"])
def test_a_file_that_stands_still_is_taken_over(tmp_path, monkeypatch, content):
    monkeypatch.setattr(liveness_file, "WATCH_S", 0.05)
    (tmp_path / liveness_file.NAME).write_bytes(content)
    FolderLock(tmp_path).release()
    assert not any(tmp_path.iterdir())


def test_a_store_that_was_taken_for_abandoned_accepts_no_write(tmp_path, monkeypatch):
    monkeypatch.setattr(liveness_file, "BEAT_S", 0.01)
    with closing(RocksEngine(tmp_path)) as engine:
        (tmp_path / liveness_file.NAME).write_bytes(b"of the successor")
        eventually(lambda: engine._lock.is_lost, 30)
        (batch := engine.batch()).put(DATA, b"key", b"value")
        with pytest.raises(StorageFailed, match="another server has opened"):
            engine.write(batch)
    assert (tmp_path / liveness_file.NAME).read_bytes() == b"of the successor"


def test_a_stale_file_on_a_read_only_disk_is_not_taken_for_a_server(tmp_path, monkeypatch):
    def refuse(*_):
        raise OSError(errno.EROFS, "Read-only file system")

    (tmp_path / liveness_file.NAME).write_bytes(b"")
    with monkeypatch.context() as patch:
        patch.setattr(liveness_file, "WATCH_S", 0.05)
        patch.setattr(liveness_file.Path, "unlink", refuse)
        patch.setattr(liveness_file.os, "access", lambda *_, **__: False)
        lock = FolderLock(tmp_path)
    assert not lock.is_lost
    lock.release()
