"""Range digests cover exactly the retained pairs, however far garbage has been collected."""

from hashlib import sha256
from random import Random

import msgspec
import pytest

from cluster_core.common.ports import DATA, Engine
from cluster_core.graph.model.records import VERTEX, next_record
from cluster_core.replication.mvcc_gc import GcPass
from cluster_core.replication.range_digest import WHOLE_GROUP, RangeDigest, encode_range
from cluster_core.storage import keys
from cluster_core.storage.memory import MemoryEngine
from tests.cluster_core.replication.retained import kept_pairs

GROUP = 3


def store(history: float) -> Engine:
    """Entries of which the share ``history`` has more versions, and records without pointers."""
    engine, random = MemoryEngine(), Random(0)
    batch = engine.batch()
    for number in range(300):
        vertex = random.randbytes(32)
        entry = keys.labelled(GROUP, VERTEX, "N", vertex)
        batch.put(DATA, keys.versioned(entry, 5), b"\1")
        for timestamp in random.sample(range(1, 30), 3 * (random.random() < history)):
            batch.put(DATA, keys.versioned(entry, timestamp), random.choice([b"", b"\1"]))
        record = next_record(VERTEX, vertex, bytes(32) if number == 7 else vertex, 0, b"block")
        batch.put(DATA, keys.versioned(keys.entity(GROUP, vertex), 5), record)
        batch.put(DATA, keys.change(GROUP, number % 30, vertex), b"change")
    batch.put(DATA, keys.state(GROUP + 1, b"other"), b"group")
    engine.write(batch)
    return engine


def hashed(engine: Engine, horizon: int, entry: bytes) -> tuple[bytes, bytes]:
    digest = RangeDigest(engine, GROUP, horizon, entry)
    while digest.step():
        pass
    return digest.digest(), digest.rest


@pytest.mark.parametrize("history", [0, 0.01, 0.5])
@pytest.mark.parametrize("size", [300, 5_000, 1 << 20])
def test_consecutive_ranges_cover_the_retained_pairs(history: float, size: int) -> None:
    engine, collected, begin = store(history), store(history), b""
    collection = GcPass(collected, GROUP, 15)
    while collection.step():
        pass
    left = list(kept_pairs(engine, GROUP, 15))
    while left:
        digest, rest = hashed(engine, 15, encode_range(begin, size))
        assert hashed(collected, 15, encode_range(begin, size)) == (digest, rest)
        covered = [pair for pair in left if not rest or pair[0][2:] < rest]
        encoded = b"".join(map(msgspec.msgpack.encode, covered))
        assert digest == sha256(encoded).digest()
        assert size * bool(rest) <= len(encoded) < size + 200
        left, begin = left[len(covered) :], rest
    assert begin == b""


@pytest.mark.parametrize("history", [0, 0.01, 0.5])
def test_a_whole_group_has_the_digest_of_earlier_releases(history: float) -> None:
    engine, expected = store(history), sha256()
    for key, value in kept_pairs(engine, GROUP, 15):
        expected.update(len(key).to_bytes(4) + key + len(value).to_bytes(4) + value)
    assert hashed(engine, 15, WHOLE_GROUP) == (expected.digest(), b"")
