"""Tests that the query log's file loses and repeats no line."""

import errno
import os
import stat
import threading
from contextlib import closing

import pytest

from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.serve import _query_log
from kotoba_server.query_log import LogFile, log_file
from kotoba_server.settings import NodeSettings
from tests.waiting import eventually


@pytest.fixture
def file(tmp_path):
    with closing(LogFile(tmp_path / "log" / "node1.jsonl")) as file:
        yield file


def test_a_renamed_file_is_replaced_by_a_private_one(file):
    file.append(b"1\n")
    eventually(file.path.read_bytes, 60)
    rotated = file.path.rename(file.path.with_suffix(".1"))
    file.append(b"2\n")
    file.close()
    assert (rotated.read_bytes(), file.path.read_bytes()) == (b"1\n", b"2\n")
    assert stat.S_IMODE(file.path.stat().st_mode) == 0o600


def test_a_line_that_a_crash_tore_does_not_spoil_the_next(file):
    file.path.write_bytes(b'{"ti')
    file.append(b"{}\n")
    file.flush()
    assert file.path.read_bytes() == b'{"ti\n{}\n'


def test_lines_outlast_a_full_disk(file, monkeypatch):
    def write_until_full(descriptor, data, write=os.write):
        if os.fstat(descriptor).st_size >= 8:
            raise OSError(errno.ENOSPC, "No space left on device")
        return write(descriptor, data[:1])

    with monkeypatch.context() as full:
        full.setattr(os, "write", write_until_full)
        for line in (b"first\n", b"second\n", b"third\n"):
            file.append(line)
            file.flush()
        assert file.problem() == "no space left on device"
    eventually(lambda: file.problem() is None, 60)
    assert file.path.read_bytes() == b"first\nsecond\nthird\n"


def test_a_stalled_disk_fills_the_queue(file, monkeypatch):
    resumed = threading.Event()
    monkeypatch.setattr(log_file, "QUEUE_BYTES_MAX", 10)
    monkeypatch.setattr(log_file, "_append_whole", lambda *_: resumed.wait())
    file.append(b"first\n")
    assert file.problem() is None
    file.append(b"second\n")
    assert file.problem() == "its disk does not keep up"
    resumed.set()
    eventually(lambda: file.problem() is None, 60)


def test_a_file_in_place_of_the_folder_is_named(tmp_path):
    (file := tmp_path / "queries.log").touch()
    with (
        pytest.raises(CommandFailed, match=r"queries\.log is not a folder"),
        _query_log(NodeSettings(query_log_dir=file)),
    ):
        pass
