"""The steps of building and dropping indexes in one partition, at its leader.

Every step is a bounded, idempotent command in the partition's log, so any leader can continue where
another stopped. ``index_backfill.py`` describes their order and schedules them.
"""

import asyncio
from collections.abc import Container, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from typing import Final

import msgspec

from cluster_core.catalog.schema.duplicates import (
    Duplicate,
    decode_duplicates,
    duplicates_key,
    encode_duplicates,
)
from cluster_core.catalog.schema.index_cache import IndexCache
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import DATA, Engine
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.pacer import Pacer
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import ID_BYTES, EntityId, id_of
from cluster_core.errors import Conflict, NoLeader, Overloaded
from cluster_core.graph.evaluation.parts import LockKind
from cluster_core.graph.indexes.constraints import violations_of
from cluster_core.graph.indexes.definitions import (
    PRESENT,
    IndexDefinition,
    IndexState,
    entry_value,
    has_node_keys,
    indexed_by,
    is_enforced,
    kinds_of,
    properties_of,
)
from cluster_core.graph.model.records import (
    EDGE,
    VERTEX,
    all_properties,
    edge_ends,
    record_kind,
    record_labels,
)
from cluster_core.graph.model.work import BACKFILL_BYTES, BACKFILL_WORK, record_slices
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.replica import Replica
from cluster_core.replication.waiters import ignore_outcome
from cluster_core.storage import keys, mvcc

__all__ = ["Cursor", "PartitionIndexes"]

ENTRIES_MAX: Final = 1_024
"""Entities in one command of a backfill: about 8 ms of evaluation and 50 kB of log."""
PACED_ENTRIES: Final = 48
"""The same while clients read: about one time slice of evaluation."""

DEFINITIONS_MAX: Final = 64
"""Indexes whose state one command changes."""

OVERLOAD_PAUSE_S: Final = 0.1

VALIDATION_STEP_S: Final = 0.25
"""A validation gives way this often, so that the drop of a failed constraint need not wait."""

VIOLATION_PAUSE_S: Final = 1.0
"""Pause before a violating entity, which a user has to correct, is read again."""

LOCK_WAIT_S: Final = 0.05

INTENT_WAIT_S: Final = 5.0
"""Longer than an orphaned intent lives. A partition that is stuck is retried at the next poll."""

_LISTED_ID: Final = slice(-keys.TIMESTAMP_BYTES - ID_BYTES, -keys.TIMESTAMP_BYTES)
"""The entity in the key of a label entry."""

_Records = dict[EntityId, bytes]


@dataclass(slots=True)
class Cursor:
    """The position of a backfill. It survives errors, but not a change of leader."""

    kinds: tuple[int, ...]
    """The kinds of entities that have the label."""
    kinds_done: int = 0
    after: EntityId = b""
    duplicates: list[Duplicate] = field(default_factory=list)
    """The duplicates that this pass has found so far."""
    paused_until: float = 0.0
    valid_upto: EntityId = b""
    """The entities up to this one satisfy the rule of a constraint."""
    is_valid: bool = False
    violation: str = ""
    """Describes the entity at which the validation has stopped."""

    @property
    def fraction(self) -> float:
        """The covered share of the entities. Ids are hashes, and therefore evenly spread."""
        of_kind = int.from_bytes(self.after, "big") / (1 << 8 * ID_BYTES)
        return (self.kinds_done + of_kind) / len(self.kinds)


