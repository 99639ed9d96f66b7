"""Replica: the local member of a Raft group, and the replicated state machine that its log drives.

The replica owns its group's Raft core, log, applied index and intents and, while it leads, the
evaluation of new commands. :class:`ReplicationHost` owns what all groups share: the flush, the sync
and the frames.
"""

import asyncio
import logging
from collections.abc import Callable
from struct import Struct
from typing import Final, Literal

from cluster_core.common.config import RaftConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import DATA, GATHERED, RAFT, Batch, Engine, Random, Scan
from cluster_core.common.types import META_GROUP, GroupId, NodeId, ReplicaId, Timestamp, title_of
from cluster_core.errors import KotobaError, NoLeader, OutcomeUnknown, Overloaded, StorageFull
from cluster_core.raft import (
    Change,
    Configuration,
    Raft,
    Ready,
    Refusal,
    Role,
    decode_configuration,
)
from cluster_core.raft.messages import CHECKPOINT, CONFIGURATION, Entry
from cluster_core.replication import gc_journal
from cluster_core.replication.applied_catalogs import AppliedCatalogs
from cluster_core.replication.command import Command, decode_command
from cluster_core.replication.evaluation import Draft, Evaluation, read_horizon
from cluster_core.replication.gc_journal import VERSIONED_BYTES, note_applied
from cluster_core.replication.locking.intents import IntentIndex, decode_stored_intent
from cluster_core.replication.log_store import LogStore
from cluster_core.replication.mode import Mode, decode_mode, mode_key, read_mode
from cluster_core.replication.scope import Scope
from cluster_core.replication.waiters import Waiters
from cluster_core.storage import keys
from cluster_core.storage.cache import RecordCache

__all__ = [
    "APPLIED_STATE",
    "CONFIGURATION_STATE",
    "HIGHEST_STATE",
    "Replica",
    "Room",
    "applied_state",
    "read_applied",
]

log = logging.getLogger("kotoba.replication")

Room = Literal["enough", "elsewhere", "nowhere"]
"""The disk space for a group's client writes: available, available only on other servers, or
exhausted on a majority of the voters.
"""

_CHANGE: Final = keys.CHANGE[0]
_RECORD: Final = keys.RECORD[0]

_PLACEMENTS: Final = (keys.table_prefix(META_GROUP, keys.PLACEMENT), keys.DATABASE_ROWS)

APPLIED_STATE: Final = b"applied"
CONFIGURATION_STATE: Final = b"configuration"
HIGHEST_STATE: Final = b"highest-replica"
"""The names of the state keys for the applied index, the applied configuration, and the highest
replica id that the group has ever had.
"""

_APPLIED: Final = Struct(">QQ")
"""Applied index and the timestamp of the last command."""


def applied_state(group: GroupId, index: int, timestamp: Timestamp) -> tuple[bytes, bytes]:
    """The DATA key and value that record ``index`` as applied."""
    return keys.state(group, APPLIED_STATE), _APPLIED.pack(index, timestamp)


def read_applied(engine: Engine, group: GroupId) -> tuple[int, Timestamp]:
    """The applied index, and the timestamp of the last applied command."""
    value = engine.get(DATA, keys.state(group, APPLIED_STATE))
    return (0, 0) if value is None else _APPLIED.unpack(value)


