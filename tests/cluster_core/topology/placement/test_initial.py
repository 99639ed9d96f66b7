"""Tests of initial placement: a new cluster needs no rebalancing."""

import pytest

from cluster_core.topology.placement.initial import first_places
from cluster_core.topology.placement.layout import Holder
from cluster_core.topology.placement.meta_voters import next_voters
from tests.cluster_core.topology.placement.paper_cluster import PaperCluster, named, zoned


@pytest.mark.parametrize("zones", [0, 2, 3, 4])
@pytest.mark.parametrize("size", range(1, 13))
def test_nothing_moves_in_a_new_cluster(size: int, zones: int) -> None:
    founders = [
        Holder(node=f"node{number}", zone=f"zone{number % zones}" if zones else None)
        for number in range(size)
    ]
    for partitions in (1, 2, 3, 4, 7, 16, 64):
        assert PaperCluster(founders, partitions=partitions).look() == []
    assert PaperCluster(founders, partitions=16, factor=5).look() == []


def test_nothing_moves_in_a_new_cluster_with_unequal_weights() -> None:
    founders = [Holder(node=f"node{number}", weight=100 * number) for number in range(1, 6)]
    cluster = PaperCluster(founders, partitions=64)
    assert cluster.look() == []
    assert cluster.replicas()["node5"] > 3 * cluster.replicas()["node1"]


def test_meta_group_voters_do_not_change_in_a_new_cluster() -> None:
    for size in range(1, 10):
        meta = first_places(named(size), 4, 3)[0]
        voters = [f"node{number + 1}" for number in meta.nodes[: meta.voters]]
        assert next_voters(named(size), voters) == voters


def test_four_founding_members_with_replication_factor_five_get_three_replicas() -> None:
    """A fourth voter would let nobody more fail."""
    assert all(len(table.voters) == 3 for table in PaperCluster(named(4), factor=5).tables.values())


def test_a_witness_comes_last_and_votes_nowhere() -> None:
    members = [*zoned(a=1, b=1, c=1), Holder(node="w", witness=True)]
    for places in first_places(members, 8, 3):
        assert places.nodes[-1] == 3
        assert places.voters == 3
