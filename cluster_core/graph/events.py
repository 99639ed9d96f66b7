"""What happens in the cluster and to the graph, as values.

A new type of event is a member of :class:`EventType`; the documents are made from it.
"""

from __future__ import annotations

from enum import StrEnum

import msgspec

from cluster_core.common.types import NodeName, Timestamp, id_of
from cluster_core.graph.cid import parse_cid
from cluster_core.graph.entities import Entity
from cluster_core.graph.records import decode_record

__all__ = ["Change", "ClusterEvent", "Event", "EventType", "Resolved", "SlowReader"]


class EventType(StrEnum):
    """What can happen to a cluster; ``meaning`` is how the documents put it."""

    meaning: str

    def __new__(cls, name: str, meaning: str) -> EventType:
        member = str.__new__(cls, name)
        member._value_ = name
        member.meaning = meaning
        return member

    NODE_JOINED = "NodeJoined", "`node_id` is a member from now on"
    NODE_LEFT = "NodeLeft", "`node_id` is no member any more"
    NODE_SUSPECTED = "NodeSuspected", "Neither this node nor those whom it asked hear `node_id`"
    NODE_FAILED = "NodeFailed", "Nobody has heard `node_id` for fifteen seconds"
    NODE_RECOVERED = "NodeRecovered", "`node_id` is heard again"
    LEADER_ELECTED = (
        "LeaderElected",
        "`node_id` leads `partition` in `term`; without a partition, the meta group",
    )
    PARTITION_MOVED = "PartitionMoved", "All replicas of `partition` are where they are wanted"
    CONFIG_CHANGED = (
        "ConfigChanged",
        "It was decided that `node_id` leaves or stays, or where it stands: `detail` says which",
    )
    STORAGE_FULL = "StorageFull", "The disk of `node_id` is full: it takes no writes of clients"
    STORAGE_RECOVERED = "StorageRecovered", "The disk of `node_id` has room again"
    REPLICA_DIVERGED = (
        "ReplicaDiverged",
        "The replica of `partition` at `node_id` differs from the others, and is withdrawn",
    )
    REPLICA_REBUILT = "ReplicaRebuilt", "That replica was made anew, and serves again"
    FOLLOW_CHANGED = "FollowChanged", "Following has come to the state in `detail`"
    RESTORE_CHANGED = "RestoreChanged", "A restore has come to the state in `detail`"
    CERTIFICATE_REFUSED = (
        "CertificateRefused",
        "The new certificate of `node_id` is no good: it goes on with the old one",
    )
    BACKUP_FINISHED = "BackupFinished", "`node_id` has finished a backup: `detail` says which"
    BACKUP_FAILED = "BackupFailed", "`node_id` has given up a backup: `detail` says which"


class ClusterEvent(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """Something that this node saw happen in the cluster. ``partition`` and ``term`` go with the
    types whose meaning names them."""

    type: EventType
    node_id: NodeName
    at: str
    """RFC 3339, by this node's clock."""
    id: str
    partition: int | None = None
    term: int | None = None
    detail: str | None = None


class Change(msgspec.Struct, frozen=True, kw_only=True):
    """One committed change of the graph, in the order of its partition's log."""

    op: str
    cid: str
    version: str | None
    partition: int
    timestamp: Timestamp
    label: str | None = None
    """Of an edge; labels of a node are in ``labels``."""
    labels: tuple[str, ...] = ()
    lost_labels: tuple[str, ...] = ()
    """Those that the change took from the node."""
    record: bytes = b""
    """The version as it is stored, for who subscribed with ``entities``; a deletion has none."""

    @property
    def entity(self) -> Entity | None:
        """The node or edge as this change left it; it is decoded at each call."""
        if not self.record:
            return None
        return decode_record(id_of(parse_cid(self.cid)), self.timestamp, self.record)


class Resolved(msgspec.Struct, frozen=True, kw_only=True):
    """Nothing with a timestamp up to ``timestamp`` will come any more."""

    timestamp: Timestamp


Event = ClusterEvent | Change | Resolved


class SlowReader(Exception):
    """A subscriber's queue overflowed and its subscription is over: it missed events.

    ``last_resolved`` is the last :class:`Resolved` that it was given, where there was one.
    """

    def __init__(self, last_resolved: Timestamp | None) -> None:
        super().__init__(f"the reader was too slow; it has everything up to {last_resolved}")
        self.last_resolved = last_resolved
