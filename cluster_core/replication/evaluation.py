"""Write evaluation on the leader: the applied state plus an overlay of in-flight mutations.

An operation is evaluated against the database and the uncommitted writes of earlier operations in
this term. That is safe because entry n+1 of a term can commit only if entry n does. The overlay
starts empty in each term and is discarded with it.
"""

from collections import deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from copy import copy
from operator import itemgetter
from typing import Final

import msgspec

from cluster_core.common.ports import DATA, Engine
from cluster_core.common.types import META_GROUP, Digest, GroupId, Name, Timestamp
from cluster_core.graph.evaluation.footprint import Footprint
from cluster_core.graph.evaluation.parts import LARGE_DETACH
from cluster_core.graph.evaluation.read_set import ReadSetMatcher
from cluster_core.graph.indexes.constraints import Constraints, constraints_by_label
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    Indexes,
    IndexState,
    decode_definition,
    encode_definition,
)
from cluster_core.graph.indexes.unique import UniqueIndexes, edge_indexes, replacing, with_labels
from cluster_core.graph.model.records import record_entity
from cluster_core.replication.command import Command, encode_command
from cluster_core.replication.locking.intents import Intent, encode_intent
from cluster_core.replication.locking.locks import LockTable
from cluster_core.replication.locking.segments import SegmentIndex, is_segment
from cluster_core.replication.locking.waiting_writes import WaitingWrites
from cluster_core.replication.mode import Mode, encode_mode, mode_key, read_mode
from cluster_core.storage import keys, mvcc
from cluster_core.storage.dead_spans import DeadSpans

__all__ = ["Draft", "Evaluation", "read_definitions", "read_horizon", "timed_since"]

HISTORY: Final = b"history"
"""The name of the state key that holds a partition's GC threshold (``mvcc_gc.py``)."""

_TIMED: Final = b"timed"

_key_of: Final = itemgetter(0)
_ADJACENCY: Final = keys.OUT + keys.IN

Writes = Sequence[tuple[bytes, bytes]]


