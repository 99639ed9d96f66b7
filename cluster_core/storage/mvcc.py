"""MVCC reads: the newest version of a key, or the version visible at a timestamp.

A *user key* is a key of a versioned table without its timestamp. Each version is a pair ``user key
· inverted timestamp -> value``, so the newest sorts first. An empty value is a tombstone.

Everything rests on one invariant: **within a table, no user key is a prefix of another.** The
versions of a user key are then exactly the keys that start with it, and are contiguous. Entity keys
have a fixed length. Adjacency and label keys consist of a fixed-length prefix, a label, a NUL and a
fixed number of ids, so if one starts with another, both have the same label and length. A label
must therefore never contain NUL. In property index keys, a prefix-free value takes the place of the
label (``graph/indexes/definitions.py``).

This module never reads the clock or waits. The caller must know which timestamps are safe to read.

Cost on RocksDB with cached blocks: ``newest`` and ``read_at`` take 3.5 us; ``scan_at`` takes 9 us
for a vertex with three edges, and 1 us per version in long scans. Skipping many versions of one key
costs one seek.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Final, Protocol

from cluster_core.common.ports import DATA, Engine
from cluster_core.common.types import Timestamp
from cluster_core.storage.keys import ALL_VERSIONS, TIMESTAMP_MAX

__all__ = [
    "last_value",
    "newest",
    "newest_each",
    "read_at",
    "read_each",
    "scan_at",
    "scan_newest",
    "versions",
    "visible_batches",
]

_U64: Final = Struct(">Q")
_pack: Final = _U64.pack
_unpack_from: Final = _U64.unpack_from
SKIP_MAX: Final = 8
"""Versions to step over before seeking. A seek costs about eight steps, as RocksDB also assumes."""


class _Batched(Protocol):
    """The part of an engine's scan that visibility needs."""

    def fetch(self) -> list[tuple[bytes, bytes]]: ...

    def seek(self, key: bytes) -> None: ...


def newest(engine: Engine, user_key: bytes) -> tuple[Timestamp, bytes] | None:
    """The newest version of ``user_key``, with ``b""`` for a tombstone; None if there is none."""
    pair = engine.first(DATA, user_key, user_key + ALL_VERSIONS)
    if pair is None:
        return None
    return TIMESTAMP_MAX - _unpack_from(pair[0], len(user_key))[0], pair[1]


def read_at(
    engine: Engine, user_key: bytes, timestamp: Timestamp
) -> tuple[Timestamp, bytes] | None:
    """The newest version of ``user_key`` not above ``timestamp``, ``b""`` for a tombstone."""
    begin = user_key + _pack(TIMESTAMP_MAX - timestamp)
    pair = engine.first(DATA, begin, user_key + ALL_VERSIONS)
    if pair is None:
        return None
    return TIMESTAMP_MAX - _unpack_from(pair[0], len(user_key))[0], pair[1]


def newest_each(engine: Engine, user_keys: list[bytes]) -> dict[bytes, tuple[Timestamp, bytes]]:
    """The result of :func:`newest` for each key that has one, in one call to the engine."""
    pairs = engine.firsts(user_keys, b"") if user_keys else ()
    return {key[:-8]: (TIMESTAMP_MAX - _unpack_from(key, -8)[0], value) for key, value in pairs}


def read_each(
    engine: Engine, user_keys: list[bytes], timestamp: Timestamp
) -> list[tuple[Timestamp, bytes] | None]:
    """The result of :func:`read_at` for each key. Ascending seeks are a quarter faster."""
    found = list(map(newest_each(engine, sorted(user_keys)).get, user_keys))
    return [
        it if it is None or it[0] <= timestamp else read_at(engine, user_key, timestamp)
        for it, user_key in zip(found, user_keys, strict=True)
    ]


def last_value(engine: Engine, user_key: bytes, timestamp: Timestamp = TIMESTAMP_MAX) -> bytes:
    """The newest value at or below ``timestamp`` that is not a tombstone, or ``b""``."""
    begin = user_key + _pack(TIMESTAMP_MAX - timestamp)
    scan = engine.scan(DATA, begin, user_key + ALL_VERSIONS)
    return next((value for _, value in scan if value), b"")


def versions(engine: Engine, user_key: bytes) -> Iterator[tuple[Timestamp, bytes]]:
    """Every version of ``user_key``, tombstones too, newest first."""
    scan = engine.scan(DATA, user_key, user_key + ALL_VERSIONS)
    offset = len(user_key)
    return ((TIMESTAMP_MAX - _unpack_from(key, offset)[0], value) for key, value in scan)


def scan_at(
    engine: Engine, begin: bytes, end: bytes, timestamp: Timestamp
) -> Iterator[tuple[bytes, Timestamp, bytes]]:
    """Scan the user keys in ``[begin, end)`` of one table at ``timestamp``.

    Yields ``(user_key, timestamp of the version, value)`` in key order, without tombstones. Writes
    after the call are not visible.
    """
    return _visible(engine.scan(DATA, begin, end), timestamp)


def scan_newest(
    engine: Engine, begin: bytes, end: bytes, *, dead: bool = False
) -> Iterator[tuple[bytes, Timestamp, bytes]]:
    """Like :func:`scan_at`, for the newest versions.

    With ``dead``, tombstones are yielded too, so that the caller can pause in a long run of them.
    """
    return _visible(engine.scan(DATA, begin, end), TIMESTAMP_MAX, dead=dead)


def visible_batches(
    scan: _Batched, timestamp: Timestamp, *, dead: bool = False
) -> Iterator[tuple[int, list[tuple[bytes, bytes]]]]:
    """Apply MVCC visibility at ``timestamp`` to a scan, one engine batch at a time.

    Yields the number of pairs read and the visible ones, whose keys include their timestamps.
    This is the inner loop of every scan, so it compares bytes and decodes nothing.
    """
    oldest = _pack(TIMESTAMP_MAX - timestamp)
    done = b""  # the last user key whose visible version was found
    skipped = 0
    user_key = b""
    while pairs := scan.fetch():
        visible = []
        for pair in pairs:
            key, value = pair
            user_key = key[:-8]
            if user_key == done or key[-8:] < oldest:
                skipped += 1
            else:
                done = user_key
                skipped = 0
                if value or dead:
                    visible.append(pair)
        yield len(pairs), visible
        if skipped > SKIP_MAX:
            scan.seek(user_key + (ALL_VERSIONS if user_key == done else oldest))
            skipped = 0


def _visible(
    scan: _Batched, timestamp: Timestamp, *, dead: bool = False
) -> Iterator[tuple[bytes, Timestamp, bytes]]:
    for _, visible in visible_batches(scan, timestamp, dead=dead):
        for key, value in visible:
            yield key[:-8], TIMESTAMP_MAX - _unpack_from(key, len(key) - 8)[0], value
