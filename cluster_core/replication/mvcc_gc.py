"""MVCC garbage collection: removes versions that no read at or above the GC threshold can see.

Each partition has a *GC threshold* (``horizon`` in the code). Its leader advances it through the
log, so all replicas agree on it at a given applied index. Retained are all versions above the
threshold and, for each key, the newest one at or below it unless that is a tombstone. A replica
refuses reads below its applied threshold.

- The threshold never exceeds the leader's applied closed timestamp. No version is ever added at or
  below it, so a decision to collect stays valid.
- It never exceeds the lowest *pin* in the partition's log (``jobs/backup/pins.py``).
- Each replica collects independently, in short steps, and only below its applied threshold. A read
  checks the threshold again when it finishes, to detect that collection overtook it.
- A tombstone is removed together with the last version below it, or later. A crash, or a read
  between two steps, therefore never resurrects a deleted entity.

A pass visits only the keys that the replica's journal names (``gc_journal.py``). It reads the whole
partition if the journal is incomplete.
"""

import logging
from collections import deque
from collections.abc import Callable
from itertools import islice
from struct import Struct
from typing import Final
from weakref import WeakKeyDictionary

import msgspec

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import COUNTER_BITS, HybridClock
from cluster_core.common.ports import DATA, RAFT, Batch, Engine
from cluster_core.common.scheduling.deadlines import Ticker, within
from cluster_core.common.scheduling.scheduler import scheduler
from cluster_core.common.scheduling.supervision import report_failure
from cluster_core.common.types import META_GROUP, Digest, GroupId, Timestamp
from cluster_core.errors import KotobaError
from cluster_core.graph.model.records import is_first_version, record_version
from cluster_core.replication import gc_journal
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.evaluation import Draft, Evaluation, read_horizon
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica
from cluster_core.replication.waiters import ignore_outcome
from cluster_core.storage import keys, mvcc

__all__ = [
    "GcPass",
    "MvccGarbageCollector",
    "Pinned",
    "RetainedVersionFilter",
    "VersionFilter",
    "pin",
    "pinned",
]

log = logging.getLogger("kotoba.mvcc_gc")

_BY_TIME: Final = (keys.CHANGE, keys.ASKED)
"""The tables whose keys begin with a timestamp."""

ADVANCES: Final = 16
"""The GC threshold advances this many times per retention period. That bounds both the excess
history and the log entries of an idle partition.
"""

STEP_PAIRS: Final = 512
"""Pairs examined per step, which takes a millisecond or two."""

SEEK_PAIRS: Final = 2
"""A visit of a key from the journal counts as so many pairs more."""

_NAMED_PER_PAIR: Final = 16
"""Decoding so many keys of the journal counts as one pair."""

VISITED_MAX: Final = 50_000
"""The keys that a pass remembers, so that it visits an often changed one only once."""

STEP_S: Final = 0.002
REST: Final = 10
"""The rest after a step, as a multiple of its time. Without a backlog, that allows about 25,000
pairs/s. The first pass in a new cluster finds nothing, and ends before the first write.
"""

SPEEDUP_MAX: Final = 10
"""A backlog shortens the pauses by up to this factor, which leaves half a core to other work."""

FLUSH_PAIRS: Final = 20_000
"""The store is flushed after passes that deleted so many pairs. Until then, scans step over
RocksDB's own tombstones without yielding, at 0.5 us each.
"""

_STEP_MIN: Final = 0.05
"""An empty step counts as this fraction of ``STEP_S``."""
_FLOOR: Final = 0.4
"""The part of its share that collection keeps beside clients and other background work."""

LOOK_EVERY_S: Final = 0.5
"""The interval between checks for work."""

_U64: Final = Struct(">Q")
_AFTER_VERSION: Final = b"\0"
_PINNED: Final = b"pinned"


class Pinned(msgspec.Struct, array_like=True, frozen=True):
    """The lowest history pin as of a version of the pin table. ``floor`` is None without pins."""

    version: int = 0
    floor: Timestamp | None = None
    cluster: str = ""
    """The cluster that owns the pin table. A recovered cluster may resume from an older version."""


def pinned(evaluation: Evaluation) -> Pinned:
    """The pin in the partition's log, applied or in flight."""
    value = evaluation.plain(keys.state(evaluation.group, _PINNED))
    return Pinned() if value is None else msgspec.msgpack.decode(value, type=Pinned)


def pin(draft: Draft, group: GroupId, lowest: Pinned) -> None:
    """Record the lowest pin. Its holder also reads idempotency records by time, so index them."""
    draft.put(keys.state(group, _PINNED), msgspec.msgpack.encode(lowest))
    draft.note_timed(is_timed=lowest.floor is not None)


