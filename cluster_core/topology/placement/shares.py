"""Weighted shares: the fraction of all replicas that each server should hold.

A share is proportional to the server's weight, within limits: a server has at most one replica of a
partition, and a zone only a few (``zones.py``). Any excess is divided among the others.
"""

from collections.abc import Hashable, Mapping

from cluster_core.common.types import NodeId
from cluster_core.topology.placement.zones import Zone, most_in_one

__all__ = ["shares"]


def shares(
    weights: Mapping[NodeId, int], apart: Mapping[NodeId, Zone], voters: int
) -> dict[NodeId, float]:
    """Return shares that sum to 1, for partitions with ``voters`` voters.

    ``apart`` maps each server to its failure domain, which must not have a majority.
    """
    zones: dict[tuple[Zone, NodeId | None], dict[NodeId, int]] = {}
    for node, weight in weights.items():
        name = apart[node]
        zones.setdefault((name, node if name is None else None), {})[node] = weight
    most = most_in_one(voters, len(zones))
    by_zone = _divided(
        1.0,
        {zone: sum(nodes.values()) for zone, nodes in zones.items()},
        {zone: min(len(nodes), most) / voters for zone, nodes in zones.items()},
    )
    found: dict[NodeId, float] = {}
    for zone, nodes in zones.items():
        found |= _divided(by_zone[zone], nodes, dict.fromkeys(nodes, 1 / voters))
    return found


def _divided[K: Hashable](
    whole: float, weights: Mapping[K, int], most: Mapping[K, float]
) -> dict[K, float]:
    """Divide ``whole`` in proportion to ``weights``, capping each part at its ``most``."""
    parts: dict[K, float] = {}
    while left := [one for one in weights if one not in parts]:
        unit = (whole - sum(parts.values())) / sum(weights[one] for one in left)
        full = {one: most[one] for one in left if weights[one] * unit > most[one]}
        parts |= full or {one: weights[one] * unit for one in left}
    return parts
