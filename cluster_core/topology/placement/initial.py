"""Initial replica placement of a new cluster.

It is computed once at bootstrap and persisted by all members, so a later release may use another
algorithm without affecting existing clusters. Partitions are placed on a hash ring (``ring.py``)
and then balanced, so that nothing moves in a new cluster. A witness is a learner of every group.
"""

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
"""Ring points per server. Weights are applied afterwards by the balancer."""


class Places(msgspec.Struct, array_like=True, frozen=True):
    """A group's servers, by member index. The first ``voters`` vote, in leader preference order."""

    nodes: tuple[Annotated[int, msgspec.Meta(ge=0)], ...]
    voters: Annotated[int, msgspec.Meta(ge=1)]
    first_id: Annotated[int, msgspec.Meta(ge=1)] = 1
    """The id of the first replica; the others follow consecutively. After a disaster recovery,
    lower ids belong to the old cluster.
    """


def first_places(
    holders: Sequence[Holder], partition_count: int, replication_factor: int
) -> tuple[Places, ...]:
    """Return the placement of each group. Servers are numbered in the order of ``holders``."""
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
    """Yield the voters and learners of each partition."""
    zones = {one.node: one.zone for one in holders if not one.witness}
    # Two bootstrapping servers both vote; a second that joins later does not
    # (``rereplication.py``).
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
