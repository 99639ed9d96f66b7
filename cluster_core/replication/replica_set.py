"""Replica set: the local replicas of a server, their life cycle, and which of them need work.

A replica is *joining* until it has its group's state, then serves requests, and is *withdrawn*
while a snapshot replaces it. Apart from that, it is either *awake* or quiescent, and it is *dirty*
from being marked until the next flush (``flush_loop.py``).
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import Engine, Random
from cluster_core.common.reports.metrics import SnapshotMetrics
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.pacer import Pacer
from cluster_core.common.types import GroupId, NodeId, ReplicaId
from cluster_core.errors import KotobaError, NoLeader
from cluster_core.raft import Configuration
from cluster_core.replication.replica import Replica, Room
from cluster_core.replication.scope import Scope
from cluster_core.replication.watches import Watch
from cluster_core.storage.cache import RecordCache

__all__ = ["ReplicaSet"]


class ReplicaSet(ABC):
    """Owns the replicas of one server, and the scopes of their databases."""

    _full: frozenset[NodeId] = frozenset()
    holds_writes: bool = False

    def __init__(
        self,
        node_id: NodeId,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        random: Random,
        memory: MemoryBudget | None,
    ) -> None:
        self.node_id = node_id
        self.replicas: dict[GroupId, Replica] = {}
        """The replicas that may serve requests."""
        self.joining: dict[GroupId, Replica] = {}
        """Replicas that were added to their group and do not have its state yet."""
        self._withdrawn: dict[GroupId, Replica] = {}
        self.awake: Final[dict[GroupId, Replica]] = {}
        """The replicas that are not quiescent, and those that became so since the last tick."""
        self._watches: list[Watch] = []
        self._scopes: dict[GroupId, Scope[Replica]] = {}
        self.pacer: Final = Pacer()
        self.snapshot_rounds: Final = SnapshotMetrics()
        self.record_cache: Final = RecordCache(
            engine, config.storage.cache_bytes_max, memory, lambda: clock.latest
        )
        self._engine, self._clock = engine, clock
        self._config = config
        self._random = random
        self._dirty: list[Replica] = []
        self._changed_groups: set[GroupId] = set()
        self._leaders: dict[GroupId, tuple[ReplicaId, int]] = {}

    @abstractmethod
    def _schedule(self) -> None:
        """Schedule a flush of the dirty replicas."""

    def find(self, group: GroupId) -> Replica | None:
        """The local replica of ``group``, whether or not it may serve requests."""
        return self.replicas.get(group) or self.joining.get(group) or self._withdrawn.get(group)

    def _all(self) -> Iterator[Replica]:
        """All replicas whose Raft is running."""
        return chain(self.replicas.values(), self.joining.values(), self._withdrawn.values())

    @property
    def is_renewing(self) -> bool:
        """True while any local replica is withdrawn for replacement by a snapshot."""
        return bool(self._withdrawn)

    # Adding and removing.

    def add(
        self,
        group: GroupId,
        replica: ReplicaId,
        members: dict[ReplicaId, NodeId],
        initial_cluster: Configuration,
    ) -> None:
        """Start the local replica of ``group`` from its state in the engine."""
        assert self.find(group) is None, "a server has one replica of a group"
        self._take_in(self._replica(group, replica, members, initial_cluster))

    def _replica(
        self,
        group: GroupId,
        own: ReplicaId,
        members: dict[ReplicaId, NodeId],
        initial_cluster: Configuration,
        before: Replica | None = None,
    ) -> Replica:
        self.record_cache.begin(group)
        scope = self._scopes.get(group)  # without one, the group is in no snapshot round
        replica = Replica(
            group=group,
            replica=own,
            members=members,
            initial_cluster=initial_cluster,
            engine=self._engine,
            clock=self._clock,
            config=self._config.raft,
            random=self._random,
            mark=self.mark,
            scope=scope or Scope(None, self._clock),
            record_cache=self.record_cache,
            before=before,
        )
        replica.holds_writes = self.holds_writes
        replica.scope.reloads += 1
        return replica

    def _take_in(self, replica: Replica) -> None:
        replica.room = self._room_of(replica)
        self.joining[replica.group] = self.awake[replica.group] = replica
        self._note_joined(replica)

    def _note_joined(self, replica: Replica) -> None:
        if replica.has_joined:
            self.replicas[replica.group] = self.joining.pop(replica.group)
            if scope := self._scopes.get(replica.group):
                scope.replicas[replica.group] = replica
            self._changed_groups.add(replica.group)

    def _stop_serving(self, group: GroupId) -> None:
        self.replicas.pop(group, None)
        self.joining.pop(group, None)
        if scope := self._scopes.get(group):
            scope.replicas.pop(group, None)

    def remove(self, replica: Replica) -> None:
        """Drop a replica that left its group. The caller deletes its keys in this turn."""
        assert self.find(replica.group) is replica
        if replica.is_leader:  # of a dropped database
            replica.raft.step_down()
        self._leaders.pop(replica.group, None)
        self._stop_serving(replica.group)
        self._withdrawn.pop(replica.group, None)
        self._retire(replica)
        self.record_cache.dead_spans.clear(replica.group)
        replica.members = {}  # so that it sends no more messages
        self._close(replica, NoLeader(f"{self.node_id} has no replica of this partition any more"))

    def _close(self, replica: Replica, error: KotobaError) -> None:
        replica.close(error)
        self._tell_watches([replica.group])
        self._changed_groups.add(replica.group)

    def _retire(self, replica: Replica) -> None:
        """Exclude ``replica`` from all further flushes."""
        replica.dirty, replica.sleeps = True, False  # so marking it has no effect
        self.awake.pop(replica.group, None)
        self._dirty = [other for other in self._dirty if other is not replica]

    # Databases.

    def scope(self, partitions: Partitions) -> Scope[Replica]:
        """The scope of a database. It is created on first use, and lasts until it is ended."""
        scope = self._scopes.get(partitions.groups[0])
        if scope is not None and scope.partitions == partitions:
            return scope
        scope = Scope(partitions, self._clock)
        for group in partitions.groups:
            if (dropped := self._scopes.get(group)) and dropped.partitions is not None:
                self.end_scope(dropped.partitions)
            self._scopes[group] = scope
            if (replica := self.find(group)) is not None:
                replica.scope = scope
            if group in self.replicas:
                scope.replicas[group] = self.replicas[group]
        return scope

    def end_scope(self, partitions: Partitions) -> None:
        """End the scope of a dropped database, since its groups may be reused."""
        scope = self._scopes.get(partitions.groups[0])
        if scope is not None and scope.partitions == partitions:
            scope.replicas.clear()
            for group in partitions.groups:
                del self._scopes[group]

    # Replacing a replica by a snapshot.

    def withdraw(self, replica: Replica) -> None:
        """Stop serving from ``replica``. Its Raft runs until :meth:`renew` or :meth:`discard`."""
        assert self.find(replica.group) is replica
        self._stop_serving(replica.group)
        self._withdrawn[replica.group] = replica
        self._close(replica, NoLeader("this replica is being replaced by a snapshot; ask again"))

    def discard(self, replica: Replica) -> None:
        """Drop a withdrawn replica together with its Raft."""
        del self._withdrawn[replica.group]
        self._retire(replica)

    def renew(self, replica: Replica, configuration: Configuration) -> None:
        """Replace ``replica`` after a durable snapshot. The new object takes over its Raft."""
        self.discard(replica)
        renewed = self._replica(
            replica.group, replica.id, replica.members, replica.initial_cluster, before=replica
        )
        renewed.raft.restore(configuration)
        assert renewed.applied == renewed.raft.applied, "as it was applied at the snapshot's index"
        self._take_in(renewed)
        self.mark(renewed)

    # Activity.

    def mark(self, replica: Replica) -> None:
        """Schedule ``replica`` for the next flush, and end its quiescence."""
        if replica.sleeps:
            self._wake(replica, asyncio.get_running_loop().time())
        if not replica.dirty:
            replica.dirty = True
            self._dirty.append(replica)
        self._schedule()

    def wake_all(self) -> None:
        """End the quiescence of all replicas, because its conditions may no longer hold."""
        now = asyncio.get_running_loop().time()
        for replica in self._all():
            if replica.sleeps:
                self._wake(replica, now)

    def wake(self, groups: Iterable[GroupId]) -> None:
        """Like :meth:`wake_all`, for the replicas of ``groups``."""
        now = asyncio.get_running_loop().time()
        for replica in map(self.find, groups):
            if replica is not None and replica.sleeps:
                self._wake(replica, now)

    def _wake(self, replica: Replica, now: float) -> None:
        replica.wake(now)
        self.awake[replica.group] = replica

    def _take_awake(self) -> list[Replica]:
        """The replicas to tick, in the order of their groups. The others leave ``awake``."""
        if quiescent := [group for group, replica in self.awake.items() if replica.sleeps]:
            self._tell_watches(quiescent)
            for group in quiescent:
                del self.awake[group]
        return [self.awake[group] for group in sorted(self.awake)]

    def take_changed_groups(self) -> set[GroupId]:
        """The groups whose replica was added, removed, flushed or marked since the last call.

        Nothing else can change a term, a role or a configuration.
        """
        changed, self._changed_groups = self._changed_groups, set()
        for replica in self._dirty:
            changed.add(replica.group)
        return changed

    def watch(self) -> Watch:
        """A new watch of the replicas, for a task that lasts as long as this host."""
        self._watches.append(Watch(self.replicas, self.awake))
        return self._watches[-1]

    def _tell_watches(self, groups: list[GroupId]) -> None:
        for watch in self._watches:
            watch.noted.update(groups)

    # Admission of writes.

    def set_full(self, nodes: frozenset[NodeId]) -> None:
        """Record the set of servers whose disks are full."""
        if not nodes and not self._full:
            return
        self._full = nodes
        for replica in self.replicas.values():
            replica.room = self._room_of(replica)

    def hold_writes(self, *, are_held: bool) -> None:
        """Block or allow client writes on all local leaders (``jobs/standby/restart_fence.py``)."""
        self.holds_writes = are_held
        for replica in (*self.replicas.values(), *self.joining.values()):
            replica.holds_writes = are_held

    def _room_of(self, replica: Replica) -> Room:
        if not self._full:
            return "enough"
        voters = [replica.members.get(voter) for voter in replica.raft.voters]
        roomy = sum(voter not in self._full for voter in voters)
        if 2 * roomy <= len(voters):
            return "nowhere"
        return "elsewhere" if self.node_id in self._full else "enough"
