"""GC journal: the keys in which a replica may have garbage, by the time at which it becomes so.

Garbage collection (``mvcc_gc.py``) visits these keys instead of the whole partition. The CHANGE
table cannot serve: it names neither the IN entries nor the unique keys that a write changes in
other partitions.

A replica notes the versions that it applies, in the same batch. The journal is *complete* if it
names every key that has a tombstone or several versions. A full pass makes it so, and sets a
marker. Whatever adds versions in another way must clear the marker: a snapshot, a restore or bulk
import, and a salvage. An earlier release keeps no journal, so the marker is not set while one may
still open the store.
"""

from __future__ import annotations

from typing import Final

import msgspec

from cluster_core.common.ports import RAFT, Batch, Engine
from cluster_core.common.types import ID_BYTES, GroupId, Timestamp
from cluster_core.graph.model.records import is_first_version
from cluster_core.storage import keys

__all__ = ["VERSIONED_BYTES", "decode_entry", "is_complete", "note_applied", "note_version"]

VERSIONED_BYTES: Final = b"".join(keys.VERSIONED)
_ENTITY: Final = keys.ENTITY[0]
_ID_AND_TIME: Final = slice(-ID_BYTES - keys.TIMESTAMP_BYTES, None)

_encode: Final = msgspec.msgpack.Encoder().encode
decode_entry: Final = msgspec.msgpack.Decoder(list[bytes]).decode
"""Returns the user keys of a journal entry."""


def is_complete(engine: Engine, group: GroupId) -> bool:
    return engine.get(RAFT, keys.journal_marker(group)) is not None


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
