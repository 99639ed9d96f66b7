"""Tests of MVCC garbage collection."""

from random import Random
from unittest.mock import Mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cluster_core.common.config import ClusterConfig
from cluster_core.common.ports import DATA, RAFT
from cluster_core.common.types import Timestamp, id_of
from cluster_core.graph.model.records import VERTEX, is_first_version, next_record, record_version
from cluster_core.jobs.ingest.pair_batch import PairBatch
from cluster_core.replication import gc_journal, mvcc_gc
from cluster_core.replication.evaluation import HISTORY
from cluster_core.replication.mvcc_gc import (
    GcPass,
    RetainedVersionFilter,
    VersionFilter,
)
from cluster_core.storage import keys, mvcc
from cluster_core.storage.memory import MemoryBatch, MemoryEngine
from tests.cluster_core.replication.retained import kept_pairs

GROUP = 3

Versions = dict[tuple[int, Timestamp], bool]
"""(which user key, timestamp) -> whether it is a live version, else a tombstone."""

versions = st.dictionaries(
    st.tuples(st.integers(0, 4), st.integers(1, 30)), st.booleans(), max_size=40
)


def digest(number: int) -> bytes:
    return bytes([number]) * 32


def version_of(number: int, timestamp: Timestamp) -> bytes:
    return b"version" + digest(number)[:23] + timestamp.to_bytes(2, "big")


def engine_with(written: Versions) -> MemoryEngine:
    """Vertices, their pointers and changes, and an adjacency entry with the same life."""
    engine = MemoryEngine()
    batch = engine.batch()
    for (number, timestamp), alive in written.items():
        version = version_of(number, timestamp)
        record = next_record(VERTEX, digest(number), version, 0, b"block") if alive else b""
        batch.put(DATA, keys.versioned(keys.entity(GROUP, digest(number)), timestamp), record)
        adjacency = keys.in_edge(GROUP, digest(7), "KNOWS", digest(8), digest(number))
        batch.put(DATA, keys.versioned(adjacency, timestamp), b"far" if alive else b"")
        batch.put(DATA, keys.change(GROUP, timestamp, digest(number)), b"change")
        if alive:
            batch.put(DATA, keys.version(GROUP, version), id_of(digest(number)))
    batch.put(DATA, keys.entity(GROUP + 1, digest(1)) + b"\0" * 8, b"of another group")
    engine.write(batch)
    return engine


def seen_at(engine: MemoryEngine, timestamp: Timestamp) -> list[tuple[bytes, Timestamp, bytes]]:
    prefix = keys.group_prefix(GROUP)
    begin, end = keys.table_prefix(GROUP, keys.ENTITY), keys.table_prefix(GROUP, keys.LABEL)
    assert prefix < begin
    return list(mvcc.scan_at(engine, begin, end, timestamp))


def everything(engine: MemoryEngine) -> list[tuple[bytes, bytes]]:
    """All but the pointers, of which there is one for each version."""
    prefix = keys.group_prefix(GROUP)
    pairs = list(engine.scan(DATA, prefix, keys.after(prefix)))
    entities = [(key, value) for key, value in pairs if keys.is_entity(key) and value]
    assert [key[3:] for key, _ in pairs if key[2:3] == keys.VERSION] == sorted(
        record_version(keys.entity_id(key), record)
        for key, record in entities
        if not is_first_version(record)
    )
    return [pair for pair in pairs if pair[0][2:3] != keys.VERSION]


@pytest.mark.slow
@settings(max_examples=300, deadline=None)
@given(written=versions, horizon=st.integers(1, 31), step=st.sampled_from([1, 3, 1_000]))
def test_gc_never_changes_reads_at_or_above_the_threshold(
    written: Versions, horizon: Timestamp, step: int
) -> None:
    engine = engine_with(written)
    before = {timestamp: seen_at(engine, timestamp) for timestamp in range(horizon, 32)}
    comparable = list(kept_pairs(engine, GROUP, horizon))
    collection = GcPass(engine, GROUP, horizon)
    history_step, mvcc_gc.STEP_PAIRS = mvcc_gc.STEP_PAIRS, step  # type: ignore[misc]
    try:
        for _ in range(1_000):
            more = collection.step()
            assert {timestamp: seen_at(engine, timestamp) for timestamp in before} == before
            assert list(kept_pairs(engine, GROUP, horizon)) == comparable
            if not more:
                break
        else:
            raise AssertionError("the collection does not end")
    finally:
        mvcc_gc.STEP_PAIRS = history_step  # type: ignore[misc]
    assert everything(engine) == comparable
    assert engine.get(RAFT, keys.collected(GROUP)) == horizon.to_bytes(8, "big")
    assert engine.get(DATA, keys.entity(GROUP + 1, digest(1)) + b"\0" * 8) == b"of another group"


