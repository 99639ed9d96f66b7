"""Tests that the query log's file loses and repeats no line."""

import errno
import os
import stat
import threading
from contextlib import closing
from unittest.mock import Mock

import pytest

from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.query_log import open_query_log
from kotoba_server.query_log import LogFile, LogStream, Rotation, StoreDisk, log_file, writer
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
    monkeypatch.setattr(writer, "QUEUE_BYTES_MAX", 10)
    monkeypatch.setattr(log_file, "_append_whole", lambda *_: resumed.wait())
    file.append(b"first\n")
    assert file.problem() is None
    file.append(b"second\n")
    assert file.problem() == "its disk or reader does not keep up"
    resumed.set()
    eventually(lambda: file.problem() is None, 60)


def test_a_file_in_place_of_the_folder_is_named(tmp_path):
    (file := tmp_path / "queries.log").touch()
    with (
        pytest.raises(CommandFailed, match=r"queries\.log is not a folder"),
        open_query_log(NodeSettings(query_log_dir=file)),
    ):
        pass


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"query_log_files_max": 3}, "needs --query-log-dir"),
        ({"query_log_file_bytes_max": 100, "query_log_dir": "log"}, "at least 1024, or 0"),
        (
            {"query_log_files_max": 3, "query_log_file_bytes_max": 0, "query_log_dir": "log"},
            "needs --query-log-file-bytes-max",
        ),
        ({"query_log_file_bytes_max": 4096, "query_log_stdout": True}, "needs --query-log-dir"),
        ({"query_log_file_mode": "0640"}, "needs --query-log-dir"),
        ({"query_log_file_mode": "416", "query_log_dir": "log"}, "not an octal mode"),
    ],
)
def test_a_setting_that_cannot_work_is_refused(settings, message):
    with pytest.raises(ValueError, match=message):
        NodeSettings(**settings)


def test_rotation_keeps_all_lines_whole_and_in_order_across_restarts(tmp_path):
    path = tmp_path / "node1.jsonl"
    for lines in (b"1\n2\n3\n", b"4\ntoo long\n5\n"):
        with closing(LogFile(path, rotation=Rotation(5))) as file:
            file.append(lines)
    current, *rotated = (file.read_bytes() for file in sorted(tmp_path.iterdir()))
    assert [*rotated, current] == [b"1\n2\n", b"3\n4\n", b"too long\n", b"5\n"]


def test_only_the_oldest_own_files_are_deleted_even_if_the_clock_was_ahead(tmp_path):
    own = [tmp_path / f"node1.jsonl.2999010{day}T000000.000000Z" for day in (1, 2, 3)]
    names = ("node1.jsonl.1", f"{own[0].name}.gz", "node2.jsonl.20000101T000000.000000Z")
    foreign = {tmp_path / name for name in names}
    for path in (*own, *foreign):
        path.touch()
    with closing(LogFile(tmp_path / "node1.jsonl", rotation=Rotation(2, 2))) as file:
        assert [path.exists() for path in own] == [False, True, True]
        file.append(b"1\n2\n3\n4\n")
    kept = set(tmp_path.iterdir())
    assert foreign < kept
    assert [path.read_bytes() for path in sorted(kept - foreign)] == [b"4\n", b"2\n", b"3\n"]


def write_files(folder, count, **settings):
    """Fill ``count`` files as a server would, and return the first line of each file, in order."""
    settings = NodeSettings(query_log_dir=folder, **{"query_log_file_bytes_max": 1024} | settings)
    with open_query_log(settings) as query_log:
        for number in range(count):
            query_log.outputs[0].append(b"%1023d\n" % number)
        query_log.outputs[0].flush()
    current, *rotated = sorted(folder.glob("node1*"))
    return [file.read_text().split()[0] for file in (*rotated, current)]


def numbers(*bounds):
    return [str(number) for number in range(*bounds)]


