"""Zones: how far apart the voters of a partition stand.

A zone may be called ``region/zone``. Whoever loses one shall keep a quorum: so where three regions
have nodes, none of them has a majority of any partition's voters; else the same holds for zones,
where there are three. Where there are as many as voters, each has one at most: five voters are
there to outlive two failures. With fewer than three there is nothing to promise, and voters stand
apart as far as balance allows. A node without a zone is a zone by itself.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from cluster_core.common.types import NodeId

__all__ = ["Zone", "Zones", "is_within", "most_in_one"]

Zone = str | None

APART_MIN: Final = 3
"""Of two zones, one has a majority whatever is done."""


def is_within(zone: Zone, place: str) -> bool:
    """Whether ``zone`` is the zone, or in the region, that is called ``place``."""
    return zone is not None and place in (zone, _region(zone))


def most_in_one(voters: int, zones: int = APART_MIN) -> int:
    """How many of ``voters`` may stand in one of so many ``zones``."""
    return 1 if zones >= voters else max(1, voters // 2)


class Zones:
    """Those of all nodes; ``staying`` decide how many there are."""

    def __init__(self, zones: Mapping[NodeId, Zone], staying: Collection[NodeId]) -> None:
        self._zones = zones
        self._regions = {node: zone and _region(zone) for node, zone in zones.items()}
        self.apart: Mapping[NodeId, Zone] = dict.fromkeys(zones)
        """Who shares a name in it fails together: regions, zones, or none of them matter."""
        self._count = APART_MIN
        for names in (self._regions, zones):
            found = Counter(names[node] for node in staying)
            count = found.pop(None, 0) + len(found)
            if count >= APART_MIN:
                self.apart, self._count = names, count
                break
        self._open: dict[tuple[int, tuple[Zone, ...]], frozenset[NodeId]] = {}

    def crowded(self, voters: Sequence[NodeId]) -> list[NodeId]:
        """Those of ``voters`` who stand where too many of them do."""
        names = [self.apart[node] for node in voters]
        if len(set(names)) == len(names):
            return []
        most = most_in_one(len(voters), self._count)
        crowded = {name for name in names if name is not None and names.count(name) > most}
        return [node for node in voters if self.apart[node] in crowded]

    def open_beside(self, others: Sequence[NodeId], voters: int) -> frozenset[NodeId]:
        """The nodes that can vote beside ``others``, when there shall be so many ``voters``."""
        return self._with_room(others, most_in_one(voters, self._count))

    def bearable_beside(self, others: Sequence[NodeId], voters: int) -> frozenset[NodeId]:
        """Where none of those is to be had: the nodes that give no zone a majority, at least."""
        return self._with_room(others, most_in_one(voters))

    def _with_room(self, others: Sequence[NodeId], most: int) -> frozenset[NodeId]:
        names = tuple([self.apart[node] for node in others])
        found = self._open.get((most, names))
        if found is None:
            full = {name for name in names if name is not None and names.count(name) >= most}
            found = frozenset(node for node, name in self.apart.items() if name not in full)
            self._open[most, names] = found
        return found

    def have_room(self, nodes: Collection[NodeId], voters: int) -> bool:
        """Whether ``nodes`` can have so many ``voters``, and no zone too many."""
        names = Counter(self.apart[node] for node in nodes)
        alone = names.pop(None, 0)
        return alone + sum(min(count, most_in_one(voters)) for count in names.values()) >= voters

    def nearness(self, node: NodeId, others: Sequence[NodeId]) -> int:
        """Of ``node`` to ``others``: a zone in common counts twice, a region once."""
        zone, region = self._zones[node], self._regions[node]
        if zone is None:
            return 0
        return sum(
            (self._zones[other] == zone) + (self._regions[other] == region) for other in others
        )


def _region(zone: str) -> str:
    return zone.partition("/")[0]