class VersionFilter:
    """Decides which pairs of an MVCC table are retained. Pairs must come in key order."""

    __slots__ = ("_done", "_oldest")

    def __init__(self, horizon: Timestamp, done: bytes = b"") -> None:
        self._oldest = _U64.pack(keys.TIMESTAMP_MAX - horizon)
        self._done = done

    @property
    def done(self) -> bytes:
        """The last user key whose newest version at or below the GC threshold has been seen."""
        return self._done

    def keeps(self, key: bytes, value: bytes) -> bool:
        if key[-8:] < self._oldest:
            return True
        if key[:-8] == self._done:
            return False
        self._done = key[:-8]
        return bool(value)


class RetainedVersionFilter:
    """Decides which pairs of a group are retained at ``horizon``. Pairs must come in key order.

    It also works on an older scan, even if the GC threshold has moved since.
    Version pointers are excluded, but so is any version that lacks its pointer.
    """

    def __init__(self, engine: Engine, group: GroupId, horizon: Timestamp) -> None:
        self._engine = engine
        self._group = group
        self._horizon = horizon
        self._filter = VersionFilter(horizon)

    def __call__(self, key: bytes, value: bytes) -> bool:
        table = key[2:3]
        if table in keys.VERSIONED:
            kept = self._filter.keeps(key, value)
            return kept and (table != keys.ENTITY or self._is_pointed_to(key, value))
        if table in _BY_TIME:
            timestamp: Timestamp = _U64.unpack_from(key, 3)[0]
            return timestamp > self._horizon
        return table != keys.VERSION

    def accept_run(self, pairs: list[tuple[bytes, bytes]]) -> bool:
        """Pass over a run without history, which is all retained, and return True.

        Otherwise each of its pairs must still be filtered.
        """
        first, table = pairs[0][0], pairs[-1][0][2:3]
        if table not in keys.VERSIONED or first[2:3] != table or first[:-8] == self._filter.done:
            return False
        if len({key[:-8] for key, value in pairs if value}) < len(pairs):
            return False
        if table == keys.ENTITY and not all(is_first_version(record) for _, record in pairs):
            return False
        return self._filter.keeps(*pairs[-1])

    def _is_pointed_to(self, key: bytes, record: bytes) -> bool:
        """True if the version has its pointer, or needs none.

        Checking from the pointer's side would mean walking all versions of the entity.
        """
        if not record or is_first_version(record):
            return True
        entity = keys.entity_id(key)
        pointer = keys.version(self._group, record_version(entity, record))
        return self._engine.get(DATA, pointer) == entity or self._has_expired(key)

    def _has_expired(self, key: bytes) -> bool:
        """True if the version is garbage by now, so that its pointer may have been collected."""
        user_key, written = keys.split_version(key)
        horizon = read_horizon(self._engine, self._group)
        visible = mvcc.read_at(self._engine, user_key, horizon)
        return written <= horizon and (visible is None or visible[0] != written)


