"""Consistent hashing with bounded loads.

A plain ring (Karger et al., 1997) with 100 points per server leaves loads about 10 % apart, with
some server always well above the mean. *Bounded loads* (Mirrokni, Thorup, Zadimoghaddam, 2018) cap
each server at 1.1 times the mean and pass the overflow along the ring. Balance is guaranteed, and a
join or departure still moves little more than one server's share.

Everything here is deterministic, so all bootstrapping servers compute the same placement.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from hashlib import blake2b

from cluster_core.common.types import NodeId

__all__ = ["Placement", "Ring", "Zone", "place"]

Zone = str | None

Placement = list[tuple[NodeId, ...]]
"""For each partition its replicas; the first one is the preferred leader."""


def _point(text: str) -> int:
    return int.from_bytes(blake2b(text.encode(), digest_size=8).digest(), "big")


class Ring:
    """A ring of 64-bit hashes with ``points_each`` points per server."""

    def __init__(self, nodes: Mapping[NodeId, Zone], points_each: int) -> None:
        assert points_each >= 1
        self.nodes: dict[NodeId, Zone] = dict(sorted(nodes.items()))
        points = sorted(
            (_point(f"{node}/{number}"), node)
            for node in self.nodes
            for number in range(points_each)
        )
        self._points = [point for point, _ in points]
        self._owners = [node for _, node in points]

    def walk(self, key: str) -> Iterator[NodeId]:
        """Yield each server once, in ring order from ``key``."""
        start = bisect_right(self._points, _point(key))
        left = len(self.nodes)
        seen: set[NodeId] = set()
        for owner in _rotated(self._owners, start):
            if owner not in seen:
                seen.add(owner)
                yield owner
                left -= 1
                if not left:
                    return

    def replicas(self, key: str, n: int) -> tuple[NodeId, ...]:
        """Return the first ``n`` servers from ``key``, in distinct zones where possible."""
        return self.choose(list(self.walk(key)), n)

    def choose(self, candidates: Sequence[NodeId], n: int) -> tuple[NodeId, ...]:
        """Choose up to ``n`` of the ``candidates``, in order, preferring unused zones.

        A server without a zone counts as its own zone.
        """
        chosen: list[NodeId] = []
        zones: set[str] = set()
        for node in candidates:
            if len(chosen) < n and (zone := self._zone(node)) not in zones:
                zones.add(zone)
                chosen.append(node)
        for node in candidates:
            if len(chosen) < n and node not in chosen:
                chosen.append(node)
        return tuple(chosen)

    def _zone(self, node: NodeId) -> str:
        zone = self.nodes[node]
        return f"node {node}" if zone is None else f"zone {zone}"


def place(
    partition_count: int,
    nodes: Mapping[NodeId, Zone],
    replication_factor: int,
    points_each: int,
) -> Placement:
    """Place the replicas of every partition, on all servers if there are too few.

    No server has more than ``ceil(1.1 * mean)`` replicas, or is the preferred leader of more than
    ``ceil(1.1 * mean)`` partitions. Distinct zones are preferred within these bounds.
    """
    assert nodes
    ring = Ring(nodes, points_each)
    width = min(replication_factor, len(ring.nodes))
    walks = [list(ring.walk(f"partition-{partition}")) for partition in range(partition_count)]
    replicas = _bounded_replicas(ring, walks, width)
    leaders = _bounded_leaders(replicas, _bound(partition_count, len(ring.nodes)))
    return [
        (leader, *(node for node in chosen if node != leader))
        for leader, chosen in zip(leaders, replicas, strict=True)
    ]


def _rotated(items: Sequence[NodeId], start: int) -> Iterator[NodeId]:
    for index in range(len(items)):
        yield items[(start + index) % len(items)]


def _bound(load: int, nodes: int) -> int:
    """Return ``ceil(1.1 * load / nodes)`` in integer arithmetic, the same on every machine."""
    return -(-11 * load // (10 * nodes))


def _bounded_replicas(
    ring: Ring, walks: list[list[NodeId]], width: int
) -> list[tuple[NodeId, ...]]:
    """Give each partition the first servers of its walk that have room.

    With ``left`` partitions to go, a server can still take ``min(room, left)`` replicas. The rest
    can be placed while these sum to at least ``left * width``; the excess is the slack. Skipping a
    server with ``room >= left`` permanently costs one unit of slack, so it must be taken once the
    slack is used up.
    """
    room = dict.fromkeys(ring.nodes, _bound(len(walks) * width, len(ring.nodes)))
    out: list[tuple[NodeId, ...]] = []
    for done, walk in enumerate(walks):
        left = len(walks) - done
        urgent = [node for node in walk if room[node] >= left]
        slack = sum(min(free, left) for free in room.values()) - left * width
        assert slack >= 0
        others_max = max(0, slack + width - len(urgent))
        chosen = ring.choose([node for node in walk if room[node]], width)
        others = [node for node in chosen if room[node] < left]
        if len(others) > others_max:
            kept = set(others[:others_max]) | set(urgent)
            chosen = ring.choose([node for node in walk if node in kept], width)
        assert len(chosen) == width
        for node in chosen:
            room[node] -= 1
        out.append(chosen)
    return out


def _bounded_leaders(replicas: list[tuple[NodeId, ...]], bound: int) -> list[NodeId]:
    """Choose each partition's leader among its replicas, at most ``bound`` per server.

    Takes the first replica with room, or makes room along a shortest augmenting path. Such a path
    always exists: splitting every leadership evenly over its replicas obeys the bound, and by flow
    integrality so does some whole assignment.
    """
    leaders: list[NodeId] = []
    led: dict[NodeId, list[int]] = {}
    for partition, candidates in enumerate(replicas):
        leader = next((n for n in candidates if len(led.get(n, ())) < bound), None)
        if leader is None:
            leader = _make_room(candidates, replicas, leaders, led, bound)
        leaders.append(leader)
        led.setdefault(leader, []).append(partition)
    return leaders


def _make_room(
    candidates: tuple[NodeId, ...],
    replicas: list[tuple[NodeId, ...]],
    leaders: list[NodeId],
    led: dict[NodeId, list[int]],
    bound: int,
) -> NodeId:
    """Reassign leaders until one of ``candidates`` has room for another, and return it."""
    came_by: dict[NodeId, int | None] = dict.fromkeys(candidates)
    queue = deque(candidates)
    while queue:
        node = queue.popleft()
        for partition in led[node]:
            for heir in replicas[partition]:
                if heir in came_by:
                    continue
                came_by[heir] = partition
                if len(led.get(heir, ())) < bound:
                    return _hand_on(heir, leaders, led, came_by)
                queue.append(heir)
    raise AssertionError("the bound leaves room for every leadership")


def _hand_on(
    heir: NodeId,
    leaders: list[NodeId],
    led: dict[NodeId, list[int]],
    came_by: dict[NodeId, int | None],
) -> NodeId:
    while (partition := came_by[heir]) is not None:
        giver = leaders[partition]
        led[giver].remove(partition)
        led.setdefault(heir, []).append(partition)
        leaders[partition] = heir
        heir = giver
    return heir
