"""Multi-Raft host: drives all Raft groups of a server in one flush loop, with group commit.

A *flush* handles the Readys of all replicas that have work. Their log entries, votes and applied
mutations are written as one batch, and their messages leave as one frame per peer. The write-ahead
log is then synced off the event loop while the next batch accumulates. Acknowledgements, votes and
the leader's own match index follow that sync. So 64 operations in 64 groups cost one sync and one
frame per peer.

This module enforces the ordering that safety requires:

1. Entries and votes are in the engine before any message that could reveal them is sent.
2. ``messages_after_persist`` of a :class:`~cluster_core.raft.Ready` are sent only after the sync
   that covers them. So are its other messages while the clock is ahead of its durable ceiling.
3. A client gets its response only after the entry is applied, which requires a durable majority.
4. The first failed write or sync is final, and none of it is ever reported as persisted.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import cache, cached_property, partial
from itertools import chain
from statistics import median
from types import TracebackType
from typing import Final

from cluster_core.common.config import ClusterConfig
from cluster_core.common.deadlines import Ticker
from cluster_core.common.hlc import HybridClock
from cluster_core.common.memory import MemoryBudget
from cluster_core.common.metrics import Durations
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import RAFT, Batch, Engine, Random
from cluster_core.common.supervision import is_crash, spawn
from cluster_core.common.types import META_GROUP, GroupId, NodeId, ReplicaId
from cluster_core.errors import (
    KotobaError,
    NoLeader,
    StorageDamaged,
    StorageFailed,
    StorageFull,
    Unavailable,
)
from cluster_core.raft import Configuration, LostEntries, Ready, SnapshotNeeded
from cluster_core.raft.messages import Message, Vote
from cluster_core.replication.ack_barrier import AckBarrier
from cluster_core.replication.commit_notices import CommitNotices
from cluster_core.replication.failover import Failover
from cluster_core.replication.replica import Replica, Room
from cluster_core.replication.scope import Scope
from cluster_core.replication.waiters import Waiters
from cluster_core.replication.watches import Watch
from cluster_core.storage import keys
from cluster_core.storage.cache import RecordCache

__all__ = ["CEILING_KEY", "ReplicationHost"]

log = logging.getLogger("kotoba.replication")

CEILING_KEY: Final = keys.NODE_SCOPE + b"clock-ceiling"

SYNCS_MEASURED: Final = 32
"""The number of recent syncs whose duration is kept. A median needs a quarter of them."""

APPLY_BYTES_PER_FLUSH: Final = 512 << 10
"""After applying this much, about 7,000 keys or 20 ms, the other partitions apply in later flushes.
Their messages and log writes do not wait, so heartbeats stay on time behind a large transaction.
"""

TABLES_PER_FLUSH: Final = 4.0
"""The same bound for SST ingestions. Each blocks the event loop for four syncs, and a server that
catches up with a restore has thousands to apply.
"""

Heard = tuple[Collection[ReplicaId], Collection[ReplicaId], bool]


class _Unsynced:
    """The reports and messages that wait for the next sync."""

    __slots__ = ("ceiling", "is_asked_for", "messages", "persisted")

    def __init__(self) -> None:
        self.persisted: list[tuple[Replica, int, int]] = []
        self.messages: list[tuple[Replica, Message]] = []
        self.ceiling = 0
        self.is_asked_for = False

    def __bool__(self) -> bool:
        return bool(self.persisted or self.messages or self.ceiling or self.is_asked_for)


class _Fatal:
    """A context in which any failure stops all replicas of this host.

    A failure between a Ready and its write leaves it half done, so none of it may be reported as
    persisted. A write passes a dozen of these; ``contextmanager`` would be four times slower.
    """

    __slots__ = ("_fail", "_what")

    def __init__(self, what: str, fail: Callable[[str, BaseException], None]) -> None:
        self._what = what
        self._fail = fail

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, _: TracebackType | None) -> bool:
        if error is None or not is_crash(error):
            return False
        self._fail(self._what, error)
        return True


class ReplicationHost:
    """Owns the replicas of one server, and runs their ticks, flushes and syncs.

    ``send(peer, messages)`` passes Raft messages to the peer RPC layer.
    """

    _closed: bool = False
    _written: bool = False
    """True if anything was written since the last sync began."""
    _full: frozenset[NodeId] = frozenset()
    holds_writes: bool = False

    def __init__(
        self,
        *,
        node_id: NodeId,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        random: Random,
        steady_s: Callable[[], float],
        send: Callable[[NodeId, list[Message]], None],
        on_leader: Callable[[Replica], None],
        on_storage_failed: Callable[[KotobaError], None],
        memory: MemoryBudget | None = None,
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
        self._scopes: dict[GroupId, Scope] = {}
        self.record_cache: Final = RecordCache(engine, config.storage.cache_bytes_max, memory)
        self.storage_error: KotobaError | None = None
        self.members_heard: Callable[[Replica], Heard] = lambda replica: ((), (), False)
        """Returns the arguments of :meth:`Raft.tick` for a led group."""
        self.on_tick: Callable[[], None] = lambda: None
        """Called after the groups' ticks, so that reads started there share the heartbeat round."""
        self.on_crash: Callable[[BaseException], None] = lambda error: None
        """Called when a bug, rather than the disk, stops this host."""
        self._engine, self._clock = engine, clock
        self._config = config
        self._random = random
        self._steady_s = steady_s
        self._notices = CommitNotices(send)
        self._on_leader = on_leader
        self._on_storage_failed = on_storage_failed
        self._dirty: list[Replica] = []
        self._changed_groups: set[GroupId] = set()
        self._scheduled = False
        self._unsynced = _Unsynced()
        self._sync_task: asyncio.Task[None] | None = None
        self._syncs = 0
        """The number of syncs begun since startup."""
        self._sync_waiters: Waiters[None] = Waiters()
        """Each waits for the number of the sync that covers all writes before it."""
        self._sync_ticks: int | None = None
        """Ticks since the current sync began."""
        self._sync_times: deque[float] = deque(maxlen=SYNCS_MEASURED)
        """The durations of recent syncs, in seconds."""
        self._tick_task: asyncio.Task[None] | None = None
        self.syncs: Final = Durations()
        self.flushes: Final = Durations()
        self.delays: Final = Durations()
        """The lateness of ticks, which shows how long the event loop was blocked."""
        self._failover = Failover(config.raft, random, self._campaign)
        self._leaders: dict[GroupId, tuple[ReplicaId, int]] = {}
        self.on_snapshot_needed: Callable[[Replica, SnapshotNeeded], None] = _ignore
        self.on_checkpoint: Callable[[Replica, int], None] = lambda replica, index: None
        """Called while the engine holds exactly a replica's state at a checkpoint."""
        self.on_difference: Callable[[Replica], None] = lambda replica: None
        """Called with a replica that has been marked as diverged."""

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
            holds=AckBarrier(self._clock) if scope is None else scope.holds,
            record_cache=self.record_cache,
            before=before,
        )
        replica.holds_writes = self.holds_writes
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

    def scope(self, partitions: Partitions) -> Scope:
        """The scope of a database. It is created on first use, and lasts until it is ended."""
        scope = self._scopes.get(partitions.groups[0])
        if scope is not None and scope.partitions == partitions:
            return scope
        scope = Scope(partitions, self._clock)
        for group in partitions.groups:
            if (dropped := self._scopes.get(group)) is not None:
                self.end_scope(dropped.partitions)
            self._scopes[group] = scope
            if (replica := self.find(group)) is not None:
                replica.holds = scope.holds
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

    def _all(self) -> Iterator[Replica]:
        """All replicas whose Raft is running."""
        return chain(self.replicas.values(), self.joining.values(), self._withdrawn.values())

    def start(self) -> None:
        self._tick_task = spawn(self._tick_forever())
        for replica in self._all():
            self.mark(replica)

    async def stop(self) -> None:
        """Stop at once. Any leader transfers must be done beforehand."""
        self._closed = True
        self._failover.close()
        self._notices.close()
        tasks = [task for task in (self._tick_task, self._sync_task) if task is not None]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        error = self._stopping()
        self._sync_waiters.fail(error)
        for replica in self._all():
            self._close(replica, error)

    def _stopping(self) -> Unavailable:
        return Unavailable(f"{self.node_id} is stopping")

    # Public interface.

    @property
    def is_closed(self) -> bool:
        return self._closed

    @property
    def sync_ms(self) -> float:
        """The median duration of recent syncs; 0 if there were too few."""
        measured = 4 * len(self._sync_times) >= SYNCS_MEASURED
        return 1000 * median(self._sync_times) if measured else 0.0

    @property
    def is_renewing(self) -> bool:
        """True while any local replica is withdrawn for replacement by a snapshot."""
        return bool(self._withdrawn)

    def find(self, group: GroupId) -> Replica | None:
        """The local replica of ``group``, whether or not it may serve requests."""
        return self.replicas.get(group) or self.joining.get(group) or self._withdrawn.get(group)

    def take_changed_groups(self) -> set[GroupId]:
        """The groups whose replica was added, removed, flushed or marked since the last call.

        Nothing else can change a term, a role or a configuration.
        """
        stirred, self._changed_groups = self._changed_groups, set()
        for replica in self._dirty:
            stirred.add(replica.group)
        return stirred

    def watch(self) -> Watch:
        """A new watch of the replicas, for a task that lasts as long as this host."""
        self._watches.append(Watch(self.replicas, self.awake))
        return self._watches[-1]

    def _tell_watches(self, groups: list[GroupId]) -> None:
        for watch in self._watches:
            watch.noted.update(groups)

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

    def flush_soon(self) -> None:
        """Schedule a flush that no replica needs, for example to persist the clock ceiling."""
        self._schedule()

    def _schedule(self) -> None:
        if not self._scheduled and not self._closed:
            self._scheduled = True
            asyncio.get_running_loop().call_soon(self._flush)

    def on_messages(self, peer: NodeId, messages: list[Message]) -> None:
        """Step Raft messages from ``peer``. Those with an unknown source or group are dropped."""
        if self.storage_error is not None:
            return
        covered = self._clock.is_covered(self._clock.latest)
        outbox: dict[NodeId, list[Message]] = {}
        with self._fatal("a Raft message"):
            for message in messages:
                replica = self.find(message.group)
                if replica is None or replica.members.get(message.source) != peer:
                    continue
                if replica.sleeps:
                    self._wake(replica, asyncio.get_running_loop().time())
                raft = replica.raft
                raft.step(message)
                if type(message) is Vote:
                    self._failover.on_vote(replica, message)
                if covered and not replica.dirty and (replies := raft.take_replies()):
                    self._route(replica, replies, outbox)
                if not replica.dirty and raft.has_ready():
                    self.mark(replica)
                elif not replica.dirty and raft.commit_untold:
                    self._notices.add(replica)
        if outbox and self.storage_error is None:
            self._send_all(outbox)

    def on_peer_down(self, peer: NodeId) -> None:
        """Handle a broken stream: groups led by ``peer`` campaign before their election timeout."""
        if self.storage_error is not None:
            return
        for replica in self._all():
            if replica.leader == peer:
                lost = replica.raft.leader
                replica.raft.leader_lost()
                self._failover.leader_lost(replica, lost)
            elif replica.is_leader:
                for other, node in replica.members.items():
                    if node == peer:
                        replica.raft.peer_unreachable(other)
            self.mark(replica)

    def elect(self, replica: Replica) -> None:
        """Campaign with a founding voter, without waiting for the election timeout."""
        self._failover.founded(replica)

    def _campaign(self, replica: Replica) -> None:
        replica.raft.campaign()
        self.mark(replica)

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

    # The flush.

    def _flush(self, budget: float = 1.0) -> None:
        self._scheduled = False
        if self._closed:
            return
        if self.storage_error is not None:
            self._discard()
            return
        began = self._steady_s()
        with self._fatal("a flush"):
            self._flush_dirty(budget)
        self.flushes.add(self._steady_s() - began)

    def _discard(self) -> None:
        """Drop pending work: after a disk failure, nothing may be sent or accumulate."""
        dirty, self._dirty = self._dirty, []
        for replica in dirty:
            replica.dirty = False

    def _flush_dirty(self, budget: float) -> None:
        dirty, self._dirty = self._dirty, []
        batch = self._engine.batch()
        outbox: dict[NodeId, list[Message]] = {}
        unsynced = self._unsynced
        covered = self._clock.is_covered(self._clock.latest)
        turns = []
        for replica in dirty:
            replica.dirty = False
            replica.start_reads()
            applies = budget > 0 or replica.group == META_GROUP
            ready = replica.raft.ready(apply=applies)
            turns.append((replica, ready))
            budget -= self._take(replica, ready, batch)
            if replica.raft.commit_untold:
                self._notices.add(replica)
            if not applies and replica.raft.has_ready():
                self.mark(replica)  # ahead of those that have had their turn
            if not covered:
                unsynced.messages += [(replica, message) for message in ready.messages]
            elif ready.messages:
                self._route(replica, ready.messages, outbox)
            for message in ready.messages_after_persist:
                unsynced.messages.append((replica, message))
        ceiling = self._clock.wanted_ceiling()
        if ceiling is not None and ceiling > unsynced.ceiling:
            batch.put(RAFT, CEILING_KEY, ceiling.to_bytes(8, "big"))
            unsynced.ceiling = ceiling
        if len(batch):
            self._engine.write(batch)
            self._written = True
        self._send_all(outbox)
        for replica, ready in turns:
            self._finish(replica, ready)
        if unsynced and self._sync_task is None:
            self._sync_task = spawn(self._sync_all())

    def _take(self, replica: Replica, ready: Ready, batch: Batch) -> float:
        """Add the writes and applies of ``ready`` to ``batch``. Returns the budget share used."""
        if ready.hard_state is not None:
            replica.log.save_hard_state(batch, ready.hard_state)
        if ready.entries:
            replica.log.append(batch, ready.entries)
            last = ready.entries[-1]
            self._unsynced.persisted.append((replica, last.index, last.term))
        if not ready.committed:
            return 0
        tables, size = replica.tables_applied, replica.bytes_applied
        replica.apply(batch, ready.committed)
        return max(
            (replica.tables_applied - tables) / TABLES_PER_FLUSH,
            (replica.bytes_applied - size) / APPLY_BYTES_PER_FLUSH,
        )

    def _finish(self, replica: Replica, ready: Ready) -> None:
        """After the write, wake the replica's waiters and schedule its next work."""
        if ready.committed:
            replica.written()
        if replica.differs:
            self.on_difference(replica)
        if replica.checkpoint:
            self.on_checkpoint(replica, replica.checkpoint)
            replica.checkpoint = 0
        for need in ready.snapshots:
            self.on_snapshot_needed(replica, need)
        replica.finish_turn(ready)
        self._changed_groups.add(replica.group)
        if self._full:
            replica.room = self._room_of(replica)  # its voters may have changed
        if self.joining and replica.group in self.joining:
            self._note_joined(replica)
        if ready.role_changed:
            self._note_leader(replica)
        if replica.owes_commit():
            self.tell_commit(replica)
        if replica.raft.has_ready():
            self.mark(replica)

    def tell_commit(self, replica: Replica) -> None:
        """Send the commit index to the followers of ``replica`` now, for readers that wait."""
        replica.await_applied()
        if replica.raft.commit_untold and not self._closed:
            self._notices.send_now(replica)

    async def synced(self) -> None:
        """Flush, and wait until all writes are durable. Raises the error that stopped this host."""
        self._flush(math.inf)
        if self.storage_error is not None:
            raise self.storage_error
        if self._closed:
            raise self._stopping()
        waiter = self._sync_waiters.wait(self._syncs + 1)
        if self._sync_task is None:
            self._sync_task = spawn(self._sync_all())
        await waiter

    def write(self, batch: Batch) -> None:
        """Write ``batch`` after all earlier writes. Raises the error that stopped this host."""
        if self.storage_error is None:
            with self._fatal("a write"):
                self._engine.write(batch)
                self._written = True
        if self.storage_error is not None:
            raise self.storage_error

    def persist(self, batch: Batch) -> None:
        """Like :meth:`write`, and schedule a sync without waiting for it."""
        self.write(batch)
        self._unsynced.is_asked_for = True
        self.flush_soon()

    def truncate(self, replica: Replica, keep_bytes: int, bytes_max: int) -> None:
        """Raft log compaction: trim a log that has grown to 1.5 times ``keep_bytes``.

        From ``bytes_max`` on, entries are no longer kept for lagging followers.
        """
        raft, log = replica.raft, replica.log
        size = log.size
        if self.storage_error is not None or size < keep_bytes + keep_bytes // 2:
            return
        keep_entries = raft.last_index - log.index_behind(size - keep_bytes)
        point = raft.truncation_point(keep_entries, spare_followers=size < bytes_max)
        if log.bytes_up_to(point) < keep_bytes // 4:
            return
        with self._fatal("a truncation"):
            batch = self._engine.batch()
            replica.log.truncate(batch, point)
            self._engine.write(batch)
            self._written = True
            raft.truncated_to(point)

    def _route(
        self,
        replica: Replica,
        messages: tuple[Message, ...],
        outbox: dict[NodeId, list[Message]],
    ) -> None:
        members = replica.members
        for message in messages:
            node = members.get(message.target)
            if node is None:
                continue
            box = outbox.get(node)
            if box is None:
                outbox[node] = [message]
            else:
                box.append(message)

    def _send_all(self, outbox: dict[NodeId, list[Message]]) -> None:
        for peer, messages in outbox.items():
            self._notices.send(peer, messages)

    async def _sync_all(self) -> None:
        """Sync until nothing is waiting. Each sync covers all writes before its start."""
        try:
            with self._fatal("a sync"):
                while (self._unsynced or self._sync_waiters) and self.storage_error is None:
                    taken, self._unsynced = self._unsynced, _Unsynced()
                    self._syncs += 1
                    if self._written:
                        self._written = False
                        self._sync_ticks = 0
                        began = self._steady_s()
                        await self._engine.sync()
                        self._sync_ticks = None
                        self._sync_times.append(self._steady_s() - began)
                        self.syncs.add(self._sync_times[-1])
                    if self.storage_error is None:
                        self._synced(taken)
        finally:
            self._sync_ticks = None
            self._sync_task = None

    def _synced(self, taken: _Unsynced) -> None:
        if taken.ceiling:
            self._clock.ceiling_persisted(taken.ceiling)
        self._sync_waiters.tell(None, up_to=self._syncs)
        for replica, index, term in taken.persisted:
            replica.persisted(index, term)
            if not replica.dirty and replica.raft.has_ready():
                self.mark(replica)
        outbox: dict[NodeId, list[Message]] = {}
        for replica, message in taken.messages:
            if message.target == replica.id and replica.members:  # else it was removed
                replica.raft.step(message)
                self.mark(replica)
            else:
                self._route(replica, (message,), outbox)
        self._send_all(outbox)

    # Time.

    async def _tick_forever(self) -> None:
        """Tick periodically, without catching up after a stall or a suspended process.

        A burst of ticks would start elections for a period in which no message could be received.
        """
        ticks = Ticker(self._config.raft.tick_ms / 1000)
        while True:
            self.delays.add(await ticks.next())
            self._tick(asyncio.get_running_loop().time())

    def _tick(self, now: float) -> None:
        awake = self._take_awake()
        with self._fatal("a tick"):
            for replica in awake:
                replica.expire(now)
            if self.storage_error is None:
                if self._disk_stalled():
                    self._give_up_leaderships()
                else:
                    self._tick_groups(awake, now)
            self.on_tick()

    def _tick_groups(self, awake: list[Replica], now: float) -> None:
        for replica in awake:
            if replica.is_leader:
                replica.raft.tick(*self.members_heard(replica))
                replica.note_levels(now)
            else:
                replica.raft.tick()
            if replica.raft.has_ready():
                self.mark(replica)
            elif replica.raft.is_quiescent:
                replica.sleeps = replica.is_idle and replica.evaluation is not None
        if self._clock.wanted_ceiling() is not None:
            self._schedule()

    def _disk_stalled(self) -> bool:
        """True if a sync is overdue. No heartbeats are sent then, as they vouch for the disk.

        This counts ticks, not time: after an event-loop stall, the sync may have ended long ago.
        """
        if self._sync_ticks is None:
            return False
        self._sync_ticks += 1
        return self._sync_ticks > self._config.raft.election_ticks

    def _give_up_leaderships(self) -> None:
        for replica in self.replicas.values():
            if replica.is_leader:
                replica.raft.step_down()
                self.mark(replica)

    # Failure.

    def check_storage(self) -> None:
        """Give up all replicas if a read or the scrub has found the store damaged."""
        if self.storage_error is None and self._engine.state == "failed":
            with self._fatal("a write"):
                self._engine.write(self._engine.batch())  # raises the engine's own error

    def _fail_storage(self, error: KotobaError) -> None:
        """Stop all replicas permanently. Other servers handle this server's client requests."""
        if self.storage_error is not None:
            return
        level = logging.WARNING if isinstance(error, StorageFull) else logging.ERROR
        log.log(level, "this server stops using its store: %s", error)
        self.storage_error = error
        self._sync_waiters.fail(error)
        self._unsynced = _Unsynced()
        # After damage, reads in progress are retried on another replica.
        kind = NoLeader if isinstance(error, StorageDamaged) else Unavailable
        for replica in self._all():
            replica.sleeps = False
            if replica.is_leader:
                replica.raft.step_down()
            self._close(replica, kind(f"the disk of {self.node_id} failed: {error.detail}"))
        for scope in self._scopes.values():
            scope.replicas.clear()
        self.replicas.clear()
        self.joining.clear()
        self._withdrawn.clear()
        self.awake.clear()
        self._discard()
        self._on_storage_failed(error)

    @cached_property
    def _fatal(self) -> Callable[[str], _Fatal]:
        return cache(partial(_Fatal, fail=self._fail_in))

    def _fail_in(self, what: str, error: BaseException) -> None:
        if isinstance(error, StorageFailed | StorageFull):
            self._fail_storage(error)
        elif isinstance(error, LostEntries):
            self._fail_storage(StorageDamaged("its Raft log lacks entries that it acknowledged"))
        else:
            log.error("%s failed", what, exc_info=error)
            self.on_crash(error)
            self._fail_storage(StorageFailed(f"an internal error in {what}", private=repr(error)))

    # Leadership.

    def _note_leader(self, replica: Replica) -> None:
        seen = (replica.raft.leader, replica.raft.term)
        if self._leaders.get(replica.group) != seen:
            self._leaders[replica.group] = seen
            if replica.raft.leader:
                self._on_leader(replica)

    def transfer(self, replica: Replica, node: NodeId) -> bool:
        """Start a leader transfer to ``node``. Returns False if that is impossible."""
        target = replica.voter_at(node)
        if not replica.is_leader or target is None or target == replica.id:
            return False
        replica.raft.transfer_leadership(target)
        self.mark(replica)
        return True

    def retire(self) -> None:
        """Keep all replicas from campaigning, because this server is about to stop."""
        for replica in self._all():
            replica.raft.retire()

    def abort_transfers(self, node: NodeId) -> None:
        """Abort all leader transfers to ``node``, which no longer accepts them."""
        for replica in self.replicas.values():
            target = replica.voter_at(node)
            if target is not None and replica.is_leader:
                replica.raft.abort_transfer(target)
                self.mark(replica)


def _ignore(replica: Replica, need: SnapshotNeeded) -> None:
    """Fail the request on a host without a snapshot sender. Raft will repeat it."""
    replica.raft.snapshot_failed(need.target)
