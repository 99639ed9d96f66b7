"""Meta group voters: chooses one, three or five members to vote. All others are learners.

They are chosen like a partition's voters (``rereplication.py``): the count grows from one to three
to five in one change each, a lost voter stays until it has a replacement, and no zone has a
majority. Unlike there, the count also shrinks. Five become three if only four members remain, or if
one zone would keep three voters for lack of servers elsewhere. Three become one if a departure
leaves two members.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from cluster_core.common.types import GroupId, NodeId
from cluster_core.topology.placement.layout import Holder, Layout, Nodes
from cluster_core.topology.placement.rereplication import repaired
from cluster_core.topology.placement.table import initial_group
from cluster_core.topology.placement.zones import Zone, is_within

__all__ = ["VOTERS_MAX", "first_voters", "next_voters"]

VOTERS_MAX: Final = 5
"""More would make the group slower, not safer."""

_ALONE: Final[GroupId] = 1
"""The meta group's id in a layout that contains only it."""


def first_voters(holders: Sequence[Holder]) -> list[NodeId]:
    """Return the voters of a new cluster. If it has two servers, both vote."""
    nodes = [one.node for one in holders if not one.witness]
    voters = nodes if len(nodes) == 2 else nodes[:1]
    while (better := next_voters(holders, voters)) != voters:
        voters = better
    return voters


def next_voters(
    holders: Iterable[Holder], voters: Sequence[NodeId], leader_zones: Sequence[str] = ()
) -> list[NodeId]:
    """Return the next desired voters in leader preference order, sorted by ``leader_zones``."""
    layout = Layout(holders, {_ALONE: initial_group(voters, len(voters))}, VOTERS_MAX)
    after = list(repaired(layout, _ALONE).voters)
    while len(after) > _most(layout.nodes, voters):
        after.remove(_superfluous(layout.nodes, after))
    zones = {node: one.zone for node, one in layout.nodes.holders.items()}
    return sorted(after, key=lambda node: _rank(zones[node], leader_zones))


def _most(nodes: Nodes, voters: Sequence[NodeId]) -> int:
    """Return the most voters allowed: an odd number of the remaining members if they are few."""
    remaining = nodes.who("place", "keeps", "full", "silent")
    voter_leaves = not (nodes.staying | nodes.dead).issuperset(voters)
    if len(remaining) < len(voters) and (voter_leaves or len(voters) > 3):
        return max(1, len(remaining) - 1 + len(remaining) % 2)
    return VOTERS_MAX if nodes.zones.have_room(remaining, len(voters)) else 3


def _superfluous(nodes: Nodes, voters: Sequence[NodeId]) -> NodeId:
    """Choose a voter to drop: a leaving one, or else the last of those nearest to the others."""

    def by(node: NodeId) -> tuple[bool, int]:
        others = [one for one in voters if one != node]
        return node not in nodes.staying, nodes.zones.nearness(node, others)

    return max(reversed(voters), key=by)


def _rank(zone: Zone, leader_zones: Sequence[str]) -> int:
    return next(
        (rank for rank, place in enumerate(leader_zones) if is_within(zone, place)),
        len(leader_zones),
    )
