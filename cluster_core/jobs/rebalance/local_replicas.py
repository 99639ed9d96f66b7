"""Which replicas live on this node: it follows the partition table, and its own durable record.

A replica is created when the table wants one here: empty, a learner that waits for its leader. It
is removed when the table has dropped it, which the table does only after the group's committed
configuration let it go: data and log in one range delete, together with the note that its id was
here and is gone. So a replica that left can never be taken for one that remembers its votes, and a
crash in between leaves all of it or nothing.

A node that founds its cluster records its first replicas with the founding. So a store without a
record has no replica, whatever the name of its node: nobody can begin to vote as somebody who was
there before.

At the start the record says what there is; what changed meanwhile follows as at any other time, but
not before the table is here: by the founding's, replicas that moved here would be removed.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from typing import Final

import msgspec

from cluster_core.catalog.initial_placement import initial_entry, partition_table
from cluster_core.catalog.placements import Placements
from cluster_core.common.deadlines import Ticker
from cluster_core.common.ports import FAMILIES, RAFT, Batch, Engine
from cluster_core.common.types import META_GROUP, GroupId, NodeId, ReplicaId
from cluster_core.errors import KotobaError
from cluster_core.raft import UNKNOWN, Configuration
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica
from cluster_core.replication.snapshots import Receiver
from cluster_core.storage import keys
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.topology.placement.table import GroupTable

__all__ = [
    "NOBODY",
    "LocalReplicaRecord",
    "LocalReplicas",
    "encode_replica_record",
    "first_records",
    "newcomer_records",
    "read_replica_record",
]

log = logging.getLogger("kotoba.residence")

LOOK_EVERY_S: Final = 0.1
"""Between two looks at the table; nothing is done when it has not changed."""

NOBODY: Final[ReplicaId] = 0


class LocalReplicaRecord(msgspec.Struct, array_like=True, frozen=True):
    """Of one group: the replica that is here, and the last one that was removed."""

    here: ReplicaId = NOBODY
    removed: ReplicaId = NOBODY


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(LocalReplicaRecord).decode


def encode_replica_record(
    group: GroupId, replica_record: LocalReplicaRecord
) -> tuple[bytes, bytes]:
    """Key and value of RAFT."""
    return keys.replica_record(group), _encode(replica_record)


def first_records(initial_cluster: InitialCluster, node: NodeId) -> Iterator[tuple[bytes, bytes]]:
    """The records, keys and values of RAFT, with which ``node`` begins as a founder: which replicas
    it has, and the beginning of the meta group's log."""
    yield from initial_entry(initial_cluster)
    for group, table in partition_table(initial_cluster).items():
        here = table.replica_at(node)
        if here is not None:
            yield encode_replica_record(group, LocalReplicaRecord(here))


def newcomer_records(number: ReplicaId) -> Iterator[tuple[bytes, bytes]]:
    """The same for a node that joins: it has a replica of the meta group, which is empty."""
    yield encode_replica_record(META_GROUP, LocalReplicaRecord(number))


def read_replica_record(engine: Engine, group: GroupId) -> LocalReplicaRecord:
    """What is recorded."""
    value = engine.get(RAFT, keys.replica_record(group))
    return LocalReplicaRecord() if value is None else _decode(value)


class LocalReplicas:
    """See the module. ``founding`` is the table with which the cluster began."""

    def __init__(
        self,
        host: ReplicationHost,
        engine: Engine,
        placements: Placements,
        initial_cluster: dict[GroupId, GroupTable],
        incoming: Receiver,
    ) -> None:
        self._host = host
        self._engine = engine
        self._placements = placements
        self._initial_cluster = initial_cluster
        self._incoming = incoming
        self._tables = placements.tables
        self._done: dict[GroupId, GroupTable] = {}
        """The tables with which this node has done what they want of it."""

    def load(self) -> None:
        """Bring to life what is here."""
        for group in self._tables:
            here = read_replica_record(self._engine, group).here
            if here != NOBODY and not self._incoming.load(group):
                self._open(group, here)
            self._placements.refresh()  # the meta group, which knows of the others, is the first

    def open(self, group: GroupId) -> None:
        """What a crash had interrupted is done: ``group`` has a whole replica here."""
        replica = self._open(group, read_replica_record(self._engine, group).here)
        self._host.mark(replica)

    def _open(self, group: GroupId, replica: ReplicaId) -> Replica:
        self._host.add(group, replica, self._tables[group].members, self._began(group, replica))
        opened = self._host.find(group)
        assert opened is not None
        return opened

    def _began(self, group: GroupId, replica: ReplicaId) -> Configuration:
        """With which configuration a replica began: one that was added learns it from its log."""
        table = self._initial_cluster[group]
        return (
            Configuration.of(table.voters, table.learners) if replica in table.members else UNKNOWN
        )

    async def run(self) -> None:
        """Follow the table until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            try:
                self._placements.refresh()
                self._follow_all()
            except KotobaError as error:
                log.debug("the replicas of this node, next time: %s", error.detail)

    def _follow_all(self) -> None:
        if self._host.storage_error is not None or not self._placements.is_known:
            return
        if self._done == self._tables:
            return
        for group, table in self._tables.items():
            if self._done.get(group) is not table and self._follow(group, table):
                self._done[group] = table

    def _follow(self, group: GroupId, table: GroupTable) -> bool:
        """Do what ``table`` wants of this node; False when it is not possible yet."""
        if group == META_GROUP:
            return True  # every member has a replica of it, and who was removed keeps its folder
        if self._incoming.replaces(group):
            return False
        replica = self._host.find(group)
        if replica is not None and replica.id not in table.members:
            if replica.is_leader:
                return False  # it hands over
            self._remove(replica)
            replica = None
        wanted = table.replica_at(self._host.node_id)
        if replica is None and wanted is not None:
            self._create(group, wanted)
            return True
        return wanted is None or replica is None or replica.id == wanted

    def _create(self, group: GroupId, replica: ReplicaId) -> None:
        removed = read_replica_record(self._engine, group).removed
        assert replica > removed, "an id that left does not return"
        log.debug("group %d: replica %d begins here", group, replica)
        batch = self._engine.batch()
        self._record(batch, group, LocalReplicaRecord(replica, removed))
        self._host.write(batch)
        self._open(group, replica)

    def _remove(self, replica: Replica) -> None:
        log.debug("group %d: replica %d leaves", replica.group, replica.id)
        self._incoming.forget(replica.group)
        self._host.remove(replica)
        batch = self._engine.batch()
        prefix = keys.group_prefix(replica.group)
        for family in FAMILIES:
            batch.delete_range(family, prefix, keys.after(prefix))
        self._record(batch, replica.group, LocalReplicaRecord(removed=replica.id))
        self._host.write(batch)

    def _record(self, batch: Batch, group: GroupId, replica_record: LocalReplicaRecord) -> None:
        batch.put(RAFT, *encode_replica_record(group, replica_record))
