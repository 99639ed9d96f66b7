"""Write intents: the provisional writes and locks of undecided transactions in a partition.

Intents are replicated state, keyed by transaction id. Every replica indexes the applied ones in
memory. A read at T waits for those that were prepared at or below T and could change its answer.
"""

import asyncio
from collections.abc import Collection, Iterator
from typing import Final

import msgspec

from cluster_core.common.types import EntityId, GroupId, Name, Timestamp, id_of
from cluster_core.graph.evaluation.footprint import Footprint, ReadScope
from cluster_core.graph.evaluation.parts import LockKind
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.replication.waiters import Waiters
from cluster_core.storage import keys

__all__ = [
    "TRANSACTION_ID_BYTES",
    "WIDE_HOLDERS_MAX",
    "WIDE_LOCKS_MIN",
    "Intent",
    "IntentIndex",
    "StoredIntent",
    "decode_intent",
    "decode_stored_intent",
    "encode_intent",
    "is_wide",
]

TRANSACTION_ID_BYTES: Final = 16
"""An intent with a longer id is a segment (``segments.py``)."""

WIDE_LOCKS_MIN: Final = 8
"""An intent with this many locks is *wide*: they are kept together, and not indexed by entity."""
WIDE_HOLDERS_MAX: Final = 16
"""Every lookup visits all wide intents of its partition, so further ones are indexed after all."""
ALWAYS_WIDE_LOCKS: Final = 250
"""Except those with this many locks: a new leader may have hundreds of segments to index."""
EAGER_SEGMENT_BYTES: Final = 16 << 10
"""The footprint of a larger segment is derived at once, since one read may meet thousands."""
EAGER_INTENT_BYTES: Final = 48 << 10
"""The same for other intents. A transaction has only one in each partition, and most replicas
resolve it before any read needs its footprint.
"""

_CHANGE_BYTES: Final = 48
"""The typical size of a change in an intent."""
_SHARED: Final = LockKind.SHARED.value
_NONE: Final = msgspec.Raw(msgspec.msgpack.encode(None))
_EMPTY: Final = msgspec.Raw(msgspec.msgpack.encode([]))


def is_wide(locks: int, wide_holders: int) -> bool:
    """Return True if an intent with so many locks becomes one more wide holder."""
    return locks >= (WIDE_LOCKS_MIN if wide_holders < WIDE_HOLDERS_MAX else ALWAYS_WIDE_LOCKS)


class Intent(msgspec.Struct, array_like=True, gc=False):
    """A transaction's intent in one partition. ``writes`` get their timestamp at commit."""

    transaction: bytes
    begin: Timestamp
    prepared: Timestamp
    record_group: GroupId
    locks: list[tuple[EntityId, LockKind]]
    writes: list[tuple[bytes, bytes]]
    pointers: list[tuple[bytes, bytes]]
    changes: list[tuple[EntityId, bytes]]
    detach: EntityId = b""
    """A vertex whose edges are deleted on commit, in separate log entries (``txn/detach.py``). The
    intent remains until they are gone.
    """
    read_set: ReadSet | None = None
    """The reads that no write may touch until the decision (``txn/read_validation.py``)."""

    def footprint(self) -> Footprint:
        changes, written = [value for _, value in self.changes], [key for key, _ in self.writes]
        return Footprint(changes, written, detaches=bool(self.detach))


