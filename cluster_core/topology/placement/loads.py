"""Loads: who has too much of something, and the next hop that betters it.

Every node has a *share* (``shares.py``). As long as all are within a tenth of theirs nothing moves,
which is also how far an operator may move things by hand. Beyond it a hop is made only if it brings
two nodes nearer to their shares, so that the sum of the squares falls, and the moving ends.

**Chains.** Where the fullest node can give the emptiest one nothing, since that one has it already,
or zones forbid it, a third may take something from the first and give something else to the second.
So a shortest chain is looked for, most often a single hop, and its *last* hop made: that is no loss
by itself, and leaves a chain that is shorter by one to whoever looks next.
"""

from __future__ import annotations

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
"""Those of the given nodes to which a node could give something that it has."""

_ROUNDING = 1e-9
"""Differences below it are none."""


class Loads:
    """``counts`` of what each node has, and the part of all that is its share."""

    def __init__(self, counts: Mapping[NodeId, int], shares: Mapping[NodeId, float]) -> None:
        self.counts = dict(counts)
        self._shares = shares
        self._total = sum(counts.values())

    def most(self, node: NodeId) -> int:
        """A tenth above the share."""
        return ceil(1.1 * self._total * self._shares[node] - _ROUNDING)

    def least(self, node: NodeId) -> int:
        """A tenth below the share."""
        return floor(0.9 * self._total * self._shares[node] + _ROUNDING)

    @property
    def variance(self) -> float:
        """The mean square of what a node has more or less than its share."""
        squares = [
            (count - self._total * self._shares[node]) ** 2 for node, count in self.counts.items()
        ]
        return sum(squares) / max(1, len(squares))

    def cost(self, node: NodeId) -> float:
        """What one more would add to the sum of squares. The emptiest node has the lowest."""
        return (2 * self.counts[node] + 1) / self._shares[node]

    def change(self, hop: Hop) -> float:
        """Below 0 where ``hop`` lowers the sum of squares, above where it raises it."""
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
    """The next one towards a load within a tenth of every share; None where nothing betters it."""
    givers = sorted(loads.counts, key=lambda node: (-loads.cost(node), node))
    full = [node for node in givers if loads.counts[node] > loads.most(node)]
    empty = [node for node in takers if loads.counts[node] < loads.least(node)]
    for some, wanted, others in (
        (full, takers, takers),
        (givers, empty, empty),  # most often that is enough, and soon found out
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
    """Of a shortest chain from ``giver`` to a node that is ``wanted``. What a fuller giver came by
    in vain is not ``unseen`` any more, and need not be looked at again."""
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
