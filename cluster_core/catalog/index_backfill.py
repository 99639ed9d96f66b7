"""Online index backfill: each partition's leader builds and clears its part of an index.

All work goes through the partition's log in bounded, idempotent commands, so any leader can
continue where another stopped:

1. Log BUILDING. From that entry on, every write maintains the index.
2. Wait for the intents of transactions that were prepared earlier, without the index.
3. Add an entry for every entity with the label that lacks one (for a unique index, see
   ``unique_backfill.py``). The backfill respects transaction locks like any other write, so an
   entity cannot change between being read and its entry being logged.
4. Log READY. Reads at or above its timestamp may use the index.

To drop an index, the leader logs DROPPING, which ends maintenance, waits for earlier intents,
deletes the entries, and logs GONE. That marker stays, so that a leader with a stale catalog does
not rebuild the index.
"""

from __future__ import annotations

import asyncio
import logging
from itertools import islice
from typing import Final

import msgspec

from cluster_core.catalog.duplicates import (
    DUPLICATES_MAX,
    Duplicate,
    decode_duplicates,
    duplicates_key,
    encode_duplicates,
)
from cluster_core.catalog.indexes import IndexTable
from cluster_core.catalog.unique_backfill import UniqueBackfill
from cluster_core.common.config import ClusterConfig
from cluster_core.common.deadlines import Ticker, within
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import DATA, Engine
from cluster_core.common.types import ID_BYTES, META_GROUP, EntityId, GroupId, Timestamp, id_of
from cluster_core.errors import Conflict, KotobaError, NoLeader, Overloaded
from cluster_core.graph.indexes import (
    PRESENT,
    IndexDefinition,
    IndexState,
    value_key,
)
from cluster_core.graph.parts import LockKind
from cluster_core.graph.records import (
    EDGE,
    VERTEX,
    edge_ends,
    record_kind,
    record_labels,
    record_properties,
)
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router
from cluster_core.replication.waiters import ignore_outcome
from cluster_core.storage import keys, mvcc

__all__ = ["IndexBackfill"]

log = logging.getLogger("kotoba.indexes")

LOOK_EVERY_S: Final = 0.1
"""Polling interval of the catalog. A poll does nothing unless it or a leadership has changed."""

ENTRIES_MAX: Final = 128
"""Entities in one command of a backfill: a millisecond of evaluation, some 50 kB of log."""

CLEAR_MAX: Final = 1_000
"""Entries deleted by one command."""

GROUPS_MAX: Final = 4
"""Partitions that one server backfills concurrently, to leave capacity for clients."""

DUPLICATES_PAUSE_S: Final = 2.0
"""Pause after a pass that found duplicates, which a user has to resolve first."""

LOCK_WAIT_S: Final = 0.05

INTENT_WAIT_S: Final = 5.0
"""Longer than an orphaned intent lives. A partition that is stuck is retried at the next poll."""


