"""Changefeed sources: reads a partition from the local replica or from another server.

Any transient obstacle to a complete read is raised as NoLeader. The read can then be retried, and
nothing is published meanwhile.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from cluster_core.common.hlc import format_timestamp
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import HistoryCollected, HistoryLost, KotobaError, NoLeader
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.mode import Mode
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router

__all__ = ["Sources"]

REMOTE_TIMEOUT_S: Final = 5.0


class Sources:
    """Chooses the replica from which the changefeed reads each partition."""

    def __init__(self, router: Router, closed: ClosedTimestamps, mode: Callable[[], Mode]) -> None:
        self._mode = mode
        self._router = router
        self._closed = closed

    def is_here(self, group: GroupId, upto: Timestamp) -> bool:
        """True if a local replica has all changes up to ``upto``."""
        return group in self._router.replicas and self._closed.of(group).timestamp >= upto

    def reader_of(self, group: GroupId) -> NodeId:
        """Another server with a replica of the partition, preferably its leader."""
        peers = self._router.rpc.peers
        leader = self._router.leader(group)
        if leader in peers:
            return leader
        for node in self._router.nodes_of(group):
            if node in peers:
                return node
        raise NoLeader(f"no server with {self._router.partitions.title_of(group)} is reachable")

    def closed_index(self, group: GroupId) -> int:
        """The index that a remote replica must have applied to cover the closed timestamp."""
        return self._closed.newest(group).last_index

    def replica(self, group: GroupId) -> Replica:
        """The local replica. Raises NoLeader if there is none."""
        replica = self._router.replicas.get(group)
        if replica is None:
            title = self._router.partitions.title_of(group)
            raise NoLeader(f"{self._router.node_id} has no replica of {title}")
        return replica

    def require_history(self, replica: Replica, after: Timestamp) -> None:
        """Check, after a read, that MVCC garbage collection has not overtaken it."""
        if replica.mode.kept(after, "this reader") < replica.kept_since:
            raise HistoryCollected(
                f"changes are kept since {format_timestamp(replica.kept_since)}",
                kept_since=format_timestamp(replica.kept_since),
            )

    @property
    def begins(self) -> Timestamp:
        """The time at which the database opened after a restore, as far as this server knows."""
        modes = [self._mode(), *(replica.mode for replica in self._router.replicas.values())]
        return max(mode.begins for mode in modes)

    async def wait_for(self, group: GroupId, index: int) -> None:
        """Wait until the local replica has applied ``index``."""
        try:
            async with asyncio.timeout(REMOTE_TIMEOUT_S):
                await self.replica(group).reached(index)
        except TimeoutError:
            raise NoLeader("this replica did not catch up in time; ask again") from None

    async def ask[RequestT, ResponseT](
        self, node: NodeId, method: Method[RequestT, ResponseT], request: RequestT
    ) -> ResponseT:
        """Read changes from ``node``. Raises HistoryCollected, HistoryLost or NoLeader."""
        try:
            return await self._router.rpc.call(node, method, request, within(REMOTE_TIMEOUT_S))
        except HistoryCollected, HistoryLost:
            raise
        except KotobaError as error:
            raise NoLeader(error.detail) from None
