"""Distribution statistics: how evenly replicas and leaders are spread. Pure."""

from collections import Counter
from collections.abc import Iterable

import msgspec

from cluster_core.common.types import NodeId, NodeName, listing_order, name_of
from cluster_core.topology.placement.layout import Layout
from cluster_core.topology.placement.loads import Loads
from cluster_core.topology.placement.shares import shares

__all__ = ["DistributionStats", "NodeLoad", "distribution"]


class NodeLoad(msgspec.Struct, frozen=True, kw_only=True):
    """The replica and leader counts of one server."""

    node_id: NodeName
    virtual_nodes: int
    """The server's weight. Its share of replicas is proportional to it."""
    replicas: int
    leads: int
    """Partitions that the server leads."""


class DistributionStats(msgspec.Struct, frozen=True, kw_only=True):
    """Statistics for the servers with a share, excluding witnesses, leaving and replaced ones."""

    nodes: list[NodeLoad]
    """The servers that get a share, which excludes witnesses and leaving servers."""
    variance: float
    """The mean squared difference between a server's replica count and its share."""
    leads_variance: float
    """The same measure for leader counts."""


def distribution(layout: Layout, leaders: Iterable[NodeId | None]) -> DistributionStats:
    """Compute the statistics from the actual ``leaders``, rather than the preferred ones."""
    replicas, leads = layout.replicas, Counter(leaders)
    weights = {node: layout.nodes.holders[node].weight for node in replicas.counts}
    leaderships = Loads(
        {node: leads[node] for node in weights}, shares(weights, dict.fromkeys(weights), 1)
    )
    return DistributionStats(
        nodes=[
            NodeLoad(
                node_id=name_of(node),
                virtual_nodes=weight,
                replicas=replicas.counts[node],
                leads=leads[node],
            )
            for node, weight in sorted(weights.items(), key=lambda one: listing_order(one[0]))
        ],
        variance=round(replicas.variance, 3),
        leads_variance=round(leaderships.variance, 3),
    )
