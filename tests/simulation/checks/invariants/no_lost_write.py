"""Invariant: durability. Once all replicas have caught up, each has every acknowledged write.

A write is looked up by its change record, so only writes above the GC threshold are checked.
"""

from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import DATA
from cluster_core.graph.requests.operations import OperationResult
from cluster_core.storage import keys
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["NoLostWrite"]


class NoLostWrite:
    """Checks at quiescence that the writes in ``acknowledged`` are on all their replicas."""

    def __init__(self, acknowledged: list[OperationResult], partitions: Partitions):
        self._partitions = partitions
        self._acknowledged = acknowledged

    def check(self, replicas: list[ReplicaView]) -> None:
        for result in self._acknowledged:
            group = self._partitions.groups[result.partition]
            key = keys.change(group, result.timestamp, result.digest)
            for view in replicas:
                if view.group == group and result.timestamp > view.replica.horizon:
                    assert view.engine.get(DATA, key) is not None, (
                        f"{view.node}, group {group}: the acknowledged write of "
                        f"{result.digest.hex()} at {result.timestamp} is not there"
                    )
