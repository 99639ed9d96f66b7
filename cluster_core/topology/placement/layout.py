"""Placement model for the balancer: the desired replicas and the status of each server."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from itertools import chain
from types import MappingProxyType
from typing import Final, Literal

import msgspec

from cluster_core.common.types import META_GROUP, GroupId, NodeId
from cluster_core.topology.placement.loads import Hop, Loads
from cluster_core.topology.placement.shares import shares
from cluster_core.topology.placement.table import GroupTable
from cluster_core.topology.placement.zones import Zone, Zones

__all__ = ["NO_DATABASES", "Holder", "Layout", "Nodes", "Spread", "Standing", "Wanted"]

NO_DATABASES: Final[Mapping[GroupId, int]] = MappingProxyType({})

Standing = Literal["place", "keeps", "full", "draining", "lost", "silent"]
"""A server's status for placement.

- ``place``: may receive replicas.
- ``keeps``: briefly unreachable; keeps its replicas and receives no more.
- ``full``: the same for a full disk, and moves towards it are redirected.
- ``draining``: to be emptied, and still responding.
- ``lost``: to be emptied, and not responding.
- ``silent``: its replicas have been silent long enough to be replaced, but it may return.
"""


class Holder(msgspec.Struct, frozen=True, kw_only=True):
    """A member as the balancer sees it."""

    node: NodeId
    standing: Standing = "place"
    zone: Zone = None
    witness: bool = False
    """A witness is a learner of every partition and never votes."""
    weight: int = 100
    """The server's share is proportional to this."""


class Wanted(msgspec.Struct, frozen=True):
    """The desired placement of a group. ``voters`` are in order of leader preference."""

    group: GroupId
    voters: tuple[NodeId, ...]
    learners: tuple[NodeId, ...]

    @property
    def nodes(self) -> tuple[NodeId, ...]:
        return (*self.voters, *self.learners)


class Nodes:
    """The servers grouped by status. Witnesses appear only in ``witnesses``."""

    def __init__(self, holders: Iterable[Holder], named: Collection[NodeId], factor: int) -> None:
        """``named`` are the servers with replicas. Any not among ``holders`` count as lost."""
        known = {node: Holder(node=node, standing="lost") for node in named}
        known |= {one.node: one for one in holders}
        self.holders = {node: known[node] for node in sorted(known)}
        self.places = self.who("place")
        self.full = self.who("full")
        self.unheard = self.who("keeps")
        self.staying = self.places | (self.who("keeps", "full") & frozenset(named))
        """Servers to rely on. One that has no replicas and can receive none is excluded."""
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
        """The target number of voters per partition; an odd number if servers are too few."""

    def who(self, *standings: Standing) -> frozenset[NodeId]:
        """Return the servers with one of these statuses, excluding witnesses."""
        return frozenset(
            node
            for node, one in self.holders.items()
            if one.standing in standings and not one.witness
        )

    def _voters(self) -> int:
        factor = self.replication_factor
        numbers = [factor, *(number for number in range(factor - 1, 1, -1) if number % 2)]
        return next((one for one in numbers if self.zones.have_room(self.staying, one)), 1)


class Spread:
    """Each database's count of replicas on each server.

    The balancer evens out the totals. Among equally good moves, these counts choose the one that
    keeps a database spread, so that a busy one is not left to a few servers.
    """

    def __init__(
        self,
        databases: Mapping[GroupId, int],
        holders: Mapping[NodeId, Holder],
        groups: Iterable[Wanted],
    ) -> None:
        self._databases = databases
        self._holders = holders
        self._counts = Counter(
            (self.database_of(wanted.group), node)
            for wanted in (groups if databases else ())
            for node in wanted.nodes
        )

    def database_of(self, group: GroupId) -> int:
        return self._databases.get(group, 0)

    def load(self, group: GroupId, node: NodeId) -> float:
        """The weighted count of the group's database on ``node``; 0 if it is the only one."""
        return self._counts[self.database_of(group), node] / self._holders[node].weight

    def change(self, group: GroupId, hop: Hop) -> float:
        """Return a score of ``hop`` for the group's database: the lower, the more even."""
        return self.load(group, hop.taker) - self.load(group, hop.giver)

    def replace(self, group: GroupId, before: Iterable[NodeId], after: Iterable[NodeId]) -> None:
        if self._databases:
            database = self.database_of(group)
            self._counts.subtract((database, node) for node in before)
            self._counts.update((database, node) for node in after)


class Layout:
    """The desired placement of all partitions, in ``groups``, as updated by :meth:`want`.

    Other things being equal, the least-changed partitions move first. A manually moved replica
    therefore stays, and other partitions compensate.
    """

    def __init__(
        self,
        holders: Iterable[Holder],
        tables: Mapping[GroupId, GroupTable],
        replication_factor: int,
        databases: Mapping[GroupId, int] = NO_DATABASES,
    ) -> None:
        """``databases`` has the database of each group that is not of ``neo4j``."""
        order = sorted((table.version, group) for group, table in tables.items())
        tables = {group: tables[group] for _, group in order if group != META_GROUP}
        named = set(chain.from_iterable([table.members.values() for table in tables.values()]))
        self.nodes = Nodes(holders, named, replication_factor)
        self.groups = {group: _wanted(group, table) for group, table in tables.items()}
        self.moving = {group for group, table in tables.items() if not table.settled}
        """Partitions with a move in progress, which are left alone until it ends."""
        self.stuck = {group for group, table in tables.items() if self._is_stuck(group, table)}
        """Partitions without a quorum, which cannot move."""
        self.replicas = self._replicas()
        """The replica counts of the servers that stay."""
        self.spread = Spread(databases, self.nodes.holders, self.groups.values())
        """The replica counts of each database."""
        self.databases = databases
        self._outgoing = {group: tables[group].members.values() for group in self.moving}

    def _is_stuck(self, group: GroupId, table: GroupTable) -> bool:
        if not self.nodes.dead:
            return False
        # The table of a moving partition does not say which replicas vote.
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
        """Return True if the partition can move and all its voters are staying."""
        return (
            wanted.group not in self.moving
            and wanted.group not in self.stuck
            and self.nodes.staying.issuperset(wanted.voters)
        )

    def having(self, group: GroupId) -> frozenset[NodeId]:
        """Return the servers with a current, planned or outgoing replica."""
        return frozenset([*self.groups[group].nodes, *self._outgoing.get(group, ())])

    def staying(self, group: GroupId) -> frozenset[NodeId]:
        """Return the servers that the group can rely on.

        Full servers are excluded during a move, which would otherwise never end and block others.
        """
        nodes = self.nodes
        return nodes.staying - nodes.full if group in self.moving else nodes.staying

    def possible(self, group: GroupId) -> frozenset[NodeId]:
        """Return the servers that can vote: those open to replicas, and those that keep one."""
        return self.nodes.places | (self.staying(group) & self.having(group))

    def want(self, after: Wanted) -> bool:
        """Start a move to ``after``. Returns False if that is already the placement."""
        before = self.groups[after.group]
        if after.voters == before.voters and set(after.learners) == set(before.learners):
            return False
        self.groups[after.group] = after
        self.moving.add(after.group)
        self.replicas.replace(before.nodes, after.nodes)
        self.spread.replace(after.group, before.nodes, after.nodes)
        return True

    def arrive(self) -> None:
        """Mark all moves as finished."""
        self.moving.clear()
        self._outgoing.clear()


def _wanted(group: GroupId, table: GroupTable) -> Wanted:
    members = table.members
    return Wanted(
        group,
        tuple([members[one] for one in table.voters]),
        tuple([members[one] for one in table.learners]),
    )
