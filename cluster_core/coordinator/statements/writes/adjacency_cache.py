"""Adjacency cache: the snapshot's relationships of nodes that will be expanded one at a time."""

from collections.abc import Callable
from itertools import chain
from typing import Final

from cluster_core.common.types import EntityId
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.cypher.store import Links
from cluster_core.scan.plan import Direction
from cluster_core.scan.scatter_gather import Hop

__all__ = ["AdjacencyCache"]

LINKS_MAX: Final = 32_768
"""The most relationships that one prefetch keeps."""
_LINKS_PER_ELEMENT: Final = 4
"""So many take as much memory as one element."""
_WEIGHT_MAX: Final = 16_384
"""A heavier cache is emptied before the next prefetch."""

_Types = tuple[str, ...] | None


class AdjacencyCache:
    def __init__(self, snapshot_reader: SnapshotReader, weigh: Callable[[int], None]) -> None:
        self._snapshot_reader = snapshot_reader
        self._weigh = weigh
        self._lists: dict[tuple[Direction, _Types], dict[EntityId, list[Links]]] = {}
        self._weight = 0

    def clear(self) -> None:
        weight, self._weight, self._lists = self._weight, 0, {}
        self._weigh(-weight)

    def get(self, nodes: list[EntityId], direction: Direction, types: _Types) -> list[Links] | None:
        """Return None unless all ``nodes`` are cached."""
        known = self._lists.get((direction, types))
        if known is None or not all(map(known.__contains__, nodes)):
            return None
        return list(chain.from_iterable(map(known.__getitem__, nodes)))

    async def prefetch(self, nodes: list[EntityId], direction: Direction, types: _Types) -> bool:
        """Return False, and keep nothing, if the nodes have too many relationships."""
        if self._weight > _WEIGHT_MAX:
            self.clear()
        known = self._lists.setdefault((direction, types), {})
        found: dict[EntityId, list[Links]] = {node: [] for node in nodes if node not in known}
        if not found:
            return True
        hop, total = Hop(direction=direction, labels=types, labelled=True), 0
        async for links in self._snapshot_reader.adjacent(list(found), hop, LINKS_MAX // 4):
            if (total := total + len(links.edges)) > LINKS_MAX:
                return False
            end = 0
            for node, count in zip(links.nodes, links.counts, strict=False):
                if count:
                    span = slice(end, end := end + count)
                    columns = links.fars[span], links.edges[span], links.types[span]
                    found[node].append(Links([node], [count], links.outward, *columns))
        self._weight += (weight := len(found) + total // _LINKS_PER_ELEMENT)
        self._weigh(weight)
        known.update(found)
        return True
