"""Tests of SST files: written by one store, and ingested by another below its existing data."""

import re
import time
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import pytest

from cluster_core.common.ports import DATA, GATHERED, RAFT, Engine
from cluster_core.errors import StorageFailed
from cluster_core.storage import (
    MemoryEngine,
    RocksEngine,
    compaction,
    keys,
    mvcc,
    rocks,
    rocks_options,
)
from cluster_core.storage.file_merging import is_due, small_runs

Pairs = list[tuple[bytes, bytes]]


def records(group: int, count: int = 50) -> Pairs:
    return [(keys.versioned(keys.entity(group, n.to_bytes(8)), 7), b"%d" % n) for n in range(count)]


def table_of(engine: Engine, pairs: Pairs) -> bytes:
    with engine.table() as draft:
        draft.add(pairs[:1])
        draft.add(iter(pairs[1:]))
        return draft.finish()


def ingest(engine: Engine, pairs: Pairs) -> None:
    batch = engine.batch()
    batch.ingest(table_of(engine, pairs))
    assert len(batch)
    engine.write(batch)


def all_of(engine: Engine) -> Pairs:
    return list(engine.scan(DATA, b"", b"\xff"))


def test_a_damaged_block_is_not_read_as_the_end(tmp_path: Path) -> None:
    engine, pairs = RocksEngine(tmp_path), records(1, 20_000)
    ingest(engine, pairs)
    with next(tmp_path.glob("*.sst")).open("r+b") as file:
        file.seek(10_000)
        file.write(b"rot")
    before, _ = engine.read(DATA, b"", b"\xff", 1 << 30)
    assert 0 < len(before) < len(pairs)
    with pytest.raises(StorageFailed, match="a read failed"):
        engine.read(DATA, before[-1] + b"\0", b"\xff", 1 << 30)
    engine.close()


@pytest.mark.parametrize("offset", [10, 10_000])
def test_a_bulk_scan_reports_a_damaged_block_between_sound_files(tmp_path, offset) -> None:
    store = RocksEngine(tmp_path, block_cache_bytes=0)  # ingestion would cache the first block
    ingest(store, records(1, 8_000))
    with next(tmp_path.glob("*.sst")).open("r+b") as file:
        ingest(store, records(0))
        ingest(store, records(2))
        file.seek(offset)
        file.write(b"rot")
    with pytest.raises(StorageFailed, match="a read failed"):
        list(store.bulk_scan(DATA, b"", b"\xff"))
    store.close()


def test_a_bulk_scan_keeps_its_range_and_its_point_in_time(engine: Engine) -> None:
    pairs = records(1, 3_000)
    ingest(engine, records(0) + pairs[:-1] + records(2))
    whole, sought = (engine.bulk_scan(DATA, *map(keys.group_prefix, (1, 2))) for _ in range(2))
    ingest(engine, pairs[-1:])
    assert list(whole) == pairs[:-1]
    assert next(sought) == pairs[0]
    sought.seek(pairs[2_000][0])
    assert list(sought) == pairs[2_000:-1]


def test_an_ingested_sst_keeps_its_position_in_the_batch(engine: Engine) -> None:
    first, second, third = records(1, 3)
    before, batch = engine.scan(DATA, b"", b"\xff"), engine.batch()
    assert mvcc.newest(engine, first[0][:-8]) is None
    batch.put(DATA, first[0], b"older")
    batch.delete_range(DATA, second[0], third[0])
    batch.ingest(table_of(engine, [first, second, third]))
    batch.delete(DATA, third[0])
    engine.write(batch)
    assert all_of(engine) == [first, second]
    assert mvcc.newest(engine, first[0][:-8]) == (7, first[1])
    assert not list(before)


def test_a_crash_keeps_an_ingested_sst_and_all_earlier_writes() -> None:
    engine = MemoryEngine()
    batch = engine.batch()
    batch.put(RAFT, b"before", b"")
    batch.ingest(table_of(engine, records(1)))
    batch.put(RAFT, b"behind", b"")
    engine.write(batch)
    again = MemoryEngine(engine.crash())
    assert all_of(again) == records(1)
    assert list(again.scan(RAFT, b"", b"\xff")) == [(b"before", b"")]


@pytest.fixture
def store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[RocksEngine]:
    ticks = iter(range(10**6))
    monkeypatch.setattr(rocks, "monotonic", lambda: next(ticks) * compaction.LOOK_EVERY_S)
    engine = RocksEngine(tmp_path)
    yield engine
    engine.close()


def tidy(engine: RocksEngine) -> None:
    engine.tidy()
    while engine._compaction.is_running:
        time.sleep(0.01)


