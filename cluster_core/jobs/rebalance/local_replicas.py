"""Local replica manager: creates and removes this server's replicas to match the partition table.

A replica is created empty, as a learner that waits for its leader. It is removed when the table
drops it, which happens only after it has left the group's committed configuration. Its data and log
are deleted atomically with a record that its id is retired. A removed replica therefore cannot be
mistaken for one that remembers its votes, even after a crash.

A bootstrapping server records its first replicas together with the initial cluster. A store without
a record thus has no replica, whatever the server's name, and cannot vote as a predecessor.

The *founders* of a later database start with its first configuration and an empty log. One that
does so late has never voted, and is like any replica that was down.

At startup the records say which replicas exist. Changes are applied only once the current table is
known, because the initial table would remove replicas that have since moved here. Even
then, a replica is removed only by a catalog that has assigned its id, and a retired id is never
created again: a rebuilt meta replica may be older than the replicas beside it.
"""

import logging
from collections.abc import Callable
from typing import Final

from cluster_core.catalog.database_table import DatabaseInfo
from cluster_core.catalog.servers.placements import Placements
from cluster_core.catalog.servers.replica_records import (
    NOBODY,
    LocalReplicaRecord,
    encode_replica_record,
    read_replica_record,
)
from cluster_core.common.ports import FAMILIES, RAFT, Batch, Engine
from cluster_core.common.scheduling.deadlines import Ticker
from cluster_core.common.types import META_GROUP, GroupId, ReplicaId
from cluster_core.errors import KotobaError
from cluster_core.raft import UNKNOWN, Configuration
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica
from cluster_core.replication.snapshots import Receiver
from cluster_core.storage import keys
from cluster_core.topology.placement.table import GroupTable

__all__ = ["LocalReplicas"]

log = logging.getLogger("kotoba.replicas")

LOOK_EVERY_S: Final = 0.1
"""The interval for polling the table. An unchanged table causes no work."""

CHANGES_MAX: Final = 128
"""The most replicas that one turn creates or removes, so that heartbeats stay on time."""


