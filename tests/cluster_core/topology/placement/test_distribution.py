"""Tests of the distribution statistics."""

from collections.abc import Sequence

from cluster_core.common.types import NodeId
from cluster_core.topology.placement.distribution import DistributionStats, distribution
from cluster_core.topology.placement.layout import Holder, Layout
from cluster_core.topology.placement.table import initial_group


def stats(holders: Sequence[Holder], *groups: Sequence[NodeId], factor: int) -> DistributionStats:
    """Of partitions whose replicas are at these nodes, and whose first one leads."""
    tables = {number: initial_group(nodes, factor) for number, nodes in enumerate(groups, start=1)}
    return distribution(Layout(holders, tables, factor), [nodes[0] for nodes in groups])


def counting(**weights: int) -> list[Holder]:
    return [Holder(node=node, weight=weight) for node, weight in weights.items()]


def test_with_equal_weights_imbalance_is_the_variance_of_the_counts() -> None:
    found = stats(counting(a=100, b=100), ["a"], ["a"], ["b"], factor=1)
    assert [(one.replicas, one.leads) for one in found.nodes] == [(2, 2), (1, 1)]
    assert (found.variance, found.leads_variance) == (0.25, 0.25)
    assert stats(counting(a=100, b=100), ["a"], ["a"], factor=1).variance == 1.0


def test_twice_the_weight_means_twice_the_share() -> None:
    assert stats(counting(a=200, b=100), ["a"], ["a"], ["b"], factor=1).variance == 0.0
    assert stats(counting(a=100, b=200), ["a"], ["a"], ["b"], factor=1).variance == 1.0


def test_a_share_is_capped_at_one_replica_per_partition() -> None:
    """Three nodes have three replicas of each, whatever they count as. But one leads more."""
    found = stats(counting(a=200, b=100, c=100), *["abc", "abc", "bca", "cab"], factor=3)
    assert (found.variance, found.leads_variance) == (0.0, 0.0)


def test_only_servers_that_should_have_a_share_are_counted() -> None:
    holders = [
        *counting(a=100, b=100),
        Holder(node="c", standing="draining"),
        Holder(node="d", standing="silent"),
        Holder(node="w", witness=True),
    ]
    found = stats(holders, ["a"], ["b"], ["c"], ["d"], factor=1)
    assert [one.node_id for one in found.nodes] == ["a", "b"]
    assert found.variance == 0.0