def gather(engine: RocksEngine) -> None:
    batch = engine.batch()
    batch.put_all(GATHERED, [keys.gathered(1, b"..E", 1, 0)], [b"chunk"])
    engine.write(batch)


def test_ssts_are_ingested_at_the_bottom_levels_even_after_an_aborted_load(
    store: RocksEngine,
) -> None:
    for _ in ("given up", "next"):
        batch = store.batch()
        for group in range(1, 21):
            batch.put(DATA, keys.state(group, b"mode"), b"restoring")
            prefix = keys.table_prefix(group, keys.ENTITY)
            batch.delete_range(DATA, prefix, keys.after(prefix))
        store.write(batch)
        gather(store)
        tidy(store)
        for group in range(1, 21):
            ingest(store, records(group))
        deep = [one for one in store._families[DATA].live_files() if one["level"] > 4]
        assert sum(one["num_entries"] == 50 for one in deep) == 20
        assert not store.has_l0_backlog()


def ingest_parts(engine: RocksEngine, pairs: Pairs) -> None:
    for begin in range(0, len(pairs), 10):
        ingest(engine, pairs[begin : begin + 10])


def edges(group: int, count: int = 50) -> Pairs:
    return [(keys.table_prefix(group, keys.OUT) + n.to_bytes(16), b"1") for n in range(count)]


def files_of(engine: RocksEngine, group: int) -> list[int]:
    """The number of keys in each file of a group's edges."""
    files = sorted(engine._families[DATA].live_files(), key=lambda one: one["start_key"])
    prefix = keys.table_prefix(group, keys.OUT)
    return [one["num_entries"] for one in files if one["start_key"].startswith(prefix)]


def test_the_files_of_a_partition_are_merged_only_while_it_is_loaded(store: RocksEngine) -> None:
    batch = store.batch()
    for group in (1, 2, 3):
        batch.put(DATA, keys.state(group - 1, b"mode"), b"restoring")
        batch.put_all(GATHERED, [keys.gathered(group, b"..E", 1, 0)], [b"chunk"])
    batch.delete_range(GATHERED, keys.group_prefix(2), keys.group_prefix(3))
    store.write(batch)
    store._families[DATA].flush()  # one file that spans the groups
    ingest_parts(store, edges(1, 40) + edges(2, 40) + edges(3, 30))
    store._compaction.merge_ingested(0, 1 << 30)
    store._compaction._thread.submit(int).result()
    ingest_parts(store, edges(1, 50)[40:])
    before, counts = all_of(store), []
    for room_bytes in (1 << 30, 1 << 20, 1 << 30):
        store._compaction.merge_ingested(0, room_bytes)
        store._compaction._thread.submit(int).result()
        counts.append(files_of(store, 1))
    assert counts == [[10] * 5, [10] * 5, [50]]  # still growing; no room; merged
    assert (files_of(store, 2), files_of(store, 3)) == ([10] * 4, [10] * 3)
    assert all_of(store) == before


def test_an_engine_merges_ingested_files_by_itself(store: RocksEngine) -> None:
    gather(store)
    ingest_parts(store, edges(1))
    for _ in range(2):
        tidy(store)
    assert files_of(store, 1) == [50]


def test_a_small_merged_file_is_not_merged_again(store: RocksEngine) -> None:
    gather(store)
    for begin in (0, 50):
        ingest_parts(store, edges(1, begin + 50)[begin:])
        for _ in range(2):
            tidy(store)
    assert files_of(store, 1) == [50, 50]


def test_a_slow_load_of_a_large_partition_leaves_few_files() -> None:
    """The load of 400 MiB pauses after every file."""
    tables = [keys.ENTITY] * 150 + [keys.IN] * 22 + [keys.LABEL] * 6 + [keys.OUT] * 22
    files, merged, frontiers = [], [], {keys.group_prefix(1): b""}
    for number, table in enumerate(tables):
        key = keys.table_prefix(1, table) + number.to_bytes(8)
        files.append({"level": 6, "start_key": key, "end_key": key, "size": 2 << 20})
        for run in (runs := list(small_runs(files, frontiers))):
            if is_due(run, runs):
                frontiers[keys.group_prefix(1)] = run.last
                merged.append(run.size >> 20)
    assert merged == [*[64] * 5, 26, *[8] * 6]


def test_a_merged_file_is_bounded_and_not_merged_again() -> None:
    sizes = [*[10] * 8, 60, 2, 2]
    files = [
        {"level": 6, "start_key": key, "end_key": key, "size": size << 20}
        for (key, _), size in zip(records(1), sizes, strict=False)
    ]
    log = keys.log_entry(1, 1)
    files.append({"level": 6, "start_key": log, "end_key": log, "size": 1})
    runs = small_runs(reversed(files), {keys.group_prefix(1): b""})
    assert [(run.files, run.size >> 20) for run in runs] == [(6, 60), (2, 20), (2, 4)]


