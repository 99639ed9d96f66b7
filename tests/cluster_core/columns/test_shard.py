"""Tests of the homes of rows, and of stripped records."""

from itertools import combinations

import numpy as np
import pytest

from cluster_core.columns.shard import Homes, Shard
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import id_of
from cluster_core.graph.model import blocks, records
from cluster_core.graph.model.records import EDGE, VERTEX

SHARD = Shard(Partitions(10, 3), frozenset({11}))
PROPERTIES = {"secret": "x" * 500}
NONCE, SOURCE, TARGET = b"n" * 16, b"s" * 32, b"t" * 32


def test_rows_are_clustered_by_partition_and_held_ones_come_first():
    ids, arrivals = np.arange(6, dtype=np.uint64), np.array([0, 3, 6, 9, 12, (1 << 31) - 4])
    keys = SHARD.clustered(ids, arrivals)
    assert (keys.argsort().tolist(), keys.max() < 1 << 31) == ([1, 4, 0, 3, 2, 5], True)


def test_ranges_cover_exactly_the_rows_of_the_wanted_homes():
    by_row = np.array([0, 1, 1, 0, 2, 2, 1, 0, 0])
    homes = Homes(SHARD.mask({11}), [np.array([1, 3, 4, 6, 7]), np.array([1, 0, 2, 1, 0])], 9, 11)
    homes.tail[9:] = 1, 2
    assert homes.are_foreign(np.arange(11)).nonzero()[0].tolist() == [3, 4, 5, 7, 8, 10]
    for wanted in map(SHARD.mask, ([], [11], [10, 12], [10, 11, 12])):
        for begin, end in combinations(range(1, 10), 2):
            found = [row for span in homes.ranges(begin, end, wanted) for row in range(*span)]
            assert found == [row for row in range(begin, end) if wanted[by_row[row]]]


@pytest.mark.parametrize("is_first", [True, False])
@pytest.mark.parametrize("kind", [VERTEX, EDGE])
def test_a_stripped_record_has_the_topology_and_cannot_be_decoded(kind, is_first):
    if kind == VERTEX:
        block = blocks.first_node_block(["A", "é"], PROPERTIES, NONCE)
    else:
        block = blocks.first_edge_block("T", SOURCE, TARGET, PROPERTIES, NONCE)
    record = records.first_record(kind, digest := blocks.digest_of(block), block)
    if not is_first:
        block = blocks.next_block(blocks.decode_block(block), digest, digest)
        record = records.next_record(kind, digest, blocks.digest_of(block), 1, block)
    stripped = records.stripped(record)
    assert len(stripped) < 100
    assert records.stripped(stripped) == stripped
    for read in (records.record_kind, records.record_labels, records.edge_ends):
        assert read(stripped) == read(record)
    if kind == VERTEX:
        assert records.record_entity(id_of(digest), stripped) == digest
    with pytest.raises(Exception, match=r"(?i)subtype|simple|reserved|undefined"):
        records.record_properties(stripped)
