"""GC journal: the keys in which a replica may have garbage, by the time at which it becomes so.

Garbage collection (``mvcc_gc.py``) visits these keys instead of the whole partition. The CHANGE
table cannot serve: it names neither the IN entries nor the unique keys that a write changes in
other partitions.

A replica notes the versions that it applies, in the same batch. The journal is *complete* if it
names every key that has a tombstone or several versions, or a prefix of that key. A full pass makes
it so, and sets a marker. A store from before format 10 has neither, and gets that pass first.

A restore or bulk import begins with an empty partition, and the leader lists the garbage of each
SST file as it writes it. A snapshot brings the sender's journal and marker with its data. Whatever
adds versions without noting them must clear the marker: a salvage, and a snapshot or load that
was begun before format 12.
"""

from bisect import bisect
from collections.abc import Iterable
from typing import Final

import msgspec

from cluster_core.common.ports import RAFT, Batch, Engine, Scan
from cluster_core.common.types import ID_BYTES, GroupId, Timestamp
from cluster_core.graph.model.records import is_first_version
from cluster_core.storage import keys

__all__ = [
    "VERSIONED_BYTES",
    "GarbageFinder",
    "begin_load",
    "decode_entry",
    "end_load",
    "freeze",
    "is_complete",
    "is_journal_key",
    "note_applied",
    "note_file",
    "note_version",
]

VERSIONED_BYTES: Final = b"".join(keys.VERSIONED)
_ENTITY: Final = keys.ENTITY[0]
_ID_AND_TIME: Final = slice(-ID_BYTES - keys.TIMESTAMP_BYTES, None)

PREFIXES_MAX: Final = 1_024
PREFIX_BYTES_MAX: Final = 64
"""Bounds on the journal entry of one SST file."""

_encode: Final = msgspec.msgpack.Encoder().encode
decode_entry: Final = msgspec.msgpack.Decoder(list[bytes]).decode
"""Returns the user keys, or key prefixes, of a journal entry."""


def is_complete(engine: Engine, group: GroupId) -> bool:
    return engine.get(RAFT, keys.journal_marker(group)) is not None


def freeze(engine: Engine, group: GroupId) -> list[Scan]:
    """Open scans of the entries and the marker, for a snapshot of the data in the same turn."""
    prefixes = (keys.table_prefix(group, keys.JOURNAL), keys.journal_marker(group))
    return [engine.scan(RAFT, prefix, keys.after(prefix)) for prefix in prefixes]


def is_journal_key(key: bytes) -> bool:
    """Return True for a key from :func:`freeze`. No other family has such keys."""
    return key[2:3] == keys.JOURNAL or key[2:] == keys.JOURNAL_MARKER


def note_applied(
    batch: Batch, written: list[bytes], values: list[bytes], *, index: int, horizon: Timestamp
) -> None:
    """Note the versions among the pairs that the log entry ``index`` writes, except those with
    which an entity begins.

    The entry is above ``horizon``, so that a pass in progress does not delete it unread.
    """
    created: set[bytes] = set()
    noted: list[bytes] = []
    latest = keys.ALL_VERSIONS  # inverted
    for key, value in zip(written, values, strict=True):
        if key[2] == _ENTITY and is_first_version(value):
            created.add(key[_ID_AND_TIME])
        elif key[2] in VERSIONED_BYTES and (not value or key[_ID_AND_TIME] not in created):
            noted.append(key[:-8])
            if key[-8:] < latest:  # noqa: PLR1730 (no call for each write)
                latest = key[-8:]
    if noted:
        due = max(keys.TIMESTAMP_MAX - int.from_bytes(latest), horizon + 1)
        batch.put(RAFT, keys.journal_entry(due, index, noted[0]), _encode(noted))


def note_version(batch: Batch, key: bytes) -> None:
    """Note a stored version that a pass has found above its GC threshold."""
    user_key, timestamp = keys.split_version(key)
    batch.put(RAFT, keys.journal_entry(timestamp, 0, user_key), _encode([user_key]))


class GarbageFinder:
    """Finds the keys with a tombstone or several versions in ascending pairs after ``previous``.

    If there are many, shorter prefixes stand for them, and a pass also reads their neighbours.
    """

    def __init__(self, previous: bytes = b"") -> None:
        self._previous = previous[:-8]
        self._found: set[bytes] = set()
        self._width = PREFIX_BYTES_MAX

    @property
    def prefixes(self) -> list[bytes]:
        return sorted(self._found)

    def add(self, pairs: Iterable[tuple[bytes, bytes]]) -> None:
        previous = self._previous
        for key, value in pairs:
            user_key = key[:-8]
            if (user_key == previous or not value) and key[2] in VERSIONED_BYTES:
                self._found.add(user_key[: self._width])
            previous = user_key
        self._previous = previous
        if len(self._found) > PREFIXES_MAX:
            widths = range(keys.TABLE_PREFIX_BYTES, self._width)
            fitting = bisect(widths, PREFIXES_MAX, key=lambda width: len(self._truncated(width)))
            self._width = widths[fitting - 1]
            self._found = self._truncated(self._width)

    def _truncated(self, width: int) -> set[bytes]:
        return {prefix[:width] for prefix in self._found}


def note_file(
    batch: Batch, group: GroupId, garbage: list[bytes] | None, *, index: int, horizon: Timestamp
) -> None:
    """Note the garbage of an SST file for the next pass, which finds out when it is due."""
    if garbage is None:
        batch.delete(RAFT, keys.journal_marker(group))
    elif garbage:
        batch.put(RAFT, keys.journal_entry(horizon + 1, index, garbage[0]), _encode(garbage))


def begin_load(batch: Batch, group: GroupId, turn: int) -> None:
    """Mark the journal of a partition that is emptied for the load of mode ``turn``."""
    batch.put(RAFT, keys.journal_marker(group), _encode(turn))


def end_load(engine: Engine, batch: Batch, group: GroupId, turn: int) -> None:
    """Clear a marker that predates the load: before format 12, a load listed no garbage."""
    if engine.get(RAFT, keys.journal_marker(group)) != _encode(turn):
        batch.delete(RAFT, keys.journal_marker(group))