class LocalReplicas:
    """Keeps local replicas in line with the table.

    ``on_loaded(group)`` is called for a stored replica that is opened after :meth:`load`.
    """

    def __init__(
        self,
        host: ReplicationHost,
        engine: Engine,
        placements: Placements,
        incoming: Receiver,
        on_loaded: Callable[[GroupId], None],
    ) -> None:
        self._host = host
        self._engine = engine
        self._placements = placements
        self._incoming = incoming
        self._on_loaded = on_loaded
        self._tables = placements.tables
        self._due = placements.changed
        """The groups whose table this server has yet to act on."""
        self._changes = 0
        """The number of replicas created or removed since startup."""
        placements.on_dropped.append(self._stop_replicas)

    def load(self) -> None:
        """Open the recorded replicas. One whose table is not known yet is opened later."""
        self._load(META_GROUP)
        self._placements.refresh()  # the meta group has the other tables
        for group in sorted(self._tables.keys() - {META_GROUP}):
            self._load(group)

    def _load(self, group: GroupId) -> None:
        here = self._recorded(group)
        if here != NOBODY and not self._incoming.load(group):
            self._open(group, here)

    def open(self, group: GroupId) -> None:
        """Open a replica once its interrupted snapshot installation has been completed."""
        if group in self._tables:
            self._host.mark(self._open(group, self._recorded(group)))

    def holds(self, group: GroupId) -> bool:
        """True if the store has a replica of ``group``, open or not."""
        return self._recorded(group) != NOBODY

    def _recorded(self, group: GroupId) -> ReplicaId:
        return read_replica_record(self._engine, group).here

    def _open(self, group: GroupId, replica: ReplicaId) -> Replica:
        self._host.add(group, replica, self._tables[group].members, self._began(group, replica))
        opened = self._host.find(group)
        assert opened is not None
        return opened

    def _began(self, group: GroupId, replica: ReplicaId) -> Configuration:
        """Return a replica's initial configuration. One added later learns it from its log."""
        table = self._placements.founded[group]
        return (
            Configuration.of(table.voters, table.learners) if replica in table.members else UNKNOWN
        )

    async def run(self) -> None:
        """Follow the table until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            try:
                self.follow()
            except KotobaError as error:
                log.debug("updating local replicas will be retried: %s", error.detail)

    def follow(self) -> None:
        """Act on the tables that have changed. Raises the error that stopped the host."""
        self._placements.refresh()
        if self._host.storage_error is not None or not self._placements.is_known:
            return
        limit = self._changes + CHANGES_MAX
        for group in sorted(self._due):
            if self._changes >= limit:
                return
            table = self._tables.get(group)
            if self._remove_dropped(group) if table is None else self._follow(group, table):
                self._due.discard(group)

    def _follow(self, group: GroupId, table: GroupTable) -> bool:
        """Create or remove the local replica as ``table`` says. Returns False if it must wait."""
        if group == META_GROUP:
            return True  # every member has a meta replica, and a removed one keeps its data
        if self._incoming.replaces(group):
            return False
        here, replica = self._recorded(group), self._host.find(group)
        if here >= table.next_id:
            return False  # the table is older than the replica
        if here != NOBODY and here not in table.members:
            if replica is not None and replica.is_leader:
                return False  # it transfers leadership first
            self._remove(group, here)
            here = NOBODY
        elif here != NOBODY and replica is None:
            if not self._incoming.load(group):
                self.open(group)
            self._on_loaded(group)
        wanted = table.replica_at(self._host.node_id)
        if here == NOBODY and wanted is not None:
            if wanted <= read_replica_record(self._engine, group).removed:
                return False  # the table is older than the removal
            self._create(group, wanted)
            return True
        return wanted is None or here == wanted

    def _create(self, group: GroupId, replica: ReplicaId) -> None:
        removed = read_replica_record(self._engine, group).removed
        assert replica > removed, "an id that left does not return"
        log.debug("group %d: replica %d begins here", group, replica)
        batch = self._engine.batch()
        self._record(batch, group, LocalReplicaRecord(replica, removed))
        self._host.write(batch)
        opened = self._open(group, replica)
        if replica in self._placements.founded[group].voters:
            self._host.elect(opened)

    def _stop_replicas(self, dropped: DatabaseInfo) -> None:
        """Stop at once, so that no replica runs without a table. :meth:`follow` deletes them."""
        for group in dropped.partitions.groups:
            replica = self._host.find(group)
            if replica is not None and not self._incoming.replaces(group):
                self._host.remove(replica)
            elif replica is not None:
                replica.raft.retire()

    def _remove_dropped(self, group: GroupId) -> bool:
        """Remove the replica of a group without a table. Returns False if it must wait."""
        here = self._recorded(group)
        if here == NOBODY:
            return True
        if self._incoming.replaces(group) or not self._was_dropped(here):
            return False
        self._remove(group, here)
        return True

    def _was_dropped(self, replica: ReplicaId) -> bool:
        """False for a replica of a database that the local catalog does not know yet."""
        return replica < self._placements.databases.counters.next_replica

    def _remove(self, group: GroupId, here: ReplicaId) -> None:
        log.debug("group %d: replica %d leaves", group, here)
        self._incoming.forget(group)
        if (replica := self._host.find(group)) is not None:
            self._host.remove(replica)
        batch = self._engine.batch()
        prefix = keys.group_prefix(group)
        for family in FAMILIES:
            batch.delete_range(family, prefix, keys.after(prefix))
        self._record(batch, group, LocalReplicaRecord(removed=here))
        self._host.write(batch)

    def _record(self, batch: Batch, group: GroupId, replica_record: LocalReplicaRecord) -> None:
        self._changes += 1
        batch.put(RAFT, *encode_replica_record(group, replica_record))
