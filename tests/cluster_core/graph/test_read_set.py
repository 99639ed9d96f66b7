"""Tests of read sets: the writes that touch them, and rejection of malformed ones."""

from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster_core.common.partitions import Partitions
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.graph.evaluation.read_set import ReadSet, ReadSetMatcher
from cluster_core.graph.model.records import VERTEX, first_record
from cluster_core.graph.requests.nonces import create
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.scan.plan import AllOf, AnyOf, Comparison, Negation, Where
from cluster_core.scan.predicates import compile_where
from cluster_core.storage import keys

HUB, FAR, EDGE = b"h" * 8, b"f" * 8, b"e" * 8

names = st.sampled_from("abcd")
values = st.sampled_from([0, 1, 1.5, True, "", "x", "x" * 600, "x" * 600 + "y", b"x", [1]])
comparisons = st.one_of(
    st.builds(Comparison, names, st.sampled_from(["eq", "ne", "lt", "ge", "contains"]), values),
    st.builds(Comparison, names, st.just("exists"), st.booleans()),
    st.builds(Comparison, names, st.just("in"), st.sampled_from([[], [None, 1], [0, "x"]])),
)
conditions: st.SearchStrategy[Where] = st.recursive(
    comparisons,
    lambda inner: st.one_of(
        st.builds(Negation, inner),
        st.builds(AllOf, st.tuples(inner, inner)),
        st.builds(AnyOf, st.tuples(inner, inner)),
    ),
    max_leaves=4,
)


@pytest.mark.slow
@given(st.lists(conditions, min_size=1, max_size=3), st.dictionaries(names, values))
def test_every_match_of_a_search_conflicts_with_its_read_set(
    searches: list[Where], found: Any
) -> None:
    notes = ReadTracker(Partitions(0, 1))
    for where in searches:
        notes.search(VERTEX, ("A",), where)
    footprint = ReadSetMatcher(notes.read_set(1)[0][1])
    made = create(CreateNode(("A", "B"), found), bytes(16), Partitions(0, 1))
    key, record = keys.entity(1, made.digest), first_record(VERTEX, made.digest, made.block)
    if any(compile_where(where)(found) for where in searches):
        assert footprint.is_touched(key, record, lambda _: b""), "it comes"
        assert footprint.is_touched(key, b"", lambda _: record), "it goes"


@pytest.mark.parametrize(
    ("prefix", "is_touched"),
    [
        (keys.out_prefix(1, HUB), True),
        (keys.out_prefix(1, HUB, "T"), True),
        (keys.between(1, HUB, "T", FAR), True),
        (keys.in_prefix(1, HUB), False),
        (keys.out_prefix(1, HUB, "TT"), False),
        (keys.between(1, HUB, "T", HUB), False),
    ],
)
def test_an_edge_write_conflicts_with_reads_of_its_adjacency_lists(
    prefix: bytes, is_touched: bool
) -> None:
    footprint = ReadSetMatcher(ReadSet(1, lists=[prefix]))
    written = keys.out_edge(1, HUB, "T", FAR, EDGE)
    assert footprint.is_touched(written, b"\1", lambda _: b"") == is_touched


@pytest.mark.parametrize("fields", [[2**64 - 1], [1, [b""]], [1, [], [b""]], [1, [], [bytes(20)]]])
def test_a_malformed_read_set_fails_to_decode(fields: list[Any]) -> None:
    with pytest.raises(msgspec.ValidationError):
        msgspec.msgpack.decode(msgspec.msgpack.encode([13, *fields]), type=ReadSet)


@pytest.mark.parametrize("key", [b"", bytes(20), keys.out_prefix(1, HUB)[:-1]])
def test_a_malformed_lock_is_refused(key: bytes) -> None:
    with pytest.raises(ValueError, match="a lock is not"):
        ReadSet(1, locks=[key])


def test_entities_unique_keys_and_adjacency_lists_can_be_locked() -> None:
    unique_key = (b"\0\1" + keys.UNIQUE).ljust(keys.UNIQUE_KEY_BYTES, b"u")
    locks = [b"\0\1" + keys.ENTITY + HUB, unique_key, keys.in_prefix(1, HUB, "T")]
    read_set = ReadSet(1, locks=locks, needs_claims=True)
    assert msgspec.msgpack.decode(msgspec.msgpack.encode(read_set), type=ReadSet) == read_set
