"""Tests of the RocksDB engine."""

import asyncio
import gc
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import uvloop
from rocksdict import ReadOptions

from cluster_core.common.ports import DATA, RAFT
from cluster_core.errors import StorageFailed, StorageFull
from cluster_core.storage import RocksEngine, rocks
from cluster_core.storage.reserve import Reserve, ReserveFile

ROOT = Path(__file__).parents[3]

WRITER = """
import asyncio, sys
from cluster_core.common.ports import DATA, RAFT
from cluster_core.storage import RocksEngine

async def main():
    engine = RocksEngine(sys.argv[1])
    for n in range(1_000_000):
        batch = engine.batch()
        batch.put(RAFT, b"%08d" % n, b"log" * 20)
        batch.put(DATA, b"%08d" % n, b"data" * 20)
        engine.write(batch)
        await engine.sync()
        print(n, flush=True)

asyncio.run(main())
"""


class FailingDatabase:
    """Stands in for the database, with the errors that RocksDB gives in text only."""

    def __init__(self, text: str) -> None:
        self.text = text

    def write(self, batch: object) -> None:
        raise Exception(self.text)

    def flush_wal(self, sync: bool) -> None:
        raise Exception(self.text)

    def close(self) -> None: ...


@pytest.fixture
def engine(tmp_path: Path) -> RocksEngine:
    return RocksEngine(tmp_path / "store", write_buffer_bytes=1 << 20)


def put(engine: RocksEngine, key: bytes, value: bytes = b"v") -> None:
    batch = engine.batch()
    batch.put(DATA, key, value)
    engine.write(batch)


async def write_async(engine: RocksEngine) -> None:
    put(engine, b"b")


@pytest.mark.process
def test_kill_9_loses_nothing_that_was_synced(tmp_path: Path) -> None:
    store = str(tmp_path / "store")
    process = subprocess.Popen(
        [sys.executable, "-c", WRITER, store],
        stdout=subprocess.PIPE,
        cwd=ROOT,
        env=os.environ | {"PYTHONPATH": str(ROOT)},
    )
    assert process.stdout is not None
    with process, process.stdout as lines:
        acknowledged = -1
        while acknowledged < 300:
            acknowledged = int(lines.readline())
        process.send_signal(signal.SIGKILL)
        acknowledged = max([acknowledged, *(int(line) for line in lines if line.endswith(b"\n"))])
    engine = RocksEngine(store)
    log = [int(key) for key, _ in engine.scan(RAFT, b"", b"\xff")]
    data = [int(key) for key, _ in engine.scan(DATA, b"", b"\xff")]
    assert log == data == list(range(len(log)))
    assert len(log) > acknowledged
    engine.close()


DISK_FILLER = """
import asyncio, os, resource, signal, sys
from cluster_core.errors import KotobaError
from cluster_core.common.ports import DATA
from cluster_core.storage import RocksEngine

async def fill(engine):
    n = 0
    while True:
        batch = engine.batch()
        batch.put(DATA, b"%08d" % n, os.urandom(20_000))
        engine.write(batch)
        await engine.sync()
        n += 1
        print(n)

engine = RocksEngine(sys.argv[1], write_buffer_bytes=1 << 20)
signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
resource.setrlimit(resource.RLIMIT_FSIZE, (500_000, resource.RLIM_INFINITY))
try:
    asyncio.run(fill(engine))
except KotobaError as error:
    print(type(error).__name__)
print(len(list(engine.scan(DATA, b"", b"z"))))
engine.close()
resource.setrlimit(resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
engine = RocksEngine(sys.argv[1])
print(len(list(engine.scan(DATA, b"", b"z"))))
engine.close()
"""


