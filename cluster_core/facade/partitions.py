"""Partition API: the placement of a database's partitions, replica moves and leader transfer."""

from collections.abc import Sequence

from cluster_core.common.partitions import Partitions
from cluster_core.common.reports.status import PartitionStatus
from cluster_core.common.types import Digest, NodeId, NodeName, group_of
from cluster_core.facade.base import FacadeBase
from cluster_core.server.health import (
    absolute_partition,
    distribution_of,
    partition_status,
)
from cluster_core.topology.placement.distribution import DistributionStats

__all__ = ["PartitionApi"]


class PartitionApi(FacadeBase):
    """Each database numbers its partitions from 0."""

    async def partitions(self) -> list[PartitionStatus]:
        node, partitions = self.node, self._partitions
        return [partition_status(node, partitions, number) for number in range(partitions.count)]

    async def partition(self, partition: int) -> PartitionStatus:
        """Return the status of one partition. Raises NotFound."""
        return partition_status(self.node, self._partitions, partition)

    async def partition_of(self, digest: Digest) -> PartitionStatus:
        """Return the partition that owns the entity with this first digest."""
        partitions = self._partitions
        return await self.partition(partitions.relative(partitions.of(digest)))

    async def get_nodes_for_key(self, key: Digest, n: int | None = None) -> list[NodeName]:
        """Return the servers assigned to the entity with this first digest, or the first ``n``.

        They are in order of leader preference; witnesses come last.
        """
        return (await self.partition_of(key)).preferred[:n]

    async def is_node_responsible(self, node_id: NodeName, key: Digest) -> bool:
        """Return whether ``node_id`` is among :meth:`get_nodes_for_key`. Raises NotFound."""
        self._id_of(node_id)
        return node_id in await self.get_nodes_for_key(key)

    async def get_distribution_stats(self) -> DistributionStats:
        """Return how evenly replicas and leaderships are distributed, in this server's view."""
        return distribution_of(self.node, self._reported_groups())

    async def move_partition(
        self, partition: int, source: NodeName, target: NodeName, *, timeout_ms: int | None = None
    ) -> PartitionStatus:
        """Move the replica of ``partition`` from ``source`` to ``target``.

        Returns once the change is committed; a PartitionMoved event follows the move. Raises
        NotFound for an unknown replica or server, and AlreadyExists if ``target`` has a replica.
        """
        here, there = self._id_of(source), self._id_of(target)
        await self.node.placements.move(
            self._absolute(partition), here, there, self._deadline(timeout_ms)
        )
        return partition_status(self.node, self._partitions, partition)

    async def change_replicas(
        self, partition: int, nodes: Sequence[NodeName], *, timeout_ms: int | None = None
    ) -> PartitionStatus:
        """Place the voters of ``partition`` on ``nodes``, in this order of leader preference.

        Returns once the change is committed. Raises NotFound, and InvalidRequest for fewer voters
        than both the current number and the replication factor.
        """
        ids = [self._id_of(node) for node in nodes]
        await self.node.placements.place(self._absolute(partition), ids, self._deadline(timeout_ms))
        return partition_status(self.node, self._partitions, partition)

    async def transfer_leadership(
        self, partition: int, node_id: NodeName, *, timeout_ms: int | None = None
    ) -> PartitionStatus:
        """Transfer the leadership of ``partition`` to a voter, and make it the preferred leader.

        Returns once it leads. Raises NotFound, InvalidRequest or OutcomeUnknown.
        """
        deadline, node = self._deadline(timeout_ms), self._id_of(node_id)
        await self.node.placements.prefer(self._absolute(partition), node, deadline)
        await self.node.leaderships.lead_at(group_of(self._absolute(partition)), node, deadline)
        return partition_status(self.node, self._partitions, partition)

    @property
    def _partitions(self) -> Partitions:
        return (self._selected or self.node.database_catalog.default).partitions

    def _absolute(self, partition: int) -> int:
        return absolute_partition(self._partitions, partition)

    def _id_of(self, name: NodeName) -> NodeId:
        """Return the member id of the server called ``name``. Raises NotFound."""
        return self.node.members.applied.named(name).node_id