class IndexBackfill:
    """Brings the indexes of the partitions led here into line with the catalog."""

    def __init__(
        self,
        table: IndexTable,
        router: Router,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        unique: UniqueBackfill,
    ) -> None:
        self._table = table
        self._unique = unique
        self._router = router
        self._engine = engine
        self._clock = clock
        self._timeout_s = config.limits.timeout_ms / 1000
        self._done: dict[GroupId, tuple[Evaluation, tuple[IndexDefinition, ...]]] = {}
        """The leadership and catalog state for which each group has no work left."""
        self._paused_until: dict[tuple[GroupId, int], float] = {}
        """When to resume a unique index that has duplicates, by group and index."""

    async def run(self) -> None:
        """Poll the catalog until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            await self._follow_all(self._table.known())

    async def _follow_all(self, wanted: tuple[IndexDefinition, ...]) -> None:
        if not wanted:
            return
        behind = [
            replica
            for group, replica in self._router.host.replicas.items()
            if group != META_GROUP and replica.evaluation is not None
            if self._done.get(group) != (replica.evaluation, wanted)
        ]
        if behind:
            turns = asyncio.Semaphore(GROUPS_MAX)
            async with asyncio.TaskGroup() as group:
                for replica in behind:
                    group.create_task(self._follow(replica, wanted, turns))

    async def _follow(
        self, replica: Replica, wanted: tuple[IndexDefinition, ...], turns: asyncio.Semaphore
    ) -> None:
        async with turns:
            evaluation = replica.evaluation
            if evaluation is None:
                return
            try:
                is_done = True
                for definition in wanted:
                    if definition.state is IndexState.DROPPING:
                        await self._clear(replica, evaluation, definition)
                    else:
                        is_done &= await self._build(replica, evaluation, definition)
                if is_done:
                    self._done[replica.group] = (evaluation, wanted)
            except KotobaError as error:
                log.debug(
                    "index backfill of group %d will be retried: %s", replica.group, error.detail
                )

    # Building.

    async def _build(
        self, replica: Replica, evaluation: Evaluation, definition: IndexDefinition
    ) -> bool:
        """Advance the backfill, and return whether the index is built."""
        if evaluation.mode.name == "following":
            return False  # a standby builds between windows (``jobs/standby/partitions.py``)
        own = evaluation.definitions.get(definition.id)
        if own is None:
            own = await self._put(replica, evaluation, definition, IndexState.BUILDING)
        if own.state is not IndexState.BUILDING:
            return True
        await self._wait_for_earlier(replica, own.since)
        if own.unique:
            if not await self._pass(replica, evaluation, own):
                return False
        else:
            for kind in (VERTEX, EDGE):
                after = b""
                while entities := self._labelled(replica.group, kind, definition.label, after):
                    after = entities[-1]
                    await self._enter(replica, evaluation, own, kind, entities)
        await self._put(replica, evaluation, own, IndexState.READY)
        return True

    async def _pass(
        self, replica: Replica, evaluation: Evaluation, definition: IndexDefinition
    ) -> bool:
        """Run one pass, and return whether every vertex owns its unique key.

        Only a pass without duplicates proves that: a skipped vertex may have lost its duplicate
        since, and still have no entry.
        """
        now, group = asyncio.get_running_loop().time(), replica.group
        if now < self._paused_until.get((group, definition.id), 0.0):
            return False
        duplicates: list[Duplicate] = []
        after = b""
        while vertices := self._labelled(group, VERTEX, definition.label, after):
            after = vertices[-1]
            duplicates += await self._unique.enter(
                evaluation, definition, vertices, self._deadline()
            )
        await self._note_duplicates(replica, evaluation, definition, duplicates[:DUPLICATES_MAX])
        if duplicates:
            self._paused_until[group, definition.id] = (
                asyncio.get_running_loop().time() + DUPLICATES_PAUSE_S
            )
        return not duplicates

    async def _note_duplicates(
        self,
        replica: Replica,
        evaluation: Evaluation,
        definition: IndexDefinition,
        duplicates: list[Duplicate],
    ) -> None:
        key = duplicates_key(replica.group, definition.id)
        before = evaluation.plain(key)
        if (decode_duplicates(before) if before else []) == duplicates:
            return
        _require_leading(replica, evaluation)
        draft = replica.draft()
        draft.advance(self._clock.now())
        draft.put(key, encode_duplicates(duplicates))
        await replica.propose(draft, self._deadline())

    async def _put(
        self,
        replica: Replica,
        evaluation: Evaluation,
        definition: IndexDefinition,
        state: IndexState,
    ) -> IndexDefinition:
        _require_leading(replica, evaluation)
        draft = replica.draft()
        draft.advance(self._clock.now())
        moved = msgspec.structs.replace(definition, state=state, since=draft.timestamp)
        draft.define(moved)
        await replica.propose(draft, self._deadline())
        return moved

    async def _wait_for_earlier(self, replica: Replica, since: Timestamp) -> None:
        """Wait until no intent is left that was evaluated before the entry at ``since``.

        That entry is applied, so the replica knows everything that was prepared before it.
        """
        assert replica.applied_timestamp >= since
        while (intent := replica.intents.undecided(since, None)) is not None:
            try:
                async with asyncio.timeout(INTENT_WAIT_S):
                    await replica.intents.decided(intent.transaction)
            except TimeoutError:
                raise Conflict("a transaction is not decided yet") from None

    def _labelled(self, group: GroupId, kind: int, label: str, after: EntityId) -> list[EntityId]:
        """Return the next entities with ``label``. Each call opens a new scan, because a long-lived
        one would keep the store from reclaiming overwritten data.
        """
        prefix = keys.label_prefix(group, kind, label)
        begin = prefix + after + keys.ALL_VERSIONS if after else prefix
        found = mvcc.scan_newest(self._engine, begin, keys.after(prefix))
        return [user_key[-ID_BYTES:] for user_key, _, _ in islice(found, ENTRIES_MAX)]

    async def _enter(
        self,
        replica: Replica,
        evaluation: Evaluation,
        definition: IndexDefinition,
        kind: int,
        entities: list[EntityId],
    ) -> None:
        """Add the missing index entries of ``entities``, and wait until they are applied."""
        while entities:
            _require_leading(replica, evaluation)
            try:
                draft = replica.draft()
            except Overloaded:
                await asyncio.sleep(LOOK_EVERY_S)  # clients come first
                continue
            draft.advance(self._clock.now())
            locked: list[EntityId] = []
            for entity in entities:
                if evaluation.locks.conflict(_locks_of(evaluation, kind, entity), b""):
                    locked.append(entity)
                    continue
                key = missing_entry(evaluation, definition, kind, entity)
                if key is not None:
                    draft.write(key, PRESENT, draft.timestamp)
            waits = [evaluation.locks.released(entity) for entity in locked[:1]]
            if draft:
                await replica.propose(draft, self._deadline())
            if waits:
                await asyncio.wait(waits, timeout=LOCK_WAIT_S)
                for wait in waits:
                    wait.cancel()
                    ignore_outcome(wait)
            await asyncio.sleep(0)
            entities = locked

    # Clearing.

    async def _clear(
        self, replica: Replica, evaluation: Evaluation, definition: IndexDefinition
    ) -> None:
        own = evaluation.definitions.get(definition.id)
        if own is None or own.state < IndexState.DROPPING:
            own = await self._put(replica, evaluation, definition, IndexState.DROPPING)
        if own.state is IndexState.GONE:
            return
        await self._wait_for_earlier(replica, own.since)
        prefix = keys.index_prefix(replica.group, definition.id)
        if own.unique:
            prefix = keys.unique(replica.group, definition.id.to_bytes(4, "big"))
        begin, last = prefix, keys.after(prefix)
        while begin < last:
            entries = [key for key, _ in islice(self._engine.scan(DATA, begin, last), CLEAR_MAX)]
            end = last
            if len(entries) == CLEAR_MAX:  # an older version must not outlive a newer one
                end = keys.split_version(entries[-1])[0] + keys.ALL_VERSIONS
            _require_leading(replica, evaluation)
            draft = replica.draft()
            draft.advance(self._clock.now())
            draft.clear(begin, end)
            for key in entries:  # for replicas of older releases, which ignore ranges
                draft.delete(key)
            await replica.propose(draft, self._deadline())
            begin = end
        await self._put(replica, evaluation, own, IndexState.GONE)

    def _deadline(self) -> float:
        return within(self._timeout_s)


def _locks_of(
    evaluation: Evaluation, kind: int, entity: EntityId
) -> list[tuple[EntityId, LockKind]]:
    """Return the locks to respect: the entity's and, for an edge, those of its ends, because a
    detach delete of an end removes the edge.
    """
    locks = [(entity, LockKind.WRITE)]
    if kind == EDGE and evaluation.locks:
        found = evaluation.newest(keys.entity(evaluation.group, entity))
        ends = () if found is None else edge_ends(found[1])
        locks += [(id_of(end), LockKind.SHARED) for end in ends]
    return locks


def missing_entry(
    evaluation: Evaluation, definition: IndexDefinition, kind: int, entity: EntityId
) -> bytes | None:
    """Return the index key that an entity lacks, if any, including writes in flight."""
    found = evaluation.newest(keys.entity(evaluation.group, entity))
    if found is None or not found[1]:
        return None
    record = found[1]
    if record_kind(record) != kind or definition.label not in record_labels(record):
        return None
    value = value_key(record_properties(record).get(definition.property))
    key = keys.valued(evaluation.group, definition.id, kind, value, entity)
    entry = evaluation.newest(key)
    return key if entry is None or not entry[1] else None


def _require_leading(replica: Replica, evaluation: Evaluation) -> None:
    if replica.evaluation is not evaluation:
        raise NoLeader("leadership was lost; the next leader continues")
