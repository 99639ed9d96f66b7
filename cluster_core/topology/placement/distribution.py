"""How evenly replicas and leaderships are shared out, as the balancer sees it. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import msgspec

from cluster_core.common.types import NodeId, NodeName, listing_order, name_of
from cluster_core.topology.placement.layout import Layout
from cluster_core.topology.placement.loads import Loads
from cluster_core.topology.placement.shares import shares

__all__ = ["DistributionStats", "NodeLoad", "distribution"]


class NodeLoad(msgspec.Struct, frozen=True, kw_only=True):
    """What one node has."""

    node_id: NodeName
    virtual_nodes: int
    """Its share is in proportion to these, as far as that can be (``shares.py``)."""
    replicas: int
    leads: int


class DistributionStats(msgspec.Struct, frozen=True, kw_only=True):
    """Of the nodes that are to have shares: neither witnesses, nor who leaves or is replaced."""

    nodes: list[NodeLoad]
    variance: float
    """Of replicas: the mean square of what a node has more or less than its share. Where all count
    alike, that is the variance of the counts."""
    leads_variance: float
    """The same of leaderships."""


def distribution(layout: Layout, leaders: Iterable[NodeId | None]) -> DistributionStats:
    """``leaders`` are those of all partitions now; ``layout`` has who is to lead."""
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
