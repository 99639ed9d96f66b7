"""Load balancing: gives each server its share of replicas, as zones allow, and of leaders.

Replicas move one hop at a time (``loads.py``). Balancing leaders only reorders a partition's
voters, and moves no data.
"""

from collections import Counter, deque
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Sequence
from functools import cached_property
from heapq import heapify, heappop, heapreplace
from itertools import chain

from cluster_core.common.types import GroupId, NodeId
from cluster_core.topology.placement.layout import Layout, Spread, Wanted
from cluster_core.topology.placement.loads import Hop, Loads, next_hop
from cluster_core.topology.placement.shares import shares
from cluster_core.topology.placement.zones import is_within

__all__ = ["balance_leaders", "balance_replicas"]


def balance_replicas(layout: Layout) -> Iterator[Wanted]:
    replicas = _Replicas(layout)
    while hop := next_hop(layout.replicas, layout.nodes.places, replicas.takers):
        after = _after(replicas.take_best(hop), hop)
        layout.want(after)
        yield after


def _after(wanted: Wanted, hop: Hop) -> Wanted:
    """Apply a hop. The receiver takes the giver's place in the leader preference order."""
    voters, learners = (
        tuple(hop.taker if node == hop.giver else node for node in nodes)
        for nodes in (wanted.voters, wanted.learners)
    )
    return Wanted(wanted.group, voters, learners)


class _Queue:
    """The partitions that can make one hop, so that a plan of n hops does not take n scans."""

    def __init__(self, spread: Spread, hop: Hop, ranked: Iterable[tuple[int, GroupId]]) -> None:
        self._spread = spread
        self._hop = hop
        alike: dict[tuple[int, int], deque[GroupId]] = {}
        for rank, group in ranked:
            alike.setdefault((rank, spread.database_of(group)), deque()).append(group)
        self._heap = [
            (rank, spread.change(groups[0], hop), order, groups)
            for order, ((rank, _), groups) in enumerate(alike.items())
        ]
        heapify(self._heap)

    def take(self, movable: Container[GroupId]) -> GroupId:
        """Remove the partition of the lowest rank, and of the database that gains most."""
        while True:
            rank, change, order, groups = self._heap[0]
            if not groups:
                heappop(self._heap)
            elif (current := self._spread.change(groups[0], self._hop)) != change:
                heapreplace(self._heap, (rank, current, order, groups))
            elif (group := groups.popleft()) in movable:
                return group


