"""Write intents: the provisional writes and locks of undecided transactions in a partition.

Intents are replicated state, keyed by transaction id. Every replica indexes the applied ones in
memory. A read at T waits for the intents on its entities that were prepared at or below T.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection

import msgspec

from cluster_core.common.types import EntityId, GroupId, Name, Timestamp, id_of
from cluster_core.graph.parts import LockKind
from cluster_core.graph.read_set import ReadSet
from cluster_core.replication.waiters import Waiters
from cluster_core.storage import keys

__all__ = ["Intent", "IntentIndex", "decode_intent", "encode_intent"]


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

    @property
    def only_reads(self) -> bool:
        return self.read_set is not None and not self.writes

    @property
    def only_holds(self) -> bool:
        """True if the intent only locks the edges of ``detach``, and has no other writes."""
        return bool(self.detach) and not self.writes

    def committed(self, group: GroupId, commit: Timestamp) -> tuple[list[bytes], list[bytes]]:
        """The keys and values that a commit at ``commit`` writes, those of ``writes`` first."""
        version, changes = keys.versioned(b"", commit), keys.change(group, commit, b"")
        written = [user_key + version for user_key, _ in self.writes]
        written += [key for key, _ in self.pointers]
        written += [changes + entity for entity, _ in self.changes]
        return written, [value for _, value in (*self.writes, *self.pointers, *self.changes)]


encode_intent = msgspec.msgpack.Encoder().encode
decode_intent = msgspec.msgpack.Decoder(Intent).decode


class IntentIndex:
    """The applied intents of one replica."""

    def __init__(self) -> None:
        self._intents: dict[bytes, tuple[Intent, float]] = {}
        self._by_entity: dict[EntityId, dict[bytes, None]] = {}
        self._unlisted: dict[bytes, Intent] = {}
        """Intents that enter ``_by_entity`` only when a reader asks. Most are resolved unseen, and
        indexing the locks of an edge on three servers takes 15 µs.
        """
        self._waiting: dict[bytes, Waiters[Timestamp]] = {}
        self.detaching: set[EntityId] = set()
        """Vertices whose local edges are locked by a transaction. A read that finds such an edge,
        by any path, also waits for the vertex.
        """

    def __len__(self) -> int:
        return len(self._intents)

    def add(self, intent: Intent, now: float) -> None:
        """Add an intent, or replace it by its remainder. The coordinator timeout starts ``now``."""
        if (before := self._intents.get(intent.transaction)) is not None:
            self._unlink(before[0])
        self._intents[intent.transaction] = (intent, now)
        self._unlisted[intent.transaction] = intent
        if intent.detach:
            self.detaching.add(intent.detach)

    def remove(self, transaction: bytes, commit: Timestamp) -> None:
        """Remove a resolved intent and wake its waiters. ``commit`` is 0 for an abort."""
        found = self._intents.pop(transaction, None)
        if found is not None:
            self._unlink(found[0])
        waiters = self._waiting.pop(transaction, None)
        if waiters is not None:
            waiters.tell(commit)

    def _list_all(self) -> None:
        for transaction, intent in self._unlisted.items():
            for entity, _ in intent.locks:
                self._by_entity.setdefault(entity, {})[transaction] = None
        self._unlisted.clear()

    def _unlink(self, intent: Intent) -> None:
        self.detaching.discard(intent.detach)
        if self._unlisted.pop(intent.transaction, None) is not None:
            return
        for entity, _ in intent.locks:
            holders = self._by_entity.get(entity)
            if holders is not None:
                holders.pop(intent.transaction, None)
                if not holders:
                    del self._by_entity[entity]

    def get(self, transaction: bytes) -> Intent | None:
        found = self._intents.get(transaction)
        return None if found is None else found[0]

    def all(self) -> list[Intent]:
        return [intent for intent, _ in self._intents.values()]

    def heard_of(self, transaction: bytes, now: float) -> None:
        """Restart the coordinator timeout of ``transaction``."""
        found = self._intents.get(transaction)
        if found is not None:
            self._intents[transaction] = (found[0], now)

    def seen_before(self, moment: float) -> list[Intent]:
        """Intents that this replica has known since before ``moment``."""
        return [intent for intent, seen in self._intents.values() if seen < moment]

    def undecided(
        self,
        timestamp: Timestamp,
        names: Collection[Name] | None,
        *,
        skip_detach_locks: bool = False,
    ) -> Intent | None:
        """An intent on one of ``names`` that was prepared at or below ``timestamp``, if any.

        If ``names`` is None, any intent counts except read-only ones and, with
        ``skip_detach_locks``, those that only lock edges.
        """
        if not self._intents:
            return None
        if names is None:
            for intent, _ in self._intents.values():
                is_passed = intent.only_reads or (skip_detach_locks and intent.only_holds)
                if intent.prepared <= timestamp and not is_passed:
                    return intent
            return None
        self._list_all()
        for name in names:
            for transaction in self._by_entity.get(id_of(name), ()):
                intent = self._intents[transaction][0]
                if intent.prepared <= timestamp:
                    return intent
        return None

    def decided(self, transaction: bytes) -> asyncio.Future[Timestamp]:
        """A future for the commit timestamp, or 0 for an abort, once that is applied here."""
        assert transaction in self._intents
        return self._waiting.setdefault(transaction, Waiters()).wait()

    def abandon(self, error: Exception) -> None:
        """Fail all waiters, because this replica applies no more decisions."""
        for waiters in self._waiting.values():
            waiters.fail(error)
        self._waiting.clear()
