"""External merge sort for ingest: sorted runs are stored in chunks and merged later.

A *run* is a sorted batch of pairs (``pair_batch.py``). Its *chunks* are stored in the GATHERED
column family under their first keys, interleaved with those of other runs. A scan that reaches a
chunk has seen every key below that chunk's first, so a merge holds only one chunk per run.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from compression import zstd
from typing import Final

import msgspec

from cluster_core.common.ports import GATHERED, Engine
from cluster_core.common.types import GroupId
from cluster_core.errors import StorageFailed
from cluster_core.graph.indexes.derived import Pair
from cluster_core.jobs.ingest.pair_batch import PairBatch
from cluster_core.storage import keys

__all__ = ["STRETCHES", "Merge", "Stretch", "by_table", "chunks_of", "encoded_parts", "range_of"]

CHUNKS_MIN: Final = 8
"""Chunks per table of a run, so that a merge holds only this fraction of the run."""
CHUNK_PAIRS_MIN: Final = 768
"""The overhead of a chunk is a quarter of the cost of this many pairs."""
CHUNK_BYTES_MAX: Final = 32 << 10
"""A single pair may exceed this."""
LIST_PAIRS: Final = 32_000
TURN_BYTES: Final = 512 << 10
"""Bytes merged and written per time slice: 4,000 usual records, or 5 ms."""
SCAN_BYTES: Final = 8 << 20
"""Chunk bytes read through one scan. A scan pins the files of all partitions' runs, so with a long
one, every file that is compacted meanwhile would be on the disk twice.
"""

Stretch = tuple[bytes, bytes]
"""A half-open range of tables that contains no table which ingest writes key by key."""

STRETCHES: Final[tuple[Stretch, ...]] = (
    (keys.ENTITY, keys.after(keys.ENTITY)),
    (keys.IN, keys.after(keys.PROPERTY)),
    (keys.VERSION, keys.after(keys.VERSION)),
)
"""No SST file spans two of these ranges."""

_ABOVE_ALL: Final = b"\xff" * 3

_LEVEL: Final = -3
"""The zstd level. It halves the data, which each replica writes twice."""


def by_table(run: PairBatch) -> Iterator[tuple[bytes, PairBatch]]:
    """Split a run by group and table prefix."""
    return run.by_prefix(3)


def _parts(pairs: PairBatch, bytes_max: int) -> list[PairBatch]:
    """Split into parts of at most ``bytes_max``, or of a single pair."""
    size = pairs.size
    if size <= bytes_max or len(pairs) == 1:
        return [pairs]
    return [one for part in pairs.cut(-(-size // bytes_max)) for one in _parts(part, bytes_max)]


def encoded_parts(pairs: PairBatch, bytes_max: int) -> list[tuple[bytes, bytes]]:
    """Return (first key, encoded part) for parts of at most ``bytes_max``, or of a single pair.

    The first cut follows an estimate, so that most pairs are encoded once.
    """
    size = pairs.estimated_size
    if size <= bytes_max or len(pairs) == 1:
        size = len(encoded := pairs.encode())
        if size <= bytes_max or len(pairs) == 1:
            return [(pairs.key(0), encoded)]
    parts = pairs.cut(-(-size * 17 // 16 // bytes_max))
    return [one for part in parts for one in encoded_parts(part.narrowed(), bytes_max)]


def chunks_of(group: GroupId, runs: Iterable[PairBatch], index: int) -> list[bytes]:
    """Return alternating GATHERED keys and values for the log entry at ``index``."""
    packer = zstd.ZstdCompressor(_LEVEL)
    chunks: list[bytes] = []
    for pairs in (own.narrowed() for run in runs for _, own in by_table(run)):
        count = min(CHUNKS_MIN, -(-len(pairs) // CHUNK_PAIRS_MIN))
        is_large = pairs.estimated_size >= count * CHUNK_BYTES_MAX
        for share in [pairs] if is_large else pairs.cut(count):
            for first, part in encoded_parts(share, CHUNK_BYTES_MAX):
                name = keys.gathered(group, first, index, len(chunks))
                chunks += (name, packer.compress(part, packer.FLUSH_FRAME))
    return chunks


def range_of(group: GroupId, stretch: Stretch) -> tuple[bytes, bytes]:
    """Return the range of GATHERED that has the chunks of ``stretch``."""
    prefix = keys.table_prefix(group, keys.GATHERED)
    return prefix + stretch[0], prefix + stretch[1]


def _renewing(engine: Engine, scan: Iterator[Pair], end: bytes) -> Iterator[Pair]:
    """Continue ``scan`` through new scans. Chunks that arrive meanwhile only repeat pairs."""
    size = 0
    while chunk := next(scan, None):
        yield chunk
        size += len(chunk[1])
        if size >= SCAN_BYTES:
            scan, size = engine.scan(GATHERED, chunk[0] + b"\0", end), 0


def _decoded(encoded: bytes) -> PairBatch:
    try:
        return PairBatch.decode(encoded)
    except msgspec.ValidationError:
        raise StorageFailed(
            "an earlier version of the program began this restore: end it with kotoba restore "
            "--give-up, and start again"
        ) from None


def _breadth(pairs: PairBatch) -> int:
    """Classify key width. Widths in a class differ by less than 2x; all usual widths share one."""
    return (pairs.width // 64).bit_length()


class _Waiting:
    """Buffered pairs, in sorted lists short enough to sort in one time slice.

    Each list has one width class, because a long key pads all others to its width.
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
        """Remove and yield the pairs below ``end`` in order, one time slice's worth at a time."""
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
    """Merges the stored runs of a table range in key order, without duplicates, after ``last``."""

    def __init__(self, engine: Engine, group: GroupId, stretch: Stretch, last: bytes) -> None:
        begin, end = range_of(group, stretch)
        self.taken_bytes = 0
        self.last = max(last, keys.table_prefix(group, stretch[0]))
        self._parts = self._merged(_renewing(engine, engine.scan(GATHERED, begin, end), end))

    def take(self) -> PairBatch | tuple[()] | None:
        """Return one time slice's worth of pairs, possibly empty, or None at the end."""
        return next(self._parts, None)

    def _merged(self, chunks: Iterator[Pair]) -> Iterator[PairBatch | tuple[()]]:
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
        """Drop duplicates, since a segment may have been delivered twice."""
        if new := part[part.up_to(self.last) :].distinct():
            self.last = new.key(-1)
            self.taken_bytes += new.size
        return new