class StoredIntent(msgspec.Struct, array_like=True, gc=False):
    """An :class:`Intent` whose lists are still encoded.

    Most replicas need its writes once, at commit, and its locks never. Decoded, they would take
    three times the memory, and be traversed by Python's garbage collector.
    """

    transaction: bytes
    begin: Timestamp
    prepared: Timestamp
    record_group: GroupId
    locks: msgspec.Raw
    writes: msgspec.Raw
    pointers: msgspec.Raw
    changes: msgspec.Raw
    detach: EntityId = b""
    read_set: msgspec.Raw = _NONE

    @property
    def only_reads(self) -> bool:
        return self.read_set != _NONE and self.writes == _EMPTY

    @property
    def only_holds(self) -> bool:
        """True if the intent only locks the edges of ``detach``, and has no other writes."""
        return bool(self.detach) and self.writes == _EMPTY

    @property
    def written_bytes(self) -> int:
        return len(self.writes) + len(self.pointers) + len(self.changes)

    @property
    def estimated_changes(self) -> int:
        return round(len(self.changes) / _CHANGE_BYTES)

    def locked(self) -> dict[EntityId, bool]:
        """The locked entities, each with True if its record may change."""
        locks = _decode_locks(self.locks)
        locked = {entity: kind != _SHARED for entity, kind in locks}
        if len(locked) < len(locks):
            locked.update({entity: True for entity, kind in locks if kind != _SHARED})
        return locked

    def footprint(self) -> Footprint:
        changes = [pair.value for pair in _decode_pairs(self.changes)]
        written = [pair.key for pair in _decode_keys(self.writes)]
        return Footprint(changes, written, detaches=bool(self.detach))

    def committed(self, group: GroupId, commit: Timestamp) -> tuple[list[bytes], list[bytes]]:
        """The keys and values that a commit at ``commit`` writes."""
        version, feed = keys.versioned(b"", commit), keys.change(group, commit, b"")
        pairs = _decode_pairs(self.changes)
        written = [feed + pair.key for pair in pairs]
        writes = _decode_pairs(self.writes)
        written += [pair.key + version for pair in writes]
        pairs += writes
        if self.pointers != _EMPTY:
            pointers = _decode_pairs(self.pointers)
            written += [pair.key for pair in pointers]
            pairs += pointers
        return written, [pair.value for pair in pairs]


class _Key(msgspec.Struct, array_like=True, gc=False):
    key: bytes


class _Pair(_Key, array_like=True, gc=False):
    value: bytes


encode_intent = msgspec.msgpack.Encoder().encode
decode_intent = msgspec.msgpack.Decoder(Intent).decode
decode_stored_intent = msgspec.msgpack.Decoder(StoredIntent).decode
_decode_keys = msgspec.msgpack.Decoder(list[_Key]).decode
_decode_pairs = msgspec.msgpack.Decoder(list[_Pair]).decode
_decode_locks = msgspec.msgpack.Decoder(list[tuple[EntityId, int]]).decode


