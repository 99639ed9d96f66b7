"""Load balancing: gives each server its share of replicas, as zones allow, and of leaders.

Replicas move one hop at a time (``loads.py``). Balancing leaders only reorders a partition's
voters, and moves no data.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from functools import cached_property
from itertools import chain

from cluster_core.common.types import GroupId, NodeId
from cluster_core.topology.placement.layout import Layout, Wanted
from cluster_core.topology.placement.loads import Hop, Loads, next_hop
from cluster_core.topology.placement.shares import shares
from cluster_core.topology.placement.zones import is_within

__all__ = ["balance_leaders", "balance_replicas"]


def balance_replicas(layout: Layout) -> Iterator[Wanted]:
    replicas = _Replicas(layout)
    while hop := next_hop(layout.replicas, layout.nodes.places, replicas.takers):
        after = _after(replicas.best(hop), hop)
        layout.want(after)
        yield after


def _after(wanted: Wanted, hop: Hop) -> Wanted:
    """Apply a hop. The receiver takes the giver's place in the leader preference order."""
    voters, learners = (
        tuple(hop.taker if node == hop.giver else node for node in nodes)
        for nodes in (wanted.voters, wanted.learners)
    )
    return Wanted(wanted.group, voters, learners)


class _Replicas:
    """Finds the replicas that each server could move, and their possible receivers."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self._zones = layout.nodes.zones
        self._never: dict[NodeId, set[NodeId]] = {node: set() for node in layout.nodes.holders}
        """Known impossible receivers by giver. This stays valid, as movable partitions only get
        fewer.
        """

    @cached_property
    def _at(self) -> dict[NodeId, list[GroupId]]:
        """The partitions of each server. Stale entries are harmless: they cannot move again."""
        at: dict[NodeId, list[GroupId]] = {node: [] for node in self._layout.nodes.holders}
        for wanted in self._layout.groups.values():
            for node in wanted.nodes:
                at[node].append(wanted.group)
        return at

    def takers(self, giver: NodeId, among: set[NodeId]) -> set[NodeId]:
        """Return the servers in ``among`` that could receive some replica of ``giver``."""
        left = among - self._never[giver]
        for group in self._at[giver]:
            if not left:
                break
            left -= self._could_take(self._layout.groups[group], giver, left)
        self._never[giver] |= left
        return among - self._never[giver]

    def best(self, hop: Hop) -> Wanted:
        """Choose the partition whose voters stay furthest apart after ``hop``."""
        groups = [self._layout.groups[group] for group in self._at[hop.giver]]
        possible = [one for one in groups if self._could_take(one, hop.giver, {hop.taker})]
        return min(possible, key=lambda wanted: self._nearer(wanted, hop))

    def _nearer(self, wanted: Wanted, hop: Hop) -> int:
        others = [node for node in wanted.voters if node != hop.giver]
        return self._zones.nearness(hop.taker, others) - self._zones.nearness(hop.giver, others)

    def _could_take(self, wanted: Wanted, giver: NodeId, among: set[NodeId]) -> set[NodeId]:
        """Return the servers in ``among`` that can take this replica within the zone limits."""
        if not self._layout.is_free(wanted):
            return set()
        nodes = among.difference(wanted.nodes)
        if giver in wanted.learners:
            return nodes
        others = [node for node in wanted.voters if node != giver]
        return nodes & self._zones.open_beside(others, len(wanted.voters))


def balance_leaders(layout: Layout, leader_zones: Sequence[str]) -> Iterator[Wanted]:
    """Move leaders to the first of ``leader_zones`` (zones or regions) with a voter, then balance.

    Balancing waits until replicas have settled, since moving a replica may move its leadership.
    """
    leaders = _Leaders(layout, leader_zones)
    yield from leaders.come_home()
    if layout.moving <= layout.stuck:
        yield from leaders.level()


class _Leaders:
    """Tracks each partition's preferred leader and the alternatives."""

    def __init__(self, layout: Layout, leader_zones: Sequence[str]) -> None:
        self._groups = layout.groups
        self._heirs = _heirs(layout, leader_zones)
        """The leader candidates of each partition whose leader may change."""
        heirs = frozenset(chain.from_iterable(self._heirs.values()))
        self._places = heirs & layout.nodes.places
        self._loads = _leaderships(layout, heirs)

    def come_home(self) -> Iterator[Wanted]:
        """Replace preferred leaders that are outside the preferred zones."""
        for group, heirs in list(self._heirs.items()):
            if self._groups[group].voters[0] not in heirs:
                yield self._led(group, min(heirs, key=lambda node: (self._loads.cost(node), node)))

    def level(self) -> Iterator[Wanted]:
        while hop := next_hop(self._loads, self._places, self._takers):
            led = self._led_by[hop.giver]
            yield self._led(next(one for one in led if hop.taker in self._heirs_of(one)), hop.taker)

    @cached_property
    def _led_by(self) -> dict[NodeId, list[GroupId]]:
        """The partitions led by each server. Any reassigned since then have no candidates left."""
        led_by: dict[NodeId, list[GroupId]] = {node: [] for node in self._loads.counts}
        for group in self._heirs:
            led_by[self._groups[group].voters[0]].append(group)
        return led_by

    def _takers(self, giver: NodeId, among: set[NodeId]) -> set[NodeId]:
        return among.intersection(chain.from_iterable(map(self._heirs_of, self._led_by[giver])))

    def _heirs_of(self, group: GroupId) -> Sequence[NodeId]:
        return self._heirs.get(group, ())

    def _led(self, group: GroupId, leader: NodeId) -> Wanted:
        """Assign a new leader, at most once per partition."""
        del self._heirs[group]
        wanted = self._groups[group]
        self._loads.replace(wanted.voters[:1], [leader])
        others = [node for node in wanted.voters if node != leader]
        return Wanted(group, (leader, *others), wanted.learners)


def _heirs(layout: Layout, leader_zones: Sequence[str]) -> dict[GroupId, Sequence[NodeId]]:
    holders = layout.nodes.holders.values()
    preferred = [
        {one.node for one in holders if is_within(one.zone, place)} for place in leader_zones
    ]
    return {
        wanted.group: _first_in(preferred, wanted.voters)
        for wanted in layout.groups.values()
        if layout.is_free(wanted)
    }


def _first_in(
    preferred: Sequence[Collection[NodeId]], voters: Sequence[NodeId]
) -> Sequence[NodeId]:
    """Return the voters in the first of ``preferred`` that has any, or else all voters."""
    for place in preferred:
        if near := [node for node in voters if node in place]:
            return near
    return voters


def _leaderships(layout: Layout, nodes: Collection[NodeId]) -> Loads:
    weights = {node: layout.nodes.holders[node].weight for node in sorted(nodes)}
    counts = Counter([wanted.voters[0] for wanted in layout.groups.values()])
    return Loads(
        {node: counts[node] for node in weights}, shares(weights, dict.fromkeys(weights), voters=1)
    )