class Replica:
    """One replica: proposes commands, applies committed entries and serves ReadIndex.

    ``members`` maps replica ids to servers, and is replaced when the partition table changes.
    ``initial_cluster`` is the group's first configuration, or UNKNOWN for a replica added later.

    ``before`` is the object that a snapshot has replaced. Its Raft and log are reused, and the
    state is read again.
    """

    differs: bool = False
    """True if the state has diverged: a command referred to an intent that this replica lacks."""

    sleeps: bool = False
    """True during quiescence. Coalesced heartbeats (``heartbeats.py``) replace the replica's ticks
    until it is marked.
    """

    holds_writes: bool = False
    """True while the restart fence blocks writes, because a standby may have been promoted."""

    tables_applied: int = 0
    bytes_applied: int = 0
    """The size of the applied commands, and of the intents that they committed."""

    _awaited_index: int = 0

    catalogs: AppliedCatalogs
    """Only the meta group has it."""

    changed_placements: set[bytes]
    """In the meta group, the keys of changed group tables and database rows, until read."""

    mode: Mode
    """The applied mode; in the meta group, the default database's. A leader obeys the mode of its
    evaluation instead.
    """

    def __init__(
        self,
        *,
        group: GroupId,
        replica: ReplicaId,
        members: dict[ReplicaId, NodeId],
        initial_cluster: Configuration,
        engine: Engine,
        clock: HybridClock,
        config: RaftConfig,
        random: Random,
        mark: Callable[[Replica], None],
        scope: Scope[Replica],
        record_cache: RecordCache,
        before: Replica | None = None,
    ) -> None:
        self.group = group
        self.id = replica
        self.members = members
        self.dirty = False
        self.log: LogStore = LogStore(engine, group) if before is None else before.log
        self.intents = IntentIndex()
        self.records: dict[bytes, bytes] = {}
        """The applied transaction records, by key. Few are live but thousands per second are
        deleted, so scanning the store for them would mostly read tombstones.
        """
        self.evaluation: Evaluation | None = None
        self.scope = scope
        self.commands_applied = 0
        self.dedupe_refused: frozenset[bytes] = frozenset()
        """Clients over their quota of idempotency records (``txn/idempotency.py``)."""
        self._engine = engine
        self._record_cache = record_cache
        self._clock = clock
        self._mark = mark
        self._applied_key = keys.state(group, APPLIED_STATE)
        self._configuration_key = keys.state(group, CONFIGURATION_STATE)
        self._highest_key = keys.state(group, HIGHEST_STATE)
        self.initial_cluster = initial_cluster
        self.applied, self.applied_timestamp = read_applied(engine, group)
        self.horizon: Timestamp = 0
        """The applied GC threshold (``mvcc_gc.py``)."""
        self.highest_id: ReplicaId = 0
        """The highest replica id in any applied configuration."""
        self._read_state()
        self.raft: Raft = before.raft if before else self._start_raft(config, random)
        self._proposals: dict[int, tuple[int, asyncio.Future[Timestamp], float]] = {}
        self._outcomes: list[tuple[asyncio.Future[Timestamp], Timestamp]] = []
        self._readers: list[asyncio.Future[int]] = []
        self._reading: dict[int, list[asyncio.Future[int]]] = {}
        self._read_context = 0
        self._applied_waiters: Waiters[int] = Waiters()
        self._leading_waiters: Waiters[int] = Waiters()
        """Like ``_applied_waiters``, but failed when leadership is lost."""
        self.failed: KotobaError | None = None
        """Set once the disk has failed, the server stops, or a snapshot replaces this replica."""
        self.room: Room = "enough"
        self.checkpoint: Entry | None = None
        """The checkpoint entry that ends this flush's batch."""
        self.comparing = False
        """True while a consistency check reads this replica."""
        self.shunned: frozenset[NodeId] = frozenset()
        """The servers whose replica of this group has diverged and may not lead."""
        self._role_waiters: Waiters[None] = Waiters()
        self._durable_waiters: Waiters[None] = Waiters()
        self._level_since: dict[ReplicaId, float] = {}
        self._load_intents()
        self.records.update(self.scan(keys.RECORD))

    def _read_state(self) -> None:
        """Load the mode, the GC threshold and the highest replica id."""
        self.changed_placements = set()
        if self.group == META_GROUP:
            self.catalogs = AppliedCatalogs(self._engine)
        self._mode_key = mode_key(self.group)
        self.mode = read_mode(self._engine, self.group)
        self.horizon = read_horizon(self._engine, self.group)
        value = self._engine.get(DATA, self._highest_key)
        initial_cluster = max(self.initial_cluster.members, default=0)
        self.highest_id = initial_cluster if value is None else int.from_bytes(value, "big")

    def _start_raft(self, config: RaftConfig, random: Random) -> Raft:
        stored = self._engine.get(DATA, self._configuration_key)
        return Raft(
            group=self.group,
            replica=self.id,
            voters=self.initial_cluster.voters,
            learners=self.initial_cluster.learners,
            configuration=None if stored is None else decode_configuration(stored),
            hard_state=self.log.hard_state(),
            log=self.log,
            applied=self.applied,
            config=config,
            random=random,
        )

    def _load_intents(self) -> None:
        prefix = keys.table_prefix(self.group, keys.INTENT)
        now = asyncio.get_running_loop().time()
        for _, value in self._engine.scan(DATA, prefix, keys.after(prefix)):
            self.intents.add(decode_stored_intent(value), now)

    # Members.

    @property
    def has_joined(self) -> bool:
        """True once the applied configuration includes this replica.

        Until then it is empty or far behind, and must not serve requests.
        """
        return self.id in self.raft.applied_configuration.members

    def voter_at(self, node: NodeId) -> ReplicaId | None:
        """The group's voter on the server ``node``, if any."""
        voters = self.raft.voters
        return next((voter for voter in voters if self.members.get(voter) == node), None)

    def propose_configuration(self, change: Change) -> None:
        """Start a membership change. Raises ProposalRefused."""
        self.raft.propose_configuration(change)
        self._mark(self)

    # Leadership.

    @property
    def leader(self) -> NodeId | None:
        """The server that leads the group, as far as this replica knows."""
        return self.members.get(self.raft.leader)

    @property
    def is_leader(self) -> bool:
        return self.raft.role is Role.LEADER

    def changed_role(self) -> asyncio.Future[None]:
        """A future for the next change of role, leader or readiness to evaluate."""
        return self._role_waiters.wait()

    def _update_evaluation(self) -> None:
        """Evaluate only while leading, and only once the first entry of the term is applied."""
        raft = self.raft
        if raft.role is not Role.LEADER:
            if self.evaluation is not None:
                lost = NoLeader("leadership was lost; ask again")
                self.evaluation.locks.abandon(lost)
                self.scope.claims.abandon(self.group)
                self.evaluation = None
                self._fail_durable_waiters()
                self._leading_waiters.fail(lost)
        elif self.evaluation is None and raft.committed_in_term and self.applied == raft.last_index:
            self._fail_stale_proposals()
            self.evaluation = Evaluation(
                self._engine,
                self.group,
                self.intents.all(),
                self.applied_timestamp,
                self._record_cache.dead_spans,
            )
            self._role_waiters.tell(None)

    def _fail_stale_proposals(self) -> None:
        """Fail the remaining proposals: the whole log is applied, so they will never commit."""
        for _, future, _ in self._proposals.values():
            if not future.done():
                future.set_exception(NoLeader("the leader changed; the write was not executed"))
        self._proposals.clear()

    # Writing.

    def draft(self) -> Draft:
        """Begin a command. Unless it stays empty, it must be proposed in this event-loop turn.

        Raises NoLeader or Overloaded, without side effects.
        """
        evaluation = self.evaluation
        if evaluation is None:
            raise NoLeader(f"this server does not lead group {self.group}")
        refusal = self.raft.refusal()
        if refusal is Refusal.TOO_MANY_UNCOMMITTED:
            raise Overloaded("too many writes of this partition are in flight")
        if refusal is not None:
            raise NoLeader("the leadership of this partition is moving")
        self.require_untorn(evaluation)
        return evaluation.begin(self.raft.last_index + 1)

    def require_untorn(self, evaluation: Evaluation) -> None:
        """If ``evaluation`` is torn, step down to discard it, and raise NoLeader.

        The next leader starts from the applied state.
        """
        if evaluation.is_torn(self.raft.last_index + 1):
            log.error("a write to %s failed half-way; it gets another leader", title_of(self.group))
            self.raft.step_down()
            self._mark(self)
            raise NoLeader("the leader of this partition stepped down; try again")

    def require_open(self) -> None:
        """Admit a client write. Writes that resolve transactions or keep promises skip this.

        Raises the mode's refusal (``mode.py``), or as :meth:`require_room` does.
        """
        evaluation = self.evaluation
        if evaluation is not None and evaluation.mode.name != "open":
            raise evaluation.mode.refusal()
        if self.holds_writes:
            raise NoLeader(
                "this cluster has restarted, and waits a few seconds to learn whether its "
                "standby was promoted"
            )
        self.require_room()

    def require_room(self) -> None:
        """Raise StorageFull, or NoLeader while leadership moves to a server with disk space."""
        if self.room == "nowhere":
            raise StorageFull("the disks of this partition's servers are full")
        if self.room == "elsewhere":
            raise NoLeader("the leadership of this partition is moving to a server with disk space")

    def propose(self, draft: Draft, deadline: float) -> asyncio.Future[Timestamp]:
        """Propose a command from :meth:`draft`.

        The future gets the draft's timestamp once the entry is applied. It fails with NoLeader if
        another entry was committed in its place (certainly not executed), and with OutcomeUnknown
        at ``deadline``, in event-loop time, or when the replica closes.
        """
        index, term = self.raft.propose(draft.encode())
        assert index == draft.index, "a draft is proposed in the turn that began it"
        future: asyncio.Future[Timestamp] = asyncio.get_running_loop().create_future()
        self._proposals[index] = (term, future, deadline)
        self._mark(self)
        return future

    def expire(self, now: float) -> None:
        """Give up waiting for proposals whose deadline has passed: their outcome is unknown."""
        if not self._proposals:
            return
        late = [index for index, (_, _, deadline) in self._proposals.items() if deadline <= now]
        for index in late:
            _, future, _ = self._proposals.pop(index)
            if not future.done():
                future.set_exception(OutcomeUnknown(f"not decided in time{OutcomeUnknown.ADVICE}"))

    @property
    def queued(self) -> int:
        return len(self._proposals)

    # Waiting until a read is safe.

    def read_barrier(self) -> asyncio.Future[int]:
        """ReadIndex (dissertation §6.4): the index that a linearizable read must have applied.

        The future completes once a majority has confirmed leadership after this call and that index
        is applied here. All readers of one turn share a round. It fails with NoLeader.
        """
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        if self.failed is not None or not self.is_leader:
            future.set_exception(
                self.failed or NoLeader(f"this server does not lead group {self.group}")
            )
            return future
        self._readers.append(future)
        self._mark(self)
        return future

    def reached(self, index: int) -> asyncio.Future[int]:
        """A future that completes when the committed ``index`` is applied here."""
        return self._when_applied(index, self._applied_waiters)

    def reached_while_leading(self, index: int) -> asyncio.Future[int]:
        """A future that completes when the possibly uncommitted ``index`` is applied here.

        It fails with NoLeader when leadership is lost, since ``index`` may then never be applied.
        """
        if self.evaluation is None:
            future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
            future.set_exception(NoLeader("leadership was lost; ask again"))
            return future
        return self._when_applied(index, self._leading_waiters)

    def _when_applied(self, index: int, waiters: Waiters[int]) -> asyncio.Future[int]:
        if self.failed is None and self.applied < index:
            return waiters.wait(index)
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        if self.failed is not None:
            future.set_exception(self.failed)
        else:
            future.set_result(self.applied)
        return future

    @property
    def awaited_index(self) -> int:
        """The index up to which readers on followers may be waiting for this leader's commits.

        It covers the read points that were sent to other servers, and the entries that readers wait
        for without one: those that resolve intents or change the catalog, the mode or the members.
        """
        evaluation = self.evaluation
        return max(self._awaited_index, 0 if evaluation is None else evaluation.read_floor)

    def await_applied(self) -> None:
        """Raise :attr:`awaited_index` to the applied index."""
        self._awaited_index = self.applied

    def owes_commit(self) -> bool:
        """True, once, if a remote reader is waiting for the current commit index."""
        evaluation = self.evaluation
        if evaluation is None or not evaluation.awaited or self.applied < evaluation.read_floor:
            return False
        evaluation.awaited = False
        return True

    @property
    def has_reached_read_floor(self) -> bool:
        """True on a leader that has applied the index promised to snapshot reads."""
        return self.evaluation is not None and self.applied >= self.evaluation.read_floor

    def read_floor_reached(self) -> asyncio.Future[int]:
        """A future that completes when this leader has applied its ``read_floor``.

        A strong read must see everything that an earlier snapshot read saw. Fails with NoLeader.
        """
        evaluation = self.evaluation
        return self.reached_while_leading(0 if evaluation is None else evaluation.read_floor)

    # Reading the applied state.

    @property
    def kept_since(self) -> Timestamp:
        """The oldest readable timestamp: the GC threshold, or the end of a restore."""
        return max(self.horizon, self.mode.begins)

    def require_readable(self) -> None:
        """Raise Unavailable while a restore is incomplete."""
        if self.mode.name == "restoring":
            raise self.mode.refusal()

    def require_intact(self) -> None:
        """Raise the error that stopped this replica: its applied state may not be in the store."""
        if self.failed is not None:
            raise self.failed

    def scan(self, table: bytes) -> Scan:
        """The applied pairs of a table, as of now."""
        prefix = keys.table_prefix(self.group, table)
        return self._engine.scan(DATA, prefix, keys.after(prefix))

    def scan_prefix(self, prefix: bytes) -> Scan:
        """The applied pairs whose keys start with ``prefix``."""
        return self._engine.scan(DATA, prefix, keys.after(prefix))

    def get(self, key: bytes) -> bytes | None:
        """The applied value of an unversioned key."""
        return self._engine.get(DATA, key)

    def state(self, name: bytes, database: int = 0) -> bytes | None:
        """The applied value of the state key ``name``."""
        return self._engine.get(DATA, keys.state(self.group, name, database))

    def table(self, table: bytes) -> list[tuple[bytes, bytes]]:
        """All applied pairs of a small table without versions, keys without their prefix."""
        prefix = keys.table_prefix(self.group, table)
        return [(key[len(prefix) :], value) for key, value in self.scan(table)]

    # Durability of the local log.

    def durable(self, index: int) -> asyncio.Future[None]:
        """A future that completes when ``index`` is durable on the local disk.

        It fails with OutcomeUnknown if leadership is lost or the replica closes.
        """
        return self._durable_waiters.wait(index)

    def persisted(self, index: int, term: int) -> None:
        """Report that the entries up to ``index`` are synced."""
        self.raft.persisted(index, term)
        if self._durable_waiters:
            self._durable_waiters.tell(None, up_to=index)

    # Quiescence, and the lag of followers.

    @property
    def is_idle(self) -> bool:
        """True if no flush, proposal, read or intent is pending."""
        return not (self.dirty or self._proposals or self._readers or self._reading or self.intents)

    def wake(self, now: float) -> None:
        """End quiescence, during which the followers of a leader had the whole log."""
        self.sleeps = False
        for other in self._level_since:
            if self.raft.match_index(other) >= self.raft.commit:
                self._level_since[other] = now

    def note_levels(self, now: float) -> None:
        """Remember which followers have all of the log; called every tick while leading."""
        last = self.raft.last_index
        for other in self.raft.configuration.members:
            if other == self.id:
                continue
            if self.raft.match_index(other) >= last:
                self._level_since[other] = now
            else:
                self._level_since.setdefault(other, now)

    def level_since(self, other: ReplicaId, now: float) -> float:
        """The last time at which ``other`` had the whole log; ``now`` if it still does."""
        if self.raft.match_index(other) >= self.raft.last_index:
            return now
        return self._level_since.setdefault(other, now)

    # This replica's part of a flush.

    def start_reads(self) -> None:
        """Start one ReadIndex for all waiting readers. Call it before :meth:`Raft.ready`."""
        if not self._readers:
            return
        readers, self._readers = self._readers, []
        if not self.is_leader:
            self._fail_readers(readers)
            return
        self._read_context += 1
        self._reading[self._read_context] = readers
        self.raft.read_index(self._read_context)

    def apply(self, batch: Batch, entries: tuple[Entry, ...]) -> None:
        """Put the mutations of committed ``entries`` into ``batch``, byte for byte."""
        for entry in entries:
            assert entry.index == self.applied + 1, "applied in order, each once"
            self.applied = entry.index
            if entry.kind == CONFIGURATION:
                self._apply_configuration(batch, entry.data)
            elif entry.kind == CHECKPOINT:
                self.checkpoint = entry
            elif entry.data:
                self.bytes_applied += len(entry.data)
                command = decode_command(entry.data)
                if command.table:
                    self._ingest(batch, command)
                self._apply_command(batch, command)
                if self.group == META_GROUP:
                    self._note_placement_changes(command)
                    self.catalogs.note(command)
                    self.mode = self.catalogs.mode(0)
                    self.await_applied()
                self.applied_timestamp = max(self.applied_timestamp, command.timestamp)
            self._settle_proposal(entry)
        batch.put(DATA, self._applied_key, _APPLIED.pack(self.applied, self.applied_timestamp))

    def _ingest(self, batch: Batch, command: Command) -> None:
        """Ingest an SST file, which splits the batch.

        A crash may keep only the first part, so that part records its own applied index.
        """
        batch.put(DATA, *applied_state(self.group, self.applied - 1, self.applied_timestamp))
        gc_journal.note_file(
            batch, self.group, command.garbage, index=self.applied, horizon=self.horizon
        )
        batch.ingest(command.table)
        self.tables_applied += 1
        self.scope.reloads += 1
        self._record_cache.begin(self.group)

    def _apply_configuration(self, batch: Batch, data: bytes) -> None:
        self.await_applied()
        batch.put(DATA, self._configuration_key, data)
        self.highest_id = max(self.highest_id, *decode_configuration(data).members)
        batch.put(DATA, self._highest_key, self.highest_id.to_bytes(8, "big"))

    def _apply_command(self, batch: Batch, command: Command) -> None:
        for transaction, commit in command.carried_out:
            self._carry_out(batch, transaction, commit)
        if command.puts:
            self._put(batch, command)
        if command.deletes:
            self._record_cache.forget(self.group, command.deletes)
        if command.gathered:
            batch.put_all(GATHERED, command.gathered[::2], command.gathered[1::2])
        for key in command.deletes:
            batch.delete(DATA, key)
            if key[2] == _RECORD:
                self.records.pop(key, None)
        for begin, end in command.cleared:
            batch.delete_range(GATHERED if begin[2:3] == keys.GATHERED else DATA, begin, end)
            self._record_cache.begin(self.group)
        if command.prepared:
            self._index_intents(command)
        for transaction, commit in command.resolved:
            self.intents.remove(transaction, commit)
            self.await_applied()
        if command.horizon:
            assert command.horizon > self.horizon
            self.horizon = command.horizon
        self.commands_applied += 1

    def _put(self, batch: Batch, command: Command) -> None:
        written, values = command.puts[::2], command.puts[1::2]
        self._record_cache.forget(self.group, written)
        batch.put_all(DATA, written, values)
        has_versions = False
        for at, key in enumerate(written):
            if key[2] in VERSIONED_BYTES:
                has_versions = True
            elif key[2] == _RECORD:
                self.records[key] = values[at]
            elif key[2] == _CHANGE and not self.intents.detaching:
                self.scope.changes_applied += 1
        if has_versions and command.garbage is None:
            note_applied(batch, written, values, index=self.applied, horizon=self.horizon)
        if written[0] == self._mode_key:
            self._enter(batch, decode_mode(values[0]))
            if command.garbage is not None:
                gc_journal.begin_load(batch, self.group, self.mode.turn)

    def _note_placement_changes(self, command: Command) -> None:
        written = (*command.puts[::2], *command.deletes)
        self.changed_placements.update(key for key in written if key.startswith(_PLACEMENTS))

    def _enter(self, batch: Batch, mode: Mode) -> None:
        if self.mode.name == "restoring":
            prefix = keys.group_prefix(self.group)
            batch.delete_range(GATHERED, prefix, keys.after(prefix))
            gc_journal.end_load(self._engine, batch, self.group, self.mode.turn)
        self.mode = mode
        self.scope.reloads += 1
        self.await_applied()

    def _carry_out(self, batch: Batch, transaction: bytes, commit: Timestamp) -> None:
        """Commit an intent's writes. Only timestamps are added, so all releases write the same."""
        intent = self.intents.get(transaction)
        if intent is None:
            self.differs = True
            batch.put(RAFT, keys.distrusted(self.group), self.applied.to_bytes(8, "big"))
            return
        written, values = intent.committed(self.group, commit)
        self._record_cache.forget(self.group, written)
        self.bytes_applied += intent.written_bytes
        self.scope.changes_applied += intent.estimated_changes
        batch.put_all(DATA, written, values)
        note_applied(batch, written, values, index=self.applied, horizon=self.horizon)
        if intent.detach:  # its lock remains, which few of those who wait for it need
            self.intents.wake(transaction, commit)

    def _index_intents(self, command: Command) -> None:
        now = asyncio.get_running_loop().time()
        added = dict(zip(command.puts[::2], command.puts[1::2], strict=True))
        for transaction in command.prepared:
            self.intents.add(decode_stored_intent(added[keys.intent(self.group, transaction)]), now)

    def _settle_proposal(self, entry: Entry) -> None:
        proposal = self._proposals.pop(entry.index, None)
        if proposal is None or proposal[1].done():
            return
        term, future, _ = proposal
        if term == entry.term:
            self._outcomes.append((future, self.applied_timestamp))
        else:
            future.set_exception(NoLeader("the leader changed; the write was not executed"))

    def written(self) -> None:
        """Wake the waiters, now that this flush's batch is in the engine."""
        self.raft.applied_to(self.applied)
        if self.evaluation is not None:
            self.evaluation.applied(self.applied)
        for future, timestamp in self._outcomes:
            self.scope.holds.answer(future, timestamp)
        self._outcomes.clear()
        for waiters in (self._applied_waiters, self._leading_waiters):
            if waiters:
                waiters.tell(self.applied, up_to=self.applied)

    def finish_turn(self, ready: Ready) -> None:
        """After :meth:`written`, complete the confirmed reads and handle role changes."""
        for state in ready.reads:
            for future in self._reading.pop(state.context, ()):
                if state.index <= self.applied:
                    if not future.done():
                        future.set_result(state.index)
                else:
                    self._applied_waiters.add(state.index, future)
        for context in ready.reads_lost:
            self._fail_readers(self._reading.pop(context, []))
        if (self.raft.role is Role.LEADER) == (self.evaluation is None):
            self._update_evaluation()
        if ready.role_changed:
            self._level_since.clear()
            self._role_waiters.tell(None)

    def _fail_readers(self, readers: list[asyncio.Future[int]]) -> None:
        for future in readers:
            if not future.done():
                future.set_exception(NoLeader("leadership was lost; ask again"))

    def _fail_durable_waiters(self) -> None:
        lost = OutcomeUnknown("leadership was lost before the write was safe")
        self._durable_waiters.fail(lost)

    # Stopping.

    def close(self, error: KotobaError) -> None:
        """Stop the replica and fail all waiters. Pending proposals may still commit elsewhere."""
        self.failed = error
        unknown = OutcomeUnknown(f"{error.detail}; the write may have been executed")
        proposed = [future for _, future, _ in self._proposals.values()]
        for future in proposed + [future for future, _ in self._outcomes]:
            if not future.done():
                future.set_exception(unknown)
        self._proposals.clear()
        self._outcomes.clear()
        self._fail_durable_waiters()
        self._leading_waiters.fail(error)
        self._applied_waiters.fail(error)
        for readers in [self._readers, *self._reading.values()]:
            for reader in readers:
                if not reader.done():
                    reader.set_exception(error)
        self.intents.abandon(error)
        self._role_waiters.tell(None)
        if self.evaluation is not None:
            self.evaluation.locks.abandon(error)
            self.scope.claims.abandon(self.group)
            self.evaluation = None