class IntentIndex:
    """The applied intents of one replica."""

    def __init__(self) -> None:
        self._intents: dict[bytes, tuple[StoredIntent, float]] = {}
        self._by_entity: dict[EntityId, dict[bytes, bool]] = {}
        self._wide: dict[bytes, dict[EntityId, bool]] = {}
        """The entities of wide intents, which are not in ``_by_entity``."""
        self._unlisted: dict[bytes, StoredIntent] = {}
        """Intents that are indexed only when a reader asks. Most are resolved unseen, and
        indexing the locks of an edge on three servers takes 15 µs.
        """
        self._footprints: dict[bytes, Footprint] = {}
        self._waiting: dict[bytes, Waiters[Timestamp]] = {}
        self.detaching: set[EntityId] = set()
        """Vertices whose local edges are locked by a transaction. A read that finds such an edge,
        by any path, also waits for the vertex.
        """

    def __len__(self) -> int:
        return len(self._intents)

    def add(self, intent: StoredIntent, now: float) -> None:
        """Add an intent, or replace it by its remainder. The coordinator timeout starts ``now``."""
        if (before := self._intents.get(intent.transaction)) is not None:
            self._unlink(before[0])
        self._intents[intent.transaction] = (intent, now)
        self._unlisted[intent.transaction] = intent
        if (size := intent.written_bytes) > EAGER_SEGMENT_BYTES and (
            size > EAGER_INTENT_BYTES or len(intent.transaction) > TRANSACTION_ID_BYTES
        ):
            self._footprint(intent)
        if intent.detach:
            self.detaching.add(intent.detach)

    def remove(self, transaction: bytes, commit: Timestamp) -> None:
        """Remove a resolved intent and wake its waiters. ``commit`` is 0 for an abort."""
        found = self._intents.pop(transaction, None)
        if found is not None:
            self._unlink(found[0])
        if self._waiting:
            self.wake(transaction, commit)

    def wake(self, transaction: bytes, commit: Timestamp) -> None:
        if (waiters := self._waiting.pop(transaction, None)) is not None:
            waiters.tell(commit)

    def _list_all(self) -> None:
        for transaction, intent in self._unlisted.items():
            locked = intent.locked()
            if is_wide(len(locked), len(self._wide)):
                self._wide[transaction] = locked
                continue
            for entity, may_change in locked.items():
                self._by_entity.setdefault(entity, {})[transaction] = may_change
        self._unlisted.clear()

    def _unlink(self, intent: StoredIntent) -> None:
        self.detaching.discard(intent.detach)
        self._footprints.pop(intent.transaction, None)
        if self._unlisted.pop(intent.transaction, None) is not None:
            return
        if self._wide.pop(intent.transaction, None) is not None:
            return
        for entity in intent.locked():
            holders = self._by_entity.get(entity)
            if holders is not None:
                holders.pop(intent.transaction, None)
                if not holders:
                    del self._by_entity[entity]

    def get(self, transaction: bytes) -> StoredIntent | None:
        found = self._intents.get(transaction)
        return None if found is None else found[0]

    def stored(self) -> list[StoredIntent]:
        return [intent for intent, _ in self._intents.values()]

    def holds(self) -> list[StoredIntent]:
        """The intents of chunked deletions."""
        return [intent for intent, _ in self._intents.values() if intent.detach]

    def all(self) -> list[Intent]:
        """All intents, fully decoded."""
        return [decode_intent(encode_intent(intent)) for intent in self.stored()]

    def heard_of(self, transaction: bytes, now: float) -> None:
        """Restart the coordinator timeout of ``transaction``."""
        found = self._intents.get(transaction)
        if found is not None:
            self._intents[transaction] = (found[0], now)

    def seen_before(self, moment: float) -> list[StoredIntent]:
        """Intents that this replica has known since before ``moment``."""
        return [intent for intent, seen in self._intents.values() if seen < moment]

    def undecided(
        self,
        timestamp: Timestamp,
        names: Collection[Name] | None,
        *,
        scope: ReadScope | None = None,
        skip_detach_locks: bool = False,
    ) -> StoredIntent | None:
        """An intent that a read at ``timestamp`` must wait for; see ``QueryHost.settle``."""
        if not self._intents:
            return None
        if names is None:
            candidates = self._writers(skip_detach_locks=skip_detach_locks)
        else:
            candidates = self._holders(names, with_shared=scope is not None)
        for intent in candidates:
            if intent.prepared <= timestamp and (
                scope is None or self._footprint(intent).overlaps(scope)
            ):
                return intent
        return None

    def _writers(self, *, skip_detach_locks: bool) -> Iterator[StoredIntent]:
        for intent, _ in self._intents.values():
            if not (intent.only_reads or (skip_detach_locks and intent.only_holds)):
                yield intent

    def _holders(self, names: Collection[Name], *, with_shared: bool) -> Iterator[StoredIntent]:
        self._list_all()
        ids = dict.fromkeys(map(id_of, names))
        for transaction, locked in self._wide.items():
            common = locked.keys() & ids.keys()
            if common and (with_shared or any(map(locked.get, common))):
                yield self._intents[transaction][0]
        for entity in ids if self._by_entity else ():
            for transaction, may_change in self._by_entity.get(entity, {}).items():
                if with_shared or may_change:
                    yield self._intents[transaction][0]

    def _footprint(self, intent: StoredIntent) -> Footprint:
        if intent.transaction not in self._footprints:
            self._footprints[intent.transaction] = intent.footprint()
        return self._footprints[intent.transaction]

    def decided(self, transaction: bytes) -> asyncio.Future[Timestamp]:
        """A future for the commit timestamp, or 0 for an abort, once that is applied here.

        The lock of a chunked deletion may then still be held.
        """
        assert transaction in self._intents
        return self._waiting.setdefault(transaction, Waiters()).wait()

    def abandon(self, error: Exception) -> None:
        """Fail all waiters, because this replica applies no more decisions."""
        for waiters in self._waiting.values():
            waiters.fail(error)
        self._waiting.clear()