class _Replicas:
    """Finds the replicas that each server could move, and their possible receivers."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self._zones = layout.nodes.zones
        self._never: dict[NodeId, set[NodeId]] = {node: set() for node in layout.nodes.holders}
        """Known impossible receivers by giver. This stays valid, as movable partitions only get
        fewer.
        """

        self._queues: dict[Hop, _Queue] = {}

    @cached_property
    def _at(self) -> dict[NodeId, dict[GroupId, Wanted]]:
        """The partitions of each server that have not moved yet."""
        at: dict[NodeId, dict[GroupId, Wanted]] = {node: {} for node in self._layout.nodes.holders}
        for wanted in filter(self._layout.is_free, self._layout.groups.values()):
            for node in wanted.nodes:
                at[node][wanted.group] = wanted
        return at

    def takers(self, giver: NodeId, among: set[NodeId]) -> set[NodeId]:
        """Return the servers in ``among`` that could receive some replica of ``giver``."""
        left = among - self._never[giver]
        for wanted in self._at[giver].values():
            if not left:
                break
            left -= self._could_take(wanted, giver, left)
        self._never[giver] |= left
        return among - self._never[giver]

    def take_best(self, hop: Hop) -> Wanted:
        """Choose the partition whose voters stay furthest apart after ``hop``."""
        movable = self._at[hop.giver]
        if hop not in self._queues:
            ranked = (
                (self._nearer(wanted, hop), group)
                for group, wanted in movable.items()
                if self._could_take(wanted, hop.giver, {hop.taker})
            )
            self._queues[hop] = _Queue(self._layout.spread, hop, ranked)
        best = movable[self._queues[hop].take(movable)]
        for node in best.nodes:
            del self._at[node][best.group]
        return best

    def _nearer(self, wanted: Wanted, hop: Hop) -> int:
        others = [node for node in wanted.voters if node != hop.giver]
        return self._zones.nearness(hop.taker, others) - self._zones.nearness(hop.giver, others)

    def _could_take(self, wanted: Wanted, giver: NodeId, among: set[NodeId]) -> set[NodeId]:
        """Return the servers in ``among`` that can take this replica within the zone limits."""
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
        weights = {node: layout.nodes.holders[node].weight for node in sorted(heirs)}
        self._shares = shares(weights, dict.fromkeys(weights), voters=1)
        self._loads = self._count(layout.groups)
        self._database_of = layout.spread.database_of
        self._databases: dict[int, list[GroupId]] = {}
        for group in layout.groups if layout.databases else ():
            self._databases.setdefault(self._database_of(group), []).append(group)
        self._own = {
            database: self._count(groups)
            for database, groups in self._databases.items()
            if len(groups) > 1
        }
        """The leaders of each database with several partitions, unless it is the only one."""

    def _count(self, groups: Iterable[GroupId]) -> Loads:
        counts = Counter([self._groups[group].voters[0] for group in groups])
        return Loads({node: counts[node] for node in self._shares}, self._shares)

    def come_home(self) -> Iterator[Wanted]:
        """Replace preferred leaders that are outside the preferred zones."""
        for group, heirs in list(self._heirs.items()):
            if self._groups[group].voters[0] not in heirs:
                yield self._led(group, min(heirs, key=lambda node: (self._loads.cost(node), node)))

    def level(self) -> Iterator[Wanted]:
        """Balance each database by itself, and then the totals without undoing that."""
        for database, loads in self._own.items():
            yield from self._level(loads, self._databases[database], lambda group, hop: True)
        yield from self._level(self._loads, list(self._heirs), self._keeps_spread)

    def _level(
        self, loads: Loads, groups: Sequence[GroupId], allows: Callable[[GroupId, Hop], bool]
    ) -> Iterator[Wanted]:
        led_by: dict[NodeId, list[GroupId]] = {}  # a reassigned one has no candidates left
        for group in groups:
            led_by.setdefault(self._groups[group].voters[0], []).append(group)

        def movable(hop: Hop) -> Iterator[GroupId]:
            led = led_by.get(hop.giver, ())
            return (
                group for group in led if hop.taker in self._heirs_of(group) and allows(group, hop)
            )

        def takers(giver: NodeId, among: set[NodeId]) -> set[NodeId]:
            heirs = chain.from_iterable(map(self._heirs_of, led_by.get(giver, ())))
            return {node for node in among.intersection(heirs) if any(movable(Hop(giver, node)))}

        while hop := next_hop(loads, self._places, takers):
            yield self._led(next(movable(hop)), hop.taker)

    def _keeps_spread(self, group: GroupId, hop: Hop) -> bool:
        """A neutral hop is allowed only in a balanced database, where no chain is under way."""
        loads = self._own.get(self._database_of(group))
        if loads is None:
            return True
        change = loads.change(hop)
        return change < 0 or (change == 0 and loads.is_balanced)

    def _heirs_of(self, group: GroupId) -> Sequence[NodeId]:
        return self._heirs.get(group, ())

    def _led(self, group: GroupId, leader: NodeId) -> Wanted:
        """Assign a new leader, at most once per partition."""
        del self._heirs[group]
        wanted = self._groups[group]
        self._loads.replace(wanted.voters[:1], [leader])
        if (own := self._own.get(self._database_of(group))) is not None:
            own.replace(wanted.voters[:1], [leader])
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
