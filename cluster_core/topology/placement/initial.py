"""Where the replicas of a new cluster are: each group's nodes, by their numbers among its members.

This is computed once, by those who found the cluster, and is part of the founding that all of them
persist. So a later version of the program may place differently: clusters that are there keep the
places that they were founded with. Partitions are placed on a ring (``ring.py``), and from there as
the balancer would, so that nothing moves in a new cluster. A witness is a learner of every group.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated, Final

import msgspec

from cluster_core.common.types import NodeId
from cluster_core.topology.placement.balance import resting_places
from cluster_core.topology.placement.layout import Holder, Nodes
from cluster_core.topology.placement.meta_voters import first_voters
from cluster_core.topology.placement.ring import place
from cluster_core.topology.placement.table import initial_group

__all__ = ["Places", "first_places"]

POINTS: Final = 100
"""Of each node on the ring. Who counts as more or fewer gets its share from the balancer."""


class Places(msgspec.Struct, array_like=True, frozen=True):
    """Of one group. The first ``voters`` of ``nodes`` vote, in the order of preference to lead."""

    nodes: tuple[Annotated[int, msgspec.Meta(ge=0)], ...]
    voters: Annotated[int, msgspec.Meta(ge=1)]
    first_id: Annotated[int, msgspec.Meta(ge=1)] = 1
    """Of the first replica; the others count on. Where a cluster is founded on what another one
    left, all below it were given there."""


def first_places(
    holders: Sequence[Holder], partition_count: int, replication_factor: int
) -> tuple[Places, ...]:
    """By group. Nodes are numbered in the order of ``holders``."""
    groups = _first_partitions(holders, partition_count, replication_factor)
    meta = first_voters(holders)
    others = sorted((one.witness, one.node) for one in holders if one.node not in meta)
    numbers = {one.node: number for number, one in enumerate(holders)}
    return tuple(
        Places(tuple(numbers[node] for node in (*voters, *learners)), len(voters))
        for voters, learners in [(meta, [node for _, node in others]), *groups]
    )


def _first_partitions(
    holders: Sequence[Holder], partition_count: int, replication_factor: int
) -> Iterator[tuple[Sequence[NodeId], Sequence[NodeId]]]:
    """Voters and learners of each."""
    zones = {one.node: one.zone for one in holders if not one.witness}
    # Two who found a cluster both vote; one that joins another does not (``rereplication.py``).
    voters = max(
        Nodes(holders, (), replication_factor).voters, min(replication_factor, len(zones), 2)
    )
    witnesses = [one.node for one in holders if one.witness]
    tables = {
        group: initial_group([*nodes, *witnesses], voters)
        for group, nodes in enumerate(place(partition_count, zones, voters, POINTS), start=1)
    }
    rest = resting_places(holders, tables, replication_factor=replication_factor)
    return ((wanted.voters, wanted.learners) for wanted in rest.values())
