"""Placement of a new database: the first members of each of its groups.

The partitions are placed one by one, on the servers that have the fewest of this database and then
the fewest of all. So a large database is spread by itself, and small ones fill the gaps.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from cluster_core.common.types import GroupId, NodeId
from cluster_core.errors import Unavailable
from cluster_core.topology.placement.layout import Layout, Standing, Wanted
from cluster_core.topology.placement.zones import is_within

__all__ = ["founding_places"]

_RANKS: Final[dict[Standing, int]] = {"place": 0, "keeps": 1, "full": 2, "silent": 3}
"""The servers that may get a voter, best first. One that is down is better than a lower number of
voters, since it usually returns.
"""


def founding_places(
    layout: Layout, groups: Sequence[GroupId], leader_zones: Sequence[str] = ()
) -> Iterator[Wanted]:
    """Yield the placement of new ``groups``, with as many voters as the others have.

    Raises Unavailable unless a quorum of each is on servers that are connected and have room.
    """
    founding = _Founding(layout, leader_zones)
    return map(founding.place, groups)


class _Founding:
    def __init__(self, layout: Layout, leader_zones: Sequence[str]) -> None:
        nodes = self._nodes = layout.nodes
        self._leader_zones = leader_zones
        self._candidates = nodes.who(*_RANKS)
        placed = layout.groups.values()
        usual = min((len(wanted.voters) for wanted in placed), default=1)
        self._voters = max(nodes.voters, min(usual, nodes.replication_factor))
        self._replicas = Counter([node for wanted in placed for node in wanted.nodes])
        self._leads = Counter([wanted.voters[0] for wanted in placed])
        self._own_replicas: Counter[NodeId] = Counter()
        self._own_leads: Counter[NodeId] = Counter()

    def place(self, group: GroupId) -> Wanted:
        voters: list[NodeId] = []
        while len(voters) < min(self._voters, len(self._candidates)):
            voters.append(self._next_voter(voters))
        ready = [node for node in voters if node in self._nodes.places]
        if 2 * len(ready) <= self._voters:
            raise Unavailable(
                f"a new database needs {self._voters // 2 + 1} servers that are connected and "
                f"have disk space, and has {len(ready)}"
            )
        leader = self._leader(ready)
        self._replicas.update(voters)
        self._own_replicas.update(voters)
        self._leads[leader] += 1
        self._own_leads[leader] += 1
        voters.remove(leader)
        return Wanted(group, (leader, *voters), tuple(sorted(self._nodes.witnesses)))

    def _next_voter(self, others: list[NodeId]) -> NodeId:
        nodes, zones = self._nodes, self._nodes.zones
        apart = zones.open_beside(others, self._voters)
        bearable = zones.bearable_beside(others, self._voters)
        return min(
            self._candidates.difference(others),
            key=lambda node: (
                node in nodes.silent,
                node not in bearable,
                node not in apart,
                _RANKS[nodes.holders[node].standing],
                self._load(self._own_replicas, node),
                self._load(self._replicas, node),
                zones.nearness(node, others),
                node,
            ),
        )

    def _leader(self, voters: list[NodeId]) -> NodeId:
        for place in self._leader_zones:
            if near := [node for node in voters if is_within(self._zone(node), place)]:
                voters = near
                break
        return min(
            voters,
            key=lambda node: (self._load(self._own_leads, node), self._load(self._leads, node)),
        )

    def _zone(self, node: NodeId) -> str | None:
        return self._nodes.holders[node].zone

    def _load(self, counts: Counter[NodeId], node: NodeId) -> float:
        return counts[node] / self._nodes.holders[node].weight
