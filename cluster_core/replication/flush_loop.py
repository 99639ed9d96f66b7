"""Flush loop: persists and applies the Readys of all local Raft groups, with group commit.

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

import asyncio
import logging
import math
from collections import deque
from collections.abc import Callable
from statistics import median
from typing import Final

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import RAFT, Batch, Engine, Random
from cluster_core.common.reports.metrics import Durations
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.supervision import is_crash, spawn
from cluster_core.common.types import META_GROUP, NodeId
from cluster_core.errors import (
    KotobaError,
    NoLeader,
    StorageDamaged,
    StorageFailed,
    StorageFull,
    Unavailable,
)
from cluster_core.raft import LostEntries, Ready, SnapshotNeeded
from cluster_core.raft.messages import Entry, Message
from cluster_core.replication.commit_notices import CommitNotices
from cluster_core.replication.replica import Replica
from cluster_core.replication.replica_set import ReplicaSet
from cluster_core.replication.waiters import Waiters
from cluster_core.storage import keys

__all__ = ["CEILING_KEY", "FlushLoop"]

log = logging.getLogger("kotoba.replication")

CEILING_KEY: Final = keys.NODE_SCOPE + b"clock-ceiling"

SYNCS_MEASURED: Final = 32
"""The number of recent syncs whose duration is kept. A median needs a quarter of them."""

APPLY_BYTES_PER_FLUSH: Final = 96 << 10
"""After applying this much, about 1,300 keys or 4 ms, the other partitions apply in later flushes.
Their messages and log writes do not wait, so heartbeats stay on time behind a large transaction.
"""

TABLES_PER_FLUSH: Final = 4.0
"""The same bound for SST ingestions. Each blocks the event loop for four syncs, and a server that
catches up with a restore has thousands to apply.
"""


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


class FlushLoop(ReplicaSet):
    """Runs the flushes and syncs of a server's replicas, and stops them all after a failure.

    ``send(peer, messages)`` passes Raft messages to the peer RPC layer.
    """

    _closed: bool = False
    _written: bool = False
    """True if anything was written since the last sync began."""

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
        super().__init__(node_id, engine, clock, config, random, memory)
        self.storage_error: KotobaError | None = None
        self.on_crash: Callable[[BaseException], None] = lambda error: None
        """Called when a bug, rather than the disk, stops this host."""
        self._steady_s = steady_s
        self._notices = CommitNotices(send)
        self._on_leader = on_leader
        self._on_storage_failed = on_storage_failed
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
        self.syncs: Final = Durations()
        self.flushes: Final = Durations()
        self.on_snapshot_needed: Callable[[Replica, SnapshotNeeded], None] = _ignore
        self.on_checkpoint: Callable[[Replica, Entry], None] = lambda replica, entry: None
        """Called while the engine holds exactly a replica's state at a checkpoint."""
        self.on_difference: Callable[[Replica], None] = lambda replica: None
        """Called with a replica that has been marked as diverged."""

    @property
    def is_closed(self) -> bool:
        return self._closed

    @property
    def sync_ms(self) -> float:
        """The median duration of recent syncs; 0 if there were too few."""
        measured = 4 * len(self._sync_times) >= SYNCS_MEASURED
        return 1000 * median(self._sync_times) if measured else 0.0

    def _stopping(self) -> Unavailable:
        return Unavailable(f"{self.node_id} is stopping")

    # The flush.

    def flush_soon(self) -> None:
        """Schedule a flush that no replica needs, for example to persist the clock ceiling."""
        self._schedule()

    def _schedule(self) -> None:
        if not self._scheduled and not self._closed:
            self._scheduled = True
            asyncio.get_running_loop().call_soon(self._flush)

    def _flush(self, budget: float = 1.0) -> None:
        self._scheduled = False
        if self._closed:
            return
        if self.storage_error is not None:
            self._discard()
            return
        began = self._steady_s()
        try:
            self._flush_dirty(budget)
        except BaseException as error:
            self._fail_in("a flush", error)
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
        if outbox:
            self._send_all(outbox)
        for replica, ready in turns:
            self._finish(replica, ready)
        if self._sync_task is None and unsynced:
            self._sync_task = spawn(self._sync_all())

    def _take(self, replica: Replica, ready: Ready, batch: Batch) -> float:
        """Add the writes and applies of ``ready`` to ``batch``. Returns the budget share used."""
        if ready.hard_state is not None:
            replica.log.save_hard_state(batch, ready.hard_state)
        if ready.entries:
            replica.log.append(batch, ready.entries)
            replica.scope.bytes_logged += sum([len(entry.data) for entry in ready.entries])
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
            replica.checkpoint = None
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
        if replica.evaluation is not None and replica.owes_commit():
            self.tell_commit(replica)
        if replica.raft.has_ready():
            self.mark(replica)

    def _note_leader(self, replica: Replica) -> None:
        seen = (replica.raft.leader, replica.raft.term)
        if self._leaders.get(replica.group) != seen:
            self._leaders[replica.group] = seen
            if replica.raft.leader:
                self._on_leader(replica)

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
            try:
                self._engine.write(batch)
                self._written = True
            except BaseException as error:
                self._fail_in("a write", error)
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
        try:
            batch = self._engine.batch()
            replica.log.truncate(batch, point)
            self._engine.write(batch)
            self._written = True
            raft.truncated_to(point)
        except BaseException as error:
            self._fail_in("a truncation", error)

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
        except BaseException as error:
            self._fail_in("a sync", error)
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
        if outbox:
            self._send_all(outbox)

    def _disk_stalled(self) -> bool:
        """True if a sync is overdue. No heartbeats are sent then, as they vouch for the disk.

        This counts ticks, not time: after an event-loop stall, the sync may have ended long ago.
        """
        if self._sync_ticks is None:
            return False
        self._sync_ticks += 1
        return self._sync_ticks > self._config.raft.election_ticks

    # Failure.

    def check_storage(self) -> None:
        """Give up all replicas if a read or the scrub has found the store damaged."""
        if self.storage_error is None and self._engine.state == "failed":
            try:
                self._engine.write(self._engine.batch())  # raises the engine's own error
            except BaseException as error:
                self._fail_in("a write", error)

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

    def _fail_in(self, what: str, error: BaseException) -> None:
        """Stop all replicas of this host. A cancellation or a request to exit is raised again.

        A failure between a Ready and its write leaves it half done, so none of it may be reported
        as persisted.
        """
        if not is_crash(error):
            raise error
        if isinstance(error, StorageFailed | StorageFull):
            self._fail_storage(error)
        elif isinstance(error, LostEntries):
            self._fail_storage(StorageDamaged("its Raft log lacks entries that it acknowledged"))
        else:
            log.error("%s failed", what, exc_info=error)
            self.on_crash(error)
            self._fail_storage(StorageFailed(f"an internal error in {what}", private=repr(error)))


def _ignore(replica: Replica, need: SnapshotNeeded) -> None:
    """Fail the request on a host without a snapshot sender. Raft will repeat it."""
    replica.raft.snapshot_failed(need.target)