class PartitionIndexes:
    """One partition's indexes during one leadership. Steps raise NoLeader once that has ended."""

    def __init__(
        self, replica: Replica, engine: Engine, clock: HybridClock, timeout_s: float
    ) -> None:
        assert replica.evaluation is not None
        self.replica = replica
        self.evaluation: Evaluation = replica.evaluation
        self.cursors: dict[int, Cursor] = {}
        """The indexes that may be backfilled: all intents from before BUILDING are resolved."""
        self.has_news = False
        """True if an index has changed its state since the last announcement."""
        self._engine = engine
        self._clock = clock
        self._timeout_s = timeout_s
        self._compared: IndexCache | None = None
        self._lacking: list[int] = []
        """Indexes that the catalog calls ready and this partition does not, as after a salvage."""

    def state_of(self, index: int) -> int:
        """Return the state of an index in this partition's log, or 0 if it has none."""
        own = self.evaluation.definitions.get(index)
        return 0 if own is None else own.state

    def require_leading(self) -> None:
        if self.replica.evaluation is not self.evaluation:
            raise NoLeader("leadership was lost; the next leader continues")

    # Building.

    def has_compared(self, catalog: IndexCache) -> bool:
        """Return True if only the catalog's changing indexes can need work here."""
        return self._compared is catalog and not self._lacking

    async def begin(self, catalog: IndexCache) -> None:
        """Start the new indexes. Each gets a cursor, or is ready if its label is unused."""
        suspects = self._lacking if self._compared is catalog else catalog.by_id
        self._compared = catalog
        self._lacking = [
            index
            for index in suspects
            if self.state_of(index) < IndexState.READY and index in catalog.by_id
        ]
        new = [
            catalog.by_id[index]
            for index in sorted({*self._lacking, *catalog.changing} - self.cursors.keys())
            if self.state_of(index) < IndexState.READY
            and catalog.by_id[index].state < IndexState.DROPPING
        ]
        for at in range(0, len(new), DEFINITIONS_MAX):
            await self._begin(new[at : at + DEFINITIONS_MAX])

    async def _begin(self, new: list[IndexDefinition]) -> None:
        if not self._may_hide_entities():
            await self.move(self._unused(new), IndexState.READY)
            new = [one for one in new if self.state_of(one.id) < IndexState.READY]
            if not new:
                return
        await self.move(new, IndexState.BUILDING)
        await self._wait_for_earlier(new)
        unused = []
        for one in new:
            if not (kinds := self._kinds(one.label, kinds_of(one))):
                unused.append(one)
            elif self.state_of(one.id) == IndexState.BUILDING:
                self.cursors[one.id] = Cursor(kinds)
        await self.move(unused, IndexState.READY)

    def _may_hide_entities(self) -> bool:
        """Return True if there are evaluated writes that the stored label index does not show."""
        return self.evaluation.is_writing

    def _unused(self, definitions: list[IndexDefinition]) -> list[IndexDefinition]:
        labels = dict.fromkeys(one.label for one in definitions)
        used = {label for label in labels if self._kinds(label, (VERTEX, EDGE))}
        return [one for one in definitions if one.label not in used]

    def _kinds(self, label: str, kinds: tuple[int, ...]) -> tuple[int, ...]:
        return tuple(kind for kind in kinds if self.labelled(kind, label, b"", 1))

    async def move(self, definitions: Sequence[IndexDefinition], state: IndexState) -> None:
        """Log ``state`` for those of ``definitions`` that have not reached it."""
        behind = [one for one in definitions if self.state_of(one.id) < state]
        if not behind:
            return
        draft, replace = self._draft(), msgspec.structs.replace
        draft.define(*(replace(one, state=state, since=draft.timestamp) for one in behind))
        for one in behind:
            self.cursors.pop(one.id, None)
        await self._propose(draft)
        self.has_news |= state is not IndexState.BUILDING  # no server waits for that

    async def _wait_for_earlier(self, definitions: Sequence[IndexDefinition]) -> None:
        """Wait until no intent is left that was evaluated before these indexes last changed state.

        Once those entries are applied, the replica knows everything that was prepared before them.
        """
        self.require_leading()
        replica = self.replica
        since = max(self.evaluation.definitions[one.id].since for one in definitions)
        try:
            async with asyncio.timeout(INTENT_WAIT_S):
                await replica.reached_while_leading(replica.raft.last_index)
                while (intent := replica.intents.undecided(since, None)) is not None:
                    await replica.intents.decided(intent.transaction)
        except TimeoutError:
            raise Conflict("a transaction is not decided yet") from None

    def labelled(self, kind: int, label: str, after: EntityId, count: int) -> list[EntityId]:
        """Return the next entities with ``label``. Each call opens a new scan, because a long-lived
        one would keep the store from reclaiming overwritten data.
        """
        self.require_leading()
        prefix = keys.label_prefix(self.replica.group, kind, label)
        begin = prefix + after + keys.ALL_VERSIONS if after else prefix
        found: list[EntityId] = []
        for _, live in mvcc.visible_batches(
            self._engine.scan(DATA, begin, keys.after(prefix)), keys.TIMESTAMP_MAX
        ):
            found += [key[_LISTED_ID] for key, _ in live]
            if len(found) >= count:
                break
        return found[:count]

    async def backfill(self, definition: IndexDefinition, pacer: Pacer) -> None:
        """Finish a non-unique index that has a cursor."""
        cursor = self.cursors[definition.id]
        for kind in cursor.kinds[cursor.kinds_done :]:
            while entities := self.labelled(kind, definition.label, cursor.after, ENTRIES_MAX):
                await self._enter(definition, kind, entities, pacer)
                cursor.after = entities[-1]
            cursor.kinds_done, cursor.after = cursor.kinds_done + 1, b""
        await self.move([definition], IndexState.READY)

    async def _enter(
        self, definition: IndexDefinition, kind: int, entities: list[EntityId], pacer: Pacer
    ) -> None:
        """Add the missing index entries of ``entities``, and wait until they are applied."""
        while entities:
            await pacer.rest_for_blocked_reads()
            is_paced = len(entities) > PACED_ENTRIES // 4 and pacer.is_active
            some = entities[:PACED_ENTRIES] if is_paced else entities
            try:
                async with pacer.step("index_builds", None if is_paced else 0.0):
                    draft, count, locked = self._draft_entries(definition, kind, some)
            except Overloaded:
                await asyncio.sleep(OVERLOAD_PAUSE_S)  # clients come first
                continue
            waits = [self.evaluation.locks.released(entity) for entity in locked[:1]]
            if draft:  # in the same turn: the end of a step never yields
                await self._propose(draft)
            if waits:
                await asyncio.wait(waits, timeout=LOCK_WAIT_S)
                for wait in waits:
                    wait.cancel()
                    ignore_outcome(wait)
            await give_way()
            entities = entities[count:] + locked

    def _draft_entries(
        self, definition: IndexDefinition, kind: int, entities: list[EntityId]
    ) -> tuple[Draft, int, list[EntityId]]:
        """Return the entries of some leading entities, their number, and those that are locked."""
        evaluation, draft = self.evaluation, self._draft()
        records = _leading_records(evaluation, entities)
        locked = _locked(evaluation, records)
        free = {entity: record for entity, record in records.items() if entity not in locked}
        missing = _missing_entries(evaluation, definition, kind, free)
        draft.write_all([(key, PRESENT) for key in missing], draft.timestamp)
        if evaluation.mode.name == "open":  # a load may still add an older version
            draft.declare_no_garbage()
        return draft, len(records), list(locked)

    async def validate(self, constraint: IndexDefinition) -> None:
        """Continue to check the existing entities against the rule of a constraint with a cursor.

        A valid entity stays valid, because every write since BUILDING is checked.
        """
        cursor = self.cursors[constraint.id]
        now, step_end = asyncio.get_running_loop().time, within(VALIDATION_STEP_S)
        (kind,), label = cursor.kinds, constraint.label
        while not cursor.is_valid:
            if not cursor.paused_until <= now() < step_end:
                return
            entities = self.labelled(kind, label, cursor.valid_upto, ENTRIES_MAX)
            cursor.violation, cursor.is_valid = "", not entities
            for entity, record in _leading_records(self.evaluation, entities).items():
                if violation := _violation(constraint, entity, record):
                    if not _locked(self.evaluation, {entity: record}):
                        cursor.violation = violation  # else a transaction may be correcting it
                        cursor.paused_until = within(VIOLATION_PAUSE_S)
                    return
                cursor.valid_upto = entity
            if not constraint.unique:
                cursor.after = cursor.valid_upto
            await give_way()
        await self._log_valid(constraint)

    async def _log_valid(self, constraint: IndexDefinition) -> None:
        """Log READY, unless the constraint also has unique keys to claim."""
        if not constraint.unique:
            await self.move([constraint], IndexState.READY)

    def is_validated(self, index: int) -> bool:
        return index in self.cursors and self.cursors[index].is_valid

    async def note_duplicates(self, index: int, duplicates: list[Duplicate]) -> None:
        key = duplicates_key(self.replica.group, index)
        before = self.evaluation.plain(key)
        if (decode_duplicates(before) if before else []) != duplicates:
            draft = self._draft()
            draft.put(key, encode_duplicates(duplicates))
            await self._propose(draft)

    # Dropping.

    def enforces(self, index: int) -> bool:
        """Return True unless this partition has lifted a constraint.

        Even before it has started a unique index, it refuses claims on the keys that are taken.
        """
        own = self.evaluation.definitions.get(index)
        return own is None or is_enforced(own)

    async def retire(self, definitions: Sequence[IndexDefinition]) -> None:
        """Refuse lookups by these unique indexes from now on, but keep maintaining those that this
        partition has started.
        """
        while left := [one for one in definitions if self.state_of(one.id) < IndexState.DROPPING]:
            await self._log_dropping(left[:DEFINITIONS_MAX], keep=self.evaluation.definitions)

    async def lift(self, constraints: Sequence[IndexDefinition]) -> None:
        """Stop enforcing these constraints."""
        while enforced := [one for one in constraints if self.enforces(one.id)]:
            await self._log_dropping(enforced[:DEFINITIONS_MAX], keep=())

    async def _log_dropping(self, constraints: list[IndexDefinition], keep: Container[int]) -> None:
        """Log DROPPING. The constraints whose ids are in ``keep`` stay enforced.

        The cursors stay until :meth:`drop`, because a backfill may be using them.
        """
        draft = self._draft()
        dropping = partial(
            msgspec.structs.replace, state=IndexState.DROPPING, since=draft.timestamp
        )
        draft.define(*(dropping(one, still_enforced=one.id in keep) for one in constraints))
        await self._propose(draft)
        self.has_news = True

    async def drop(self, definitions: Sequence[IndexDefinition]) -> None:
        """Stop maintaining these indexes, and delete their entries.

        A unique index of vertices is left alone until it is lifted.
        """
        left = [
            one
            for one in definitions
            if self.state_of(one.id) < IndexState.GONE
            and not (has_node_keys(one) and self.enforces(one.id))
        ]
        for at in range(0, len(left), DEFINITIONS_MAX):
            some = left[at : at + DEFINITIONS_MAX]
            await self.move(some, IndexState.DROPPING)
            await self._wait_for_earlier(some)
            await self._clear(some)
            await self.move(some, IndexState.GONE)

    async def _clear(self, definitions: Sequence[IndexDefinition]) -> None:
        """Delete the entries of each index as one range."""
        draft = self._draft()
        for definition in definitions:
            draft.clear(*self._range_of(definition))
        await self._propose(draft)

    def _range_of(self, definition: IndexDefinition) -> tuple[bytes, bytes]:
        prefix = keys.index_prefix(self.replica.group, definition.id)
        if definition.unique:
            prefix = keys.unique(self.replica.group, definition.id.to_bytes(4, "big"))
        return prefix, keys.after(prefix)

    def _draft(self) -> Draft:
        self.require_leading()
        draft = self.replica.draft()
        draft.advance(self._clock.now())
        return draft

    async def _propose(self, draft: Draft) -> None:
        await self.replica.propose(draft, within(self._timeout_s))


