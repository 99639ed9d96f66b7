"""What a leader knows beyond the applied state: the overlay of the mutations in flight in its term.

An operation is evaluated against the database plus what earlier operations of this term will write
once they commit. That is safe because entry n+1 of a term can only commit if entry n does. The
overlay starts empty with the term and is thrown away with it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from cluster_core.common.ports import DATA, Engine
from cluster_core.common.types import Digest, GroupId, Name, Timestamp
from cluster_core.graph.indexes import (
    IndexDefinition,
    Indexes,
    decode_definition,
    encode_definition,
    maintained,
)
from cluster_core.graph.parts import LARGE_DETACH
from cluster_core.graph.read_set import Footprint
from cluster_core.graph.records import record_entity
from cluster_core.graph.unique import UniqueIndexes, unique_indexes
from cluster_core.replication.command import Command, encode_command
from cluster_core.replication.intents import Intent, encode_intent
from cluster_core.replication.locks import LockTable
from cluster_core.replication.mode import Mode, encode_mode, mode_key, read_mode
from cluster_core.storage import keys, mvcc

__all__ = ["HISTORY", "Draft", "Evaluation", "timed_since"]

HISTORY: Final = b"history"
"""Name of the state that holds a partition's horizon (``mvcc_gc.py``)."""

_TIMED: Final = b"timed"

_ADJACENCY: Final = keys.OUT + keys.IN

PASSED_MAX: Final = 1_000
"""Vertices of which it is remembered how many dead edges a scan need not see again."""