def test_the_default_rotates_at_100_mib(tmp_path):
    with (path := tmp_path / "node1.jsonl").open("wb") as sparse:
        sparse.truncate(100 << 20)
    with open_query_log(NodeSettings(query_log_dir=tmp_path)) as query_log:
        query_log.outputs[0].append(b"1\n")
    assert path.read_bytes() == b"1\n"
    assert [file.stat().st_size for file in tmp_path.glob("node1.jsonl.*")] == [100 << 20]


@pytest.mark.parametrize(
    ("settings", "kept"),
    [
        ({}, numbers(9, 30)),
        ({"query_log_files_max": 0}, numbers(30)),
        ({"query_log_file_bytes_max": 0}, ["0"]),
    ],
)
def test_twenty_rotated_files_are_kept_by_default(tmp_path, settings, kept):
    assert write_files(tmp_path, 30, **settings) == kept


@pytest.mark.parametrize("has_current", [True, False])
def test_only_a_given_limit_deletes_the_files_of_an_earlier_release(tmp_path, has_current):
    for day in range(1, 26):
        (tmp_path / f"node1.jsonl.202001{day:02}T000000.000000Z").write_text("old\n")
    if has_current:
        (tmp_path / "node1.jsonl").write_text("old\n")
    for _start in range(2):
        assert write_files(tmp_path, 30) == ["old"] * (25 + has_current) + numbers(9, 30)
    assert write_files(tmp_path, 0, query_log_files_max=20) == numbers(9, 30)


def test_a_file_that_cannot_be_renamed_keeps_growing(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(os, "rename", Mock(side_effect=OSError(errno.EBUSY, "Busy")))
    with closing(LogFile(tmp_path / "node1.jsonl", rotation=Rotation(2))) as file:
        for line in (b"1\n", b"2\n", b"3\n"):
            file.append(line)
            file.flush()
        assert (file.problem(), file.path.read_bytes()) == (None, b"1\n2\n3\n")
    assert caplog.text.count("cannot rotate") == 1


def test_the_mode_applies_to_every_file_and_to_a_new_folder(tmp_path):
    folder = tmp_path / "log"
    settings = NodeSettings(
        query_log_dir=folder, query_log_file_mode="0640", query_log_file_bytes_max=1024
    )
    with open_query_log(settings) as query_log:
        query_log.outputs[0].append(b"1\n" * 513)
    modes = [path.stat().st_mode & 0o777 for path in (folder, *folder.glob("node1*"))]
    assert modes == [0o750, 0o640, 0o640]


def test_a_named_pipe_loses_nothing_between_its_readers(tmp_path):
    os.mkfifo(path := tmp_path / "node1.jsonl")
    lines = b"".join(b"%d\n" % number for number in range(50_000))
    with closing(LogFile(path, rotation=Rotation(5))) as file:
        for problem in ("it has no reader", "broken pipe"):
            file.append(lines)
            file.flush()
            assert file.problem() == problem
            with path.open("rb") as reader:
                assert reader.read(len(lines)) == lines
            file.flush()
            assert file.problem() is None


def test_a_stream_fails_when_its_reader_is_gone():
    reader, descriptor = os.pipe()
    with closing(LogStream(descriptor, "a pipe")) as stream:
        stream.append(b"1\n")
        assert os.read(reader, 9) == b"1\n"
        os.close(reader)
        stream.append(b"2\n")
        stream.flush()
        assert stream.problem() == "broken pipe"


def test_the_log_leaves_room_for_the_store_and_resumes_when_it_is_removed(tmp_path, monkeypatch):
    with closing(LogFile(tmp_path / "node1.jsonl", store=StoreDisk(tmp_path, 80))) as file:
        for free, problem in ((80, None), (79, "the store needs the remaining disk space")):
            monkeypatch.setattr(log_file, "free_bytes", lambda _, free=free: free)
            file.append(b"work that has started\n")
            file.flush()
            assert file.problem() == problem
        assert file.path.read_bytes() == b"work that has started\n" * 2
        file.path.unlink()
        file.append(b"DELETE\n")
        file.flush()
        assert file.problem() is None
