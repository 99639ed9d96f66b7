"""Invariant: at quiescence, replica placement matches the partition table.

Every group has the wanted members, each on its server, and removed replicas leave no data on disk.
"""

import msgspec

from cluster_core.catalog.servers.initial_placement import INITIAL_CLUSTER
from cluster_core.common.ports import DATA, RAFT
from cluster_core.common.types import META_GROUP, GroupId
from cluster_core.storage import keys
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["SettledPlacement"]


class SettledPlacement:
    """Checks each server's replicas and disk against its partition table at quiescence."""

    def check(self, replicas: list[ReplicaView]) -> None:
        here = {(view.node, view.group): view for view in replicas}
        for node in replicas:
            if node.group != META_GROUP:
                continue
            initial_cluster = msgspec.msgpack.encode(node.founded.initial_cluster)
            assert node.replica.state(INITIAL_CLUSTER) == initial_cluster, (
                f"{node.node} was founded elsewhere"
            )
            for group, table in node.founded.tables.items():
                assert table.settled, f"{node.node}, group {group}: {table} is not settled"
                view = here.get((node.node, group))
                wanted = table.replica_at(node.node)
                if view is None:
                    assert wanted is None, f"{node.node}, group {group}: {wanted} is missing"
                    self._check_gone(node, group)
                else:
                    assert view.replica.id == wanted, f"{node.node}, group {group}: not {wanted}"
                    configuration = view.replica.raft.applied_configuration
                    assert sorted(configuration.voters) == sorted(table.voters), (view, table)
                    assert sorted(configuration.learners) == sorted(table.learners), (view, table)

    def _check_gone(self, node: ReplicaView, group: GroupId) -> None:
        prefix = keys.group_prefix(group)
        for family in (DATA, RAFT):
            left = [key for key, _ in node.engine.scan(family, prefix, keys.after(prefix))]
            if keys.replica_record(group) in left:
                left.remove(keys.replica_record(group))
            assert not left, f"{node.node}, group {group}: {len(left)} keys are left, {left[0]!r}"
