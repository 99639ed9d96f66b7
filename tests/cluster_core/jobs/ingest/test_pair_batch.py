"""Tests of PairBatch against a plain list of pairs."""

from bisect import bisect_left, bisect_right
from itertools import groupby

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster_core.graph.indexes.derived import Pair
from cluster_core.jobs.ingest.pair_batch import PairBatch

HARD = st.sampled_from([b"\0", b"\1", b" ", b"E", b"\x80", b"\xff"])
"""Awkward bytes: numpy's string padding, the marker, and those with the sign bit."""


@st.composite
def pairs(draw: st.DrawFn) -> Pair:
    """Keys say how long they are, so none begins another."""
    head, rest = draw(st.lists(HARD, min_size=3, max_size=3)), draw(st.lists(HARD, max_size=3))
    key = b"".join((*head, bytes([len(rest)]), *rest))
    return key, key[3:] * len(rest)


@pytest.mark.slow
@given(st.lists(st.lists(pairs(), max_size=12), min_size=1, max_size=4), pairs(), st.integers(0, 7))
def test_pairs_are_sorted_and_searched_by_key(
    lists: list[list[Pair]], other: Pair, size: int
) -> None:
    merged = PairBatch.merged(list(map(PairBatch.of, lists)))
    expected = sorted(pair for some in lists for pair in some)
    assert list(merged) == list(merged.narrowed()) == expected
    assert list(merged.distinct()) == sorted(set(expected))
    assert [pair for part in merged.cut(3) for pair in part] == expected
    presorted = list(PairBatch.joined(list(map(PairBatch.of, lists))).presorted())
    assert sorted(presorted) == expected
    assert [key[:4] for key, _ in presorted] == [key[:4] for key, _ in expected]
    keys = [key for key, _ in expected]
    for bound in (other[0][:size], *(key[:size] for key in keys)):
        assert merged.below(bound) == bisect_left(keys, bound)
        assert merged.up_to(bound) == bisect_right(keys, bound)
    by_group = [(group, list(own)) for group, own in groupby(expected, lambda pair: pair[0][:2])]
    assert [(group, list(own)) for group, own in merged.by_prefix(2)] == by_group
    assert [list(part) for part in merged.parted_by(b"E\xff")] == [
        [pair for pair in expected if (pair[0][2] in b"E\xff") == is_of] for is_of in (True, False)
    ]


@pytest.mark.slow
@given(st.lists(pairs(), min_size=1))
def test_pairs_round_trip_over_the_wire(some: list[Pair]) -> None:
    assert list(PairBatch.decode(PairBatch.of(some).encode())) == some


def test_entries_are_encoded_and_merged_like_other_pairs() -> None:
    entries, others = [(b"key\0\0", b"\1"), (b"keys", b"\1")], [(b"keyA", b"\1"), (b"keyB", b"")]
    batches = [PairBatch.of(entries), PairBatch.of(others), PairBatch.of([])]
    assert batches[0].encode() == msgspec.msgpack.encode((6, b"key\0\0\1keys\1\0", [b"\1"] * 2))
    assert [batch.size for batch in batches[:2]] == [11, 9]
    assert list(map(list, PairBatch.joined_by_kind(batches * 2))) == [entries * 2, others * 2]
    assert list(PairBatch.decode(PairBatch.merged(batches).encode())) == sorted(entries + others)


@pytest.mark.parametrize(
    "sent", [(5, b"", []), (5, b"abcd\1", [b"", b""]), (0, b"", [b""]), (5, b"abcd\1", [1]), 7]
)
def test_malformed_pairs_are_refused(sent: object) -> None:
    with pytest.raises((ValueError, msgspec.MsgspecError)):
        PairBatch.decode(msgspec.msgpack.encode(sent))
