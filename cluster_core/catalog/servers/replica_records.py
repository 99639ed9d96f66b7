"""Replica records: for each group, the replica that a store holds, and the last that it removed.

``jobs/rebalance/local_replicas.py`` keeps them in line with the partition table.
"""

from collections.abc import Iterator
from typing import Final

import msgspec

from cluster_core.catalog.servers.initial_placement import initial_entry, partition_table
from cluster_core.common.ports import RAFT, Engine
from cluster_core.common.types import META_GROUP, GroupId, NodeId, ReplicaId
from cluster_core.storage import keys
from cluster_core.topology.membership.bootstrap import InitialCluster

__all__ = [
    "NOBODY",
    "LocalReplicaRecord",
    "encode_replica_record",
    "first_records",
    "newcomer_records",
    "read_replica_record",
]

NOBODY: Final[ReplicaId] = 0


class LocalReplicaRecord(msgspec.Struct, array_like=True, frozen=True):
    """The ids of a group's local replica and of the last one removed from this server."""

    here: ReplicaId = NOBODY
    removed: ReplicaId = NOBODY


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(LocalReplicaRecord).decode


def encode_replica_record(
    group: GroupId, replica_record: LocalReplicaRecord
) -> tuple[bytes, bytes]:
    """Return the record's key and value in the RAFT family."""
    return keys.replica_record(group), _encode(replica_record)


def first_records(initial_cluster: InitialCluster, node: NodeId) -> Iterator[tuple[bytes, bytes]]:
    """Yield a bootstrapping server's RAFT pairs: the first meta log entry and replica records."""
    yield from initial_entry(initial_cluster)
    for group, table in partition_table(initial_cluster).items():
        here = table.replica_at(node)
        if here is not None:
            yield encode_replica_record(group, LocalReplicaRecord(here))


def newcomer_records(number: ReplicaId) -> Iterator[tuple[bytes, bytes]]:
    """Yield a joining server's RAFT pairs. It has only an empty replica of the meta group."""
    yield encode_replica_record(META_GROUP, LocalReplicaRecord(number))


def read_replica_record(engine: Engine, group: GroupId) -> LocalReplicaRecord:
    value = engine.get(RAFT, keys.replica_record(group))
    return LocalReplicaRecord() if value is None else _decode(value)
