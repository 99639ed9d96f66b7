"""Sorting more keys than memory holds: in runs, which are cut into chunks and merged later.

Pairs are sorted and sent *packed*, as one string of bytes: key, value, and the length of the key.
No key begins another (``storage/mvcc.py``), so these have the order of their keys; and they take
half the objects, and half the time to compare.

A *run* is sorted. Its *chunks* lie in the family GATHERED, each under its first key, among those of
all other runs. Who reads them in this order has, when he comes to a chunk, every key below its
first. So he keeps no more of a run than one chunk.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from itertools import pairwise
from struct import Struct
from typing import Annotated, Final

import msgspec
from msgspec import Meta

from cluster_core.archive.pages import zstd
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
    "encode_run",
    "packed",
    "packed_end",
    "parts",
    "unpacked",
]

CHUNK_BYTES: Final = 8 << 10
"""At most, unless it is one pair: some hundred. A chunk costs as much as ten."""
TURN_BYTES: Final = 128 << 10
"""Merged at a time: 2,000 usual pairs, in three milliseconds."""

Stretch = tuple[bytes, bytes]
"""From one table to below another, with no table between that a restore writes key by key."""

STRETCHES: Final[tuple[Stretch, ...]] = (
    (keys.ENTITY, keys.after(keys.ENTITY)),
    (keys.IN, keys.after(keys.PROPERTY)),
    (keys.VERSION, keys.after(keys.VERSION)),
)
"""No chunk and no table file has keys of two of them."""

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


def parts(pairs: list[bytes], bytes_max: int) -> list[list[bytes]]:
    """Each within ``bytes_max``, or one pair."""
    count = min(len(pairs), -(-sum(map(len, pairs)) // bytes_max))
    if count <= 1:
        return [pairs] if pairs else []
    cuts = pairwise(len(pairs) * number // count for number in range(count + 1))
    return [part for begin, end in cuts for part in parts(pairs[begin:end], bytes_max)]


def chunks_of(group: GroupId, run: list[bytes], index: int) -> list[bytes]:
    """Keys and values of GATHERED in turn, for the entry at ``index`` of the group's log."""
    prefix, packer = keys.group_prefix(group), zstd.ZstdCompressor(_LEVEL)
    chunks: list[bytes] = []
    for begin, end in STRETCHES:
        within = run[bisect_left(run, prefix + begin) : bisect_left(run, prefix + end)]
        for part in parts(within, CHUNK_BYTES):
            name = keys.gathered(group, unpacked(part[0])[0], index, len(chunks))
            chunks += (name, packer.compress(encode_run(part), packer.FLUSH_FRAME))
    return chunks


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
        waiting: list[bytes] = []
        size = 0
        for name, chunk in chunks:
            if size >= TURN_BYTES:
                waiting.sort()
                below = bisect_left(waiting, keys.first_gathered(name))
                done, size = waiting[:below], 0
                del waiting[:below]
                yield from parts(done, 2 * TURN_BYTES) or [[]]
            encoded = zstd.decompress(chunk)
            waiting += decode_run(encoded)
            size += len(encoded)
        waiting.sort()
        yield from parts(waiting, 2 * TURN_BYTES)