@pytest.mark.process
@pytest.mark.parametrize("torn_bytes", [1, 7, 300])
async def test_a_torn_last_record_is_discarded(
    engine: RocksEngine, tmp_path: Path, torn_bytes: int
) -> None:
    """The power failed while it was written: its batch is not there at all, those before it are."""
    for number in range(10):
        batch = engine.batch()
        batch.put(RAFT, b"%d" % number, b"log" * 100)
        batch.put(DATA, b"%d" % number, b"data" * 100)
        await engine.sync()  # of the batches before this one
        engine.write(batch)
    shutil.copytree(tmp_path / "store", tmp_path / "torn", ignore=shutil.ignore_patterns("LOCK"))
    engine.close()
    log = max((tmp_path / "torn").glob("*.log"), key=lambda path: path.stat().st_size)
    os.truncate(log, log.stat().st_size - torn_bytes)
    torn = RocksEngine(tmp_path / "torn")
    for family in (RAFT, DATA):
        kept = [key for key, _ in torn.scan(family, b"0", b":")]
        assert kept == [b"%d" % number for number in range(9)]
    torn.close()


def test_a_full_disk_loses_nothing_that_was_synced(tmp_path: Path) -> None:
    command = [sys.executable, "-c", DISK_FILLER, str(tmp_path / "store")]
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    done = subprocess.run(command, capture_output=True, cwd=ROOT, env=environment, check=False)
    assert done.returncode == 0, done.stderr.decode()
    *_, acknowledged, error, readable, reopened = done.stdout.decode().split()
    assert error == "StorageFailed"  # a limit on the size of a file is no full disk
    assert int(readable) >= int(acknowledged) > 10
    assert int(reopened) >= int(acknowledged)


@pytest.mark.process
def test_a_folder_that_another_process_uses_is_refused_clearly(tmp_path: Path) -> None:
    store = str(tmp_path / "store")
    process = subprocess.Popen(
        [sys.executable, "-c", WRITER, store],
        stdout=subprocess.PIPE,
        cwd=ROOT,
        env=os.environ | {"PYTHONPATH": str(ROOT)},
    )
    assert process.stdout is not None
    with process, process.stdout as lines:
        lines.readline()
        with pytest.raises(StorageFailed, match=f"another process uses .*{store}"):
            RocksEngine(store)
        process.kill()


