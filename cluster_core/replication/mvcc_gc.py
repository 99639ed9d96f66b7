"""History: which versions of the past are kept, and how the rest is collected.

Each partition has a *horizon*, a timestamp that its leader moves forward by entries of the log, so
that at one applied index every replica has the same one. Kept are all versions above the horizon,
and for each key the newest at or below it unless that is a tombstone: exactly what reads at the
horizon or later can see. A read below the horizon is refused, by whoever has applied it.

- A horizon is never above what is closed and applied at its leader, so no version at or below an
  applied horizon is ever added: what this replica decides to collect stays decided.
- Nor is it above the lowest *pin* that the partition's log has (``jobs/backup/pins.py``).
- Each replica collects on its own, in steps that are short, and only below a horizon that it has
  applied. A read looks at the horizon once more when it has read everything: if it had been
  overtaken by a collection, it finds out there.
- Of one key the tombstone goes together with the last version below it, or after it: a crash, or a
  read between two steps, never brings a deleted entity back to life.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from struct import Struct
from typing import Final

import msgspec

from cluster_core.common.config import ClusterConfig
from cluster_core.common.deadlines import Ticker, within
from cluster_core.common.hlc import COUNTER_BITS, HybridClock
from cluster_core.common.ports import DATA, RAFT, Batch, Engine
from cluster_core.common.supervision import report_failure
from cluster_core.common.types import META_GROUP, Digest, GroupId, Timestamp
from cluster_core.errors import KotobaError
from cluster_core.graph.records import is_first_version, record_version
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica
from cluster_core.replication.waiters import unheeded
from cluster_core.storage import keys

__all__ = [
    "GcPass",
    "MvccGarbageCollector",
    "Pinned",
    "RetainedVersionFilter",
    "VersionFilter",
    "kept_pairs",
    "pin",
    "pinned",
]

log = logging.getLogger("kotoba.history")

VERSIONED: Final = (keys.ENTITY, keys.IN, keys.LABEL, keys.OUT, keys.PROPERTY, keys.UNIQUE)
"""The tables whose keys end in an inverted timestamp."""

_BY_TIME: Final = (keys.CHANGE, keys.ASKED)
"""Those whose keys begin with one."""

ADVANCES: Final = 16
"""A horizon moves this often in the time of one retention: so much more than that is kept at most,
and an idle partition costs no more entries."""

STEP_PAIRS: Final = 512
"""Pairs that one step looks at: a millisecond or two."""

PAUSE_S: Final = 0.02
"""Behind a whole step: a collection takes a tenth of a core at most, for some 25,000 pairs/s.
The first of a new cluster finds nothing, and is over before anybody has written."""

_PAUSE_MIN: Final = 0.05
"""Of that, behind a step that has found nothing."""

LOOK_EVERY_S: Final = 0.5
"""Between two looks at whether there is anything to do."""

_U64: Final = Struct(">Q")
_AFTER_VERSION: Final = b"\0"
_PINNED: Final = b"pinned"


class Pinned(msgspec.Struct, array_like=True, frozen=True):
    """The lowest of all pins, as of a version of their table; None: there is none."""

    version: int = 0
    floor: Timestamp | None = None
    cluster: str = ""
    """Whose table: one that was recovered may go on from an older version."""


def pinned(evaluation: Evaluation) -> Pinned:
    """What the log of a partition has, in flight or applied."""
    value = evaluation.plain(keys.state(evaluation.group, _PINNED))
    return Pinned() if value is None else msgspec.msgpack.decode(value, type=Pinned)


def pin(draft: Draft, group: GroupId, lowest: Pinned) -> None:
    """Who pins history will ask what came after a time, requests too."""
    draft.put(keys.state(group, _PINNED), msgspec.msgpack.encode(lowest))
    draft.note_timed(is_timed=lowest.floor is not None)


class VersionFilter:
    """Tells of the pairs of a versioned table, given in key order, which are kept."""

    __slots__ = ("_done", "_oldest")

    def __init__(self, horizon: Timestamp, done: bytes = b"") -> None:
        self._oldest = _U64.pack(keys.TIMESTAMP_MAX - horizon)
        self._done = done

    @property
    def done(self) -> bytes:
        """The user key whose newest version at or below the horizon was seen last."""
        return self._done

    def keeps(self, key: bytes, value: bytes) -> bool:
        if key[-8:] < self._oldest:
            return True
        if key[:-8] == self._done:
            return False
        self._done = key[:-8]
        return bool(value)


def kept_pairs(engine: Engine, group: GroupId, horizon: Timestamp) -> Iterator[tuple[bytes, bytes]]:
    """All pairs of a group that are kept at ``horizon``, in key order, however far its collection
    has come: what two replicas with the same applied index have in common."""
    prefix = keys.group_prefix(group)
    keeps = RetainedVersionFilter(engine, group, horizon)
    for key, value in engine.scan(DATA, prefix, keys.after(prefix)):
        if keeps(key, value):
            yield key, value


class RetainedVersionFilter:
    """Tells of all pairs of a group, given in key order, which are kept at ``horizon``. Those of a
    scan that was opened in the past too, as long as nothing above ``horizon`` is collected.

    Pointers to versions are none of them, but a version that lacks its pointer is not kept either.
    """

    def __init__(self, engine: Engine, group: GroupId, horizon: Timestamp) -> None:
        self._engine = engine
        self._group = group
        self._horizon = horizon
        self._sieve = VersionFilter(horizon)

    def __call__(self, key: bytes, value: bytes) -> bool:
        table = key[2:3]
        if table in VERSIONED:
            kept = self._sieve.keeps(key, value)
            return kept and (table != keys.ENTITY or self._is_pointed_to(key, value))
        if table in _BY_TIME:
            timestamp: Timestamp = _U64.unpack_from(key, 3)[0]
            return timestamp > self._horizon
        return table != keys.VERSION

    def _is_pointed_to(self, key: bytes, record: bytes) -> bool:
        """Pointers are looked at from the versions that they lead to. To find the version of a
        pointer would be to walk over all those of its entity."""
        if not record or is_first_version(record):
            return True
        entity = keys.entity_id(key)
        pointer = keys.version(self._group, record_version(entity, record))
        return self._engine.get(DATA, pointer) == entity


class GcPass:
    """One pass over a replica's tables, below one horizon; in steps, so that it can pause."""

    def __init__(self, engine: Engine, group: GroupId, horizon: Timestamp) -> None:
        self.horizon = horizon
        self.collected = 0
        """Pairs that were given up."""
        self.looked_at = 0
        """Pairs, in the last step."""
        self._engine = engine
        self._group = group
        self._tables = list(VERSIONED)
        self._position = b""
        self._done = b""
        self._begun = False
        self._tombstone = b""
        """The last one that was passed."""
        self._above: tuple[bytes, frozenset[Digest]] = (b"", frozenset())
        """The tombstone of an entity, and its versions since then, as of this step."""

    def step(self) -> bool:
        """Collect a little more; False when the pass is complete."""
        batch, self.looked_at = self._engine.batch(), 0
        if not self._begun:
            self._begun = True
            for table in _BY_TIME:
                prefix = keys.table_prefix(self._group, table)
                batch.delete_range(DATA, prefix, prefix + _U64.pack(self.horizon + 1))
        elif self._tables:
            self._sift(batch, self._tables[0])
        else:
            batch.put(RAFT, keys.collected(self._group), _U64.pack(self.horizon))
            self._engine.write(batch)
            return False
        if len(batch):
            self._engine.write(batch)
        return True

    def _sift(self, batch: Batch, table: bytes) -> None:
        prefix = keys.table_prefix(self._group, table)
        sieve = VersionFilter(self.horizon, self._done)
        self._above = (b"", frozenset())
        tombstone = b""  # waits for the versions below it to be given up with it
        begin = self._position
        scan = self._engine.scan(DATA, self._position or prefix, keys.after(prefix))
        while pairs := scan.fetch():
            for key, value in pairs:
                if tombstone and key[:-8] != tombstone[:-8]:
                    self._give_up(batch, table, tombstone, b"")
                    tombstone = b""
                if not value:
                    self._tombstone = key
                newest_below = sieve.done != key[:-8]
                if not sieve.keeps(key, value):
                    if newest_below:
                        tombstone = key
                    else:
                        self._give_up(batch, table, key, value)
                self._position = key + _AFTER_VERSION
            self.looked_at += len(pairs)
            if self.looked_at >= STEP_PAIRS and (tombstone != begin or len(batch)):
                self._done = sieve.done
                if tombstone:  # not all below it was seen: begin there again
                    self._position, self._done = tombstone, b""
                return
        if tombstone:
            self._give_up(batch, table, tombstone, b"")
        self._tables.pop(0)
        self._position = self._done = b""

    def _give_up(self, batch: Batch, table: bytes, key: bytes, value: bytes) -> None:
        batch.delete(DATA, key)
        self.collected += 1
        if table == keys.ENTITY and value and not is_first_version(value):  # it has a pointer
            version = record_version(keys.entity_id(key), value)
            if not self._came_again(key, version):
                batch.delete(DATA, keys.version(self._group, version))

    def _came_again(self, key: bytes, version: Digest) -> bool:
        """Whether the entity got this very version once more: who creates a deleted one again with
        its key, and updates it as before, gets the same CIDs."""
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
    """Moves the horizons of the partitions that are led here, and collects in all that are here."""

    def __init__(
        self,
        host: ReplicationHost,
        closed: ClosedTimestamps,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
    ) -> None:
        self._host = host
        self._closed = closed
        self._engine = engine
        self._clock = clock
        self._retention = config.replication.history_retention_ms << COUNTER_BITS
        self._deadline_s = config.limits.timeout_ms / 1000
        self._done: dict[GroupId, tuple[Replica, Timestamp]] = {}
        """Below which horizon each replica has nothing to collect any more."""

    async def run(self) -> None:
        """Look after all partitions until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            for replica in list(self._host.replicas.values()):
                if replica.group == META_GROUP or replica.failed is not None:
                    continue
                try:
                    self._advance(replica)
                    await self._collect(replica)
                except KotobaError as error:
                    log.debug("group %d, next time: %s", replica.group, error.detail)
                except Exception:
                    report_failure(log, "collecting in group %d failed", replica.group)

    def _advance(self, replica: Replica) -> None:
        """Propose a later horizon, where this node leads and it is worth an entry."""
        evaluation = replica.evaluation
        if evaluation is None or not evaluation.mode.collects:
            return
        wanted = min(self._clock.latest - self._retention, self._closed.of(replica.group).timestamp)
        worthwhile = evaluation.horizon + self._retention // ADVANCES
        if wanted > worthwhile and (floor := pinned(evaluation).floor) is not None:
            wanted = min(wanted, floor)
        if wanted <= worthwhile:
            return
        draft = replica.draft()
        draft.advance(self._clock.now())
        draft.move_horizon(wanted)
        deadline = within(self._deadline_s)
        unheeded(replica.propose(draft, deadline))

    async def _collect(self, replica: Replica) -> None:
        """Everything below the horizon that is applied here now."""
        done = replica, replica.horizon
        if replica.comparing or self._done.get(replica.group) == done:
            return
        if replica.horizon <= self._collected(replica.group):
            self._done[replica.group] = done
            return
        collection = GcPass(self._engine, replica.group, replica.horizon)
        mode = replica.mode
        while self._host.replicas.get(replica.group) is replica and replica.failed is None:
            if replica.mode is not mode or not mode.collects:
                return  # a deletion may be there before the version that it ends
            if not collection.step():
                log.debug("group %d: %d pairs collected", replica.group, collection.collected)
                return
            await asyncio.sleep(PAUSE_S * min(1.0, _PAUSE_MIN + collection.looked_at / STEP_PAIRS))

    def _collected(self, group: GroupId) -> Timestamp:
        value = self._engine.get(RAFT, keys.collected(group))
        return 0 if value is None else int.from_bytes(value, "big")
