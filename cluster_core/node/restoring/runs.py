"""Sorting more keys than memory holds: in runs, which are cut into chunks and merged later.

Pairs are sorted and sent *packed*, as one string of bytes: key, value, and the length of the key.
No key begins another (``storage/mvcc.py``), so these have the order of their keys; and they take
half the objects, and half the time to compare.

A *run* is sorted. Its *chunks* lie in the family GATHERED, each under its first key, among those of
all other runs. Who reads them in this order has, when he comes to a chunk, every key below its
first. So he keeps no more of a run than one chunk.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from itertools import pairwise
from struct import Struct
from typing import Annotated, Final

import msgspec
from msgspec import Meta

from cluster_core.archive.compression import zstd
from cluster_core.graph.derived import Pair
from cluster_core.ports import GATHERED, Engine
from cluster_core.storage import keys
from cluster_core.types import GroupId

__all__ = [
    "STRETCHES",
    "Merge",
    "Stretch",
    "by_table",
    "chunks_of",
    "decode_run",
    "encoded_parts",
    "packed",
    "packed_end",
    "unpacked",
]

CHUNKS_MIN: Final = 8
"""Of each table in a run: who merges holds so small a part of it."""
CHUNK_PAIRS_MIN: Final = 16
"""A chunk costs as much as some dozens of usual ones."""
CHUNK_BYTES_MAX: Final = 16 << 10
"""Unless it is one pair."""
LIST_PAIRS: Final = 16_000
TURN_BYTES: Final = 128 << 10
"""Merged at a time: 2,000 usual pairs, in three milliseconds."""

Stretch = tuple[bytes, bytes]
"""From one table to below another, with no table between that a restore writes key by key."""

STRETCHES: Final[tuple[Stretch, ...]] = (
    (keys.ENTITY, keys.after(keys.ENTITY)),
    (keys.IN, keys.after(keys.PROPERTY)),
    (keys.VERSION, keys.after(keys.VERSION)),
)
"""No table file has keys of two of them."""

_ABOVE_ALL: Final = b"\xff" * 3

_LEVEL: Final = -1
"""Of zstd. It leaves half, which each replica writes twice."""

packed_end: Final = Struct(">H").pack
"""For a key of that length."""
encode_run: Final = msgspec.msgpack.Encoder().encode
decode_run: Final = msgspec.msgpack.Decoder(list[Annotated[bytes, Meta(min_length=5)]]).decode


def packed(key: bytes, value: bytes) -> bytes:
    return key + value + packed_end(len(key))


def unpacked(pair: bytes) -> Pair:
    size = pair[-2] << 8 | pair[-1]
    return pair[:size], pair[size:-2]


def by_table(run: list[bytes]) -> Iterator[tuple[bytes, list[bytes]]]:
    """Its pairs by what they begin with: group and table."""
    begin = 0
    while begin < len(run):
        table = run[begin][:3]
        end = bisect_left(run, keys.after(table), begin + 1)
        yield table, run[begin:end]
        begin = end


def _cut(pairs: list[bytes], count: int) -> list[list[bytes]]:
    """Into so many, as far as there are."""
    count = min(count, len(pairs))
    cuts = pairwise(len(pairs) * number // count for number in range(count + 1))
    return [pairs[begin:end] for begin, end in cuts]


def _parts(pairs: list[bytes], bytes_max: int) -> list[list[bytes]]:
    """Each within ``bytes_max``, or one pair."""
    size = sum(map(len, pairs))
    if size <= bytes_max or len(pairs) == 1:
        return [pairs] if pairs else []
    return [one for part in _cut(pairs, -(-size // bytes_max)) for one in _parts(part, bytes_max)]


def encoded_parts(pairs: list[bytes], bytes_max: int) -> list[tuple[bytes, bytes]]:
    """The first pair of each, and the part as a run: within ``bytes_max``, or one pair. To encode
    pairs takes no longer than to add up their lengths."""
    run = encode_run(pairs)
    if len(run) <= bytes_max or len(pairs) == 1:
        return [(pairs[0], run)]
    parts = _cut(pairs, -(-len(run) // bytes_max))
    return [one for part in parts for one in encoded_parts(part, bytes_max)]


def chunks_of(group: GroupId, run: list[bytes], index: int) -> list[bytes]:
    """Keys and values of GATHERED in turn, for the entry at ``index`` of the group's log."""
    packer = zstd.ZstdCompressor(_LEVEL)
    chunks: list[bytes] = []
    for _, pairs in by_table(run):
        for share in _cut(pairs, min(CHUNKS_MIN, -(-len(pairs) // CHUNK_PAIRS_MIN))):
            for first, part in encoded_parts(share, CHUNK_BYTES_MAX):
                name = keys.gathered(group, unpacked(first)[0], index, len(chunks))
                chunks += (name, packer.compress(part, packer.FLUSH_FRAME))
    return chunks


class _Waiting:
    """Pairs that were read, in sorted lists that are short enough to be sorted in a turn."""

    def __init__(self) -> None:
        self._lists: list[list[bytes]] = []

    def add(self, pairs: list[bytes]) -> None:
        if not self._lists or len(self._lists[-1]) >= LIST_PAIRS:
            self._lists.append([])
        self._lists[-1] += pairs
        self._lists[-1].sort()

    def take_below(self, end: bytes) -> Iterator[list[bytes]]:
        """In order, a turn's at a time."""
        while lists := [one for one in self._lists if one[:1] and one[0] < end]:
            few = LIST_PAIRS // 8 // len(lists) + 1
            last = min((one[few] for one in lists if len(one) > few), default=end)
            taken: list[bytes] = []
            for one in lists:
                count = bisect_right(one, last) if last < end else bisect_left(one, end)
                taken += one[:count]
                del one[:count]
            yield from _parts(sorted(taken), 2 * TURN_BYTES)
        self._lists = list(filter(None, self._lists))


class Merge:
    """The pairs that are gathered of a stretch now, in order and each key once. ``last`` is the key
    behind which it goes on."""

    def __init__(self, engine: Engine, group: GroupId, stretch: Stretch, last: bytes) -> None:
        prefix = keys.table_prefix(group, keys.GATHERED)
        self.taken_bytes = 0
        self.last = max(last, keys.table_prefix(group, stretch[0]))
        self._parts = self._merged(engine.scan(GATHERED, prefix + stretch[0], prefix + stretch[1]))

    def take(self) -> Iterator[Pair] | None:
        """What a turn of the loop has time for, which may be nothing; None at the end."""
        part = next(self._parts, None)
        return None if part is None else self._new(part)

    def _new(self, part: list[bytes]) -> Iterator[Pair]:
        last = self.last
        for pair in part:
            size = pair[-2] << 8 | pair[-1]
            if (key := pair[:size]) > last:  # pages may have come twice
                yield key, pair[size:-2]
                last = key
        if last is not self.last:
            self.last = last
            self.taken_bytes += sum(map(len, part))

    def _merged(self, chunks: Iterator[Pair]) -> Iterator[list[bytes]]:
        waiting, size = _Waiting(), 0
        read: list[bytes] = []
        for name, chunk in chunks:
            if size >= TURN_BYTES:
                waiting.add(read)
                read, size = [], 0
                yield []
                yield from waiting.take_below(keys.first_gathered(name))
            encoded = zstd.decompress(chunk)
            size += len(encoded)
            if (pairs := decode_run(encoded))[-1] > self.last:
                read += pairs
        waiting.add(read)
        yield from waiting.take_below(_ABOVE_ALL)
