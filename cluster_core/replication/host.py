"""All Raft groups of one node in one flush loop.

A *flush* is one turn of all replicas that have something to do: their log entries, votes and
applied mutations go into one batch, written at once; their messages leave as one frame per peer.
The write-ahead log is then synced beside the loop while the next batch gathers, and what must wait
for that sync (acknowledgements, votes, a leader's own count) follows it. So 64 operations in 64
groups cost one sync and one frame per peer.

The order that safety needs, kept here in one place:

1. entries and votes are in the engine before a message that could reveal them leaves this node;
2. what :class:`~cluster_core.raft.Ready` calls ``messages_after_persist`` leaves only when the sync
   that covers them is done; so does everything while the clock is ahead of its durable ceiling;
3. a client is answered only after the entry is applied, which needs a durable majority;
4. the first failed write or sync is final: nothing of it is ever reported as persisted.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import deque
from collections.abc import Callable, Collection, Iterator
from itertools import chain
from statistics import median
from types import TracebackType
from typing import Final

from cluster_core.common.config import ClusterConfig
from cluster_core.common.deadlines import Ticker
from cluster_core.common.hlc import HybridClock
from cluster_core.common.metrics import Durations
from cluster_core.common.ports import RAFT, Batch, Engine, Random
from cluster_core.common.supervision import is_crash, spawn
from cluster_core.common.types import GroupId, NodeId, ReplicaId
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
from cluster_core.replication.failover import Failover
from cluster_core.replication.replica import Replica, Room
from cluster_core.replication.waiters import Waiters
from cluster_core.storage import keys
from cluster_core.storage.cache import RecordCache

__all__ = ["CEILING_KEY", "ReplicationHost"]

log = logging.getLogger("kotoba.replication")

CEILING_KEY: Final = keys.NODE_SCOPE + b"clock-ceiling"

SYNCS_MEASURED: Final = 32
"""The last ones; by a quarter of them nothing can be said yet."""

TABLES_PER_FLUSH: Final = 4.0
"""Then the other replicas wait for the next. Each holds up the loop for four syncs, and a node that
catches up with a restore has thousands to apply."""

COMMIT_NOTICE_S: Final = 0.01
"""How long after a commitment followers are told, when no Append has told them by then. What it
delays is reads at followers and change events there; a notice at once would cost a single write as
much again as its replication."""


Heard = tuple[Collection[ReplicaId], Collection[ReplicaId]]


class _Unsynced:
    """What waits for the next sync."""

    __slots__ = ("ceiling", "is_asked_for", "messages", "persisted")

    def __init__(self) -> None:
        self.persisted: list[tuple[Replica, int, int]] = []
        self.messages: list[tuple[Replica, Message]] = []
        self.ceiling = 0
        self.is_asked_for = False

    def __bool__(self) -> bool:
        return bool(self.persisted or self.messages or self.ceiling or self.is_asked_for)


class _Fatal:
    """Whatever goes wrong between a Ready and its write leaves it half done: nothing of it may ever
    be reported as persisted, so the process is over as a replica. A write passes a dozen of these;
    ``contextmanager`` would take four times as long."""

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
    """See the module. ``send(peer, messages)`` hands a peer's messages to the mesh."""

    _closed: bool = False
    holds_writes: bool = False

    def __init__(  # noqa: PLR0915 (it only declares state)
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
    ) -> None:
        self.node_id = node_id
        self.replicas: dict[GroupId, Replica] = {}
        """Those that others may be served from."""
        self.joining: dict[GroupId, Replica] = {}
        """Those that were added to their group and do not have its state yet."""
        self._withdrawn: dict[GroupId, Replica] = {}
        self.holds = AckBarrier(clock)
        self.record_cache: Final = RecordCache(engine, config.storage.cache_bytes_max)
        self.storage_error: KotobaError | None = None
        self.members_heard: Callable[[Replica], Heard] = lambda replica: ((), ())
        """Of a group that is led here: who follows, and who is out of reach (:meth:`Raft.tick`)."""
        self.on_tick: Callable[[], None] = lambda: None
        """Called behind the groups' ticks: the readers that begin there share the round of the
        heartbeats."""
        self.on_crash: Callable[[BaseException], None] = lambda error: None
        """Called when a bug, not the disk, ends this host."""
        self._engine, self._clock = engine, clock
        self._config = config
        self._random = random
        self._steady_s = steady_s
        self._send = send
        self._on_leader = on_leader
        self._on_storage_failed = on_storage_failed
        self._dirty: list[Replica] = []
        self._stirred: set[GroupId] = set()
        self._scheduled = False
        self._unsynced = _Unsynced()
        self._written = False
        """Whether anything was written since the last sync began."""
        self._sync_task: asyncio.Task[None] | None = None
        self._syncs = 0
        """Begun since the start."""
        self._sync_waiters: Waiters[None] = Waiters()
        """Each at the number of the sync that covers all that was written before it came."""
        self._sync_ticks: int | None = None
        """Ticks since the sync began that is under way."""
        self._sync_times: deque[float] = deque(maxlen=SYNCS_MEASURED)
        """Of the last ones, in seconds."""
        self._tick_task: asyncio.Task[None] | None = None
        self.syncs: Final = Durations()
        self.flushes: Final = Durations()
        self.delays: Final = Durations()
        """Of ticks: something else held up the event loop."""
        self._failover = Failover(config.raft, random, self._campaign)
        self._leaders: dict[GroupId, tuple[ReplicaId, int]] = {}
        self._untold: dict[GroupId, Replica] = {}
        """Groups led here whose followers have not been told of the last commitments."""
        self.on_snapshot_needed: Callable[[Replica, SnapshotNeeded], None] = _ignore
        self.on_checkpoint: Callable[[Replica, int], None] = lambda replica, index: None
        """Called with a replica whose state in the engine is that right behind a checkpoint."""
        self.on_difference: Callable[[Replica], None] = lambda replica: None
        """Called with a replica that is marked as one that differs."""
        self._full: frozenset[NodeId] = frozenset()

    def add(
        self,
        group: GroupId,
        replica: ReplicaId,
        members: dict[ReplicaId, NodeId],
        initial_cluster: Configuration,
    ) -> None:
        """Bring this node's replica of ``group`` to life from what the engine holds."""
        assert self.find(group) is None, "a node has one replica of a group"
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
            holds=self.holds,
            record_cache=self.record_cache,
            before=before,
        )
        replica.holds_writes = self.holds_writes
        return replica

    def _take_in(self, replica: Replica) -> None:
        replica.room = self._room_of(replica)
        self.joining[replica.group] = replica
        self._note_joined(replica)

    def _note_joined(self, replica: Replica) -> None:
        if replica.has_joined:
            self.replicas[replica.group] = self.joining.pop(replica.group)
            self._stirred.add(replica.group)

    def remove(self, replica: Replica) -> None:
        """Forget a replica that its group has let go; its range is to be deleted in this turn."""
        assert not replica.is_leader
        assert self.find(replica.group) is replica
        self.replicas.pop(replica.group, None)
        self.joining.pop(replica.group, None)
        self._withdrawn.pop(replica.group, None)
        self._untold.pop(replica.group, None)
        self._retire(replica)
        replica.members = {}  # it says nothing any more
        why = f"{self.node_id} has no replica of partition {replica.group - 1} any more"
        self._close(replica, NoLeader(why))

    def _close(self, replica: Replica, error: KotobaError) -> None:
        replica.close(error)
        self._stirred.add(replica.group)

    def _retire(self, replica: Replica) -> None:
        """It takes part in no flush any more."""
        replica.dirty = True
        self._dirty = [other for other in self._dirty if other is not replica]

    # A replica that a snapshot replaces.

    def withdraw(self, replica: Replica) -> None:
        """Nothing is served by ``replica`` any more; its Raft goes on. :meth:`renew` follows, or
        :meth:`discard`."""
        assert self.find(replica.group) is replica
        self.replicas.pop(replica.group, None)
        self.joining.pop(replica.group, None)
        self._withdrawn[replica.group] = replica
        self._close(replica, NoLeader("this replica is being replaced by a snapshot; ask again"))

    def discard(self, replica: Replica) -> None:
        """Nothing comes of a withdrawn replica and its Raft any more."""
        del self._withdrawn[replica.group]
        self._retire(replica)

    def renew(self, replica: Replica, configuration: Configuration) -> None:
        """A snapshot has replaced ``replica``, durably: another one goes on with its Raft."""
        self.discard(replica)
        renewed = self._replica(
            replica.group, replica.id, replica.members, replica.initial_cluster, before=replica
        )
        renewed.raft.restore(configuration)
        assert renewed.applied == renewed.raft.applied, "as it was applied at the snapshot's index"
        self._take_in(renewed)
        self.mark(renewed)

    def _all(self) -> Iterator[Replica]:
        """All whose Raft is alive."""
        return chain(self.replicas.values(), self.joining.values(), self._withdrawn.values())

    def start(self) -> None:
        self._tick_task = spawn(self._tick_forever())
        for replica in self._all():
            self.mark(replica)

    async def stop(self) -> None:
        """Stop at once; handing over what is led here comes before it."""
        self._closed = True
        self._failover.close()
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

    # What others may ask.

    @property
    def is_closed(self) -> bool:
        return self._closed

    @property
    def sync_ms(self) -> float:
        """What a sync takes, typically; 0 after too few of them."""
        measured = 4 * len(self._sync_times) >= SYNCS_MEASURED
        return 1000 * median(self._sync_times) if measured else 0.0

    @property
    def is_renewing(self) -> bool:
        """Whether snapshots are replacing replicas here."""
        return bool(self._withdrawn)

    def find(self, group: GroupId) -> Replica | None:
        """This node's replica of ``group``, whether it may be served from or not."""
        return self.replicas.get(group) or self.joining.get(group) or self._withdrawn.get(group)

    def take_stirred(self) -> set[GroupId]:
        """The groups whose replicas may be other than at the last call: they have come or gone, had
        a flush, or wait for one. Nothing else changes a term, a role, or who is a member."""
        stirred, self._stirred = self._stirred, set()
        for replica in self._dirty:
            stirred.add(replica.group)
        return stirred

    def mark(self, replica: Replica) -> None:
        """``replica`` has something to do: it takes part in the next flush."""
        if replica.sleeps:
            replica.wake(asyncio.get_running_loop().time())
        if not replica.dirty:
            replica.dirty = True
            self._dirty.append(replica)
        self._schedule()

    def wake_all(self) -> None:
        """What let replicas sleep may hold no more."""
        now = asyncio.get_running_loop().time()
        for replica in self._all():
            if replica.sleeps:
                replica.wake(now)

    def flush_soon(self) -> None:
        """A flush is due though no replica asks for it: for a ceiling of the clock."""
        self._schedule()

    def _schedule(self) -> None:
        if not self._scheduled and not self._closed:
            self._scheduled = True
            asyncio.get_running_loop().call_soon(self._flush)

    def on_messages(self, peer: NodeId, messages: list[Message]) -> None:
        """Raft messages from ``peer``; those between replicas that are not here are dropped."""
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
                    replica.wake(asyncio.get_running_loop().time())
                raft = replica.raft
                raft.step(message)
                if type(message) is Vote:
                    self._failover.on_vote(replica, message)
                if covered and not replica.dirty and (replies := raft.take_replies()):
                    self._route(replica, replies, outbox)
                if not replica.dirty and raft.has_ready():
                    self.mark(replica)
                elif raft.commit_untold:
                    self._tell_soon(replica)
        if self.storage_error is None:
            for node, answers in outbox.items():
                self._send(node, answers)

    def on_peer_down(self, peer: NodeId) -> None:
        """The stream broke: groups led there campaign soon, not after an election timeout."""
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

    def _campaign(self, replica: Replica) -> None:
        replica.raft.campaign()
        self.mark(replica)

    def set_full(self, nodes: frozenset[NodeId]) -> None:
        """The disks of ``nodes`` are full, and of no others."""
        if not nodes and not self._full:
            return
        self._full = nodes
        for replica in self.replicas.values():
            replica.room = self._room_of(replica)

    def hold_writes(self, *, are_held: bool) -> None:
        """Those of clients, at all leaders here (``jobs/standby/restart_fence.py``)."""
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

    def _flush(self, tables_max: float = TABLES_PER_FLUSH) -> None:
        self._scheduled = False
        if self._closed:
            return
        if self.storage_error is not None:
            self._discard()
            return
        began = self._steady_s()
        with self._fatal("a flush"):
            self._flush_dirty(tables_max)
        self.flushes.add(self._steady_s() - began)

    def _discard(self) -> None:
        """Nothing leaves a node whose disk failed, and nothing piles up in it."""
        dirty, self._dirty = self._dirty, []
        for replica in dirty:
            replica.dirty = False

    def _flush_dirty(self, tables_max: float) -> None:
        dirty, self._dirty = self._dirty, []
        batch = self._engine.batch()
        outbox: dict[NodeId, list[Message]] = {}
        unsynced = self._unsynced
        covered = self._clock.is_covered(self._clock.latest)
        turns = []
        tables = 0
        for replica in dirty:
            if tables >= tables_max:
                self._dirty.append(replica)
                self._schedule()
                continue
            replica.dirty = False
            replica.start_reads()
            ready = replica.raft.ready()
            turns.append((replica, ready))
            tables += self._take(replica, ready, batch)
            if covered:
                self._route(replica, ready.messages, outbox)
            else:
                unsynced.messages += [(replica, message) for message in ready.messages]
            for message in ready.messages_after_persist:
                unsynced.messages.append((replica, message))
        ceiling = self._clock.wanted_ceiling()
        if ceiling is not None and ceiling > unsynced.ceiling:
            batch.put(RAFT, CEILING_KEY, ceiling.to_bytes(8, "big"))
            unsynced.ceiling = ceiling
        if len(batch):
            self._engine.write(batch)
            self._written = True
        for peer, messages in outbox.items():
            self._send(peer, messages)
        for replica, ready in turns:
            self._finish(replica, ready)
        if unsynced and self._sync_task is None:
            self._sync_task = spawn(self._sync_all())

    def _take(self, replica: Replica, ready: Ready, batch: Batch) -> int:
        """Put into ``batch`` what ``ready`` wants written and applied; how many tables that is."""
        if ready.hard_state is not None:
            replica.log.save_hard_state(batch, ready.hard_state)
        if ready.entries:
            replica.log.append(batch, ready.entries)
            last = ready.entries[-1]
            self._unsynced.persisted.append((replica, last.index, last.term))
        if not ready.committed:
            return 0
        before = replica.tables_applied
        replica.apply(batch, ready.committed)
        return replica.tables_applied - before

    def _finish(self, replica: Replica, ready: Ready) -> None:
        """After the write: whoever waited for it, and what is due next."""
        replica.written()
        if replica.differs:
            self.on_difference(replica)
        if replica.checkpoint:
            self.on_checkpoint(replica, replica.checkpoint)
            replica.checkpoint = 0
        for need in ready.snapshots:
            self.on_snapshot_needed(replica, need)
        replica.finish_turn(ready)
        self._stirred.add(replica.group)
        if self._full:
            replica.room = self._room_of(replica)  # its voters may be others now
        if self.joining and replica.group in self.joining:
            self._note_joined(replica)
        if ready.role_changed:
            self._note_leader(replica)
        if replica.raft.commit_untold:
            if replica.owes_commit():
                replica.raft.tell_commit()
            else:
                self._tell_soon(replica)
        if replica.raft.has_ready():
            self.mark(replica)

    def _tell_soon(self, replica: Replica) -> None:
        """Followers need not know at once: most learn it from the next Append for nothing."""
        if not self._untold:
            asyncio.get_running_loop().call_later(COMMIT_NOTICE_S, self._tell_commits)
        self._untold[replica.group] = replica

    def _tell_commits(self) -> None:
        untold, self._untold = self._untold, {}
        for replica in untold.values():
            self.tell_commit(replica)

    def tell_commit(self, replica: Replica) -> None:
        """Let the followers of ``replica`` know what is committed, now."""
        replica.raft.tell_commit()
        if replica.raft.has_ready():
            self.mark(replica)

    async def synced(self) -> None:
        """What is due is written, and everything that is written is durable.

        Raises what ended this host.
        """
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
        """Write ``batch`` behind all that was written before. Raises what ended this host."""
        if self.storage_error is None:
            with self._fatal("a write"):
                self._engine.write(batch)
                self._written = True
        if self.storage_error is not None:
            raise self.storage_error

    def persist(self, batch: Batch) -> None:
        """As :meth:`write`, and have it synced soon, though no log is written and nobody waits."""
        self.write(batch)
        self._unsynced.is_asked_for = True
        self.flush_soon()

    def truncate(self, replica: Replica, keep_bytes: int, bytes_max: int) -> None:
        """Drop the old part of a log that has grown by half over ``keep_bytes``."""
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

    async def _sync_all(self) -> None:
        """Sync until nothing waits: one sync for all that was written before it began."""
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
            if message.target == replica.id:
                replica.raft.step(message)
                self.mark(replica)
            else:
                self._route(replica, (message,), outbox)
        for peer, messages in outbox.items():
            self._send(peer, messages)

    # Time.

    async def _tick_forever(self) -> None:
        """A loop that was held up (or a stopped process that woke up) does not tick in a burst: it
        would call elections for time in which nobody could be heard."""
        ticks = Ticker(self._config.raft.tick_ms / 1000)
        while True:
            self.delays.add(await ticks.next())
            self._tick(asyncio.get_running_loop().time())

    def _tick(self, now: float) -> None:
        awake = [replica for replica in self._all() if not replica.sleeps]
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
            elif replica.raft.is_at_rest:
                replica.sleeps = replica.is_idle and replica.evaluation is not None
        if self._clock.wanted_ceiling() is not None:
            self._schedule()

    def _disk_stalled(self) -> bool:
        """A heartbeat vouches for the disk: with a sync overdue, none is sent.

        Counted in ticks: in a loop that was held up, the sync may have ended long ago.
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
        """Final for this host: from here on it has no replicas, so this node leads nothing and
        vouches for nothing. What clients ask of it is asked of others."""
        if self.storage_error is not None:
            return
        level = logging.WARNING if isinstance(error, StorageFull) else logging.ERROR
        log.log(level, "this server stops using its store: %s", error)
        self.storage_error = error
        self._sync_waiters.fail(error)
        self._unsynced = _Unsynced()
        # After damage, reads that are under way are repeated at another replica.
        kind = NoLeader if isinstance(error, StorageDamaged) else Unavailable
        for replica in self._all():
            if replica.is_leader:
                replica.raft.step_down()
            self._close(replica, kind(f"the disk of {self.node_id} failed: {error.detail}"))
        self.replicas.clear()
        self.joining.clear()
        self._withdrawn.clear()
        self._discard()
        self._on_storage_failed(error)

    def _fatal(self, what: str) -> _Fatal:
        return _Fatal(what, self._fail_in)

    def _fail_in(self, what: str, error: BaseException) -> None:
        if isinstance(error, StorageFailed | StorageFull):
            self._fail_storage(error)
        elif isinstance(error, LostEntries):
            self._fail_storage(StorageDamaged("its Raft log lacks entries that it acknowledged"))
        else:
            log.error("%s failed", what, exc_info=error)
            self.on_crash(error)
            self._fail_storage(StorageFailed(f"a bug of ours in {what}", private=repr(error)))

    # Leadership.

    def _note_leader(self, replica: Replica) -> None:
        seen = (replica.raft.leader, replica.raft.term)
        if self._leaders.get(replica.group) != seen:
            self._leaders[replica.group] = seen
            if replica.raft.leader:
                self._on_leader(replica)

    def transfer(self, replica: Replica, node: NodeId) -> bool:
        """Hand the leadership of ``replica``'s group to ``node``; False when that is impossible."""
        target = replica.voter_at(node)
        if not replica.is_leader or target is None or target == replica.id:
            return False
        replica.raft.transfer_leadership(target)
        self.mark(replica)
        return True

    def retire(self) -> None:
        """This node is about to stop: none of its replicas begins to campaign any more."""
        for replica in self._all():
            replica.raft.retire()

    def abort_transfers(self, node: NodeId) -> None:
        """``node`` does not take leaderships any more: go on with those on their way to it."""
        for replica in self.replicas.values():
            target = replica.voter_at(node)
            if target is not None and replica.is_leader:
                replica.raft.abort_transfer(target)
                self.mark(replica)


def _ignore(replica: Replica, need: SnapshotNeeded) -> None:
    """A host without snapshots: the need is handed out again."""
    replica.raft.snapshot_failed(need.target)
