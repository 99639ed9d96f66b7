"""Wanted edge keys, across the attempts of one request (``graph/evaluation/edge_keys.py``).

The first attempt assumes that its keys are free. If one is not, the attempt ends in a conflict, and
the next one takes the key from its current owner, provided that this edge no longer has it.
"""

from cluster_core.common.partitions import Partitions
from cluster_core.graph.evaluation.edge_keys import claimed_by_edges, displace_owners
from cluster_core.graph.evaluation.parts import Part
from cluster_core.graph.indexes.unique import UniqueKey
from cluster_core.txn.key_owners import KeyOwners

__all__ = ["WantedEdgeKeys"]

_Parts = list[tuple[int, int, Part]]


class WantedEdgeKeys:
    """The keys that a request's last attempt wanted for edges, and their last known owners."""

    def __init__(self, lookup: KeyOwners, partitions: Partitions) -> None:
        self.keys: list[UniqueKey] = []
        self._lookup = lookup
        self._partitions = partitions
        self._owners: dict[UniqueKey, bytes] = {}

    def complete(self, parts: _Parts) -> _Parts:
        """Note the keys among the ``parts`` of an attempt, and displace the known owners."""
        self.keys = claimed_by_edges(parts)
        return displace_owners(parts, self._owners, self._partitions) if self._owners else parts

    async def look_up_owners(self, deadline: float) -> None:
        """Prepare for another attempt. A lookup that fails only leads to another conflict."""
        if self.keys:
            found = await self._lookup.each(self.keys, deadline)
            self._owners = {key: owner for key, owner in found.items() if isinstance(owner, bytes)}
