"""Event types: cluster events, and the changes and resolved timestamps of the change feed.

To add a cluster event, add a member to :class:`EventType`. The documentation is generated from it.
"""

# Keeps `__annotations__` in each class's `__dict__`, where some tools look for its public fields.
from __future__ import annotations

from enum import StrEnum

import msgspec

from cluster_core.common.types import NodeName, Timestamp, id_of
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.entities import Entity
from cluster_core.graph.model.records import decode_record

__all__ = ["Change", "ClusterEvent", "Event", "EventType", "Resolved", "SlowReader"]


class EventType(StrEnum):
    """The type of a cluster event. ``meaning`` is its description in the documentation."""

    meaning: str

    def __new__(cls, name: str, meaning: str) -> EventType:
        member = str.__new__(cls, name)
        member._value_ = name
        member.meaning = meaning
        return member

    NODE_JOINED = "NodeJoined", "`node_id` joined the cluster"
    NODE_LEFT = "NodeLeft", "`node_id` left the cluster"
    NODE_SUSPECTED = (
        "NodeSuspected",
        "Neither this server nor the peers it asked can reach `node_id`",
    )
    NODE_FAILED = "NodeFailed", "No server has heard from `node_id` for fifteen seconds"
    NODE_RECOVERED = "NodeRecovered", "`node_id` is reachable again"
    LEADER_ELECTED = (
        "LeaderElected",
        "`node_id` leads `partition` in `term`; without a partition, the meta group",
    )
    PARTITION_MOVED = "PartitionMoved", "All replicas of `partition` are on their target servers"
    CONFIG_CHANGED = (
        "ConfigChanged",
        "The membership or location of `node_id` changed: `detail` says how",
    )
    STORAGE_FULL = "StorageFull", "The disk of `node_id` is full: it rejects client writes"
    STORAGE_RECOVERED = "StorageRecovered", "The disk of `node_id` has free space again"
    REPLICA_DIVERGED = (
        "ReplicaDiverged",
        "The replica of `partition` at `node_id` differs from the others, and is withdrawn",
    )
    REPLICA_REBUILT = "ReplicaRebuilt", "The diverged replica was rebuilt and is serving again"
    FOLLOW_CHANGED = "FollowChanged", "Standby replication entered the state in `detail`"
    RESTORE_CHANGED = "RestoreChanged", "A restore entered the state in `detail`"
    CERTIFICATE_REFUSED = (
        "CertificateRefused",
        "The new certificate of `node_id` is invalid: the server keeps using the old one",
    )
    BACKUP_FINISHED = "BackupFinished", "`node_id` has finished a backup: `detail` says which"
    BACKUP_FAILED = "BackupFailed", "`node_id` has abandoned a backup: `detail` says which"


class ClusterEvent(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """A cluster event observed by this server.

    ``partition`` and ``term`` are set for the types whose ``meaning`` mentions them.
    """

    type: EventType
    node_id: NodeName
    at: str
    """RFC 3339, by this server's clock."""
    id: str
    partition: int | None = None
    term: int | None = None
    detail: str | None = None


class Change(msgspec.Struct, frozen=True, kw_only=True):
    """One committed change to the graph, delivered in the order of its partition's log."""

    op: str
    cid: str
    version: str | None
    partition: int
    timestamp: Timestamp
    label: str | None = None
    """The label of an edge. A node's labels are in ``labels``."""
    labels: tuple[str, ...] = ()
    lost_labels: tuple[str, ...] = ()
    """The labels that the change removed from the node."""
    record: bytes = b""
    """The stored version, if the subscriber asked for ``entities``. Empty for a deletion."""

    @property
    def entity(self) -> Entity | None:
        """The node or edge after this change. It is decoded on each access."""
        if not self.record:
            return None
        return decode_record(id_of(parse_cid(self.cid)), self.timestamp, self.record)


class Resolved(msgspec.Struct, frozen=True, kw_only=True):
    """A resolved timestamp: no further change at or below ``timestamp`` will be delivered."""

    timestamp: Timestamp


Event = ClusterEvent | Change | Resolved


class SlowReader(Exception):
    """A subscriber's queue overflowed, so it missed events and its subscription has ended.

    ``last_resolved`` is the last :class:`Resolved` timestamp that it received, if any.
    """

    def __init__(self, last_resolved: Timestamp | None) -> None:
        super().__init__(f"the reader was too slow; it received all events up to {last_resolved}")
        self.last_resolved = last_resolved
