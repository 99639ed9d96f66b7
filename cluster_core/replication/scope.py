"""Replica scope: the share of a server's Raft host that belongs to one database."""

from __future__ import annotations

from typing import Final

from cluster_core.common.hlc import HybridClock
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import GroupId
from cluster_core.replication.ack_barrier import AckBarrier
from cluster_core.replication.replica import Replica

__all__ = ["Scope"]


class Scope:
    """The local replicas of ``partitions``, and the barrier that delays their responses.

    The host keeps ``replicas`` current. Code that looks a group up there cannot reach another
    database, whatever a peer's request names.
    """

    __slots__ = ("holds", "partitions", "replicas")

    def __init__(self, partitions: Partitions, clock: HybridClock) -> None:
        self.partitions: Final = partitions
        self.replicas: Final[dict[GroupId, Replica]] = {}
        self.holds: Final = AckBarrier(clock)
