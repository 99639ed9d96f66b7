"""Load model for balancing: finds the next *hop* of one unit from one server to another.

Every server has a *share* (``shares.py``). Nothing moves while all are within 10 % of theirs, which
is also the room for manual moves. Beyond that, a hop is made only if it lowers the sum of squared
deviations, so balancing terminates.

**Chains.** The fullest server may have nothing to give the emptiest, because of existing replicas
or zone limits. A third server can then take from the first and give to the second. The search finds
a shortest chain, usually one hop, and makes its *last* hop. That never makes things worse, and
leaves a shorter chain for the next call.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping
from math import ceil, floor
from typing import NamedTuple

from cluster_core.common.types import NodeId

__all__ = ["Heirs", "Hop", "Loads", "next_hop"]


class Hop(NamedTuple):
    giver: NodeId
    taker: NodeId


Heirs = Callable[[NodeId, set[NodeId]], set[NodeId]]
"""Given a giver and candidates, returns the candidates that could receive something from it."""

_ROUNDING = 1e-9
"""The tolerance for floating-point comparisons."""


class Loads:
    """Each server's count of replicas or leaders, and its share of the total."""

    def __init__(self, counts: Mapping[NodeId, int], shares: Mapping[NodeId, float]) -> None:
        self.counts = dict(counts)
        self._shares = shares
        self._total = sum(counts.values())

    def most(self, node: NodeId) -> int:
        """Return the upper bound: 10 % above the share."""
        return ceil(1.1 * self._total * self._shares[node] - _ROUNDING)

    def least(self, node: NodeId) -> int:
        """Return the lower bound: 10 % below the share."""
        return floor(0.9 * self._total * self._shares[node] + _ROUNDING)

    @property
    def is_balanced(self) -> bool:
        return all(self.least(node) <= n <= self.most(node) for node, n in self.counts.items())

    @property
    def variance(self) -> float:
        """The mean squared deviation of the counts from the shares."""
        squares = [
            (count - self._total * self._shares[node]) ** 2 for node, count in self.counts.items()
        ]
        return sum(squares) / max(1, len(squares))

    def cost(self, node: NodeId) -> float:
        """Return what one more unit adds to the sum of squares; lowest for the emptiest server."""
        return (2 * self.counts[node] + 1) / self._shares[node]

    def change(self, hop: Hop) -> float:
        """Return the change that ``hop`` makes to the sum of squares."""
        saved = (2 * self.counts[hop.giver] - 1) / self._shares[hop.giver]
        change = self.cost(hop.taker) - saved
        return change if abs(change) > _ROUNDING * saved else 0.0

    def replace(self, before: Iterable[NodeId], after: Iterable[NodeId]) -> None:
        for nodes, more in ((before, -1), (after, 1)):
            for node in nodes:
                if node in self.counts:
                    self.counts[node] += more
                    self._total += more


def next_hop(loads: Loads, takers: Collection[NodeId], heirs: Heirs) -> Hop | None:
    """Return the next hop towards loads within 10 % of their shares, or None if none helps."""
    givers = sorted(loads.counts, key=lambda node: (-loads.cost(node), node))
    full = [node for node in givers if loads.counts[node] > loads.most(node)]
    empty = [node for node in takers if loads.counts[node] < loads.least(node)]
    for some, wanted, others in (
        (full, takers, takers),
        (givers, empty, empty),  # usually sufficient, and quick to check
        (givers, empty, takers),
    ):
        unseen = set(others) if wanted else set()
        for giver in some:
            hop = _last_hop(loads, giver, wanted, unseen, heirs)
            if hop is not None:
                return hop
    return None


def _last_hop(
    loads: Loads, giver: NodeId, wanted: Collection[NodeId], unseen: set[NodeId], heirs: Heirs
) -> Hop | None:
    """Return the last hop of a shortest chain from ``giver`` to a ``wanted`` server.

    Servers that a fuller giver's search visited in vain have been removed from ``unseen``.
    """
    queue = deque([giver])
    while queue and unseen:
        node = queue.popleft()
        found = heirs(node, unseen)
        ends = [
            taker
            for taker in found.intersection(wanted)
            if loads.change(Hop(giver, taker)) < 0 and loads.change(Hop(node, taker)) <= 0
        ]
        if ends:
            return Hop(node, min(ends, key=lambda taker: (loads.cost(taker), taker)))
        unseen -= found
        queue.extend(sorted(found))
    return None