def random_writes(random: Random, timestamp: Timestamp) -> dict[bytes, bytes]:
    """Versions of a few entities, and of entries that change without their entity."""
    writes = {}
    for number in random.sample(range(1, 7), random.randrange(3)):
        vertex, version = digest(number), version_of(number, timestamp)
        record = random.choice([b"", *[next_record(VERTEX, vertex, version, 0, b"block")] * 2])
        writes[keys.versioned(keys.entity(GROUP, vertex), timestamp)] = record
        if record:
            writes[keys.version(GROUP, version)] = id_of(vertex)
    for number in random.sample(range(1, 7), random.randrange(3)):
        edge = keys.in_edge(GROUP, digest(7), "KNOWS", digest(8), digest(number))
        entry = random.choice([edge, keys.unique(GROUP, bytes(4) + digest(number))])
        writes[keys.versioned(entry, timestamp)] = random.choice([b"", b"\1"])
    return writes


@pytest.mark.parametrize("seed", range(12))
def test_passes_by_the_journal_leave_what_full_passes_leave(seed: int, monkeypatch) -> None:
    """The journal begins late, writes come in any order, and passes may be cut short."""
    random, prefix = Random(seed), keys.group_prefix(GROUP)
    monkeypatch.setattr(mvcc_gc, "STEP_PAIRS", random.choice([1, 5, 512]))
    monkeypatch.setattr(mvcc_gc, "VISITED_MAX", random.choice([1, 100]))
    engine, model, unused = MemoryEngine(), MemoryEngine(), list(range(1, 100))
    begins = random.choice([0, 10, 30])
    for horizon in range(0, 100, 5):
        while due := [one for one in unused if one <= horizon + 20]:
            unused.remove(timestamp := random.choice(due))
            writes = random_writes(random, timestamp)
            for store in (model, engine):
                batch = store.batch()
                batch.put_all(DATA, list(writes), list(writes.values()))
                if horizon > begins:
                    pairs = list(writes), list(writes.values())
                    gc_journal.note_applied(batch, *pairs, index=timestamp, horizon=horizon - 5)
                store.write(batch)
        if horizon < begins:
            continue
        is_full = horizon == begins
        interrupted = GcPass(engine, GROUP, horizon, is_full=is_full)
        all(interrupted.step() for _ in range(random.randrange(4)))
        for collection in (
            GcPass(engine, GROUP, horizon, is_full=is_full),
            GcPass(model, GROUP, horizon),
        ):
            while collection.step():
                pass
        left, expected = (list(it.scan(DATA, prefix, keys.after(prefix))) for it in (engine, model))
        assert left == expected
        assert engine.first(RAFT, *interrupted._expired(keys.JOURNAL)) is None


def test_a_pass_visits_an_often_changed_key_once(monkeypatch: pytest.MonkeyPatch) -> None:
    engine, key = MemoryEngine(), keys.unique(GROUP, bytes(36))
    batch = engine.batch()
    for timestamp in range(1, 2_000):
        batch.put(DATA, version := keys.versioned(key, timestamp), b"owner")
        gc_journal.note_applied(batch, [version], [b"owner"], index=timestamp, horizon=0)
    engine.write(batch)
    monkeypatch.setattr(engine, "scan", scan := Mock(wraps=engine.scan))
    collection = GcPass(engine, GROUP, 2_000, is_full=False)
    while collection.step():
        pass
    assert sum(call.args[1] == key for call in scan.call_args_list) == 1
    assert list(mvcc.versions(engine, key)) == [(1_999, b"owner")]