class Evaluation:
    """A leader's view of its partition for one term. Implements ``graph.evaluate.View``."""

    def __init__(
        self,
        engine: Engine,
        group: GroupId,
        intents: list[Intent],
        last_written: Timestamp = keys.TIMESTAMP_MAX,
        dead_spans: DeadSpans | None = None,
    ) -> None:
        self.group = group
        self.horizon = read_horizon(engine, group)
        """The GC threshold, applied or in flight."""
        self.is_timed = timed_since(engine, group) is not None
        """True if idempotency records are also indexed by time."""
        self.locks = LockTable()
        self.segments = SegmentIndex()
        self.held: dict[bytes, tuple[Intent, ReadSetMatcher]] = {}
        """The undecided intents that have a read set, by transaction."""
        self.waiting_writes = WaitingWrites(self.record)
        self.finished: dict[bytes, float] = {}
        """The keys of transaction records whose intents are all resolved, and since when. The next
        entry deletes them.
        """
        self.read_floor = 0
        """The index promised to a snapshot read. Later strong reads must have applied it."""
        self.awaited = False
        """Remote readers are waiting for ``read_floor`` to be committed."""
        self._engine = engine
        self._dead_spans = dead_spans or DeadSpans(engine)
        self._last_written = last_written
        self._versions: dict[bytes, tuple[Timestamp, bytes, int]] = {}
        self._last_writer = 0
        """The index of the last entry that added to ``_versions``."""
        self._adjacent: dict[bytes, dict[bytes, None]] | None = None
        """The adjacency keys of ``_versions``, by vertex prefix. One turn may delete a thousand
        vertices, and each looks up its own. Built on demand, since most writes look up none.
        """
        self._owners: dict[bytes, Digest | None] = {}
        """The digest of the former entity, for each ENTITY tombstone that has replaced another
        version in ``_versions``.
        """
        self._plain: dict[bytes, tuple[bytes | None, int]] = {}
        self._intents: dict[bytes, Intent] = {}
        self._footprints: dict[bytes, Footprint] = {}
        self._flight: deque[Draft] = deque()
        for intent in intents:
            self._take(intent)
        self._databases: dict[int, Evaluation] = {0: self} if group == META_GROUP else {}
        self._read_catalog(0)

    def _read_catalog(self, database: int) -> None:
        engine, group = self._engine, self.group
        self.database = database
        """In the meta group, the database whose mode and indexes this object has. Otherwise 0."""
        self.indexes: Indexes = {}
        self.unique_indexes: UniqueIndexes = {}
        self.edge_indexes: UniqueIndexes = {}
        self.constraints: Constraints = {}
        self.index_names: dict[str, int] = {}
        """In the meta group, the ids of the named indexes that are not being dropped."""
        self.definitions: dict[int, IndexDefinition] = {}
        """Index definitions by id, including those in flight."""
        self.mode: Mode = read_mode(engine, group, database)
        """The group's mode, applied or in flight."""
        self._define(read_definitions(engine, group, database))

    def for_database(self, database: int) -> Evaluation:
        """The meta group's evaluation with the mode and indexes of ``database``.

        It shares the overlay. Only it changes those keys, so it starts from the applied state.
        """
        view = self._databases.get(database)
        if view is None:
            assert self.group == META_GROUP
            view = self._databases[database] = copy(self)
            view._read_catalog(database)
        return view

    def state_key(self, name: bytes) -> bytes:
        """The key of a state that each database has its own of."""
        return keys.state(self.group, name, self.database)

    def newest(self, user_key: bytes) -> tuple[Timestamp, bytes] | None:
        """The newest version of ``user_key``, with an empty value for a tombstone.

        A tombstone at or below the GC threshold counts as absent, because other replicas may
        already have collected it.
        """
        ahead = self._versions.get(user_key)
        if ahead is not None:
            return ahead[0], ahead[1]
        found = mvcc.newest(self._engine, user_key)
        if found is not None and not found[1] and found[0] <= self.horizon:
            return None
        return found

    def newest_each(self, user_keys: list[bytes]) -> dict[bytes, tuple[Timestamp, bytes]]:
        """The result of :meth:`newest` for each key that has one, in one call to the engine."""
        found = mvcc.newest_each(self._engine, user_keys)
        if deleted := [key for key, (_, value) in found.items() if not value]:
            horizon = self.horizon
            for key in deleted:
                if found[key][0] <= horizon:
                    del found[key]
        if versions := self._versions:
            found.update((key, versions[key][:2]) for key in user_keys if key in versions)
        return found

    def is_written_after(self, timestamp: Timestamp) -> bool:
        """False only if no version, applied or in flight, is above ``timestamp``.

        An open group gets versions only through the overlay. A restore and a standby bypass it, so
        a change of mode counts as a write: the group opens above all versions that they loaded.
        """
        return self.mode.name != "open" or timestamp < self._last_written

    @property
    def last_written(self) -> Timestamp:
        """No version, applied or in flight, has a later timestamp."""
        return self._last_written

    def _note_written(self, timestamp: Timestamp) -> None:
        self._last_written = max(self._last_written, timestamp)

    def record(self, user_key: bytes) -> bytes:
        """The value of :meth:`newest`, or empty if there is none."""
        found = self.newest(user_key)
        return b"" if found is None else found[1]

    def records(self, user_keys: list[bytes], size: int) -> list[bytes]:
        """Like :meth:`record` for each key, until the applied values reach ``size`` bytes."""
        values = self._engine.sweep(user_keys, size)
        if versions := self._versions:
            pairs = zip(user_keys, values, strict=False)
            return [versions[key][1] if key in versions else value for key, value in pairs]
        return values

    def stored(self, begin: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """The pairs that are applied, without those in flight."""
        return self._engine.scan(DATA, begin, end)

    def stored_versions(
        self, begin: bytes, end: bytes, since: Timestamp
    ) -> Iterator[tuple[bytes, bytes]]:
        """Like :meth:`stored` for an MVCC table, but keys dead ever ``since`` may be left out."""
        return self._dead_spans.scan(begin, end, since).versions()

    def stored_at(self, user_key: bytes, timestamp: Timestamp) -> bytes:
        """The applied value of ``user_key`` at ``timestamp``, or empty if there was none."""
        found = mvcc.read_at(self._engine, user_key, timestamp)
        return b"" if found is None else found[1]

    def stored_after(self, user_key: bytes, timestamp: Timestamp) -> Iterator[bytes]:
        """The applied values of ``user_key`` above ``timestamp``, newest first."""
        for written, value in mvcc.versions(self._engine, user_key):
            if written <= timestamp:
                break
            yield value

    def in_flight(self, since: Timestamp) -> list[tuple[bytes, bytes]]:
        """The newest unapplied version of each key, if it is above ``since``."""
        return [(key, ahead[1]) for key, ahead in self._versions.items() if ahead[0] > since]

    def all_in_flight(self) -> list[tuple[bytes, bytes]]:
        """Every unapplied version, including those that a later one replaces."""
        return [version for draft in self._flight for version in draft.versions]

    def hides_version(self, timestamp: Timestamp) -> bool:
        """True if a version at or below ``timestamp`` may be in flight.

        A follower may already have applied such a version and served it to a reader.
        """
        return any(draft.versions and draft.oldest <= timestamp for draft in self._flight)

    def owner(self, user_key: bytes) -> Digest | None:
        """The digest of the entity under the ENTITY key ``user_key``, even if it is deleted."""
        ahead = self._versions.get(user_key)
        record = b"" if ahead is None else ahead[1]
        if not record and user_key in self._owners:
            return self._owners[user_key]
        record = record or mvcc.last_value(self._engine, user_key)
        return record_entity(keys.entity_id(user_key), record) if record else None

    def definition(self, index: int) -> IndexDefinition | None:
        """The definition of an index in this partition, even of a dropped one."""
        return self.definitions.get(index)

    def maintained_on(self, label: str) -> list[IndexDefinition]:
        """The indexes and constraints on ``label`` that writes maintain."""
        ids = [index for _, index in self.indexes.get(label, ())]
        ids += [index for index, _ in self.unique_indexes.get(label, ())]
        ids += [index for index, _ in self.edge_indexes.get(label, ())]
        ids += [one.id for one in self.constraints.get(label, ()) if not one.unique]
        if not label:
            searches = (one for one in self.definitions.values() if one.search is not None)
            ids += [one.id for one in searches if one.state < IndexState.DROPPING]
        return [self.definitions[index] for index in ids]

    def edges(self, prefix: bytes, limit: int) -> list[bytes]:
        """Up to ``limit`` live edges of a vertex, whose OUT or IN keys begin with ``prefix``."""
        versions, ahead = self._versions, self._edges_in_flight(prefix)
        live = [one for one in sorted(ahead) if versions[one][1] and one.startswith(prefix)]
        for _, visible in self._dead_spans.scan(prefix, keys.after(prefix)).batches():
            live += [user_key for key, _ in visible if (user_key := key[:-8]) not in ahead]
            if len(live) >= limit:
                break
        return live[:limit]

    def _edges_in_flight(self, prefix: bytes) -> Collection[bytes]:
        if not self._versions:
            return ()
        if self._adjacent is None:
            self._adjacent = {}
            _index_edges(self._adjacent, self._versions)
        return self._adjacent.get(prefix[: keys.ADJACENCY_PREFIX], ())

    def plain(self, key: bytes) -> bytes | None:
        """The value of an unversioned key: an idempotency record, transaction record or refusal."""
        ahead = self._plain.get(key)
        return self._engine.get(DATA, key) if ahead is None else ahead[0]

    def plain_range(self, begin: bytes, end: bytes) -> list[bytes]:
        """The results of :meth:`plain` for the keys in a range, in their order."""
        found = {key for key, _ in self.stored(begin, end)}
        found.update(key for key in self._plain if begin <= key < end)
        return [value for key in sorted(found) if (value := self.plain(key)) is not None]

    def intent(self, transaction: bytes) -> Intent | None:
        """The undecided intent of ``transaction`` in this partition."""
        return self._intents.get(transaction)

    def intents(self) -> Collection[Intent]:
        """All undecided intents."""
        return self._intents.values()

    def footprint(self, intent: Intent) -> Footprint:
        """The footprint of an undecided intent."""
        if intent.transaction not in self._footprints:
            self._footprints[intent.transaction] = intent.footprint()
        return self._footprints[intent.transaction]

    @property
    def lowest_prepared(self) -> Timestamp | None:
        """The lowest prepare timestamp of any undecided intent. None of them commits below it."""
        return min((intent.prepared for intent in self._intents.values()), default=None)

    @property
    def is_writing(self) -> bool:
        """True if versions are in flight or a transaction is undecided."""
        return bool(self._versions or self._intents)

    def is_detaching(self, name: Name) -> bool:
        """True if a chunked vertex deletion holds the lock of ``name``."""
        return any(
            intent.detach and any(held == name for held, _ in intent.locks)
            for intent in self._intents.values()
        )

    def begin(self, index: int) -> Draft:
        """Start the draft of the entry at ``index``, to be proposed in this event-loop turn.

        Its writes are visible to later evaluations, including those of the same draft.
        """
        assert not self.is_torn(index), "only a draft to which nothing was written is not proposed"
        if self._flight and self._flight[-1].index == index:
            self._flight.pop()
        draft = Draft(self, index)
        self._flight.append(draft)
        return draft

    def is_torn(self, index: int) -> bool:
        """True if a non-empty draft for the next log ``index`` was never proposed.

        Only a bug causes that. The overlay then contains writes that never happened.
        """
        return bool(self._flight and self._flight[-1].index == index and self._flight[-1])

    def applied(self, index: int) -> None:
        """Drop the overlay of the entries up to ``index``, which are now in the database."""
        flight = self._flight
        while flight and flight[0].index <= index:
            draft = flight.popleft()
            at = draft.index
            if draft.versions:
                self._remove_versions(draft.versions, at)
            for key in draft.plain:
                entry = self._plain.get(key)
                if entry is not None and entry[1] == at:
                    del self._plain[key]

    def _add_versions(self, writes: Writes, timestamp: Timestamp, at: int) -> None:
        versions, self._last_writer = self._versions, at
        if timestamp > self._last_written:
            self._note_written(timestamp)
        for user_key, value in writes:
            if not value and user_key in versions and keys.is_entity(user_key):
                self._owners[user_key] = self.owner(user_key)
            versions[user_key] = (timestamp, value, at)
        if self._adjacent is not None:
            _index_edges(self._adjacent, [user_key for user_key, _ in writes])

    def _remove_versions(self, writes: Writes, at: int) -> None:
        versions, adjacent = self._versions, self._adjacent
        if at == self._last_writer:
            self._versions, self._owners, self._adjacent = {}, {}, None
            return
        for user_key, _ in writes:
            ahead = versions.get(user_key)
            if ahead is None or ahead[2] != at:
                continue
            del versions[user_key]
            self._owners.pop(user_key, None)
            if adjacent is not None and user_key[2] in _ADJACENCY:
                prefix = user_key[: keys.ADJACENCY_PREFIX]
                del adjacent[prefix][user_key]
                if not adjacent[prefix]:
                    del adjacent[prefix]

    def _define(self, changed: Collection[IndexDefinition]) -> None:
        """Update the affected labels, in new mappings: others may still hold the old ones."""
        labels = dict.fromkeys(one.label for one in changed)
        affected = {one.id: one for label in labels for one in self.maintained_on(label)}
        affected |= {one.id: one for one in changed}
        self.definitions |= affected
        self.indexes, self.unique_indexes = with_labels(
            self.indexes, self.unique_indexes, labels, affected.values()
        )
        self.edge_indexes = replacing(self.edge_indexes, labels, edge_indexes(affected.values()))
        self.constraints = replacing(
            self.constraints, labels, constraints_by_label(affected.values())
        )
        for one in changed if self.group == META_GROUP else ():
            if one.name and one.state < IndexState.DROPPING and one.builder is None:
                self.index_names[one.name] = one.id
            elif self.index_names.get(one.name) == one.id:
                del self.index_names[one.name]

    def _take(self, intent: Intent) -> None:
        self._intents[intent.transaction] = intent
        if is_segment(intent.transaction):
            self.segments.add(intent)
            self.footprint(intent)  # one validation may meet thousands of segments
        self.locks.acquire(intent.locks, (intent.begin, intent.transaction))
        if intent.read_set is not None:
            self.held[intent.transaction] = (intent, ReadSetMatcher(intent.read_set))

    def _drop(self, intent: Intent) -> None:
        self._intents.pop(intent.transaction, None)
        self._footprints.pop(intent.transaction, None)
        self.held.pop(intent.transaction, None)
        if is_segment(intent.transaction):
            self.segments.remove(intent)
        self.locks.release(intent.locks, intent.transaction)


class Draft:
    """A command under construction. It is begun, filled and proposed in one event-loop turn.

    Each operation in it has its own timestamp. The command carries the last one.
    """

    __slots__ = (
        "_carried_out",
        "_cleared",
        "_deletes",
        "_evaluation",
        "_garbage",
        "_gathered",
        "_horizon",
        "_prepared",
        "_puts",
        "_resolved",
        "_table",
        "index",
        "oldest",
        "plain",
        "timestamp",
        "versions",
    )

    def __init__(self, evaluation: Evaluation, index: int) -> None:
        self.index = index
        self.timestamp: Timestamp = 0
        self.oldest: Timestamp = keys.TIMESTAMP_MAX
        """The lowest timestamp of its versions."""
        self.versions: list[tuple[bytes, bytes]] = []
        self.plain: list[bytes] = []
        self._evaluation = evaluation
        self._puts: list[bytes] = []
        self._deletes: list[bytes] = []
        self._cleared: list[tuple[bytes, bytes]] = []
        self._prepared: list[bytes] = []
        self._resolved: list[tuple[bytes, Timestamp]] = []
        self._carried_out: list[tuple[bytes, Timestamp]] = []
        self._horizon: Timestamp = 0
        self._gathered: list[bytes] = []
        self._table = b""
        self._garbage: list[bytes] | None = None

    def __bool__(self) -> bool:
        return bool(self._puts or self._deletes or self._cleared or self._gathered or self._table)

    def for_database(self, database: int) -> Draft:
        """This command of the meta group, whose mode and index changes are for ``database``.

        Either draft may be proposed, with the writes of both. Set the timestamp first.
        """
        if database == self._evaluation.database:
            return self
        view = copy(self)
        view._evaluation = self._evaluation.for_database(database)
        return view

    def clear_catalog(self, database: int) -> None:
        """Delete the mode, indexes and other state of a dropped database in the meta group."""
        assert database
        prefix = keys.catalog_prefix(META_GROUP, database)
        self.clear(prefix, keys.after(prefix))
        self._evaluation._databases.pop(database, None)

    def advance(self, timestamp: Timestamp) -> None:
        """Set the timestamp of the next operation."""
        assert timestamp > self.timestamp
        self.timestamp = timestamp

    def write(self, user_key: bytes, value: bytes, timestamp: Timestamp) -> None:
        """Write a version of ``user_key``. An empty value is a tombstone."""
        self._add_to_overlay(((user_key, value),), timestamp)
        self._puts += (keys.versioned(user_key, timestamp), value)

    def write_all(self, writes: Writes, timestamp: Timestamp) -> None:
        """Like :meth:`write`, for many keys and values."""
        if writes:
            self._add_to_overlay(writes, timestamp)
            version, puts = keys.versioned(b"", timestamp), self._puts
            for user_key, value in writes:
                puts += (user_key + version, value)

    def _add_to_overlay(self, writes: Writes, timestamp: Timestamp) -> None:
        self._evaluation._add_versions(writes, timestamp, self.index)
        self.versions += writes
        if timestamp < self.oldest:  # noqa: PLR1730 (no call for each write)
            self.oldest = timestamp

    def put(self, key: bytes, value: bytes) -> None:
        """Write an unversioned value."""
        self._evaluation._plain[key] = (value, self.index)
        self.plain.append(key)
        self._puts += (key, value)

    def has_put(self, key: bytes) -> bool:
        """True if this command writes the unversioned ``key``."""
        ahead = self._evaluation._plain.get(key)
        return ahead is not None and ahead[1] == self.index

    def delete(self, key: bytes) -> None:
        self._evaluation._plain[key] = (None, self.index)
        self.plain.append(key)
        self._deletes.append(key)

    def clear(self, begin: bytes, end: bytes) -> None:
        """Delete a range, bypassing the overlay. No later evaluation may read it."""
        self._cleared.append((begin, end))

    def change(self, name: Name, description: bytes, timestamp: Timestamp) -> None:
        """Write a changefeed entry."""
        self._puts += (keys.change(self._evaluation.group, timestamp, name), description)

    def note_asked(self, name: bytes, timestamp: Timestamp) -> None:
        """Index the idempotency record ``name`` by time, for incremental backups and standbys."""
        if self._evaluation.is_timed:
            self._puts += (keys.asked(self._evaluation.group, timestamp, name), b"")

    def note_timed(self, *, is_timed: bool) -> None:
        """Turn the time index of idempotency records on or off.

        On a standby it is complete from the start, since records always arrive with their time.
        """
        evaluation = self._evaluation
        if is_timed != evaluation.is_timed:
            evaluation.is_timed, key = is_timed, keys.state(evaluation.group, _TIMED)
            since = 0 if evaluation.mode.name == "following" else self.timestamp
            self.put(key, since.to_bytes(8, "big") if is_timed else b"")

    def define(self, *definitions: IndexDefinition) -> None:
        """Set the state of indexes. The next evaluation already obeys it."""
        for one in definitions:
            before = self._evaluation.definitions.get(one.id)
            is_forward = before is None or _stage(before) < _stage(one)
            assert is_forward, "a state only moves forward"
            self.put(self._index_key(one.id), encode_definition(one))
        self._evaluation._define(definitions)

    def amend(self, index: IndexDefinition) -> None:
        """Change an index in the meta group, in a field that does not concern its entries."""
        assert _stage(self._evaluation.definitions[index.id]) == _stage(index)
        self.put(self._index_key(index.id), encode_definition(index))
        self._evaluation._define([index])

    def undefine(self, index: int) -> None:
        """Remove an index from the meta group, once it is GONE in every partition."""
        self.delete(self._index_key(index))
        del self._evaluation.definitions[index]

    def _index_key(self, index: int) -> bytes:
        return keys.index_definition(self._evaluation.group, index, self._evaluation.database)

    def enter(self, mode: Mode) -> None:
        """Change the mode. The next evaluation already obeys it.

        In a partition this must be the command's first put, which is where replicas look for it.
        """
        assert not self._puts or self._evaluation.group == META_GROUP
        assert mode.turn > self._evaluation.mode.turn
        self.put(mode_key(self._evaluation.group, self._evaluation.database), encode_mode(mode))
        self._evaluation.mode = mode
        self._evaluation._note_written(self.timestamp)

    def load(self, puts: list[bytes]) -> None:
        """Write alternating keys and values, bypassing the overlay.

        No evaluation may read them before they are applied.
        """
        assert self._evaluation.mode.name != "open"
        self._puts += puts

    def gather(self, chunks: list[bytes]) -> None:
        """Write alternating keys and values to the GATHERED family."""
        assert self._evaluation.mode.name == "restoring"
        self._gathered += chunks

    def ingest(self, table: bytes, garbage: list[bytes]) -> None:
        """Like :meth:`load`, for an SST file. ``garbage`` is as in :class:`Command`."""
        assert self._evaluation.mode.name == "restoring"
        assert not self._table
        self._table, self._garbage = table, garbage

    def declare_no_garbage(self) -> None:
        """Keep this command out of the GC journal: it neither deletes nor replaces a live version.

        It may write above a tombstone, which the journal names already.
        """
        self._garbage = []

    def prepare(self, intent: Intent) -> None:
        """Add ``intent``, and hold its locks from now on."""
        key = keys.intent(self._evaluation.group, intent.transaction)
        intent.writes.sort(key=_key_of)  # every replica's store inserts keys faster in order
        intent.changes.sort(key=_key_of)
        self._puts += (key, encode_intent(intent))
        self._prepared.append(intent.transaction)
        self._evaluation._take(intent)

    def commit(self, intent: Intent, commit: Timestamp) -> None:
        """Write what ``intent`` holds at ``commit``, without ever storing the intent."""
        self.write_all(sorted(intent.writes, key=_key_of), commit)
        for key, value in intent.pointers:
            self.put(key, value)
        for name, description in intent.changes:
            self.change(name, description, commit)

    def delete_finished(self) -> None:
        """Delete the transaction records that are no longer needed."""
        for key in self._evaluation.finished:
            self.delete(key)
        self._evaluation.finished.clear()

    def resolve(self, intent: Intent, commit: Timestamp) -> None:
        """Commit an intent as versions at ``commit``, or abort it if that is 0."""
        assert not commit or commit >= intent.prepared
        self._deletes.append(keys.intent(self._evaluation.group, intent.transaction))
        self._resolved.append((intent.transaction, commit))
        self._evaluation._drop(intent)
        if commit:
            self._carry_out(intent, commit)

    def resolve_writes(self, intent: Intent, commit: Timestamp) -> None:
        """Commit the writes of ``intent``, but keep its locks on the edges still to be deleted."""
        assert commit >= intent.prepared
        self._carry_out(intent, commit)
        self._evaluation._drop(intent)
        held = [lock for lock in intent.locks if lock[0] in (intent.detach, LARGE_DETACH)]
        rest = msgspec.structs.replace(intent, locks=held, writes=[], pointers=[], changes=[])
        self.prepare(rest)

    def _carry_out(self, intent: Intent, commit: Timestamp) -> None:
        """Commit the intent's writes. Its pointers and changes are never read by evaluation."""
        assert intent.transaction not in self._prepared, "it is not applied yet"
        self._carried_out.append((intent.transaction, commit))
        if intent.writes:
            self._add_to_overlay(intent.writes, commit)

    def move_horizon(self, horizon: Timestamp) -> None:
        """Raise the GC threshold. Versions visible only below ``horizon`` may then be collected."""
        assert self._evaluation.horizon < horizon < self.timestamp
        self.put(keys.state(self._evaluation.group, HISTORY), horizon.to_bytes(8, "big"))
        self._horizon = self._evaluation.horizon = horizon

    def encode(self) -> bytes:
        """Complete the command, which must then be proposed."""
        if self._evaluation.finished:
            self.delete_finished()
        return encode_command(
            Command(
                self.timestamp,
                self._puts,
                self._deletes,
                self._prepared,
                self._resolved,
                self._carried_out,
                self._horizon,
                self._cleared,
                self._gathered,
                self._table,
                self._garbage,
            )
        )


def _index_edges(adjacent: dict[bytes, dict[bytes, None]], user_keys: Iterable[bytes]) -> None:
    for user_key in user_keys:
        if user_key[2] in _ADJACENCY:
            adjacent.setdefault(user_key[: keys.ADJACENCY_PREFIX], {})[user_key] = None


def read_horizon(engine: Engine, group: GroupId) -> Timestamp:
    """The applied GC threshold of ``group``."""
    return int.from_bytes(engine.get(DATA, keys.state(group, HISTORY)) or b"", "big")


def timed_since(engine: Engine, group: GroupId) -> Timestamp | None:
    """The time after which every idempotency record has an ASKED key; None if not indexed."""
    value = engine.get(DATA, keys.state(group, _TIMED))
    return int.from_bytes(value, "big") if value else None


def read_definitions(engine: Engine, group: GroupId, database: int = 0) -> list[IndexDefinition]:
    """The applied index definitions of a partition, or of ``database`` in the meta group."""
    prefix = keys.catalog_prefix(group, database) + keys.INDEX
    return [decode_definition(value) for _, value in engine.scan(DATA, prefix, keys.after(prefix))]


def _stage(index: IndexDefinition) -> tuple[IndexState, bool]:
    return index.state, not index.still_enforced
