"""Sorting more keys than memory holds: in runs, which are cut into chunks and merged later.

A *run* is sorted pairs (``pair_batch.py``). Its *chunks* lie in the family GATHERED, each under its
first key, among those of all other runs. Who reads them in this order has, when he comes to a
chunk, every key below its first. So he keeps no more of a run than one chunk.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from cluster_core.common.ports import GATHERED, Engine
from cluster_core.common.types import GroupId
from cluster_core.errors import StorageFailed
from cluster_core.graph.derived import Pair
from cluster_core.jobs.archive.compression import zstd
from cluster_core.jobs.ingest.pair_batch import PairBatch
from cluster_core.storage import keys

__all__ = ["STRETCHES", "Merge", "Stretch", "by_table", "chunks_of", "encoded_parts"]

CHUNKS_MIN: Final = 8
"""Of each table in a run: who merges holds so small a part of it."""
CHUNK_PAIRS_MIN: Final = 64
"""A chunk costs as much as these."""
CHUNK_BYTES_MAX: Final = 32 << 10
"""Unless it is one pair."""
LIST_PAIRS: Final = 16_000
TURN_BYTES: Final = 256 << 10
"""Merged and written at a time: 2,000 usual records, in three milliseconds."""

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


def by_table(run: PairBatch) -> Iterator[tuple[bytes, PairBatch]]:
    """Its pairs by what they begin with: group and table."""
    return run.by_prefix(3)


def _parts(pairs: PairBatch, bytes_max: int) -> list[PairBatch]:
    """Each within ``bytes_max``, or one pair."""
    size = pairs.size
    if size <= bytes_max or len(pairs) == 1:
        return [pairs]
    return [one for part in pairs.cut(-(-size // bytes_max)) for one in _parts(part, bytes_max)]


def encoded_parts(pairs: PairBatch, bytes_max: int) -> list[tuple[bytes, bytes]]:
    """The first key of each, and the part: within ``bytes_max``, or one pair. To encode pairs takes
    no longer than to add up their lengths."""
    encoded = pairs.encode()
    if len(encoded) <= bytes_max or len(pairs) == 1:
        return [(pairs.key(0), encoded)]
    parts = pairs.cut(-(-len(encoded) // bytes_max))
    return [one for part in parts for one in encoded_parts(part.narrowed(), bytes_max)]


def chunks_of(group: GroupId, run: PairBatch, index: int) -> list[bytes]:
    """Keys and values of GATHERED in turn, for the entry at ``index`` of the group's log."""
    packer = zstd.ZstdCompressor(_LEVEL)
    chunks: list[bytes] = []
    for _, pairs in by_table(run):
        for share in pairs.narrowed().cut(min(CHUNKS_MIN, -(-len(pairs) // CHUNK_PAIRS_MIN))):
            for first, part in encoded_parts(share, CHUNK_BYTES_MAX):
                name = keys.gathered(group, first, index, len(chunks))
                chunks += (name, packer.compress(part, packer.FLUSH_FRAME))
    return chunks


def _decoded(encoded: bytes) -> PairBatch:
    try:
        return PairBatch.decode(encoded)
    except msgspec.ValidationError:
        raise StorageFailed(
            "an earlier version of the program began this restore: end it with kotoba restore "
            "--give-up, and begin anew"
        ) from None


def _breadth(pairs: PairBatch) -> int:
    """The same for widths of which none is twice another, and for all of the usual ones."""
    return (pairs.width // 64).bit_length()


class _Waiting:
    """Pairs that were read, in sorted lists that are short enough to be sorted in a turn.

    Only those of one breadth share a list: a long key makes all others as wide.
    """

    def __init__(self) -> None:
        self._lists: list[PairBatch] = []

    def add(self, chunks: list[PairBatch]) -> None:
        alike: defaultdict[int, list[PairBatch]] = defaultdict(list)
        for chunk in chunks:
            alike[_breadth(chunk)].append(chunk)
        for some in alike.values():
            self._add_alike(some)

    def _add_alike(self, chunks: list[PairBatch]) -> None:
        own = [one for one in self._lists if _breadth(one) == _breadth(chunks[0])]
        if own and len(own[-1]) < LIST_PAIRS:
            self._lists.remove(own[-1])
            chunks = [own[-1], *chunks]
        self._lists.append(PairBatch.merged(chunks))

    def take_below(self, end: bytes) -> Iterator[PairBatch]:
        """In order, a turn's at a time."""
        while due := [one for one in self._lists if one.key(0) < end]:
            few = LIST_PAIRS // 2 // len(due) + 1
            last = min((one.key(few) for one in due if len(one) > few), default=end)
            taken = []
            for place, one in enumerate(self._lists):
                if count := one.up_to(last) if last < end else one.below(end):
                    taken.append(one[:count])
                    self._lists[place] = one[count:]
            self._lists = list(filter(None, self._lists))
            yield from _parts(
                taken[0] if len(taken) == 1 else PairBatch.merged(taken), 2 * TURN_BYTES
            )


class Merge:
    """The pairs that are gathered of a stretch now, in order and each key once. ``last`` is the key
    behind which it goes on."""

    def __init__(self, engine: Engine, group: GroupId, stretch: Stretch, last: bytes) -> None:
        prefix = keys.table_prefix(group, keys.GATHERED)
        self.taken_bytes = 0
        self.last = max(last, keys.table_prefix(group, stretch[0]))
        self._parts = self._merged(engine.scan(GATHERED, prefix + stretch[0], prefix + stretch[1]))

    def take(self) -> Iterable[Pair] | None:
        """What a turn of the loop has time for, which may be nothing; None at the end."""
        return next(self._parts, None)

    def _merged(self, chunks: Iterator[Pair]) -> Iterator[Iterable[Pair]]:
        waiting, size = _Waiting(), 0
        read: list[PairBatch] = []
        for name, chunk in chunks:
            if size >= TURN_BYTES:
                waiting.add(read)
                read, size = [], 0
                yield ()
                yield from map(self._new, waiting.take_below(keys.first_gathered(name)))
            encoded = zstd.decompress(chunk)
            size += len(encoded)
            if (pairs := _decoded(encoded)).key(-1) > self.last:
                read.append(pairs)
        waiting.add(read)
        yield from map(self._new, waiting.take_below(_ABOVE_ALL))

    def _new(self, part: PairBatch) -> PairBatch:
        """Pages may have come twice."""
        if new := part[part.up_to(self.last) :].distinct():
            self.last = new.key(-1)
            self.taken_bytes += new.size
        return new