def test_gc_keeps_the_newest_version_below_the_threshold_and_all_above() -> None:
    engine = engine_with({(1, 2): True, (1, 4): True, (1, 9): True, (2, 3): True, (2, 5): False})
    while_collecting = GcPass(engine, GROUP, 5)
    while while_collecting.step():
        pass
    entity = keys.entity(GROUP, digest(1))
    assert [timestamp for timestamp, _ in mvcc.versions(engine, entity)] == [9, 4]
    assert mvcc.newest(engine, keys.entity(GROUP, digest(2))) is None
    assert engine.get(DATA, keys.version(GROUP, version_of(1, 2))) is None
    assert engine.get(DATA, keys.version(GROUP, version_of(1, 4))) == id_of(digest(1))
    changes = keys.table_prefix(GROUP, keys.CHANGE)
    left = [key[3:11] for key, _ in engine.scan(DATA, changes, keys.after(changes))]
    assert left == [(9).to_bytes(8, "big")]


def test_a_key_with_more_versions_than_one_step_scans_is_still_collected() -> None:
    written: Versions = {(1, timestamp): True for timestamp in range(1, 3_000)}
    written[1, 3_000] = False
    engine = engine_with(written)
    collection = GcPass(engine, GROUP, 3_000)
    steps = 0
    while collection.step():
        steps += 1
        assert mvcc.scan_newest(engine, keys.group_prefix(GROUP), keys.group_prefix(GROUP + 1))
        assert seen_at(engine, 3_000) == []
    assert steps > 10
    assert everything(engine) == []


def test_a_recreated_version_is_still_found() -> None:
    """An entity was deleted, created once more with its key, and updated as before."""
    engine = MemoryEngine()
    vertex, version = digest(1), version_of(1, 2)
    first = next_record(VERTEX, vertex, vertex, 0, b"block")
    later = next_record(VERTEX, vertex, version, 1, b"block")
    batch = engine.batch()
    for timestamp, record in enumerate((first, later, b"", first, later), start=1):
        key = keys.versioned(keys.entity(GROUP, vertex), timestamp)
        batch.put(DATA, key, record)
    batch.put(DATA, keys.version(GROUP, version), id_of(vertex))
    engine.write(batch)
    comparable = list(kept_pairs(engine, GROUP, 3))
    collection = GcPass(engine, GROUP, 3)
    while collection.step():
        pass
    assert engine.get(DATA, keys.version(GROUP, version)) == id_of(vertex)
    assert everything(engine) == comparable


def test_comparing_versions_does_not_scan_all_of_them(monkeypatch: pytest.MonkeyPatch) -> None:
    """A vertex that is updated every second has 86,400 of them."""
    engine = engine_with({(1, timestamp): True for timestamp in range(1, 9)})
    scan = Mock(wraps=engine.scan)
    monkeypatch.setattr(engine, "scan", scan)
    assert len(list(kept_pairs(engine, GROUP, 1))) == 23  # of 24, the first change is not kept
    scan.assert_called_once()


def test_a_replica_that_lacks_a_version_pointer_diverges() -> None:
    engine, other = (engine_with({(1, 3): True, (2, 4): True}) for _ in range(2))
    batch = other.batch()
    batch.delete(DATA, keys.version(GROUP, version_of(2, 4)))
    other.write(batch)
    assert list(kept_pairs(engine, GROUP, 1)) != list(kept_pairs(other, GROUP, 1))


@pytest.mark.parametrize("later_horizon", [3, 5, 7, 9])
def test_a_checkpoint_has_the_same_pairs_beside_a_later_collection(later_horizon: int) -> None:
    engine = engine_with({(1, 2): True, (1, 4): True, (1, 8): True, (2, 3): True, (2, 6): False})
    expected, prefix = list(kept_pairs(engine, GROUP, 2)), keys.group_prefix(GROUP)
    checkpoint = list(engine.scan(DATA, prefix, keys.after(prefix)))
    batch = engine.batch()
    batch.put(DATA, keys.state(GROUP, HISTORY), later_horizon.to_bytes(8, "big"))
    engine.write(batch)
    collection = GcPass(engine, GROUP, later_horizon)
    while collection.step():
        pass
    keeps = RetainedVersionFilter(engine, GROUP, 2)
    assert [pair for pair in checkpoint if keeps(*pair)] == expected
    batch = engine.batch()
    batch.delete(DATA, keys.version(GROUP, version_of(1, 8)))
    engine.write(batch)
    keeps = RetainedVersionFilter(engine, GROUP, 2)
    assert len([pair for pair in checkpoint if keeps(*pair)]) == len(expected) - 1