class GcPass:
    """One incremental garbage collection pass over a replica, at a fixed GC threshold.

    A full pass reads all MVCC tables, and any other the keys that are due in the journal. Both
    note in the journal when a key that they have read will next have garbage.
    """

    def __init__(
        self, engine: Engine, group: GroupId, horizon: Timestamp, *, is_full: bool = True
    ) -> None:
        self.horizon = horizon
        self.collected = 0
        """The number of pairs deleted."""
        self.looked_at = 0
        """The number of pairs examined in the last step."""
        self._engine = engine
        self._group = group
        self._is_full = is_full
        tables = keys.VERSIONED if is_full else ()
        self._prefixes = deque(keys.table_prefix(group, table) for table in tables)
        """The tables or user keys that are read next."""
        self._unread, self._journal_end = self._expired(keys.JOURNAL)
        self._visited: set[bytes] = set()
        self._position = b""
        self._done = b""
        self._begun = False
        self._previous = b""
        """The key of the last pair seen."""
        self._tombstone = b""
        """The key of the last tombstone seen."""
        self._above: tuple[bytes, frozenset[Digest]] = (b"", frozenset())
        """An entity's tombstone and its later versions, cached for this step."""

    def step(self) -> bool:
        """Run one step. Returns False when the pass is complete."""
        batch, self.looked_at = self._engine.batch(), 0
        if not self._begun:
            self._begun = True
            for table in _BY_TIME:
                self._collect_by_time(batch, DATA, table)
        while self.looked_at < STEP_PAIRS:
            if self._prefixes:
                self._collect_prefix(batch, self._prefixes[0])
            elif self._is_full or not self._read_journal():
                if self.looked_at:
                    break
                self._collect_by_time(batch, RAFT, keys.JOURNAL)
                batch.put(RAFT, keys.collected(self._group), _U64.pack(self.horizon))
                self._engine.write(batch)
                return False
        if len(batch):
            self._engine.write(batch)
        return True

    def _expired(self, table: bytes) -> tuple[bytes, bytes]:
        """The range of a table by time that is at or below the GC threshold."""
        begin = keys.table_prefix(self._group, table)
        return begin, begin + _U64.pack(self.horizon + 1)

    def _collect_by_time(self, batch: Batch, family: int, table: bytes) -> None:
        """Delete few keys one by one: a range tombstone makes an idle server rewrite its files."""
        begin, end = self._expired(table)
        expired = list(islice(self._engine.scan(family, begin, end), STEP_PAIRS))
        self.looked_at += len(expired)
        if len(expired) == STEP_PAIRS:
            batch.delete_range(family, begin, end)
            return
        for key, _ in expired:
            batch.delete(family, key)

    def _read_journal(self) -> bool:
        """Queue the keys of the next entry that is due. Returns False if there is none."""
        entry = self._engine.first(RAFT, self._unread, self._journal_end)
        if entry is None:
            return False
        self._unread = entry[0] + _AFTER_VERSION
        if len(self._visited) >= VISITED_MAX:
            self._visited.clear()
        named = gc_journal.decode_entry(entry[1])
        self._prefixes += sorted(set(named) - self._visited)
        self._visited.update(self._prefixes)
        self.looked_at += SEEK_PAIRS + len(named) // _NAMED_PER_PAIR
        return True

    def _collect_prefix(self, batch: Batch, prefix: bytes) -> None:
        """Collect under ``prefix``, to its end or to the end of the step."""
        table, retained = prefix[2:3], VersionFilter(self.horizon, self._done)
        self._above = (b"", frozenset())
        tombstone = b""  # deleted only after the versions below it
        begin = self._position
        scan = self._engine.scan(DATA, self._position or prefix, keys.after(prefix))
        while pairs := scan.fetch():
            self._note_future_garbage(batch, pairs)
            for key, value in pairs:
                if tombstone and key[:-8] != tombstone[:-8]:
                    self._delete(batch, table, tombstone, b"")
                    tombstone = b""
                if not value:
                    self._tombstone = key
                newest_below = retained.done != key[:-8]
                if not retained.keeps(key, value):
                    if newest_below:
                        tombstone = key
                    else:
                        self._delete(batch, table, key, value)
                self._position = key + _AFTER_VERSION
            self.looked_at += len(pairs)
            has_progressed = not tombstone or tombstone != begin or len(batch) > 0
            if self.looked_at >= STEP_PAIRS and has_progressed:
                self._done = retained.done
                if tombstone:  # older versions may remain, so resume at the tombstone
                    self._position, self._done = tombstone, b""
                return
        if tombstone:
            self._delete(batch, table, tombstone, b"")
        self._prefixes.popleft()
        self._position = self._done = self._previous = b""
        self.looked_at += 0 if self._is_full else SEEK_PAIRS

    def _note_future_garbage(self, batch: Batch, pairs: list[tuple[bytes, bytes]]) -> None:
        """Note each key's oldest version above the GC threshold that deletes or replaces one."""
        oldest = _U64.pack(keys.TIMESTAMP_MAX - self.horizon)
        previous, due = self._previous, {}
        for key, value in pairs:
            if not value and key[-8:] < oldest:
                due[key[:-8]] = key
            elif previous[-8:] < oldest and previous[:-8] == key[:-8]:
                due[key[:-8]] = previous
            previous = key
        self._previous = previous
        for key in due.values():
            gc_journal.note_version(batch, key)

    def _delete(self, batch: Batch, table: bytes, key: bytes, value: bytes) -> None:
        batch.delete(DATA, key)
        self.collected += 1
        if table == keys.ENTITY and value and not is_first_version(value):  # it has a pointer
            version = record_version(keys.entity_id(key), value)
            if not self._was_recreated(key, version):
                batch.delete(DATA, keys.version(self._group, version))

    def _was_recreated(self, key: bytes, version: Digest) -> bool:
        """True if the entity has the same version again after its tombstone.

        Recreating a deleted entity by key and repeating its updates yields the same CIDs.
        """
        tombstone = self._tombstone
        if tombstone[:-8] != key[:-8]:
            return False
        if self._above[0] != tombstone:
            entity = keys.entity_id(key)
            above = self._engine.scan(DATA, key[:-8], tombstone)
            versions = frozenset(record_version(entity, record) for _, record in above if record)
            self._above = tombstone, versions
        return version in self._above[1]


