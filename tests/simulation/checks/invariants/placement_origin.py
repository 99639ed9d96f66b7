"""Invariant: a partition table names only replicas that its own cluster has created.

A recovered cluster numbers its replicas above all those of the lost one. A lower id therefore
belongs to a replica that no longer exists, and that would never vote or answer a request.
"""

from cluster_core.common.types import META_GROUP
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["PlacementOrigin"]


class PlacementOrigin:
    """Checks each server's tables of the partitions that the cluster was founded with."""

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            if view.group != META_GROUP or not view.founded.initial_cluster.lost:
                continue
            for group, places in enumerate(view.founded.initial_cluster.groups[1:], start=1):
                oldest = min(view.founded.tables[group].members)
                assert oldest >= places.first_id, (
                    f"group {group}: {view.node} lists replica {oldest} of an earlier cluster"
                )