def test_a_folder_that_cannot_be_made_is_refused_clearly(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("in the way")
    with pytest.raises(StorageFailed, match="cannot be opened"):
        RocksEngine(tmp_path / "file" / "store")


def test_sync_works_under_uvloop(engine: RocksEngine) -> None:
    async def run() -> None:
        put(engine, b"a")
        await asyncio.gather(engine.sync(), engine.sync())

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(run())
    engine.close()


async def test_a_sync_does_not_block_the_event_loop(engine: RocksEngine) -> None:
    put(engine, b"a", b"x" * 1_000_000)
    syncing = asyncio.create_task(engine.sync())
    turns = 0
    while not syncing.done():
        await asyncio.sleep(0)
        turns += 1
    assert turns > 1
    engine.close()


@pytest.mark.parametrize(
    ("text", "error", "state"),
    [
        ("IO error: No space left on device: While appending to file", StorageFull, "full"),
        ("IO error: Input/output error: While fdatasync", StorageFailed, "failed"),
    ],
)
async def test_the_first_write_failure_is_permanent_and_reads_continue(
    engine: RocksEngine, text: str, error: type[Exception], state: str
) -> None:
    put(engine, b"a")
    healthy, engine._db = engine._db, FailingDatabase(text)  # type: ignore[assignment]
    with pytest.raises(error):
        await write_async(engine)
    engine._db = healthy
    with pytest.raises(error):
        put(engine, b"c")
    with pytest.raises(error):
        await engine.sync()
    assert engine.state == state
    assert engine.get(DATA, b"a") == b"v"
    assert list(engine.scan(DATA, b"", b"z")) == [(b"a", b"v")]
    engine.close()


@pytest.mark.parametrize("text", ["No space left on device", "Input/output error"])
async def test_a_sync_failure_is_permanent_whatever_its_cause(
    engine: RocksEngine, text: str
) -> None:
    put(engine, b"a")
    healthy, engine._db = engine._db, FailingDatabase(text)  # type: ignore[assignment]
    with pytest.raises(StorageFailed, match=text):
        await engine.sync()
    engine._db = healthy
    with pytest.raises(StorageFailed, match="restart the server"):
        put(engine, b"c")
    assert engine.state == "failed"
    engine.close()


def free_bytes_are(monkeypatch: pytest.MonkeyPatch, free: int) -> None:
    for module in ("reserve", "rocks"):
        monkeypatch.setattr(f"cluster_core.storage.{module}.free_bytes", lambda _: free)


def test_the_reserve_is_a_file_that_shrinks_when_it_is_needed_and_grows_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reserve, size = tmp_path / "store" / "RESERVE", 1 << 20
    engine = RocksEngine(tmp_path / "store", reserve_bytes=size)
    assert reserve.stat().st_blocks * 512 >= size
    for free, room, held in (
        (size // 2, True, 4),
        (size // 2 - 1, False, 4),
        (size // 4 - 1, False, 3),
        (0, False, 2),
        (0, False, 1),
        (size // 4, False, 1),
        (0, False, 0),
        (0, False, 0),
        (2 * size - 1, False, 0),
        (2 * size, False, 4),
        (size - 1, False, 4),
        (size, True, 4),
    ):
        free_bytes_are(monkeypatch, free)
        assert engine.has_room() is room
        assert engine.state == ("ok" if room else "full")
        assert (reserve.stat().st_size if held else reserve.exists()) == held * size // 4
        assert engine.room_bytes() == free + held * size // 4
    put(engine, b"a")
    engine.close()


def test_a_store_on_a_full_disk_releases_its_reserve_before_it_opens(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    RocksEngine(tmp_path / "store", reserve_bytes=1 << 20).close()
    free_bytes_are(monkeypatch, 0)
    engine = RocksEngine(tmp_path / "store", reserve_bytes=1 << 20)
    assert engine.state == "full"
    assert (tmp_path / "store" / "RESERVE").stat().st_size < 1 << 19
    put(engine, b"a")
    engine.close()


def test_the_reserve_grows_with_the_log_which_opening_must_flush(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reserve, size, logged = tmp_path / "store" / "RESERVE", 1 << 16, 1 << 19
    engine = RocksEngine(tmp_path / "store", reserve_bytes=size)
    batch = engine.batch()
    batch.put(DATA, b"key", os.urandom(logged))
    engine.write(batch)
    assert engine.has_room()
    assert reserve.stat().st_blocks * 512 >= logged + size // 2
    shutil.copytree(tmp_path / "store", tmp_path / "crashed")
    free_bytes_are(monkeypatch, logged // 2)
    assert not engine.has_room(), "clients leave room for the next flush"
    engine.close()
    assert reserve.stat().st_size == size
    ReserveFile(str(tmp_path / "crashed"), size)
    assert (tmp_path / "crashed" / "RESERVE").stat().st_size == size


def test_space_from_the_reserve_does_not_count_as_room_after_a_restart():
    reserve = Reserve(size=100, held=40)
    reserve.look(free=60)
    assert not reserve.has_room


def test_a_small_disk_has_a_small_reserve(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    disk = os.statvfs(tmp_path)
    free_bytes_are(monkeypatch, 0)
    engine = RocksEngine(tmp_path / "store", reserve_bytes=1 << 62)
    try:
        assert engine.reserve_bytes == disk.f_blocks * disk.f_frsize // 16
    finally:
        engine.close()


@pytest.mark.slow
def test_closing_releases_all_resources(tmp_path: Path) -> None:
    for _ in range(3):
        engine = RocksEngine(tmp_path / "store")
        for n in range(100):
            put(engine, b"%03d" % n)
        kept = [engine.scan(DATA, b"", b"z"), engine.scan(DATA, b"", b"z", reverse=True)]
        batch = engine.batch()
        engine.first(DATA, b"", b"z")
        engine.close()
        del kept, batch
        gc.collect()


def test_an_unwritten_batch_does_not_keep_the_folder_locked(tmp_path: Path) -> None:
    """The error of a full disk has it in its traceback, while the store is opened again."""
    engine = RocksEngine(tmp_path / "store")
    batch = engine.batch()
    batch.put_all(DATA, [b"a"], [b"v"])
    engine.close()
    RocksEngine(tmp_path / "store").close()
    assert len(batch) == 1


def test_a_range_delete_is_respected_by_reads_within_a_prefix(engine: RocksEngine) -> None:
    prefix = b"p" * 35
    for n in range(50):
        put(engine, prefix + b"%02d" % n)
    engine.flush()
    batch = engine.batch()
    batch.delete_range(DATA, prefix, prefix + b"40")
    engine.write(batch)
    assert engine.first(DATA, prefix, prefix + b"\xff") == (prefix + b"40", b"v")
    assert len(list(engine.scan(DATA, prefix, prefix + b"\xff"))) == 10
    engine.close()


def test_sizes_are_those_of_the_folder_and_its_disk(engine: RocksEngine) -> None:
    put(engine, b"a", os.urandom(500_000))
    assert 500_000 <= engine.disk_bytes() < 50_000_000
    assert engine.disk_free_bytes() > 0
    assert engine.memory_bytes()["memtables"] >= 500_000 > engine.memory_bytes()["block_cache"]
    engine.close()


@pytest.mark.parametrize(
    ("family", "prefix"),
    [(RAFT, b""), (DATA, b""), (DATA, b"a vertex of a group and its table....")],
)
def test_a_read_does_not_scan_tombstones_past_its_end(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, family: int, prefix: bytes
) -> None:
    """RocksDB is told to give up where it would pass over more than ten deleted keys."""

    def impatient() -> ReadOptions:
        options = ReadOptions()
        options.set_max_skippable_internal_keys(10)
        return options

    monkeypatch.setattr(rocks, "ReadOptions", impatient)
    monkeypatch.setattr(rocks, "_SKIPPED_MAX", 10)
    engine = RocksEngine(tmp_path / "store")
    batch = engine.batch()
    live = [(prefix + b"a%02d" % number, b"v") for number in range(40)]
    for key, value in live:
        batch.put(family, key, value)
    for number in range(100):
        batch.put(family, prefix + b"b%d" % number, b"v")
        batch.delete(family, prefix + b"b%d" % number)
    engine.write(batch)
    for first in (0, 20, 24, 25, 39, 40):  # around what is read at once
        begin = prefix + b"a%02d" % first
        assert list(engine.scan(family, begin, prefix + b"b")) == live[first:]
        assert engine.first(family, begin, prefix + b"b") == next(iter(live[first:]), None)
    with pytest.raises(StorageFailed):
        list(engine.scan(family, prefix + b"a", prefix + b"c"))
    engine.close()


def test_reads_avoid_the_cursor_until_many_range_tombstones_are_compacted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rocks, "_PROBE_INTERVAL_S", 0.0)
    monkeypatch.setattr(rocks, "_MISS_S_MAX", 200e-6)
    engine = RocksEngine(tmp_path / "store")
    prefixes = [b"entity %04d" % number for number in range(3)]
    pairs = [(prefix + b"v", b"value") for prefix in prefixes[:2]]
    batch = engine.batch()
    for key, value in pairs:
        batch.put(DATA, key, value)
    batch.delete_range(DATA, prefixes[1], prefixes[2])
    for number in range(30_000):
        batch.delete_range(DATA, b"index %05da" % number, b"index %05db" % number)
    engine.write(batch)

    def reads_use_the_cursor() -> bool:
        engine.tidy()
        assert engine.firsts(prefixes, b"") == pairs[:1]
        for prefix, found in zip(prefixes, (pairs[0], None, None), strict=True):
            assert engine.first(DATA, prefix, prefix + b"z") == found
            assert list(engine.scan(DATA, prefix, prefix + b"z")) == [found] * bool(found)
        return engine._cursor is not None

    monkeypatch.setattr(engine._compaction, "look", lambda *_: None)
    assert not reads_use_the_cursor()
    engine._compaction._flush_and_compact({DATA: [(b"a", b"z")]})
    assert reads_use_the_cursor()
    engine.close()
