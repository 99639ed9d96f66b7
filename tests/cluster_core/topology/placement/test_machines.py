"""Tests of placement when the servers of a machine form a zone (``--processes``)."""

from collections import Counter
from collections.abc import Iterable

import pytest

from cluster_core.topology.placement.layout import Holder
from cluster_core.topology.placement.meta_voters import first_voters, next_voters
from tests.cluster_core.topology.placement.paper_cluster import PaperCluster, zoned

LAYOUTS = [
    pytest.param(3, zoned(a=4, b=4, c=4), id="three alike"),
    pytest.param(3, zoned(a=8, b=2, c=1), id="three of unequal sizes"),
    pytest.param(3, zoned(a=2, b=2, c=2, d=6), id="four"),
    pytest.param(3, [*zoned(a=4), Holder(node="b"), Holder(node="c")], id="beside single nodes"),
    pytest.param(5, zoned(a=4, b=4, c=4, d=4, e=4), id="five replicas"),
    pytest.param(5, zoned(a=4, b=2, c=2, d=2, e=1), id="five replicas, unequal sizes"),
]


def most_on_one_machine(nodes: Iterable[str]) -> int:
    return max(Counter(node[0] for node in nodes).values())


def assert_apart(cluster: PaperCluster, factor: int) -> None:
    for table in cluster.tables.values():
        assert (len(table.voters), most_on_one_machine(table.nodes)) == (factor, 1)


@pytest.mark.parametrize(("factor", "holders"), LAYOUTS)
def test_no_two_replicas_share_a_machine_in_a_new_cluster(
    factor: int, holders: list[Holder]
) -> None:
    cluster = PaperCluster(holders, partitions=64, factor=factor)
    assert_apart(cluster, factor)
    assert cluster.look() == []
    meta = first_voters(holders)
    assert 2 * most_on_one_machine(meta) < len(meta)


@pytest.mark.parametrize(("factor", "holders"), LAYOUTS)
def test_no_two_replicas_share_a_machine_after_incremental_growth(
    factor: int, holders: list[Holder]
) -> None:
    founders = [one for one in holders if one.zone == "a"]
    cluster, meta = PaperCluster(founders, partitions=16, factor=factor), first_voters(founders)
    for machine in "bcde":
        cluster.join(*(one for one in holders if one.node[0] == machine))
        cluster.rest()
        while (better := next_voters(cluster.holders.values(), meta)) != meta:
            meta = better
    assert_apart(cluster, factor)
    assert 2 * most_on_one_machine(meta) < len(meta)


def test_no_two_replicas_share_a_machine_after_a_replaced_machine_returns() -> None:
    cluster = PaperCluster(zoned(a=2, b=2, c=2), partitions=16)
    cluster.turn("silent", "a1", "a2")
    cluster.rest()
    cluster.turn("place", "a1", "a2")
    cluster.rest()
    assert_apart(cluster, 3)


def test_replicas_of_a_leaving_process_stay_on_its_machine() -> None:
    cluster = PaperCluster(zoned(a=2, b=2, c=2), partitions=16)
    cluster.turn("lost", "a2")
    cluster.rest()
    assert_apart(cluster, 3)
