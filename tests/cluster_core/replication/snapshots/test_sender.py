"""Tests of snapshot chunking. Whole transfers are tested in ``tests/simulation``."""

from types import SimpleNamespace

import pytest

from cluster_core.common.ports import DATA
from cluster_core.replication.snapshots.encoding import PAIRS_PER_TURN, as_files, as_pairs
from cluster_core.replication.snapshots.messages import LAST_PART, PART, decode_pairs
from cluster_core.replication.snapshots.sender import _is_spare
from cluster_core.storage.memory import MemoryEngine

CHUNK_BYTES = 1_000


def engine_with(sizes: list[int]) -> MemoryEngine:
    engine = MemoryEngine()
    batch = engine.batch()
    for number, size in enumerate(sizes):
        batch.put(DATA, b"%04d" % number, b"v" * size)
    engine.write(batch)
    return engine


def pairs_of(encoded: bytes) -> list[tuple[bytes, bytes]]:
    parts = iter(decode_pairs(encoded))
    return list(zip(parts, parts, strict=True))


def test_chunks_hold_all_pairs_in_order_and_stay_near_the_size_limit() -> None:
    engine = engine_with([100] * 500)
    chunks = [pairs_of(one) for one in as_pairs(engine.scan(DATA, b"", b"\xff"), CHUNK_BYTES)]
    assert [pair for chunk in chunks for pair in chunk] == list(engine.scan(DATA, b"", b"\xff"))
    for chunk in chunks:
        assert sum(len(key) + len(value) for key, value in chunk) < CHUNK_BYTES + 104
    assert len(chunks) == 50


def test_an_oversized_pair_gets_its_own_chunk() -> None:
    engine = engine_with([5_000, 10, 10])
    chunks = [pairs_of(one) for one in as_pairs(engine.scan(DATA, b"", b"\xff"), CHUNK_BYTES)]
    assert [len(chunk) for chunk in chunks] == [1, 2]


def test_a_partition_without_data_has_no_chunk() -> None:
    assert list(as_pairs(MemoryEngine().scan(DATA, b"", b"\xff"), CHUNK_BYTES)) == []


def test_concurrent_writes_are_not_in_the_snapshot() -> None:
    engine = engine_with([600] * 4)
    chunks = as_pairs(engine.scan(DATA, b"", b"\xff"), CHUNK_BYTES)
    seen = pairs_of(next(chunks))
    batch = engine.batch()
    batch.put(DATA, b"0003x", b"later")
    batch.delete(DATA, b"0003")
    engine.write(batch)
    seen += [pair for chunk in chunks for pair in pairs_of(chunk)]
    assert [key for key, _ in seen] == [b"0000", b"0001", b"0002", b"0003"]


def test_a_chunk_of_many_pairs_is_read_in_time_slices() -> None:
    engine = engine_with([1] * (2 * PAIRS_PER_TURN + 1))
    *pauses, chunk = as_pairs(engine.scan(DATA, b"", b"\xff"), 1 << 20)
    assert pauses == [b"", b""]
    assert pairs_of(chunk) == list(engine.scan(DATA, b"", b"\xff"))


def file_payloads(engine: MemoryEngine, scan) -> list[bytes]:
    steps = as_files(engine, scan, CHUNK_BYTES)
    return [step for step in steps if isinstance(step, bytes) and step]


def test_large_data_travels_as_files_in_bounded_parts() -> None:
    engine = engine_with([100] * 500)
    payloads = file_payloads(engine, scan := engine.scan(DATA, b"", b"\xff"))
    assert {payload[:1] for payload in payloads} == {PART, LAST_PART}
    assert sum(payload.startswith(LAST_PART) for payload in payloads) == 3
    assert max(map(len, payloads)) == len(PART) + CHUNK_BYTES
    assert not list(scan)


def test_small_data_travels_as_pairs() -> None:
    engine = engine_with([100] * 5)
    (payload,) = file_payloads(engine, engine.scan(DATA, b"", b"\xff"))
    assert pairs_of(payload) == list(engine.scan(DATA, b"", b"\xff"))


def test_a_sender_that_is_short_of_disk_space_writes_no_file() -> None:
    engine = engine_with([100] * 500)
    engine.disk.capacity_bytes = engine.disk_bytes() + engine.ssts.bytes_max
    assert not file_payloads(engine, scan := engine.scan(DATA, b"", b"\xff"))
    assert len(list(scan)) == 500


@pytest.mark.parametrize(
    ("lags", "is_spare"),
    [({2: 0, 3: 1}, True), ({2: 0, 3: 9}, False), ({2: 0}, False), ({2: 0, 4: 0}, False)],
    ids=["healthy", "a voter has failed", "too few voters", "the target is a voter"],
)
async def test_a_copy_that_restores_redundancy_is_not_paced(lags, is_spare) -> None:
    leader = SimpleNamespace(id=1, is_leader=True, raft=SimpleNamespace(voters={1, *lags}))
    leader.level_since = lambda voter, now: now - lags[voter]
    assert _is_spare(leader, 4) == is_spare
