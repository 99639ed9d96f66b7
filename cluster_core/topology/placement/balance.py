"""The balancer: which replicas are wanted elsewhere next.

Whoever leads the meta group asks again and again, and the answer follows from the members and the
partition table alone: so a new leader goes on where the last one was. What is wanted comes about
step by step (``table.py``); meanwhile the partition is left alone, unless it moves towards a node
that leaves. In this order:

1. **Mend** partitions that lack a replica, or have one where it must not be (``rereplication.py``).
2. **Level** replicas, so that every node has its share, and leaderships (``load_balancing.py``).

Neither undoes what the other did, and both end: so all comes to rest.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain, islice

import msgspec

from cluster_core.common.types import GroupId, NodeId
from cluster_core.topology.placement.layout import Holder, Layout, Nodes, Wanted
from cluster_core.topology.placement.load_balancing import level_leaders, level_replicas
from cluster_core.topology.placement.rereplication import mend, redirect
from cluster_core.topology.placement.table import GroupTable

__all__ = [
    "Shortfall",
    "next_wanted",
    "resting_places",
    "shortfall",
    "unfinished_moves",
    "voters_possible",
    "yet_to_move",
]


def next_wanted(
    holders: Iterable[Holder],
    tables: Mapping[GroupId, GroupTable],
    *,
    replication_factor: int,
    moves_max: int,
    leader_zones: Sequence[str] = (),
) -> list[Wanted]:
    """What to want next; nothing when all is well, or cannot be bettered.

    At most ``moves_max`` partitions move at a time, and at most as many get another preferred
    leader in one call. Leaders stand in the first of ``leader_zones`` (zones or regions) that has a
    voter.
    """
    layout = Layout(holders, tables, replication_factor)
    slots = max(0, moves_max - len(layout.moving - layout.stuck))
    return [
        *redirect(layout),
        *islice(chain(mend(layout), level_replicas(layout)), slots),
        *islice(level_leaders(layout, leader_zones), moves_max),
    ]


def resting_places(
    holders: Iterable[Holder], tables: Mapping[GroupId, GroupTable], *, replication_factor: int
) -> Mapping[GroupId, Wanted]:
    """Where all is in the end, if nobody comes or goes meanwhile."""
    layout = Layout(holders, tables, replication_factor)
    while [*redirect(layout), *mend(layout), *level_replicas(layout)]:
        layout.arrive()
    for wanted in level_leaders(layout, leader_zones=()):
        layout.want(wanted)
    return layout.groups


def yet_to_move(
    holders: Iterable[Holder], tables: Mapping[GroupId, GroupTable], *, replication_factor: int
) -> int:
    """How many replicas have yet to be copied until all is at rest."""
    return sum(unfinished_moves(holders, tables, replication_factor=replication_factor).values())


def unfinished_moves(
    holders: Iterable[Holder], tables: Mapping[GroupId, GroupTable], *, replication_factor: int
) -> dict[GroupId, int]:
    """The partitions with a move under way or planned, and how many replicas each has to move.

    A change that copies nothing, such as the promotion of a learner, counts as one.
    """
    rest = resting_places(holders, tables, replication_factor=replication_factor)
    counts = {group: _moves_left(tables[group], wanted) for group, wanted in rest.items()}
    return {group: count for group, count in counts.items() if count}


def _moves_left(table: GroupTable, rest: Wanted) -> int:
    differs = set(rest.voters) != set(table.voter_nodes) or set(rest.nodes) != set(table.nodes)
    planned = max(len(set(rest.nodes).difference(table.nodes)), int(differs))
    return planned + (not table.settled)


def voters_possible(holders: Iterable[Holder], replication_factor: int) -> int:
    """How many voters the balancer gives a group when it can place replicas on ``holders``."""
    return Nodes(holders, (), replication_factor).voters


class Shortfall(msgspec.Struct, frozen=True):
    """Some partition has ``needed`` voters, and only ``left`` nodes would be there for them."""

    needed: int
    left: int

    def __str__(self) -> str:
        return (
            f"the {self.needed} replicas of a partition need {self.needed} nodes with room, and "
            f"{self.left} would be left: start {self.needed - self.left} more first"
        )


def shortfall(
    holders: Iterable[Holder], tables: Mapping[GroupId, GroupTable], leaving: Collection[NodeId]
) -> Shortfall | None:
    """Why ``leaving`` cannot leave, with all who are draining already; None if they can."""
    after = [
        msgspec.structs.replace(one, standing="draining") if one.node in leaving else one
        for one in holders
    ]
    layout = Layout(after, tables, replication_factor=1)
    found = [
        Shortfall(len(wanted.voters), len(layout.possible(wanted.group)))
        for wanted in layout.groups.values()
        if any(layout.nodes.holders[node].standing == "draining" for node in wanted.voters)
    ]
    worst = max(found, key=lambda one: one.needed - one.left, default=None)
    return worst if worst is not None and worst.left < worst.needed else None
