"""Tests of partition ranges."""

from random import Random

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import group_of


def test_a_name_has_the_same_relative_partition_wherever_the_range_begins():
    names = [Random(seed).randbytes(32) for seed in range(100)]
    shifted = Partitions(70, 3)
    placed = shifted.of_each(names)
    assert placed == [70 + int.from_bytes(name[:8]) % 3 for name in names]
    assert placed == list(map(shifted.of, names))
    assert list(map(shifted.relative, placed)) == Partitions(0, 3).of_each(names)
    assert list(map(shifted.group_of, names)) == list(map(group_of, placed))


def test_a_range_has_exactly_its_partitions_and_their_groups():
    partitions = Partitions(70, 3)
    assert list(partitions) == [70, 71, 72] == list(map(partitions.absolute, range(3)))
    assert [number for number in range(100) if number in partitions] == [70, 71, 72]
    assert list(partitions.groups) == [71, 72, 73]
