"""Catalog journal: an undo log of indexes and credentials.

The catalog has no MVCC versions, so a backup copies this log to let a restore return to the
definitions of any moment, and a standby that lags keeps a constraint until it is replaced. Each
change adds its entry in its own command. The journal is kept only while a backup job or a standby
pins history, and only from that pin on (``jobs/backup/pins.py``).
"""

from collections import deque
from typing import Final, NamedTuple, TypeAlias

import msgspec

from cluster_core.catalog.credentials import Credentials
from cluster_core.common.types import META_GROUP, Timestamp
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.replica import Replica
from cluster_core.storage import keys

__all__ = [
    "Change",
    "CredentialsChanged",
    "IndexChanged",
    "Journal",
    "dropped_at",
    "keep",
    "read",
    "record",
    "record_indexes",
]

READ_BYTES_MAX: Final = 1 << 20
"""Bounds what one backup takes from the journal: about 10,000 changes."""

_SINCE: Final = keys.state(META_GROUP, b"journal")
"""Holds the time after which no change is missing. Without it, nothing is recorded."""
_ENTRIES: Final = keys.state(META_GROUP, b"journal/")


class IndexChanged(msgspec.Struct, array_like=True, frozen=True, tag=1):
    """An index or constraint was declared, or else dropped with this last definition."""

    at: Timestamp
    database: int
    definition: IndexDefinition
    is_dropped: bool


class CredentialsChanged(msgspec.Struct, array_like=True, frozen=True, tag=2):
    at: Timestamp
    replaced: Credentials
    """The earlier state of the keys, users and roles that were changed or removed."""
    added: tuple[str, ...]
    """The labels of the new ones."""
    dropped_database: str = ""
    """The database whose drop has made this change, if any."""


class _Retired(msgspec.Struct, array_like=True, frozen=True, tag=3):
    """A stored change of the compatibility level, which nothing uses."""

    at: Timestamp


Change: TypeAlias = IndexChanged | CredentialsChanged | _Retired

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Change).decode


class Journal(NamedTuple):
    """All changes after ``since``, in their order."""

    since: Timestamp
    changes: list[Change]


def record(draft: Draft, evaluation: Evaluation, change: Change, name: bytes) -> None:
    """Add ``change`` to the command that makes it, in which ``name`` must be unique."""
    if evaluation.plain(_SINCE) is not None:
        draft.put(_key(change.at) + name, _encode(change))


def record_indexes(
    draft: Draft, evaluation: Evaluation, *definitions: IndexDefinition, are_dropped: bool
) -> None:
    for definition in definitions:
        change = IndexChanged(draft.timestamp, evaluation.database, definition, are_dropped)
        record(draft, evaluation, change, b"index/%d/%d" % (evaluation.database, definition.id))


def keep(draft: Draft, evaluation: Evaluation, needed: Timestamp | None) -> None:
    """Start the journal, delete the changes up to ``needed``, or with None, end it."""
    if (stored := evaluation.plain(_SINCE)) is None:
        if needed is not None:
            draft.put(_SINCE, draft.timestamp.to_bytes(8, "big"))
        return
    if needed is None:
        draft.delete(_SINCE)
    elif needed > int.from_bytes(stored, "big"):
        draft.put(_SINCE, needed.to_bytes(8, "big"))
    else:
        return
    end = _key((draft.timestamp if needed is None else needed) + 1)
    if evaluation.plain_range(_ENTRIES, end):
        draft.clear(_ENTRIES, end)


def read(evaluation: Evaluation, after: Timestamp) -> Journal | None:
    """Return the newest changes after a time, with those in flight; None without a journal."""
    if (stored := evaluation.plain(_SINCE)) is None:
        return None
    since, size = max(after, int.from_bytes(stored, "big")), 0
    changes: deque[Change] = deque()
    for value in reversed(evaluation.plain_range(_key(since + 1), keys.after(_ENTRIES))):
        change = _decode(value)
        if (size := size + len(value)) > READ_BYTES_MAX:
            since = change.at
            break
        changes.appendleft(change)
    return Journal(since, [change for change in changes if change.at > since])


def dropped_at(meta: Replica, database: int, at: Timestamp) -> list[IndexDefinition]:
    """Return the indexes that the applied command with the timestamp ``at`` has dropped."""
    changes = (_decode(value) for _, value in meta.scan_prefix(_key(at)))
    return [
        change.definition
        for change in changes
        if isinstance(change, IndexChanged) and change.is_dropped and change.database == database
    ]


def _key(timestamp: Timestamp) -> bytes:
    return _ENTRIES + timestamp.to_bytes(8, "big")
