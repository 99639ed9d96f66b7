"""Tests of the external merge sort, with runs in any order and resumption at any key."""

import random
from compression import zstd
from unittest.mock import patch

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster_core.common.ports import GATHERED
from cluster_core.errors import StorageFailed
from cluster_core.graph.indexes.derived import Pair
from cluster_core.jobs.ingest import external_sort
from cluster_core.jobs.ingest.external_sort import STRETCHES, Merge, chunks_of
from cluster_core.jobs.ingest.pair_batch import PairBatch
from cluster_core.storage import MemoryEngine, keys

GROUP = 3


def pair_of(table: bytes, number: int) -> Pair:
    """Keys of several lengths, of which none begins another, with zeros at both ends."""
    key = bytes(number % 3) + b"%d." % number + bytes(number % 4)
    return keys.table_prefix(GROUP, table) + key, b"v" * (number % 9)


def gathered(all_: list[list[Pair]]) -> MemoryEngine:
    engine = MemoryEngine()
    for index, pairs in enumerate(all_):
        chunks, batch = chunks_of(GROUP, [PairBatch.of(sorted(pairs))], index), engine.batch()
        batch.put_all(GATHERED, chunks[::2], chunks[1::2])
        engine.write(batch)
    return engine


def turns(merge: Merge) -> list[list[Pair]]:
    return [list(pairs) for pairs in iter(merge.take, None)]


PAIRS = st.builds(pair_of, st.sampled_from([b"E", b"I", b"N", b"O", b"V"]), st.integers(0, 120))


@pytest.mark.slow
@given(st.lists(st.lists(PAIRS, max_size=40), max_size=6), st.none() | PAIRS)
def test_a_merge_yields_each_key_of_its_range_once(
    all_: list[list[Pair]], behind: Pair | None
) -> None:
    last = behind[0] if behind else b""
    with patch.multiple(external_sort, CHUNK_BYTES_MAX=40, TURN_BYTES=50, LIST_PAIRS=8):
        engine = gathered(all_)
        merged = [turns(Merge(engine, GROUP, stretch, last)) for stretch in STRETCHES]
    found = [pair for of_stretch in merged for pairs in of_stretch for pair in pairs]
    assert found == sorted({pair for pairs in all_ for pair in pairs if pair[0] > last})


def test_a_merge_holds_only_one_chunk_per_run() -> None:
    numbers = random.Random(0).sample(range(10**6), 40_000)
    with patch.object(external_sort, "CHUNK_BYTES_MAX", size := 8 << 10):
        engine = gathered([[pair_of(b"E", n) for n in numbers[run::4]] for run in range(4)])
    merge = Merge(engine, GROUP, STRETCHES[0], b"")
    with (
        patch.object(external_sort, "TURN_BYTES", size),
        patch.object(PairBatch, "decode", wraps=PairBatch.decode) as decode,
    ):
        first = next(filter(None, map(list, iter(merge.take, None))))
    assert first[0] == min(pair_of(b"E", n) for n in numbers)
    assert decode.call_count <= 6 < len(list(engine.scan(GATHERED, b"", b"\xff"))) / 10


@pytest.mark.slow
def test_the_cost_of_a_merge_step_does_not_grow_with_the_number_of_runs() -> None:
    numbers = random.Random(0).sample(range(10**6), 60_000)
    engine = gathered([[pair_of(b"I", n) for n in numbers[run::2_000]] for run in range(2_000)])
    with patch.object(external_sort, "LIST_PAIRS", 1_000):
        merged = turns(Merge(engine, GROUP, STRETCHES[1], b""))
    assert [pair for pairs in merged for pair in pairs] == sorted(pair_of(b"I", n) for n in numbers)
    assert max(map(len, merged)) < 1_000


def test_a_long_key_widens_few_other_keys_and_shortens_no_table() -> None:
    numbers = random.Random(0).sample(range(10**6), 60_000)
    all_ = [[pair_of(b"P", n) for n in numbers[run::20]] for run in range(20)]
    all_[0][0] = (all_[0][0][0] + b"x" * 500, b"")
    merge, wide = Merge(gathered(all_), GROUP, STRETCHES[1], b""), 0
    for part in iter(merge.take, None):
        wide += len(part) if isinstance(part, PairBatch) and part.width > 500 else 0
    assert wide < len(numbers) / 4
    assert merge.taken_bytes == sum(len(key + value) for pairs in all_ for key, value in pairs)


def test_runs_staged_by_format_5_are_refused_with_a_remedy() -> None:
    engine, (key, _) = MemoryEngine(), pair_of(b"E", 1)
    batch = engine.batch()
    chunk = zstd.compress(msgspec.msgpack.encode([key + len(key).to_bytes(2)]))
    batch.put(GATHERED, keys.gathered(GROUP, key, 1, 0), chunk)
    engine.write(batch)
    with pytest.raises(StorageFailed, match="--give-up"):
        turns(Merge(engine, GROUP, STRETCHES[0], b""))
