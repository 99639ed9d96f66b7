"""Tests of dead spans: scans find what plain scans find, and read few pairs for it."""

from collections.abc import Iterable

import pytest

from cluster_core.common.ports import DATA, Engine
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.storage import MemoryEngine, dead_spans, keys
from cluster_core.storage.cache import EVERY_LABEL, RecordCache
from tests.simulation.schedules.dead_spans import SpanModel

GROUP = 1
HUB = b"h" * 8
BEGIN = keys.out_prefix(GROUP, HUB)
END = keys.after(BEGIN)


class Store:
    def __init__(self) -> None:
        self.engine, self.memory, self.now = MemoryEngine(), MemoryBudget(), 1
        self.cache = RecordCache(self.engine, 1 << 20, self.memory, lambda: self.now)
        self.cache.begin(GROUP)
        self.spans = self.cache.dead_spans

    def write(self, numbers: Iterable[int], value: bytes = b"1") -> None:
        self.now += 1
        edges = (keys.out_edge(GROUP, HUB, "T", HUB, number.to_bytes(8)) for number in numbers)
        written, batch = [keys.versioned(edge, self.now) for edge in edges], self.engine.batch()
        batch.put_all(DATA, written, [value] * len(written))
        self.cache.forget(GROUP, written)
        self.engine.write(batch)

    def churn(self, numbers: range, age: int = dead_spans.AGE_MIN) -> None:
        self.write(numbers)
        self.write(numbers, b"")
        self.now += age

    def pairs_read(self) -> int:
        return len(list(self.spans.scan(BEGIN, END).versions()))


@pytest.mark.parametrize("seed", range(6))
def test_skipping_scans_agree_with_plain_ones(
    engine: Engine, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dead_spans, "PAIRS_MIN", (1, 6, 32)[seed % 3])
    monkeypatch.setattr(dead_spans, "SKIP_PAIRS", (0, 3, 16)[seed % 3])
    monkeypatch.setattr(dead_spans, "AGE_MIN", seed % 4)
    monkeypatch.setattr(dead_spans, "_FETCH_GAPS_MAX", (1, 32)[seed % 2])
    model = SpanModel(seed, engine)
    model.run(120)
    assert model.spans.learned


def test_a_queue_reads_only_its_live_keys() -> None:
    store = Store()
    store.churn(range(0, 2_000, 2))
    assert [store.pairs_read(), store.pairs_read()] == [2_000, 0]
    store.write(range(1, 1_900, 190))
    assert (store.pairs_read(), store.spans.count) == (10, 11)
    store.churn(range(1, 1_900, 190))
    assert [store.pairs_read(), store.pairs_read(), store.spans.count] == [30, 0, 1]
    assert store.spans.is_empty(BEGIN, END, store.now)


def test_young_tombstones_join_no_span() -> None:
    store = Store()
    store.churn(range(100), age=dead_spans.AGE_MIN - 1)
    assert [store.pairs_read(), store.pairs_read()] == [200, 200]


def test_a_scan_keeps_learning_beside_writes_and_need_not_finish() -> None:
    store = Store()
    store.churn(range(1_000))
    scan, read = store.spans.scan(BEGIN, END), 0
    while read < 1_500:
        read += len(scan.fetch() + scan.fetch())
        store.cache.forget(GROUP, [])
    assert store.pairs_read() == 2_000 - read


@pytest.mark.parametrize("written", [range(1, 2_000, 2), range(2_000, 3_000)])
def test_many_writes_do_not_cut_a_small_span_into_many(written: range) -> None:
    store = Store()
    store.churn(range(0, 2_000, 50))
    store.pairs_read()
    store.write(written)
    assert store.spans.count <= 80 // dead_spans.SKIP_PAIRS


def test_the_smallest_spans_are_evicted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dead_spans, "SPANS_MAX", 2)
    store = Store()
    store.churn(range(500))
    store.write([200, 230, 260])
    store.pairs_read()
    assert store.spans.count == 2
    assert sum(span.pairs for span in store.spans._replicas[BEGIN[:2]].spans) > 750
    assert store.memory.used_bytes["record_cache"] == 2 * dead_spans._SPAN_BYTES
    store.spans._evict(0)
    assert (store.spans.count, store.memory.used_bytes["record_cache"]) == (0, 0)


def test_a_list_with_many_deleted_edges_is_cached_but_not_for_older_reads() -> None:
    store = Store()
    store.write([5_000])
    store.churn(range(800))
    for _ in range(3):
        runs = store.cache.edges(GROUP, keys.OUT, HUB, EVERY_LABEL, store.now)
    assert (runs, store.cache.hits) == (((b"T\0", HUB, (5_000).to_bytes(8)),), 1)
    store.cache._fit(0)
    assert store.cache.edges(GROUP, keys.OUT, HUB, EVERY_LABEL, 3) is None
