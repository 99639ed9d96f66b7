"""Tests of the LRU record cache."""

import random
import tracemalloc

import pytest

from cluster_core.common.ports import DATA
from cluster_core.replication.mvcc_gc import GcPass
from cluster_core.storage import keys
from cluster_core.storage.cache import (
    EVERY_LABEL,
    PAIRS_MAX,
    RECORD_BYTES_MAX,
    Labels,
    RecordCache,
    span_of,
)
from cluster_core.storage.memory import MemoryEngine
from cluster_core.storage.mvcc import read_at, scan_at

GROUP = 1


def named(number: int) -> bytes:
    return number.to_bytes(8, "big")


def entry(vertex: int, label: str, far: int) -> bytes:
    return keys.out_edge(GROUP, named(vertex), label, named(far), named(far + 7))


class Store:
    def __init__(self, bytes_max: int = 1 << 20) -> None:
        self.engine = MemoryEngine()
        self.record_cache = RecordCache(self.engine, bytes_max)
        self.record_cache.begin(GROUP)

    def write(self, key: bytes, timestamp: int = 1, value: bytes = b"\1") -> None:
        batch = self.engine.batch()
        batch.put(DATA, keys.versioned(key, timestamp), value)
        self.record_cache.forget(GROUP, [keys.versioned(key, timestamp)])
        self.engine.write(batch)

    def entries(self, vertex: int, labels: Labels = EVERY_LABEL, at: int = 9) -> list[bytes] | None:
        runs = self.record_cache.edges(GROUP, keys.OUT, named(vertex), labels, at)
        if runs is None:
            return None
        return [
            keys.out_prefix(GROUP, named(vertex)) + label + fars[n : n + 8] + edges[n : n + 8]
            for label, fars, edges in runs
            for n in range(0, len(fars), 8)
        ]


@pytest.mark.parametrize("bytes_max", [0, 3_000, 1 << 20])
def test_the_cache_agrees_with_the_engine_for_any_timestamp_order(bytes_max: int) -> None:
    store, draw = Store(bytes_max), random.Random(bytes_max)
    for now in range(100, 3_000):
        vertex, at = draw.randrange(4), now - draw.randrange(30)
        record, prefix = keys.entity(GROUP, named(vertex)), keys.out_prefix(GROUP, named(vertex))
        if draw.random() < 0.2:
            key = draw.choice([record, entry(vertex, draw.choice(["A", "AB"]), draw.randrange(3))])
            store.write(key, now - draw.randrange(30), draw.choice([b"", b"\1" + named(now)]))
        if now % 100 == 0:
            collection = GcPass(store.engine, GROUP, now - 30)
            while collection.step():
                pass
        labels = draw.choice([EVERY_LABEL, (), (b"A\0",), (b"AB\0", b"C\0")])
        spans = [span_of(prefix, label) for label in labels]
        stored = [key for span in spans for key, _, _ in scan_at(store.engine, *span, at)]
        assert store.entries(vertex, labels, at) in (None, stored)
        assert store.record_cache.record(GROUP, named(vertex), at) == read_at(
            store.engine, record, at
        )
        assert store.record_cache.size <= bytes_max
    assert (store.record_cache.hits > 500) == bool(bytes_max)


@pytest.mark.parametrize("bytes_max", [0, 1_000, 1 << 20])
def test_cached_owners_agree_with_the_engine(bytes_max: int) -> None:
    """The keys differ only in their last byte, and some are asked for twice in one call."""
    store, draw = Store(bytes_max), random.Random(bytes_max)
    unique_keys = [bytes(35) + bytes([last]) for last in range(5)]
    for now in range(100, 1_500):
        if draw.random() < 0.3:
            written = keys.unique(GROUP, draw.choice(unique_keys))
            store.write(written, now - draw.randrange(30), draw.choice([b"", named(now)]))
        asked, at = draw.choices(unique_keys, k=4), now - draw.randrange(30)
        stored = [read_at(store.engine, keys.unique(GROUP, key), at) for key in asked]
        owners = store.record_cache.owners([GROUP] * 4, asked, at)
        assert owners == [b"" if found is None else found[1] for found in stored]
        assert store.record_cache.size <= bytes_max
    assert (store.record_cache.hits > 200) == bool(bytes_max)


def test_the_least_recently_read_entry_is_evicted() -> None:
    store = Store(1_000)
    for vertex in (1, 2, 1, 3, 1, 2):
        store.entries(vertex)
    assert (store.record_cache.hits, store.record_cache.misses) == (2, 4)


def test_a_hub_bypasses_the_cache_but_its_rare_label_does_not() -> None:
    store = Store()
    store.write(entry(1, "RARE", 0))
    for far in range(3 * PAIRS_MAX):
        store.write(entry(1, "MANY", far))
    assert store.entries(1, (b"RARE\0",)) == [entry(1, "RARE", 0)]
    assert store.record_cache.pairs_read == 1
    assert [store.entries(1) for _ in range(3)] == [None] * 3
    assert store.record_cache.pairs_read < 2 * PAIRS_MAX
    assert store.record_cache.size < 1_000


def test_large_and_missing_records_are_not_cached() -> None:
    store, large = Store(), bytes(RECORD_BYTES_MAX + 1)
    store.write(keys.entity(GROUP, named(1)), 1, large)
    assert [store.record_cache.record(GROUP, named(n)) for n in (1, 2)] == [(1, large), None]
    assert store.record_cache.size == 0


@pytest.mark.parametrize("labels", ["", "A", "ABC"])
def test_memory_use_stays_close_to_the_budget(labels: str) -> None:
    store = Store(400_000)
    for vertex in range(2_000):
        for label in labels:
            store.write(entry(vertex, label, 1), 1 << 56)
    store.entries(0)
    tracemalloc.start()
    try:
        for vertex in range(2_000):
            store.entries(vertex)
        taken, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert 200_000 < taken <= 400_000
