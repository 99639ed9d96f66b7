"""Lower bounds of the distance to a path selector's far end, from the column cache.

They ignore the pattern's conditions and the order of its links, so no match is shorter.
"""

from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.reads.breadth_first import BreadthFirstSearch
from cluster_core.columns.reads.traversal import Traversal
from cluster_core.common.types import EntityId
from cluster_core.cypher.runtime.context import ExecutionContext, Keep
from cluster_core.cypher.runtime.vectors import Nodes, Vector

__all__ = ["Distances"]

_MEMORY_PER_ENTRY: Final = 256
_ENTRIES_PER_NODE: Final = 2_000
"""So many adjacency entries are searched in the time that pruning one node saves."""


class Distances:
    """A search back from the far end, which grows only as far as its use pays for."""

    def __init__(
        self, run: ExecutionContext, backward: Traversal, far: EntityId, keep: Keep
    ) -> None:
        roots = run.graph.generation.numbers_of([far])
        self._search = BreadthFirstSearch(run.graph, [backward], roots, keep, "one")
        self._size_max = run.limits.cypher_memory_bytes_max // _MEMORY_PER_ENTRY
        self._credit = 0

    async def within(self, distance: float, nodes: Vector) -> Array:
        """Return a mask of the nodes that may be within ``distance`` of the far end."""
        search = self._search
        if type(nodes) is not Nodes:
            return np.ones(len(nodes), np.bool_)
        self._credit = min(self._credit + _ENTRIES_PER_NODE * len(nodes), self._size_max)
        while search.frontier and search.depth < distance:
            if await search.next_size() > self._credit:
                return np.ones(len(nodes), np.bool_)
            await search.grow()
        ids = search.find(np.zeros(len(nodes), np.int64), nodes.codes)
        return (ids >= 0) & (search.depths(ids.clip(min=0)) <= distance)
