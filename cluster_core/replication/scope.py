"""Replica scope: the share of a server's Raft host that belongs to one database."""

from typing import Final

from cluster_core.common.hlc import HybridClock
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import GroupId
from cluster_core.replication.ack_barrier import AckBarrier
from cluster_core.replication.locking.claim_table import ClaimTable

__all__ = ["Scope"]


class Scope[ReplicaT]:
    """The local replicas of ``partitions``, their claims, and the barrier that delays responses.

    The host keeps ``replicas`` current. Code that looks a group up there cannot reach another
    database, whatever a peer's request names.
    """

    __slots__ = (
        "bytes_logged",
        "changes_applied",
        "claims",
        "holds",
        "partitions",
        "reloads",
        "replicas",
    )

    def __init__(self, partitions: Partitions | None, clock: HybridClock) -> None:
        self.partitions: Final = partitions
        self.replicas: Final[dict[GroupId, ReplicaT]] = {}
        self.holds: Final = AckBarrier(clock)
        self.claims: Final = ClaimTable(partitions)
        self.changes_applied = 0
        """An estimate of the entries that the replicas have added to their change logs."""
        self.bytes_logged = 0
        """The size of the entries that the replicas have appended to their Raft logs."""
        self.reloads = 0
        """Counts the times that a replica may have got data without entries in its change log: by a
        snapshot, a bulk load or a restore.
        """
