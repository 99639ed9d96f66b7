"""Tests of the array primitives."""

import pytest

from cluster_core.columns.primitives.arrays import enumerated


@pytest.mark.parametrize(
    ("are_joined", "batches"),
    [(False, [[1], [2], [5], [7, 8, 9], [10, 11]]), (True, [[1], [2, 5, 7], [8, 9, 10], [11]])],
)
def test_only_joined_ranges_share_a_batch(are_joined, batches):
    ranges, sizes = [(1, 3), (4, 4), (5, 6), (7, 12)], iter([1, 3, 3, 3, 3])
    assert [it.tolist() for it in enumerated(ranges, sizes, are_joined=are_joined)] == batches
