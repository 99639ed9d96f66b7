"""Zone-aware placement: spreads a partition's voters across failure domains.

A zone may be named ``region/zone``. Losing one domain must leave a quorum. If at least three
regions have servers, no region has a majority of any partition's voters; otherwise the same holds
for zones, if there are three. With as many domains as voters, each has at most one, since five
voters are meant to survive two failures. With fewer than three there is no guarantee, and voters
are spread as far as balance allows. A server without a zone is its own zone.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from cluster_core.common.types import NodeId

__all__ = ["Zone", "Zones", "is_within", "most_in_one"]

Zone = str | None

APART_MIN: Final = 3
"""With only two zones, the loss of one of them always breaks the quorum."""


def is_within(zone: Zone, place: str) -> bool:
    """Return True if ``place`` names ``zone`` or its region."""
    return zone is not None and place in (zone, _region(zone))


def most_in_one(voters: int, zones: int = APART_MIN) -> int:
    """Return the most voters allowed in one zone, given ``zones`` zones."""
    return 1 if zones >= voters else max(1, voters // 2)


class Zones:
    """The failure domains of all servers. Only ``staying`` servers count towards their number."""

    def __init__(self, zones: Mapping[NodeId, Zone], staying: Collection[NodeId]) -> None:
        self._zones = zones
        self._regions = {node: zone and _region(zone) for node, zone in zones.items()}
        self.apart: Mapping[NodeId, Zone] = dict.fromkeys(zones)
        """Each server's failure domain: its region, its zone, or None if neither matters."""
        self._count = APART_MIN
        for names in (self._regions, zones):
            found = Counter(names[node] for node in staying)
            count = found.pop(None, 0) + len(found)
            if count >= APART_MIN:
                self.apart, self._count = names, count
                break
        self._open: dict[tuple[int, tuple[Zone, ...]], frozenset[NodeId]] = {}

    def crowded(self, voters: Sequence[NodeId]) -> list[NodeId]:
        """Return the voters in domains that have too many."""
        names = [self.apart[node] for node in voters]
        if len(set(names)) == len(names):
            return []
        most = most_in_one(len(voters), self._count)
        crowded = {name for name in names if name is not None and names.count(name) > most}
        return [node for node in voters if self.apart[node] in crowded]

    def open_beside(self, others: Sequence[NodeId], voters: int) -> frozenset[NodeId]:
        """Return the servers that can vote beside ``others`` in a group of ``voters`` voters."""
        return self._with_room(others, most_in_one(voters, self._count))

    def bearable_beside(self, others: Sequence[NodeId], voters: int) -> frozenset[NodeId]:
        """A fallback for :meth:`open_beside`: the servers that at least give no zone a majority."""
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
        """Return True if ``nodes`` can hold ``voters`` voters within the zone limits."""
        names = Counter(self.apart[node] for node in nodes)
        alone = names.pop(None, 0)
        return alone + sum(min(count, most_in_one(voters)) for count in names.values()) >= voters

    def nearness(self, node: NodeId, others: Sequence[NodeId]) -> int:
        """Score closeness to ``others``: a shared zone counts twice, a shared region once."""
        zone, region = self._zones[node], self._regions[node]
        if zone is None:
            return 0
        return sum(
            (self._zones[other] == zone) + (self._regions[other] == region) for other in others
        )


def _region(zone: str) -> str:
    return zone.partition("/")[0]
