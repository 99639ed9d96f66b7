"""A model cluster for placement tests: members, partition tables and instant moves."""

from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import chain

import msgspec

from cluster_core.common.types import GroupId, NodeId
from cluster_core.raft import Configuration
from cluster_core.topology.placement.balance import next_wanted
from cluster_core.topology.placement.founding import founding_places
from cluster_core.topology.placement.initial import first_places
from cluster_core.topology.placement.layout import Holder, Layout, Standing, Wanted
from cluster_core.topology.placement.table import (
    GroupTable,
    initial_group,
    observed,
    with_replicas,
)

__all__ = ["PaperCluster", "named", "zoned"]

LOOKS_MAX = 2_000


def named(count: int) -> list[Holder]:
    return [Holder(node=f"node{number}") for number in range(1, count + 1)]


def zoned(**counts: int) -> list[Holder]:
    """So many nodes in each zone: ``a1``, ``a2``, ``b1``, ..."""
    return [
        Holder(node=f"{zone}{number}", zone=zone)
        for zone, count in counts.items()
        for number in range(1, count + 1)
    ]


class PaperCluster:
    """``tables`` says what is wanted of each partition; ``groups``, how it was when it last
    rested."""

    def __init__(
        self,
        founders: Iterable[Holder],
        *,
        partitions: int = 32,
        factor: int = 3,
        moves_max: int = 8,
    ) -> None:
        self.holders = {one.node: one for one in founders}
        self.factor = factor
        self.moves_max = moves_max
        self.leader_zones: Sequence[str] = ()
        names = sorted(self.holders)
        places = first_places([self.holders[name] for name in names], partitions, factor)[1:]
        self.tables: dict[GroupId, GroupTable] = {
            group: initial_group([names[one] for one in place.nodes], place.voters)
            for group, place in enumerate(places, start=1)
        }
        self.groups = dict(self.tables)
        self.databases: dict[GroupId, int] = {}

    # What happens to it.

    def create_database(self, partitions: int) -> range:
        groups = range(max(self.tables) + 1, max(self.tables) + 1 + partitions)
        layout = Layout(self.holders.values(), self.tables, self.factor)
        for wanted in founding_places(layout, groups, self.leader_zones):
            table = initial_group(wanted.nodes, len(wanted.voters))
            self.tables[wanted.group] = self.groups[wanted.group] = table
        self.databases |= dict.fromkeys(groups, groups.start)
        return groups

    def join(self, *holders: Holder) -> None:
        self.holders |= {one.node: one for one in holders}

    def turn(self, standing: Standing, *nodes: NodeId) -> None:
        for node in nodes:
            self.holders[node] = msgspec.structs.replace(self.holders[node], standing=standing)

    def look(self) -> list[Wanted]:
        """The balancer is asked, and what it answers is wanted."""
        wishes = next_wanted(
            self.holders.values(),
            self.tables,
            replication_factor=self.factor,
            moves_max=self.moves_max,
            leader_zones=self.leader_zones,
            databases=self.databases,
        )
        assert len({wanted.group for wanted in wishes}) == len(wishes)
        for wanted in wishes:
            before = self.tables[wanted.group]
            self.tables[wanted.group] = with_replicas(before, wanted.voters, wanted.learners)
            assert self.tables[wanted.group] != before, "a wish that changes nothing"
        return wishes

    def arrive(self) -> int:
        """Complete the planned moves whose servers are up. Return the number of copies made."""
        copies = 0
        for group, table in self.tables.items():
            before = self.groups[group]
            if not table.settled and self._can_arrive(before, table):
                copies += len(set(table.nodes).difference(before.nodes))
                self._require_no_loss(before, table)
                seen = Configuration.of(table.voters, table.learners)
                self.tables[group] = observed(table, seen, highest=table.next_id - 1)
            if self.tables[group].settled:
                self.groups[group] = self.tables[group]
        return copies

    def _can_arrive(self, before: GroupTable, after: GroupTable) -> bool:
        new = set(after.nodes).difference(before.nodes)
        return min(self.margin(before), self.margin(after)) >= 0 and all(map(self.answers, new))

    def _require_no_loss(self, before: GroupTable, after: GroupTable) -> None:
        """Our own moves never lower what may fail."""
        assert self.margin(after) >= self.margin(before)
        assert len(after.voters) >= len(before.voters)
        assert len(after.voters) == len(before.voters) or len(after.voters) % 2 == 1

    def rest(self) -> int:
        """Until nothing moves, or is wanted. Returns how many replicas were copied."""
        copies = 0
        for _ in range(LOOKS_MAX):
            before = dict(self.tables)
            self.look()
            copies += self.arrive()
            if self.tables == before:
                return copies
        raise AssertionError("it never comes to rest")

    # What there is.

    def answers(self, node: NodeId) -> bool:
        return node in self.holders and self.holders[node].standing not in ("silent", "lost")

    def margin(self, table: GroupTable) -> int:
        """How many more may fail until it has no quorum."""
        return sum(map(self.answers, table.voter_nodes)) - len(table.voters) // 2 - 1

    def replicas(self) -> Counter[NodeId]:
        return Counter(chain.from_iterable(table.nodes for table in self.tables.values()))

    def leaders(self) -> Counter[NodeId]:
        return Counter(table.nodes[0] for table in self.tables.values())

    def zones(self, group: GroupId) -> Counter[str | None]:
        """How many voters it has in each."""
        return Counter(self.holders[node].zone for node in self.tables[group].voter_nodes)