class MvccGarbageCollector:
    """Advances the GC thresholds of the led partitions, and collects in all local replicas."""

    def __init__(
        self,
        host: ReplicationHost,
        closed: ClosedTimestamps,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        needs_history: Callable[[GroupId], bool],
    ) -> None:
        """``needs_history`` tells whether this server must not advance a threshold yet."""
        self._needs_history = needs_history
        self._host = host
        self._closed = closed
        self._engine = engine
        self._clock = clock
        self._retention = config.replication.history_retention_ms << COUNTER_BITS
        self._deadline_s = config.limits.timeout_ms / 1000
        self._done: WeakKeyDictionary[Replica, Timestamp] = WeakKeyDictionary()
        """The GC threshold up to which each replica is fully collected."""
        self._unflushed_pairs = 0
        self._watch = host.watch()
        self._due: dict[GroupId, Timestamp] = {}
        """The time at which each replica is visited again, even if it stays quiescent."""

    async def run(self) -> None:
        """Maintain all local partitions until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            now = self._clock.latest
            due = [group for group, timestamp in self._due.items() if timestamp < now]
            for group in sorted(self._watch.take().union(due)):
                replica = self._host.replicas.get(group)
                if replica is None or group == META_GROUP or replica.failed is not None:
                    self._due.pop(group, None)
                else:
                    await self._maintain(replica)

    async def _maintain(self, replica: Replica) -> None:
        group = replica.group
        self._due[group] = 0  # until all its work is done
        try:
            self._advance(replica)
            await self._collect(replica)
        except KotobaError as error:
            log.debug("garbage collection in group %d is retried later: %s", group, error.detail)
        except Exception:
            report_failure(log, "garbage collection in group %d failed", group)
        if self._done.get(replica) != replica.horizon:
            return
        if replica.evaluation is None:
            del self._due[group]
        else:
            self._due[group] = replica.horizon + self._retention + self._retention // ADVANCES

    def _advance(self, replica: Replica) -> None:
        """On the leader, propose a higher GC threshold if the gain is worth a log entry."""
        evaluation = replica.evaluation
        if evaluation is None or not evaluation.mode.collects:
            return
        wanted = min(self._clock.latest - self._retention, self._closed.of(replica.group).timestamp)
        worthwhile = evaluation.horizon + self._retention // ADVANCES
        if wanted > worthwhile and (floor := pinned(evaluation).floor) is not None:
            wanted = min(wanted, floor)
        if wanted <= worthwhile or self._needs_history(replica.group):
            return
        draft = replica.draft()
        draft.advance(self._clock.now())
        draft.move_horizon(wanted)
        deadline = within(self._deadline_s)
        ignore_outcome(replica.propose(draft, deadline))

    async def _collect(self, replica: Replica) -> None:
        """Collect everything below the currently applied GC threshold."""
        if self._done.get(replica) == replica.horizon:
            return
        if replica.horizon <= (collected := self._collected(replica.group)):
            self._done[replica] = replica.horizon
            return
        is_full = self._needs_full_pass(replica)
        collection = GcPass(self._engine, replica.group, replica.horizon, is_full=is_full)
        mode = replica.mode
        while self._host.replicas.get(replica.group) is replica and replica.failed is None:
            if replica.mode is not mode or not mode.collects:
                return  # a tombstone may arrive before the version that it deletes
            began = scheduler().steady_s()
            if not collection.step():
                log.debug("group %d: %d pairs collected", replica.group, collection.collected)
                self._note_deleted(collection.collected)
                if is_full:
                    self._mark_journal_complete(replica.group)
                return
            estimate_s = STEP_S * min(1.0, _STEP_MIN + collection.looked_at / STEP_PAIRS)
            worked_s = max(scheduler().steady_s() - began, estimate_s)
            share = 1 / (1 + REST / self._speedup(collected, replica.horizon))
            await self._host.pacer.rest(
                "garbage_collection", worked_s, ceiling=share, floor=_FLOOR * share
            )

    def _needs_full_pass(self, replica: Replica) -> bool:
        """Loaded data has little garbage, so its pass waits until all of it can be collected."""
        is_complete = gc_journal.is_complete(self._engine, replica.group)
        return not is_complete and replica.horizon >= replica.mode.begins

    def _mark_journal_complete(self, group: GroupId) -> None:
        batch = self._engine.batch()
        batch.put(RAFT, keys.journal_marker(group), b"")
        self._engine.write(batch)

    def _speedup(self, collected: Timestamp, horizon: Timestamp) -> float:
        """Grows with the backlog. A collector that keeps up is about one advance behind."""
        advance = max(self._retention // ADVANCES, int(2 * LOOK_EVERY_S * 1000) << COUNTER_BITS)
        behind = (horizon - collected) // advance if collected else 0
        return min(max(1, behind) ** 2, SPEEDUP_MAX)

    def _note_deleted(self, pairs: int) -> None:
        self._unflushed_pairs += pairs
        if self._unflushed_pairs >= FLUSH_PAIRS:
            self._unflushed_pairs = 0
            self._engine.request_flush()

    def _collected(self, group: GroupId) -> Timestamp:
        value = self._engine.get(RAFT, keys.collected(group))
        return 0 if value is None else int.from_bytes(value, "big")
