"""Tests of idle flush and compaction: disk space is reclaimed without further writes."""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import cast

import pytest
from rocksdict import Rdict

from cluster_core.common.ports import DATA, RAFT
from cluster_core.storage import RocksEngine, compaction, rocks

MIB = 1 << 20
VALUE = 1 << 16
ROOM = 1 << 40


class Clock:
    """Passes from one look to the next."""

    now = 1_000.0

    def __call__(self) -> float:
        self.now += compaction.LOOK_EVERY_S
        return self.now


@pytest.fixture
def store(tmp_path: Path) -> Path:
    return tmp_path / "store"


@pytest.fixture
def engine(store: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[RocksEngine]:
    monkeypatch.setattr(rocks, "monotonic", Clock())
    engine = RocksEngine(store, write_buffer_bytes=64 * MIB)
    yield engine
    engine.close()


def write(engine: RocksEngine, family: int, size: int) -> None:
    """``size`` bytes that nothing can compress, from the key ``k0000`` on."""
    batch = engine.batch()
    for number in range(size // VALUE):
        batch.put(family, b"k%04d" % number, os.urandom(VALUE))
    engine.write(batch)


def rest(engine: RocksEngine) -> None:
    """Longer than the pause between two times."""
    for _ in range(15):
        engine.tidy()
    wait(lambda: not engine._compaction.is_running)


def wait(holds: Callable[[], bool]) -> None:
    while not holds():  # for ever, where it never holds: pytest ends it
        time.sleep(0.01)


def log_bytes(store: Path) -> int:
    return sum(file.stat().st_size for file in store.glob("*.log"))


def table_bytes(store: Path) -> int:
    total = 0
    for file in store.glob("*.sst"):
        with suppress(FileNotFoundError):  # gone between the two looks
            total += file.stat().st_size
    return total


def test_an_idle_server_releases_its_write_ahead_log(engine: RocksEngine, store: Path) -> None:
    write(engine, DATA, 8 * MIB)
    write(engine, RAFT, 8 * MIB)
    assert log_bytes(store) > 16 * MIB
    rest(engine)
    wait(lambda: log_bytes(store) < MIB)
    assert len(list(engine.scan(DATA, b"", b"z"))) == 8 * MIB // VALUE


def test_a_small_log_may_stay(engine: RocksEngine, store: Path) -> None:
    write(engine, DATA, MIB)
    rest(engine)
    assert log_bytes(store) > MIB
    assert not table_bytes(store)


def test_a_requested_flush_does_not_wait_for_idleness(engine: RocksEngine, store: Path) -> None:
    write(engine, DATA, 2 * MIB)
    engine.request_flush()
    engine.tidy()
    wait(lambda: not engine._compaction.is_running)
    assert table_bytes(store) > MIB


def test_no_compaction_is_started_under_heavy_writes(engine: RocksEngine, store: Path) -> None:
    for _ in range(15):
        write(engine, DATA, 2 * MIB)
        engine.tidy()
    assert not engine._compaction.is_running
    assert not table_bytes(store)


@pytest.mark.parametrize("family", [DATA, RAFT])
def test_a_range_deletion_reclaims_disk_space(
    engine: RocksEngine, store: Path, family: int
) -> None:
    write(engine, family, 8 * MIB)
    engine.flush()
    batch = engine.batch()
    batch.delete_range(family, b"k", b"k0100")
    engine.write(batch)
    assert table_bytes(store) > 8 * MIB
    rest(engine)
    wait(lambda: table_bytes(store) < 2 * MIB)
    assert len(list(engine.scan(family, b"", b"z"))) == 28


def test_point_deletions_reclaim_disk_space(engine: RocksEngine, store: Path) -> None:
    write(engine, DATA, 8 * MIB)
    engine.flush()
    batch = engine.batch()
    for number in range(100):
        batch.delete(DATA, b"k%04d" % number)
    engine.write(batch)
    engine.flush()
    wait(lambda: table_bytes(store) < 2 * MIB)


@pytest.mark.slow
def test_closing_during_compaction_loses_nothing(store: Path) -> None:
    engine = RocksEngine(store, write_buffer_bytes=64 * MIB)
    write(engine, DATA, 32 * MIB)
    engine._compaction.deleted(DATA, b"k", b"l")
    for now in (0.0, 10.0):
        engine._compaction.look(now, 0, ROOM)
    engine.close()
    engine = RocksEngine(store)
    assert len(list(engine.scan(DATA, b"", b"z"))) == 32 * MIB // VALUE
    engine.close()


class Family:
    """Notes what is asked of it."""

    def __init__(self, size: int) -> None:
        self.size = size
        self.compacted: list[tuple[bytes, bytes]] = []

    def property_int_value(self, name: str) -> int:
        return self.size

    def live_files(self) -> list[dict[str, object]]:
        """A quarter is not sorted in yet, a quarter in the first level, and half at the group 2."""
        files = ((4, 0, b"\0\3C"), (4, 5, b"\0\3C"), (2, 6, b"\0\2C"))
        return [
            {
                "size": self.size // part,
                "level": level,
                "start_key": at + b"0",
                "end_key": at + b"9",
            }
            for part, level, at in files
        ]

    def flush(self) -> None: ...

    def compact_range(self, begin: bytes, end: bytes, options: object) -> None:
        self.compacted.append((begin, end))


@pytest.mark.parametrize(
    ("size", "compacted"),
    [
        (200 * MIB, [(b"\0\1C1", b"\0\2C9")]),
        (MIB << 10, [(b"\0\1C1", b"\0\1C4"), (b"\0\2C8", b"\0\2C9")]),
    ],
)
def test_small_ranges_are_compacted_together(
    size: int, compacted: list[tuple[bytes, bytes]]
) -> None:
    family = Family(size)
    work = compaction.IdleCompaction([cast("Rdict", one) for one in (family, Family(0), Family(0))])
    for begin, end in ((b"\0\2C8", b"\0\2C9"), (b"\0\1C1", b"\0\1C2"), (b"\0\1C2", b"\0\1C4")):
        work.deleted(0, begin, end)
    work.look(0.0, 0, ROOM)
    work.close()
    assert family.compacted == compacted


def test_compaction_waits_for_disk_space() -> None:
    family = Family(100 * MIB)
    work = compaction.IdleCompaction([cast("Rdict", one) for one in (family, Family(0), Family(0))])
    work.deleted(0, b"\0\1C1", b"\0\1C2")
    work.deleted(0, b"\0\2C1", b"\0\2C2")
    compacted = []
    for now, room in ((0.0, 40 * MIB), (10.0, 60 * MIB), (1_000.0, 90 * MIB), (2_000.0, ROOM)):
        work.look(now, 0, room)
        wait(lambda: not work.is_running)
        compacted.append(len(family.compacted))
    work.close()
    assert compacted == [0, 1, 1, 2]


def test_the_log_is_kept_when_there_is_no_space_to_flush_it(
    engine: RocksEngine, store: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write(engine, DATA, 8 * MIB)
    monkeypatch.setattr(rocks, "free_bytes", lambda _: 4 * MIB)
    rest(engine)
    assert not table_bytes(store)


@pytest.mark.parametrize(("ranges", "runs"), [(2, 2), (5, 1)])
def test_many_deleted_ranges_are_compacted_in_one_run(engine, monkeypatch, ranges, runs):
    monkeypatch.setattr(compaction, "_SMALL_BYTES", MIB // 4)
    write(engine, DATA, MIB)
    engine._families[DATA].flush()
    for table in range(ranges):
        engine._compaction.deleted(DATA, b"k%02d" % table, b"k%02dz" % table)
    assert len(engine._compaction._take(DATA, ROOM)) == runs


def test_writes_are_not_delayed_by_many_files_in_level_0(engine):
    data = engine._families[DATA]
    data.set_options({"level0_file_num_compaction_trigger": "300"})
    for _ in range(40):
        write(engine, DATA, VALUE)
        data.flush()
    assert data.property_int_value("rocksdb.num-files-at-level0") == 40
    assert not data.property_int_value("rocksdb.actual-delayed-write-rate")