def test_the_limit_of_the_manifest_grows_with_the_files_of_the_store(tmp_path: Path) -> None:
    limits = []
    for files in (0, 2):
        RocksEngine(tmp_path).close()
        with patch.object(rocks_options, "_MANIFEST_BYTES_PER_FILE", files << 20):
            RocksEngine(tmp_path).close()
        options = max(tmp_path.glob("OPTIONS-*")).read_text()
        limits += map(int, re.findall(r"max_manifest_file_size=(\d+)", options))
    assert limits[0] == 4 << 20 < 10 << 20 < limits[1]


def test_overlapping_ssts_cause_an_l0_backlog(store: RocksEngine) -> None:
    store._families[DATA].set_options({"disable_auto_compactions": "true"})
    for _ in range(rocks._CROWDED_FILES + 6):
        assert not store.has_l0_backlog()
        ingest(store, records(1))
    assert store.has_l0_backlog()


def test_deleting_staged_data_frees_a_full_disk(
    store: RocksEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(store._reserve.reserve, "has_room", False)
    assert store.state == "full"
    gather(store)
    store.flush()
    tidy(store)
    assert store.table_bytes(GATHERED)
    batch = store.batch()
    batch.delete_range(GATHERED, keys.group_prefix(1), keys.group_prefix(2))
    store.write(batch)
    tidy(store)
    assert not store.table_bytes(GATHERED)


def test_spent_runs_leave_the_disk_during_a_load_if_there_is_room(store, monkeypatch) -> None:
    monkeypatch.setattr(compaction, "_SPENT_BYTES_MIN", 0)
    batch = store.batch()
    for table in (b"..E", b"..I"):
        batch.put_all(GATHERED, [keys.gathered(1, table, 1, 0)], [bytes(100_000)])
    store.write(batch)
    store.flush()
    batch, prefix = store.batch(), keys.table_prefix(1, keys.GATHERED)
    batch.delete_range(GATHERED, prefix + b"E", prefix + b"F")
    store.write(batch)
    for room_bytes, chunks in ((100_000, 2), (300_000, 1)):
        with patch.object(store, "_compaction_room", return_value=room_bytes):
            tidy(store)
        assert store.table_bytes(GATHERED) // 100_000 == chunks
    assert store._compaction.is_loading


def test_the_write_ahead_log_of_a_small_load_is_flushed(store, monkeypatch) -> None:
    monkeypatch.setattr(compaction, "_LOAD_LOG_BYTES_MIN", 0)
    monkeypatch.setattr(store._compaction, "is_merge_due", lambda now: False)
    gather(store)
    tidy(store)
    assert store.table_bytes(GATHERED)


@pytest.mark.parametrize("live", [None, 1, 3, 5])
def test_staged_data_is_probed_one_deleted_range_at_a_time(store, monkeypatch, live) -> None:
    """One seek across all deleted ranges would hold the GIL for seconds after a large load."""
    batch = store.batch()
    for group in range(1, 6):
        batch.put(GATHERED, keys.gathered(group, b"..E", 1, 0), b"chunk")
    store.write(batch)
    store.flush()
    size, batch = store.table_bytes(GATHERED), store.batch()
    for group in set(range(1, 6)) - {live}:
        batch.delete_range(GATHERED, keys.group_prefix(group), keys.group_prefix(group + 1))
    store.write(batch)
    has_key, spans = compaction._has_key, []
    monkeypatch.setattr(compaction, "_has_key", lambda *a: spans.append(a[1:]) or has_key(*a))
    tidy(store)
    assert store.table_bytes(GATHERED) == (0 if live is None else size)
    assert len(spans) == (live or 6)


def test_a_failed_or_unfinished_sst_leaves_no_file(tmp_path: Path) -> None:
    RocksEngine(tmp_path).close()
    (tmp_path / "7.table").write_bytes(b"of a crash")
    engine = RocksEngine(tmp_path)
    with pytest.raises(StorageFailed, match="SST file"):
        table_of(engine, records(1)[::-1])
    ingest(engine, records(1))
    batch = engine.batch()
    batch.ingest(table_of(engine, records(2))[:-1])
    with pytest.raises(StorageFailed):
        engine.write(batch)
    assert (engine.state, all_of(engine)) == ("failed", records(1))
    engine.close()
    assert not list(tmp_path.glob("*.table"))
