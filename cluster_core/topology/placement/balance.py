"""Replica balancer: computes the next placement changes.

The meta leader calls it repeatedly. The result depends only on the members and the partition table,
so a new leader simply continues. A change takes several steps (``table.py``), during which the
partition is left alone unless it is moving to a server that is leaving. The priorities are:

1. **Re-replicate** partitions with a missing or misplaced replica (``rereplication.py``).
2. **Balance** replicas and leaders across the servers (``load_balancing.py``).

Neither undoes the other and both terminate, so the placement converges.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain, islice

import msgspec

from cluster_core.common.types import GroupId, NodeId
from cluster_core.topology.placement.layout import NO_DATABASES, Holder, Layout, Nodes, Wanted
from cluster_core.topology.placement.load_balancing import balance_leaders, balance_replicas
from cluster_core.topology.placement.rereplication import redirect, rereplicate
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
    databases: Mapping[GroupId, int] = NO_DATABASES,
) -> list[Wanted]:
    """Return the next placement changes; none if the placement cannot be improved.

    At most ``moves_max`` partitions move at a time, and at most as many get a new preferred leader
    per call. Leaders go to the first of ``leader_zones`` (zones or regions) that has a voter.
    """
    layout = Layout(holders, tables, replication_factor, databases)
    slots = max(0, moves_max - len(layout.moving - layout.stuck))
    return [
        *redirect(layout),
        *islice(chain(rereplicate(layout), balance_replicas(layout)), slots),
        *islice(balance_leaders(layout, leader_zones), moves_max),
    ]


def resting_places(
    holders: Iterable[Holder], tables: Mapping[GroupId, GroupTable], *, replication_factor: int
) -> Mapping[GroupId, Wanted]:
    """Return the final placement, assuming that the members do not change."""
    layout = Layout(holders, tables, replication_factor)
    _settle_replicas(layout)
    for wanted in balance_leaders(layout, leader_zones=()):
        layout.want(wanted)
    return layout.groups


def _settle_replicas(layout: Layout) -> None:
    while [*redirect(layout), *rereplicate(layout), *balance_replicas(layout)]:
        layout.arrive()


def yet_to_move(
    holders: Iterable[Holder], tables: Mapping[GroupId, GroupTable], *, replication_factor: int
) -> int:
    """Count the replicas that must be copied to reach the final placement."""
    return sum(unfinished_moves(holders, tables, replication_factor=replication_factor).values())


def unfinished_moves(
    holders: Iterable[Holder],
    tables: Mapping[GroupId, GroupTable],
    *,
    replication_factor: int,
    databases: Mapping[GroupId, int] = NO_DATABASES,
) -> dict[GroupId, int]:
    """The partitions with a move under way or planned, and how many replicas each has to move.

    A change that copies nothing, such as the promotion of a learner, counts as one.
    """
    layout = Layout(holders, tables, replication_factor, databases)
    _settle_replicas(layout)
    counts = {group: _moves_left(tables[group], wanted) for group, wanted in layout.groups.items()}
    return {group: count for group, count in counts.items() if count}


def _moves_left(table: GroupTable, rest: Wanted) -> int:
    differs = set(rest.voters) != set(table.voter_nodes) or set(rest.nodes) != set(table.nodes)
    planned = max(len(set(rest.nodes).difference(table.nodes)), int(differs))
    return planned + (not table.settled)


def voters_possible(holders: Iterable[Holder], replication_factor: int) -> int:
    """Return the number of voters per group that the balancer would place on ``holders``."""
    return Nodes(holders, (), replication_factor).voters


class Shortfall(msgspec.Struct, frozen=True):
    """A partition needs ``needed`` voters, but only ``left`` servers would remain for them."""

    needed: int
    left: int

    def __str__(self) -> str:
        return (
            f"the {self.needed} replicas of a partition need {self.needed} servers with room, and "
            f"{self.left} would be left: start {self.needed - self.left} more first"
        )


def shortfall(
    holders: Iterable[Holder], tables: Mapping[GroupId, GroupTable], leaving: Collection[NodeId]
) -> Shortfall | None:
    """Return why ``leaving`` cannot leave in addition to those draining, or None if they can."""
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
