"""Where the feed of a node reads a partition: here, or at another node that has it.

Whatever keeps a reading from being complete is raised as NoLeader: it can always be tried again,
and until then nothing is told.
"""

from __future__ import annotations

import asyncio
from typing import Final

from cluster_core.common.deadlines import within
from cluster_core.common.hlc import format_timestamp
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import HistoryCollected, HistoryLost, KotobaError, NoLeader
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router

__all__ = ["Sources"]

REMOTE_TIMEOUT_S: Final = 5.0


class Sources:
    """See the module."""

    def __init__(self, router: Router, closed: ClosedTimestamps) -> None:
        self._router = router
        self._closed = closed

    def is_here(self, group: GroupId, upto: Timestamp) -> bool:
        """Whether the replica here has all changes up to ``upto``."""
        return group in self._router.host.replicas and self._closed.of(group).timestamp >= upto

    def reader_of(self, group: GroupId) -> NodeId:
        """Another node that has the partition, its leader if there is one."""
        peers = self._router.rpc.peers
        leader = self._router.leader(group)
        if leader in peers:
            return leader
        for node in self._router.tables[group].nodes:
            if node in peers:
                return node
        raise NoLeader(f"no node with partition {group - 1} is in reach")

    def closed_index(self, group: GroupId) -> int:
        """What a replica elsewhere must have applied to have all that is closed."""
        return self._closed.newest(group).last_index

    def replica(self, group: GroupId) -> Replica:
        """The replica here."""
        replica = self._router.host.replicas.get(group)
        if replica is None:
            raise NoLeader(f"{self._router.node_id} has no replica of partition {group - 1}")
        return replica

    def require_history(self, replica: Replica, after: Timestamp) -> None:
        """After reading: a collection may have been faster."""
        if replica.mode.kept(after, "this reader") < replica.kept_since:
            raise HistoryCollected(
                f"changes are kept since {format_timestamp(replica.kept_since)}",
                kept_since=format_timestamp(replica.kept_since),
            )

    @property
    def begins(self) -> Timestamp:
        """When the cluster opened after a restore, as far as any replica here knows."""
        return max((one.mode.begins for one in self._router.host.replicas.values()), default=0)

    async def wait_for(self, group: GroupId, index: int) -> None:
        """Until the replica here has applied ``index``."""
        try:
            async with asyncio.timeout(REMOTE_TIMEOUT_S):
                await self.replica(group).reached(index)
        except TimeoutError:
            raise NoLeader("this replica did not catch up in time; ask again") from None

    async def ask(self, node: NodeId, method: str, body: bytes) -> bytes:
        """What the feed of ``node`` reads. Raises HistoryCollected, HistoryLost."""
        try:
            return await self._router.rpc.request(
                node, method, body, deadline=within(REMOTE_TIMEOUT_S)
            )
        except (HistoryCollected, HistoryLost):
            raise
        except KotobaError as error:
            raise NoLeader(error.detail) from None
