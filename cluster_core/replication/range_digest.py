"""Range digest: the hash that a consistency check compares, of one key range of a replica.

A scan keeps obsolete files on the disk, so a large partition is checked in ranges, each at its own
checkpoint. The leader names only the start and the size. Equal replicas find the same end, because
only retained pairs count, however far each has collected its garbage.

A range ends after the last version of a key. One that began among them would take garbage for the
newest version.
"""

from bisect import bisect_left
from collections.abc import Iterator
from hashlib import sha256
from itertools import accumulate
from typing import Final

import msgspec

from cluster_core.common.ports import DATA, Engine, Scan
from cluster_core.common.types import GroupId, Timestamp
from cluster_core.replication.mvcc_gc import RetainedVersionFilter
from cluster_core.storage import keys

__all__ = ["WHOLE_GROUP", "RangeDigest", "encode_range"]

WHOLE_GROUP: Final = b"compare"
"""The checkpoint entry for all keys of a group. Only logs from before format 12 have it."""

PAIR_S: Final = 1.1e-6
BYTE_S: Final = 3e-9
FILTER_S: Final = 1e-6
"""The cost of reading a pair, of hashing a byte, and of filtering a pair on its own. Work is
estimated, not timed, so that all replicas keep the same pace.
"""

RUN_PAIRS: Final = 128
"""Runs are short, since one key with history sends its whole run through the filter."""

_Pairs = list[tuple[bytes, bytes]]


class _Range(msgspec.Struct, array_like=True, frozen=True):
    """A checkpoint entry: about ``size`` bytes from ``begin``, a key without its group."""

    begin: bytes
    size: int


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(_Range).decode


def encode_range(begin: bytes, size: int) -> bytes:
    return _encode(_Range(begin, size))


class RangeDigest:
    """Hashes the range of the checkpoint ``entry`` in steps, as the engine holds it now."""

    def __init__(self, engine: Engine, group: GroupId, horizon: Timestamp, entry: bytes) -> None:
        self.rest = b""
        """The start of the next range, or empty if this one reaches the end of the group."""
        self._is_whole = entry == WHOLE_GROUP
        wanted = _Range(b"", 0) if self._is_whole else _decode(entry)
        prefix = keys.group_prefix(group)
        self._room, self._end = wanted.size, keys.after(prefix)
        self._runs = _runs(engine.bulk_scan(DATA, prefix + wanted.begin, self._end))
        self._filter = RetainedVersionFilter(engine, group, horizon)
        self._hash = sha256()

    def digest(self) -> bytes:
        return self._hash.digest()

    def step(self) -> float:
        """Hash the next run of pairs. Returns its cost in seconds, or 0 at the end."""
        if self.rest or not (pairs := next(self._runs, None)):
            return 0.0
        cost_s = PAIR_S * len(pairs)
        if not self._filter.accept_run(pairs):
            cost_s += FILTER_S * len(pairs)
            pairs = [pair for pair in pairs if self._filter(*pair)]
        encoded = _length_prefixed(pairs) if self._is_whole else self._encode_in_range(pairs)
        self._hash.update(encoded)
        return cost_s + BYTE_S * len(encoded)

    def _encode_in_range(self, pairs: _Pairs) -> bytes:
        encoded = _packed(pairs)
        if 0 < self._room <= len(encoded):
            sizes = list(accumulate(len(_encode(pair)) for pair in pairs))
            self._end = _after_versions(pairs[bisect_left(sizes, self._room)][0])
        self._room -= len(encoded)
        if pairs and pairs[-1][0] >= self._end:
            self.rest = self._end[keys.GROUP_BYTES :]
            return _packed([pair for pair in pairs if pair[0] < self._end])
        return encoded


def _runs(scan: Scan) -> Iterator[_Pairs]:
    while pairs := scan.fetch():
        for start in range(0, len(pairs), RUN_PAIRS):
            yield pairs[start : start + RUN_PAIRS]


def _after_versions(key: bytes) -> bytes:
    return key[:-8] + keys.ALL_VERSIONS if key[2:3] in keys.VERSIONED else key + b"\0"


def _packed(pairs: _Pairs) -> bytes:
    """MessagePack without the array's header, since replicas read in different runs."""
    header_bytes = 1 if len(pairs) < 1 << 4 else 3 if len(pairs) < 1 << 16 else 5
    return _encode(pairs)[header_bytes:]


def _length_prefixed(pairs: _Pairs) -> bytes:
    return b"".join([len(part).to_bytes(4) + part for pair in pairs for part in pair])
