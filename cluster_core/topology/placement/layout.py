"""Where all replicas are wanted, and what is known of the nodes: what the balancer looks at."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from itertools import chain
from typing import Literal

import msgspec

from cluster_core.common.types import META_GROUP, GroupId, NodeId
from cluster_core.topology.placement.loads import Loads
from cluster_core.topology.placement.shares import shares
from cluster_core.topology.placement.table import GroupTable
from cluster_core.topology.placement.zones import Zone, Zones

__all__ = ["Holder", "Layout", "Nodes", "Standing", "Wanted"]

Standing = Literal["place", "keeps", "full", "draining", "lost", "silent"]
"""``place``: it may get replicas. ``keeps``: it holds what it has and gets no more, since it was
not heard for a moment. ``full``: so does one whose disk has no room, and what is on its way to it
goes elsewhere. The others are to be emptied: ``draining`` answers until then; ``lost`` does not;
``silent`` had no replicas that answer for so long that others replace it, and may yet come back."""


class Holder(msgspec.Struct, frozen=True, kw_only=True):
    """A present member, as one that holds replicas."""

    node: NodeId
    standing: Standing = "place"
    zone: Zone = None
    witness: bool = False
    """A learner of every partition, and no voter of any."""
    weight: int = 100
    """Its share is in proportion to it."""


class Wanted(msgspec.Struct, frozen=True):
    """``voters`` are in order of preference to lead."""

    group: GroupId
    voters: tuple[NodeId, ...]
    learners: tuple[NodeId, ...]

    @property
    def nodes(self) -> tuple[NodeId, ...]:
        return (*self.voters, *self.learners)


class Nodes:
    """What the standings of all nodes come to. Witnesses are in no set but their own."""

    def __init__(self, holders: Iterable[Holder], named: Collection[NodeId], factor: int) -> None:
        """``named`` are those who have replicas; nobody is known to be there but ``holders``."""
        known = {node: Holder(node=node, standing="lost") for node in named}
        known |= {one.node: one for one in holders}
        self.holders = {node: known[node] for node in sorted(known)}
        self.places = self.who("place")
        self.full = self.who("full")
        self.unheard = self.who("keeps")
        self.staying = self.places | (self.who("keeps", "full") & frozenset(named))
        """Those that others may count on. Who keeps nothing is not there yet."""
        self.draining = self.who("draining")
        self.silent = self.who("silent")
        self.dead = self.silent | self.who("lost")
        self.witnesses = frozenset(
            node
            for node, one in self.holders.items()
            if one.witness and one.standing not in ("draining", "lost")
        )
        self.zones = Zones({node: one.zone for node, one in self.holders.items()}, self.staying)
        self.replication_factor = factor
        self.voters = self._voters()
        """How many each partition has in the end: an odd number, where nodes are too few."""

    def who(self, *standings: Standing) -> frozenset[NodeId]:
        """Those of one of these standings."""
        return frozenset(
            node
            for node, one in self.holders.items()
            if one.standing in standings and not one.witness
        )

    def _voters(self) -> int:
        factor = self.replication_factor
        numbers = [factor, *(number for number in range(factor - 1, 1, -1) if number % 2)]
        return next((one for one in numbers if self.zones.have_room(self.staying, one)), 1)


class Layout:
    """What is wanted of every partition: ``groups`` changes as more is wanted (:meth:`want`).

    They are in the order in which they move, where it makes no other difference: what was changed
    least comes first. So what somebody has moved by hand stays there, and others make up for it.
    """

    def __init__(
        self,
        holders: Iterable[Holder],
        tables: Mapping[GroupId, GroupTable],
        replication_factor: int,
    ) -> None:
        order = sorted((table.version, group) for group, table in tables.items())
        tables = {group: tables[group] for _, group in order if group != META_GROUP}
        named = set(chain.from_iterable([table.members.values() for table in tables.values()]))
        self.nodes = Nodes(holders, named, replication_factor)
        self.groups = {group: _wanted(group, table) for group, table in tables.items()}
        self.moving = {group for group, table in tables.items() if not table.settled}
        """They have begun something, and are left alone until it is done."""
        self.stuck = {group for group, table in tables.items() if self._is_stuck(group, table)}
        """They have no quorum that could decide to move."""
        self.replicas = self._replicas()
        """Of the nodes that stay."""
        self._outgoing = {group: tables[group].members.values() for group in self.moving}

    def _is_stuck(self, group: GroupId, table: GroupTable) -> bool:
        if not self.nodes.dead:
            return False
        # Who votes in a partition that moves, its table does not say.
        voters = self.groups[group].voters
        may_vote = voters if table.settled else table.members.values()
        return 2 * len(self.nodes.dead.intersection(may_vote)) >= len(voters)

    def _replicas(self) -> Loads:
        nodes = self.nodes
        counts = Counter(chain.from_iterable([one.nodes for one in self.groups.values()]))
        weights = {node: nodes.holders[node].weight for node in sorted(nodes.staying)}
        return Loads(
            {node: counts[node] for node in weights},
            shares(weights, nodes.zones.apart, nodes.voters),
        )

    def is_free(self, wanted: Wanted) -> bool:
        """Whether it can move, and lacks no node."""
        return (
            wanted.group not in self.moving
            and wanted.group not in self.stuck
            and self.nodes.staying.issuperset(wanted.voters)
        )

    def having(self, group: GroupId) -> frozenset[NodeId]:
        """The nodes that have a replica, or are to have one; also those on their way out."""
        return frozenset([*self.groups[group].nodes, *self._outgoing.get(group, ())])

    def staying(self, group: GroupId) -> frozenset[NodeId]:
        """The nodes that it may count on. Where one without room has yet to get its replica, the
        partition would move for ever, and take others their turn."""
        nodes = self.nodes
        return nodes.staying - nodes.full if group in self.moving else nodes.staying

    def possible(self, group: GroupId) -> frozenset[NodeId]:
        """The nodes that can vote in it: who gets no more keeps what it has."""
        return self.nodes.places | (self.staying(group) & self.having(group))

    def want(self, after: Wanted) -> bool:
        """Let it begin to move; False where it is so already."""
        before = self.groups[after.group]
        if after.voters == before.voters and set(after.learners) == set(before.learners):
            return False
        self.groups[after.group] = after
        self.moving.add(after.group)
        self.replicas.replace(before.nodes, after.nodes)
        return True

    def arrive(self) -> None:
        """What moves has come to where it is wanted."""
        self.moving.clear()
        self._outgoing.clear()


def _wanted(group: GroupId, table: GroupTable) -> Wanted:
    members = table.members
    return Wanted(
        group,
        tuple([members[one] for one in table.voters]),
        tuple([members[one] for one in table.learners]),
    )