def _locked(evaluation: Evaluation, records: _Records) -> _Records:
    """Return those of ``records`` that a transaction may change."""
    table = evaluation.locks
    if not table:
        return {}
    locks = {entity: _locks_of(entity, record) for entity, record in records.items()}
    if not table.conflict(list(chain.from_iterable(locks.values())), b""):
        return {}
    return {entity: records[entity] for entity in locks if table.conflict(locks[entity], b"")}


def _locks_of(entity: EntityId, record: bytes) -> list[tuple[EntityId, LockKind]]:
    """Return the locks to respect: the entity's and, for an edge, those of its ends, because a
    detach delete of an end removes the edge.
    """
    return [(entity, LockKind.WRITE), *((id_of(end), LockKind.SHARED) for end in edge_ends(record))]


def _leading_records(evaluation: Evaluation, entities: list[EntityId]) -> _Records:
    """Return as many entities as one step decodes, with their newest records, even in flight."""
    prefix = keys.table_prefix(evaluation.group, keys.ENTITY)
    records = evaluation.records([prefix + entity for entity in entities], BACKFILL_BYTES)
    run, _ = next(iter(record_slices(records, BACKFILL_WORK)))
    return dict(zip(entities, records[run], strict=False))


def _violation(constraint: IndexDefinition, entity: EntityId, record: bytes) -> str:
    """Describe how a version of an entity violates ``constraint``, if it does."""
    found = violations_of({constraint.label: (constraint,)}, entity, record) if record else ()
    return next((error.detail for _, error in found), "")


def _missing_entries(
    evaluation: Evaluation, definition: IndexDefinition, kind: int, records: _Records
) -> list[bytes]:
    """Return the index keys that these newest ``records`` lack, in order."""
    covered = {
        entity: record
        for entity, record in records.items()
        if record and record_kind(record) == kind and definition.label in record_labels(record)
    }
    prefix = keys.values_prefix(evaluation.group, definition.id, kind)
    names = indexed_by(definition)
    contents = all_properties(list(covered.values()), properties_of(definition))
    entries = sorted(
        prefix + entry_value(names, properties) + entity
        for entity, properties in zip(covered, contents, strict=True)
    )
    live = {key for key, (_, value) in evaluation.newest_each(entries).items() if value}
    return [key for key in entries if key not in live]
