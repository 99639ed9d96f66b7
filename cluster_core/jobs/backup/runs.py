"""Sorted runs: the versions that are visible at a timestamp, read a bounded key range at a time.

A run is one call to the engine, which holds no iterator afterwards and bypasses the block cache.
Its cost is bounded by its size, however long the history of a key is: the next run seeks past the
versions that cannot be visible. Any replica can continue where a run of another has ended.

The caller ensures that the timestamp is closed, and checks afterwards that its history was kept.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

from cluster_core.common.ports import DATA, Engine
from cluster_core.common.types import Timestamp
from cluster_core.storage.keys import ALL_VERSIONS, TIMESTAMP_BYTES, versioned

__all__ = ["RUN_BYTES", "Run", "read_runs"]

RUN_BYTES: Final = 32 << 10
"""About 250 records. Reading and hashing them takes half a time slice."""


class Run(NamedTuple):
    """At most one version of each user key, in key order. A run may be empty."""

    keys: list[bytes]
    """With their timestamps."""
    records: list[bytes]
    following: bytes
    """The key at which the next run begins."""
    pairs_read: int
    """The cost of the run, which includes the versions that are not visible."""


def read_runs(
    engine: Engine,
    begin: bytes,
    end: bytes,
    upto: Timestamp,
    size: int = RUN_BYTES,
    *,
    deleted_after: Timestamp | None = None,
) -> Iterator[Run]:
    """Read ``[begin, end)`` of one versioned table at ``upto``, about ``size`` bytes at a time.

    Tombstones are omitted, except those later than ``deleted_after``. Raises StorageFailed.
    """
    # Timestamps are inverted in keys, so a later version has a smaller suffix.
    newest = versioned(b"", upto)
    forgotten = newest if deleted_after is None else versioned(b"", deleted_after)
    cut = -TIMESTAMP_BYTES
    while begin < end:
        stored, values = engine.read(DATA, begin, end, size)
        if not stored:  # a short read is not the end: it may have stopped at a corrupt block
            return
        visible, records, done = [], [], b""
        for key, value in zip(stored, values, strict=True):
            user_key = key[:cut]
            if user_key != done and key[cut:] >= newest:
                done = user_key
                if value or key[cut:] < forgotten:
                    visible.append(key)
                    records.append(value)
        begin = user_key + (ALL_VERSIONS if user_key == done else newest)
        yield Run(visible, records, begin, len(stored))