def test_the_gc_filter_keeps_a_tombstone_above_the_threshold() -> None:
    sieve = VersionFilter(5)
    assert sieve.keeps(keys.versioned(b"key", 6), b"")
    assert not sieve.keeps(keys.versioned(b"key", 5), b"")
    assert not sieve.keeps(keys.versioned(b"key", 4), b"alive")


def test_a_step_is_bounded_when_there_is_nothing_to_collect() -> None:
    engine = MemoryEngine()
    batch = engine.batch()
    count = 10 * mvcc_gc.STEP_PAIRS
    for number in range(count):
        batch.put(DATA, keys.versioned(keys.entity(GROUP, number.to_bytes(8)), 1), b"record")
    engine.write(batch)
    collection = GcPass(engine, GROUP, 5)
    examined = []
    while collection.step():
        examined.append(collection.looked_at)
    assert sum(examined) == count
    assert max(examined) < 2 * mvcc_gc.STEP_PAIRS


@pytest.mark.parametrize(("changes", "tombstones"), [(0, 0), (5, 0), (mvcc_gc.STEP_PAIRS, 1)])
def test_only_a_long_change_log_gets_a_range_tombstone(monkeypatch, changes, tombstones):
    engine, ranges, delete_range = MemoryEngine(), [], MemoryBatch.delete_range
    log = [keys.change(GROUP, timestamp, b"entity") for timestamp in range(1, changes + 2)]
    batch = engine.batch()
    batch.put_all(DATA, log, [b""] * len(log))
    engine.write(batch)
    monkeypatch.setattr(
        MemoryBatch, "delete_range", lambda *given: (ranges.append(given), delete_range(*given))
    )
    collection = GcPass(engine, GROUP, changes)
    while collection.step():
        pass
    assert ([key for key, _ in everything(engine)], len(ranges)) == (log[-1:], tombstones)


def test_collection_speeds_up_with_its_backlog() -> None:
    collector = mvcc_gc.MvccGarbageCollector(
        Mock(), Mock(), Mock(), Mock(), ClusterConfig(), Mock()
    )
    advance = collector._retention // mvcc_gc.ADVANCES
    speedups = [collector._speedup(1, 1 + behind * advance) for behind in (1, 2, 3, 100)]
    assert speedups == [1, 4, 9, mvcc_gc.SPEEDUP_MAX]
    assert collector._speedup(0, 100 * advance) == 1, "a first pass has no known backlog"


@pytest.mark.parametrize("limit", [2, 1_000])
@pytest.mark.parametrize("files", [1, 3, 40])
def test_the_listed_garbage_of_files_is_all_that_a_full_pass_collects(
    files: int, limit: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gc_journal, "PREFIXES_MAX", limit)
    random = Random(files)
    written = {(random.randrange(40), time): random.random() < 0.8 for time in range(1, 50)}
    engine, prefix = engine_with(written), keys.group_prefix(GROUP)
    pairs = PairBatch.of(list(engine.scan(DATA, prefix, keys.after(prefix))))
    batch, last = engine.batch(), b""
    for index, file in enumerate(pairs.cut(files)):
        finder, last = gc_journal.GarbageFinder(last), file.key(-1)
        for part in file.cut(3):
            finder.add(part.garbage_candidates())
        assert len(finder.prefixes) <= limit
        gc_journal.note_file(batch, GROUP, finder.prefixes, index=index, horizon=0)
    engine.write(batch)
    for horizon in (20, 50):
        retained = list(kept_pairs(engine, GROUP, horizon))
        collection = GcPass(engine, GROUP, horizon, is_full=False)
        while collection.step():
            pass
        assert everything(engine) == retained


def test_a_file_without_history_lists_no_garbage() -> None:
    pairs = PairBatch.of(everything(engine_with({(number, 5): True for number in range(20)})))
    finder = gc_journal.GarbageFinder()
    finder.add(pairs.garbage_candidates())
    assert finder.prefixes == []