class Evaluation:
    """The view of one partition's leader, for one term. Implements ``graph.evaluate.View``."""

    def __init__(self, engine: Engine, group: GroupId, intents: list[Intent]) -> None:
        self.group = group
        self.indexes: Indexes = {}
        self.unique_indexes: UniqueIndexes = {}
        self.definitions = _definitions(engine, group)
        """Of property indexes by id, as this group's log has them; those in flight included."""
        self.mode: Mode = read_mode(engine, group)
        """As this group's log has it, in flight or applied."""
        self.is_timed = timed_since(engine, group) is not None
        """Whether what is remembered of requests is to be found by its time too."""
        self.locks = LockTable()
        self.held: dict[bytes, tuple[Intent, Footprint]] = {}
        """The undecided intents that have premises, by their transactions."""
        self.read_floor = 0
        """What a snapshot has been promised: who reads the present here has applied up to it."""
        self.awaited = False
        """Readers elsewhere wait to hear that it is committed."""
        self._engine = engine
        self._versions: dict[bytes, tuple[Timestamp, bytes, int]] = {}
        self._adjacent: dict[bytes, dict[bytes, None]] = {}
        """Keys of ``_versions`` that are adjacency, by what those of a vertex begin with: a turn
        may delete a thousand vertices, and each looks for its own."""
        self._owners: dict[bytes, Digest | None] = {}
        """Whose the ENTITY keys of ``_versions`` were that have a tombstone there."""
        self._passed: dict[bytes, bytes] = {}
        """Where a scan of a vertex's edges begins: below it the store has no live one, nor will it
        get one of what is in flight."""
        self._plain: dict[bytes, tuple[bytes | None, int]] = {}
        self._intents: dict[bytes, Intent] = {}
        self._flight: deque[Draft] = deque()
        for intent in intents:
            self._take(intent)
        self._maintain()

    def newest(self, user_key: bytes) -> tuple[Timestamp, bytes] | None:
        """The newest version of ``user_key``, with an empty value for a tombstone.

        Each replica collects in its own time, so a tombstone that may be collected is none."""
        ahead = self._versions.get(user_key)
        if ahead is not None:
            return ahead[0], ahead[1]
        found = mvcc.newest(self._engine, user_key)
        if found is not None and not found[1] and found[0] <= self.horizon:
            return None
        return found

    def record(self, user_key: bytes) -> bytes:
        """The value of :meth:`newest`; empty where there is none."""
        found = self.newest(user_key)
        return b"" if found is None else found[1]

    def stored(self, begin: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """The pairs that are applied, without those in flight."""
        return self._engine.scan(DATA, begin, end)

    def stored_at(self, user_key: bytes, timestamp: Timestamp) -> bytes:
        """What ``user_key`` was at ``timestamp``, by what is applied; empty where it was not."""
        found = mvcc.read_at(self._engine, user_key, timestamp)
        return b"" if found is None else found[1]

    def in_flight(self, since: Timestamp) -> list[tuple[bytes, bytes]]:
        """The newest versions that are not applied yet, those above ``since``."""
        return [(key, ahead[1]) for key, ahead in self._versions.items() if ahead[0] > since]

    def hides_version(self, timestamp: Timestamp) -> bool:
        """Whether a version at or below ``timestamp`` may be in flight: a follower can have applied
        it, and a reader seen it there."""
        return any(draft.versions and draft.oldest <= timestamp for draft in self._flight)

    def owner(self, user_key: bytes) -> Digest | None:
        """Whose the ENTITY key ``user_key`` is, or was: a tombstone belongs to the version before
        it."""
        ahead = self._versions.get(user_key)
        if ahead is not None and not ahead[1]:
            return self._owners[user_key]
        record = ahead[1] if ahead else mvcc.last_value(self._engine, user_key)
        return record_entity(keys.entity_id(user_key), record) if record else None

    def definition(self, index: int) -> IndexDefinition | None:
        """What this partition's log knows of an index, also of one that was dropped."""
        return self.definitions.get(index)

    def edges(self, prefix: bytes, limit: int) -> list[bytes]:
        """Up to ``limit`` live edges of a vertex, whose OUT or IN keys begin with ``prefix``."""
        versions, ahead = self._versions, self._adjacent.get(prefix[: keys.ADJACENCY_PREFIX], {})
        live = [one for one in sorted(ahead) if versions[one][1] and one.startswith(prefix)]
        for user_key, _, _ in self._scan_engine(prefix):
            if len(live) >= limit:
                break
            if user_key not in ahead:
                live.append(user_key)
        return live[:limit]

    def _scan_engine(self, prefix: bytes) -> Iterator[tuple[bytes, Timestamp, bytes]]:
        begin = max(prefix, self._passed.get(prefix[: keys.ADJACENCY_PREFIX], b""))
        return mvcc.scan_newest(self._engine, begin, keys.after(prefix))

    def pass_dead(self, prefix: bytes, most: int) -> bool:
        """Pass over edges of a vertex that were deleted, ``most`` of them at a time, so that
        evaluations need not: True when there is nothing more to pass over."""
        begin = reached = self._passed.get(prefix, prefix)
        passed = 0
        entries = mvcc.scan_newest(self._engine, begin, keys.after(prefix), dead=True)
        for user_key, _, value in entries:
            if value or passed == most:
                break
            reached = user_key + keys.ALL_VERSIONS
            passed += 1
        ahead = [key for key in self._adjacent.get(prefix, ()) if self._versions[key][1]]
        if passed:
            self._passed[prefix] = min([reached, *ahead])
            if len(self._passed) > PASSED_MAX:
                del self._passed[next(iter(self._passed))]
        return passed < most or bool(ahead)

    def plain(self, key: bytes) -> bytes | None:
        """The value of a key without versions: a dedupe entry, a transaction record, a refusal."""
        ahead = self._plain.get(key)
        return self._engine.get(DATA, key) if ahead is None else ahead[0]

    def intent(self, transaction: bytes) -> Intent | None:
        """The undecided intent of ``transaction`` in this partition."""
        return self._intents.get(transaction)

    def intents(self) -> Iterable[Intent]:
        """All that are undecided."""
        return self._intents.values()

    @property
    def lowest_prepared(self) -> Timestamp | None:
        """The lowest timestamp at which an undecided intent is prepared, in flight or applied: what
        is committed of them later is not below it."""
        return min((intent.prepared for intent in self._intents.values()), default=None)

    @property
    def is_writing(self) -> bool:
        """Whether versions are in flight, or a transaction is undecided."""
        return bool(self._versions or self._intents)

    def is_detaching(self, name: Name) -> bool:
        """Whether the deletion of a vertex in chunks holds the lock of ``name``."""
        return any(
            intent.detach and any(held == name for held, _ in intent.locks)
            for intent in self._intents.values()
        )

    @property
    def horizon(self) -> Timestamp:
        """Below it the past is not kept, once all that is in flight is applied."""
        value = self.plain(keys.state(self.group, HISTORY))
        return 0 if value is None else int.from_bytes(value, "big")

    def begin(self, index: int) -> Draft:
        """A draft of the entry that will be proposed at ``index``, in this turn of the loop.

        What is written to it is seen by the evaluations after it, also of the same draft.
        """
        assert not self.is_torn(index), "only a draft to which nothing was written is not proposed"
        if self._flight and self._flight[-1].index == index:
            self._flight.pop()
        draft = Draft(self, index)
        self._flight.append(draft)
        return draft

    def is_torn(self, index: int) -> bool:
        """Whether a draft of the entry at ``index``, where the log goes on, was written to and left
        by a bug of ours in an earlier turn: then what is seen here never happened."""
        return bool(self._flight and self._flight[-1].index == index and self._flight[-1])

    def applied(self, index: int) -> None:
        """Entries up to ``index`` are in the database now: forget their overlay."""
        flight = self._flight
        while flight and flight[0].index <= index:
            draft = flight.popleft()
            at = draft.index
            for user_key in draft.versions:
                ahead = self._versions.get(user_key)
                if ahead is not None and ahead[2] == at:
                    self._remove_version(user_key)
            for key in draft.plain:
                entry = self._plain.get(key)
                if entry is not None and entry[1] == at:
                    del self._plain[key]

    def _add_version(self, user_key: bytes, timestamp: Timestamp, value: bytes, at: int) -> None:
        if not value and keys.is_entity(user_key):
            self._owners[user_key] = self.owner(user_key)
        self._versions[user_key] = (timestamp, value, at)
        if user_key[2] in _ADJACENCY:
            prefix = user_key[: keys.ADJACENCY_PREFIX]
            self._adjacent.setdefault(prefix, {})[user_key] = None
            if value and user_key < self._passed.get(prefix, b""):
                self._passed[prefix] = user_key

    def _remove_version(self, user_key: bytes) -> None:
        del self._versions[user_key]
        self._owners.pop(user_key, None)
        if user_key[2] in _ADJACENCY:
            prefix = user_key[: keys.ADJACENCY_PREFIX]
            of_vertex = self._adjacent[prefix]
            del of_vertex[user_key]
            if not of_vertex:
                del self._adjacent[prefix]

    def _define(self, definition: IndexDefinition) -> None:
        self.definitions[definition.id] = definition
        self._maintain()

    def _undefine(self, index: int) -> None:
        self.definitions.pop(index, None)
        self._maintain()

    def _maintain(self) -> None:
        self.indexes = maintained(self.definitions.values())
        self.unique_indexes = unique_indexes(self.definitions.values())

    def _take(self, intent: Intent) -> None:
        self._intents[intent.transaction] = intent
        self.locks.acquire(intent.locks, (intent.begin, intent.transaction))
        if intent.read_set is not None:
            self.held[intent.transaction] = (intent, Footprint(intent.read_set))

    def _drop(self, intent: Intent) -> None:
        self._intents.pop(intent.transaction, None)
        self.held.pop(intent.transaction, None)
        self.locks.release(intent.locks, intent.transaction)


class Draft:
    """A command in the making. Begun, filled and proposed in one turn of the loop.

    Each operation in it has a timestamp of its own; the command's is the last of them.
    """

    __slots__ = (
        "_carried_out",
        "_cleared",
        "_deletes",
        "_evaluation",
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
        """Of its versions."""
        self.versions: list[bytes] = []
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

    def __bool__(self) -> bool:
        return bool(self._puts or self._deletes or self._cleared or self._gathered or self._table)

    def advance(self, timestamp: Timestamp) -> None:
        """What is written next happens at ``timestamp``."""
        assert timestamp > self.timestamp
        self.timestamp = timestamp

    def write(self, user_key: bytes, value: bytes, timestamp: Timestamp) -> None:
        """A version of ``user_key``; an empty value is a tombstone."""
        self._foresee(user_key, value, timestamp)
        self._puts += (keys.versioned(user_key, timestamp), value)

    def _foresee(self, user_key: bytes, value: bytes, timestamp: Timestamp) -> None:
        self._evaluation._add_version(user_key, timestamp, value, self.index)
        self.versions.append(user_key)
        if timestamp < self.oldest:  # noqa: PLR1730 (no call for each write)
            self.oldest = timestamp

    def put(self, key: bytes, value: bytes) -> None:
        """A value without versions."""
        self._evaluation._plain[key] = (value, self.index)
        self.plain.append(key)
        self._puts += (key, value)

    def has_put(self, key: bytes) -> bool:
        """Whether this command has a value for ``key``, which has no versions."""
        ahead = self._evaluation._plain.get(key)
        return ahead is not None and ahead[1] == self.index

    def delete(self, key: bytes) -> None:
        self._evaluation._plain[key] = (None, self.index)
        self.plain.append(key)
        self._deletes.append(key)

    def clear(self, begin: bytes, end: bytes) -> None:
        """Delete a range that no evaluation reads any more: the overlay does not hear of it."""
        self._cleared.append((begin, end))

    def change(self, name: Name, description: bytes, timestamp: Timestamp) -> None:
        """An entry of the change feed."""
        self._puts += (keys.change(self._evaluation.group, timestamp, name), description)

    def note_asked(self, name: bytes, timestamp: Timestamp) -> None:
        """A request was remembered under ``name``: increments and windows ask by the time."""
        if self._evaluation.is_timed:
            self._puts += (keys.asked(self._evaluation.group, timestamp, name), b"")

    def note_timed(self, *, is_timed: bool) -> None:
        """From here on. What a follower is sent of requests always comes with its time."""
        evaluation = self._evaluation
        if is_timed != evaluation.is_timed:
            evaluation.is_timed, key = is_timed, keys.state(evaluation.group, _TIMED)
            since = 0 if evaluation.mode.name == "following" else self.timestamp
            self.put(key, since.to_bytes(8, "big") if is_timed else b"")

    def define(self, definition: IndexDefinition) -> None:
        """The state of an index from here on: what is evaluated next obeys it."""
        before = self._evaluation.definitions.get(definition.id)
        assert before is None or before.state < definition.state, "a state only moves forward"
        key = keys.index_definition(self._evaluation.group, definition.id)
        self.put(key, encode_definition(definition))
        self._evaluation._define(definition)

    def undefine(self, index: int) -> None:
        """Forget an index: in the meta group, once it is GONE in every partition."""
        self.delete(keys.index_definition(self._evaluation.group, index))
        self._evaluation._undefine(index)

    def enter(self, mode: Mode) -> None:
        """The mode from here on: what is evaluated next obeys it. Replicas look for it in the first
        pair of a command."""
        assert not self._puts
        assert mode.turn > self._evaluation.mode.turn
        self.put(mode_key(self._evaluation.group), encode_mode(mode))
        self._evaluation.mode = mode

    def load(self, puts: list[bytes]) -> None:
        """Keys and values in turn that no evaluation reads before they are applied: the overlay
        does not hear of them."""
        assert self._evaluation.mode.name != "open"
        self._puts += puts

    def gather(self, chunks: list[bytes]) -> None:
        """Keys and values in turn, for GATHERED."""
        assert self._evaluation.mode.name == "restoring"
        self._gathered += chunks

    def ingest(self, table: bytes) -> None:
        """As :meth:`load`, of a table file."""
        assert self._evaluation.mode.name == "restoring"
        assert not self._table
        self._table = table

    def prepare(self, intent: Intent) -> None:
        """Add ``intent``, and hold its locks from now on."""
        key = keys.intent(self._evaluation.group, intent.transaction)
        self._puts += (key, encode_intent(intent))
        self._prepared.append(intent.transaction)
        self._evaluation._take(intent)

    def resolve(self, intent: Intent, commit: Timestamp) -> None:
        """Turn an intent into versions at ``commit``, or into nothing when that is 0."""
        assert not commit or commit >= intent.prepared
        self._deletes.append(keys.intent(self._evaluation.group, intent.transaction))
        self._resolved.append((intent.transaction, commit))
        self._evaluation._drop(intent)
        if commit:
            self._carry_out(intent, commit)

    def resolve_writes(self, intent: Intent, commit: Timestamp) -> None:
        """Turn what ``intent`` writes into versions at ``commit``. The rest of it stays, and holds
        the edges of a vertex that are still to go."""
        assert commit >= intent.prepared
        self._carry_out(intent, commit)
        self._evaluation._drop(intent)
        held = [lock for lock in intent.locks if lock[0] in (intent.detach, LARGE_DETACH)]
        rest = msgspec.structs.replace(intent, locks=held, writes=[], pointers=[], changes=[])
        self.prepare(rest)

    def _carry_out(self, intent: Intent, commit: Timestamp) -> None:
        """Pointers and changes, too, are written then; no evaluation asks for them."""
        assert intent.transaction not in self._prepared, "it is not applied yet"
        self._carried_out.append((intent.transaction, commit))
        for user_key, value in intent.writes:
            self._foresee(user_key, value, commit)

    def move_horizon(self, horizon: Timestamp) -> None:
        """Nothing that only reads below ``horizon`` can see is kept any more."""
        assert self._evaluation.horizon < horizon < self.timestamp
        self.put(keys.state(self._evaluation.group, HISTORY), horizon.to_bytes(8, "big"))
        self._horizon = horizon

    def encode(self) -> bytes:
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
            )
        )


def timed_since(engine: Engine, group: GroupId) -> Timestamp | None:
    """Every request that the group has remembered after this time has its ASKED key."""
    value = engine.get(DATA, keys.state(group, _TIMED))
    return int.from_bytes(value, "big") if value else None


def _definitions(engine: Engine, group: GroupId) -> dict[int, IndexDefinition]:
    prefix = keys.table_prefix(group, keys.INDEX)
    found = [decode_definition(value) for _, value in engine.scan(DATA, prefix, keys.after(prefix))]
    return {definition.id: definition for definition in found}
