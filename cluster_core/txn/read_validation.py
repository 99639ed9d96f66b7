"""Read-set validation: optimistic concurrency control for statements.

The leader ensures that a read set (``graph/evaluation/read_set.py``) holds from its snapshot until
its transaction is decided:

1. **Past writes.** No version above the snapshot, applied or in flight, may touch it. Otherwise
   :class:`~cluster_core.errors.Outdated` is raised and the statement runs again.
2. **Pending writes.** An undecided intent that would touch it conflicts with it, like a lock.
3. **Future writes.** The read set is stored in the transaction's intent, so later leaders know it
   too, and it blocks every write that would touch it.

A validation round (``validation_round.py``) takes steps 1 and 2 only.

Read sets do not conflict with each other, and snapshot reads never wait for them. While none is
held, a write pays for a single check.

Validation runs in one event-loop turn, so its work is bounded. The cost of a predicate read is the
number of changes in the partition since the snapshot, regardless of how much it matched. The cost
of an adjacency list is its length. A partition without a write since the snapshot skips step 1.
A segment of a large transaction locks its lists and predicates first, and checks them for past
writes afterwards, over any number of turns.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, count, islice
from typing import Any, Final

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.scheduler import LOCK_HOLDERS, give_way
from cluster_core.common.types import ID_BYTES, EntityId, Timestamp, id_of
from cluster_core.errors import Conflict, NoLeader, Outdated
from cluster_core.graph.evaluation.conflict_causes import outdated_by
from cluster_core.graph.evaluation.parts import Part, decode_change
from cluster_core.graph.evaluation.read_set import ReadSet, ReadSetMatcher
from cluster_core.graph.indexes.definitions import IndexState
from cluster_core.graph.indexes.unique import index_of
from cluster_core.graph.model.records import EDGE, VERTEX, edge_ends
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.locking.intents import Intent
from cluster_core.replication.locking.segments import is_segment, transaction_of
from cluster_core.replication.replica import Replica
from cluster_core.storage import keys

__all__ = [
    "blocking_reader",
    "committing_holder",
    "conflicting_reader",
    "conflicting_writer",
    "read_set_among",
    "relying_holder",
    "require_no_starved_write",
    "validate_entries",
    "validate_locked_lists",
    "validate_locked_predicates",
    "validate_read_set",
]

WALKED_MAX: Final = 10_000
"""Maximum adjacency entries examined in a validation, at 1 to 10 µs each."""

WALKED_PER_TURN: Final = 2_000
"""Adjacency entries of locked lists that are examined between yields."""

CHANGES_PER_TURN: Final = 250
"""Changes that are tested against locked predicates between yields, at up to 20 µs each."""

VERSIONS_MAX: Final = 1_000
"""Maximum versions of changed nodes that are compared for an unlocked read set."""

_SEEK_ENTRIES: Final = 8
"""Starting a scan takes as long as reading this many entries."""

Writes = Sequence[tuple[bytes, bytes]]


def read_set_among(parts: Sequence[Part]) -> ReadSet | None:
    return parts[0] if parts and isinstance(parts[0], ReadSet) else None


# 1. Past writes.


def validate_read_set(
    evaluation: Evaluation,
    read_set: ReadSet,
    limits: LimitConfig,
    *,
    is_unlocked: bool = False,
    walked: Iterator[int] | None = None,
) -> None:
    """Raise Outdated if the read set is stale, with ``wide`` if it is too much for one turn.

    A transaction that locks its reads takes effect later, so what it read may have changed and
    changed back. One that ``is_unlocked`` took effect at some earlier time, so every version
    counts. Calls that share the counter ``walked`` share one limit on adjacency entries.
    """
    validate_entries(evaluation, read_set, is_unlocked=is_unlocked)
    if evaluation.is_written_after(read_set.since):
        _validate_predicates(evaluation, read_set, limits.validated_changes_max, is_unlocked)
        _validate_lists(evaluation, read_set, walked or count())


def validate_entries(
    evaluation: Evaluation, read_set: ReadSet, *, is_unlocked: bool = False
) -> None:
    """Like :func:`validate_read_set`, but check lists and predicates only against what is in
    flight."""
    _require_history(evaluation, read_set)
    if _has_dropped_index(evaluation, read_set):
        raise Outdated("a unique index that the statement read is no longer maintained")
    if evaluation.is_written_after(read_set.since):
        for find in (_newer_entries, _newer_in_flight):
            if newer := find(evaluation, read_set, is_unlocked):
                _require_untouched(evaluation, ReadSetMatcher(read_set), newer)


async def validate_locked_predicates(
    replica: Replica, evaluation: Evaluation, read_set: ReadSet
) -> None:
    """Like :func:`validate_locked_lists`, for predicate reads."""
    if not (read_set.sieves and evaluation.is_written_after(read_set.since)):
        return
    matcher = ReadSetMatcher(ReadSet(read_set.since, [], [], read_set.sieves, read_set.usage))
    begin, last = keys.change(evaluation.group, read_set.since + 1, b""), evaluation.last_written
    end = keys.change(evaluation.group, last + 1, b"")
    while True:
        if replica.evaluation is not evaluation:
            raise NoLeader("leadership was lost; ask again")
        page = list(islice(evaluation.stored(begin, end), CHANGES_PER_TURN))
        _require_unchanged(evaluation, matcher, page, every_version=False)
        if len(page) < CHANGES_PER_TURN:
            break
        begin = page[-1][0] + b"\0"
        await give_way(LOCK_HOLDERS)
    _require_history(evaluation, read_set)


async def validate_locked_lists(
    replica: Replica, evaluation: Evaluation, read_set: ReadSet
) -> None:
    """Raise Outdated if a list is stale. An applied intent must hold ``read_set``, so that the
    lists cannot change meanwhile. Raises NoLeader if ``evaluation`` ends.
    """
    if not (read_set.lists and evaluation.is_written_after(read_set.since)):
        return
    walked = 0
    for prefix in read_set.lists:
        begin, end = prefix, keys.after(prefix)
        while begin < end:
            if walked >= WALKED_PER_TURN:
                walked = 0
                await give_way(LOCK_HOLDERS)
            if replica.evaluation is not evaluation:
                raise NoLeader("leadership was lost; ask again")
            versions = evaluation.stored_versions(begin, end, read_set.since)
            page = list(islice(versions, WALKED_PER_TURN))
            for key, value in page:
                _require_old(key, value, read_set.since)
            walked += _SEEK_ENTRIES + len(page)
            begin = page[-1][0] + b"\0" if len(page) == WALKED_PER_TURN else end
    _require_history(evaluation, read_set)  # a tombstone may have been collected meanwhile


def _require_history(evaluation: Evaluation, read_set: ReadSet) -> None:
    if read_set.since < max(evaluation.horizon, evaluation.mode.begins):
        raise Outdated("the history since the statement's snapshot is no longer retained")


def _too_wide(detail: str, **extra: Any) -> Outdated:
    error = Outdated(detail, **extra)
    error.needs_wider_reads = True
    return error


def _has_dropped_index(evaluation: Evaluation, read_set: ReadSet) -> bool:
    for index in {index_of(key[3:]) for key in read_set.entries if key[2:3] == keys.UNIQUE}:
        definition = evaluation.definition(index)
        if definition is not None and definition.state >= IndexState.DROPPING:
            return True
    return False


def _newer_entries(
    evaluation: Evaluation, read_set: ReadSet, every_version: bool
) -> Iterable[tuple[bytes, bytes]]:
    """Return the newest or every later version of the entries that have one."""
    since, found = read_set.since, evaluation.newest_each(read_set.entries)
    newest = {key: value for key, (written, value) in found.items() if written > since}
    if not newest or read_set.usage is None:
        return newest.items()
    _require_applied(evaluation, since)
    if not every_version:
        return newest.items()
    in_flight = (version for version in evaluation.all_in_flight() if version[0] in newest)
    stored = ((key, value) for key in newest for value in evaluation.stored_after(key, since))
    versions = list(islice(chain(in_flight, stored), VERSIONS_MAX + 1))
    if len(versions) > VERSIONS_MAX:
        raise _too_wide("the nodes that the statement read have too many versions to compare")
    return versions


def _newer_in_flight(
    evaluation: Evaluation, read_set: ReadSet, every_version: bool
) -> Iterable[tuple[bytes, bytes]]:
    if not evaluation.is_writing:
        return ()
    if read_set.sieves:
        _require_applied(evaluation, read_set.since)
        if every_version:
            return evaluation.all_in_flight()
    return evaluation.in_flight(read_set.since)


def _require_applied(evaluation: Evaluation, since: Timestamp) -> None:
    """A comparison needs the versions of the snapshot, which are read from the applied state."""
    if evaluation.hides_version(since):
        raise Conflict("the leader has not yet applied the data that was read")


def _validate_lists(evaluation: Evaluation, read_set: ReadSet, walked: Iterator[int]) -> None:
    for prefix in read_set.lists:
        for key, value in evaluation.stored_versions(prefix, keys.after(prefix), read_set.since):
            _require_old(key, value, read_set.since)
            if next(walked) >= WALKED_MAX:
                raise _too_wide("the statement read too many edges to validate")


def _require_old(adjacency_key: bytes, value: bytes, since: Timestamp) -> None:
    user_key, written = keys.split_version(adjacency_key)
    if written > since:
        raise outdated_by(user_key, b"", value, None)


def _validate_predicates(
    evaluation: Evaluation, read_set: ReadSet, limit: int, every_version: bool
) -> None:
    if not read_set.sieves:
        return
    begin = keys.change(evaluation.group, read_set.since + 1, b"")
    changes = evaluation.stored(begin, keys.after(keys.table_prefix(evaluation.group, keys.CHANGE)))
    page = list(islice(changes, limit + 1))
    if len(page) > limit:
        name = "validated_changes_max"
        detail = (
            f"a partition had over {limit} changes while this transaction searched the graph; look "
            f"nodes up by a unique constraint, or use CALL {{ … }} IN TRANSACTIONS ({name})"
        )
        raise _too_wide(detail, limit=limit, name=name)
    _require_unchanged(evaluation, ReadSetMatcher(read_set), page, every_version=every_version)


def _require_unchanged(
    evaluation: Evaluation, matcher: ReadSetMatcher, changes: Writes, *, every_version: bool
) -> None:
    """Check the predicate reads against the entities of ``changes``, which are CHANGE pairs."""
    suspects: list[tuple[bytes, Timestamp]] = []
    for key, value in changes:
        change = decode_change(key[-ID_BYTES:], value)
        kind = EDGE if change.op.endswith("edge") else VERTEX
        labels = change.labels + change.before
        if any(sieve.admits(kind, labels) for sieve in matcher.read_set.sieves):
            suspects.append((keys.entity(evaluation.group, change.entity), keys.change_time(key)))
    if every_version:
        newer = ((user_key, evaluation.stored_at(user_key, at)) for user_key, at in suspects)
    else:
        newer = ((user_key, evaluation.record(user_key)) for user_key in dict(suspects))
    _require_untouched(evaluation, matcher, newer)


def _require_untouched(
    evaluation: Evaluation, matcher: ReadSetMatcher, newer: Iterable[tuple[bytes, bytes]]
) -> None:
    def as_read(user_key: bytes) -> bytes:
        return evaluation.stored_at(user_key, matcher.read_set.since)

    for user_key, value in newer:
        if matcher.is_touched(user_key, value, as_read):
            raise outdated_by(user_key, as_read(user_key), value, matcher.read_set.usage)


# 2. and 3. Pending and future writes.


def conflicting_writer(evaluation: Evaluation, read_set: ReadSet) -> Intent | None:
    """Return the oldest undecided intent whose writes would touch ``read_set``.

    The writes of a large transaction are too many to decode, so they count as touching every
    predicate read within their footprint.
    """
    if not (intents := evaluation.intents()):
        return None
    matcher = ReadSetMatcher(read_set)

    def conflicts(intent: Intent) -> bool:
        if intent.detach and _has_edge_of(evaluation, read_set, intent.detach):
            return True
        if read_set.sieves and any(map(evaluation.footprint(intent).may_match, read_set.sieves)):
            return is_segment(intent.transaction) or matcher.is_touched_by_any(
                intent.writes, evaluation.record
            )
        return matcher.has_any_key(intent.writes, evaluation.record)

    return _oldest(filter(conflicts, intents))


def committing_holder(evaluation: Evaluation, locks: Sequence[bytes]) -> Intent | None:
    """Return an undecided intent that stands for one of ``locks`` (``claims/write_check.py``)."""
    wanted = frozenset(locks if evaluation.held else ())
    return _oldest(
        intent
        for intent, matcher in evaluation.held.values()
        if not wanted.isdisjoint(matcher.read_set.locks)
    )


def relying_holder(evaluation: Evaluation, read_set: ReadSet) -> Intent | None:
    """Return an undecided intent of a read committed transaction that has a lock of ``read_set``.

    If ``read_set`` is of such a transaction itself, its grant has already waited for that.
    """
    wanted = frozenset(read_set.locks if evaluation.held and not read_set.needs_claims else ())
    return _oldest(
        intent
        for intent, matcher in evaluation.held.values()
        if wanted and matcher.read_set.needs_claims
        if not wanted.isdisjoint([*matcher.read_set.locks, *(key for key, _ in intent.writes)])
    )


def conflicting_reader(
    evaluation: Evaluation, writes: Writes, detach: EntityId = b"", writer: bytes = b""
) -> Intent | None:
    """Return the oldest undecided intent whose read set would be touched by ``writes``, or by
    deleting all edges of the vertex ``detach``. The transaction ``writer`` is exempt.
    """
    return _oldest(
        intent
        for intent, matcher in evaluation.held.values()
        if transaction_of(intent.transaction) != writer
        and _would_touch(evaluation, matcher, writes, detach)
    )


def blocking_reader(
    evaluation: Evaluation,
    writes: Writes,
    detach: EntityId = b"",
    writer: bytes = b"",
    begin: Timestamp = 0,
) -> Intent | None:
    """Like :func:`conflicting_reader`, for writes that will be tried again if there is one."""
    if (reader := conflicting_reader(evaluation, writes, detach, writer)) is not None:
        evaluation.waiting_writes.note_refused(writes, begin)
    return reader


def require_no_starved_write(
    evaluation: Evaluation, read_set: ReadSet, begin: Timestamp, writes: Writes
) -> None:
    """Raise Conflict if locking ``read_set`` would further delay an older write."""
    matcher = ReadSetMatcher(read_set)
    for waiting in evaluation.waiting_writes.ahead_of(begin, writes):
        if matcher.is_touched_by_any(waiting, evaluation.record):
            raise Conflict("another transaction is waiting to change this data; try again")


def _oldest(intents: Iterable[Intent]) -> Intent | None:
    return min(intents, key=lambda intent: (intent.begin, intent.transaction), default=None)


def _would_touch(
    evaluation: Evaluation, matcher: ReadSetMatcher, writes: Writes, detach: EntityId
) -> bool:
    if detach and _has_edge_of(evaluation, matcher.read_set, detach):
        return True
    return matcher.relies_on_any_key(writes) or matcher.is_touched_by_any(writes, evaluation.record)


def _has_edge_of(evaluation: Evaluation, read_set: ReadSet, vertex: EntityId) -> bool:
    """Return True if the read set may include an edge of ``vertex``.

    The intents of a chunked deletion list no edges, so they count as writing all of them.
    """
    if read_set.has_edge_predicate:
        return True
    left = WALKED_MAX
    for prefix in read_set.lists:
        edges = evaluation.edges(prefix, left + 1)
        if (left := left - len(edges)) < 0:
            return True
        for user_key in edges:
            if vertex in (keys.entity_id(user_key), keys.split_adjacency(user_key)[1]):
                return True
    entities = filter(keys.is_entity, read_set.entries)
    return any(vertex in map(id_of, edge_ends(evaluation.record(one))) for one in entities)
