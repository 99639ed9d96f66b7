"""Dead spans: an in-memory map of key ranges that hold only deleted keys, which scans skip.

A deleted key keeps its versions for the retention period, so a queue would get slower with every
job. **Invariant: the newest version of every key in a span is a tombstone at or below the span's
``since``.** A read at or above ``since`` sees nothing there. An older read scans the span.

1. Scans learn spans from *newest* versions, whatever timestamp they read at, and only from an
   iterator that was opened after the replica's last write.
2. A write cuts its key out of its span in the turn in which it reaches the engine, whatever its
   timestamp: a transaction may commit below existing versions.
3. A replica loses all spans when its keys change in any other way: by a snapshot, an ingested file
   or a range deletion.

The record cache has the same rules, and passes on its invalidations (``cache.py``). Garbage
collection needs no rule, because it never removes a tombstone before the versions below it.
Dropping a span is always safe.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from operator import attrgetter, itemgetter
from typing import Final

import msgspec

from cluster_core.common.hlc import COUNTER_BITS
from cluster_core.common.ports import DATA, Engine, Scan
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.types import GroupId, Timestamp
from cluster_core.storage import keys
from cluster_core.storage.keys import ALL_VERSIONS, GROUP_BYTES, TIMESTAMP_MAX
from cluster_core.storage.mvcc import visible_batches

__all__ = ["DeadSpans", "SkippingScan"]

PAIRS_MIN: Final = 32
"""The shortest run that becomes a span. A deleted key has two pairs or more."""
SKIP_PAIRS: Final = 16
"""Skipping a span takes a new iterator, which costs as much as reading this many pairs."""
AGE_MIN: Final = 1_000 << COUNTER_BITS
"""A younger tombstone joins no span, because it would lift ``since`` above current snapshots."""
SPANS_MAX: Final = 32_768
"""The limit for a server."""

_SPANS_GRANTED: Final = 1_024
"""So many spans are learned even if the memory budget has no room."""
_SPAN_BYTES: Final = 512
_FETCH_GAPS_MAX: Final = 32
_FETCH_PAIRS_MAX: Final = 64
_FETCH_BYTES_MAX: Final = 64 << 10
"""A fetch joins the gaps between spans up to these limits."""
_ABOVE_ALL: Final = b"\xff" * keys.TABLE_PREFIX_BYTES
_VALUE: Final = itemgetter(1)

_Pairs = list[tuple[bytes, bytes]]


class _Weight(msgspec.Struct, gc=False):
    """The number of pairs in a span, shared by the pieces that writes have cut it into."""

    pairs: float
    pieces: int = 1


class _Span(msgspec.Struct, gc=False):
    """The dead range ``[begin, end)``. Outside ``[low, high)`` it has no pairs at all."""

    begin: bytes
    end: bytes
    since: Timestamp
    low: bytes
    high: bytes
    weight: _Weight

    @property
    def pairs(self) -> float:
        """An estimate, which decides only whether the span is worth keeping."""
        return self.weight.pairs / self.weight.pieces

    def serves(self, timestamp: Timestamp) -> bool:
        return self.since <= timestamp

    def absorb(self, other: _Span) -> None:
        """Become the union with a span that touches or overlaps this one."""
        self.begin, self.end = min(self.begin, other.begin), max(self.end, other.end)
        self.low, self.high = min(self.low, other.low), max(self.high, other.high)
        self.since = max(self.since, other.since)
        pairs = other.pairs
        self.weight.pairs += pairs
        other.weight.pairs -= pairs
        other.weight.pieces -= 1

    def without(self, user_key: bytes) -> list[_Span]:
        """The pieces on both sides of ``user_key``, unless reading them is faster than skipping."""
        since, low, high, weight = self.since, self.low, self.high, self.weight
        pieces, after = [], user_key + ALL_VERSIONS
        if low < user_key:
            pieces.append(_Span(self.begin, user_key, since, low, min(high, user_key), weight))
        if after < high:
            pieces.append(_Span(after, self.end, since, max(low, after), high, weight))
        weight.pieces += len(pieces) - 1
        return pieces if weight.pairs >= SKIP_PAIRS * weight.pieces else []


class _ReplicaSpans:
    """The spans of one replica: sorted, disjoint and not touching."""

    __slots__ = ("begins", "spans", "writes")

    def __init__(self) -> None:
        self.spans: list[_Span] = []
        self.begins: list[bytes] = []
        self.writes = 0
        """Counts invalidations, so that a scan can tell whether its iterator is current."""

    def gap(self, begin: bytes, end: bytes, timestamp: Timestamp) -> tuple[bytes, bytes, Timestamp]:
        """The first part of ``[begin, end)`` to read, and ``since`` of a span skipped before it."""
        begins, since = self.begins, 0
        at = bisect_right(begins, begin)
        if at and begin < (span := self.spans[at - 1]).end and span.serves(timestamp):
            begin, since = span.end, span.since
        return begin, min(end, begins[at]) if at < len(begins) else end, since


class DeadSpans:
    """The dead spans of one server. ``now`` gives the age of tombstones."""

    def __init__(
        self,
        engine: Engine,
        now: Callable[[], Timestamp] = lambda: 0,
        memory: MemoryBudget | None = None,
    ) -> None:
        self.count = 0
        self.learned = 0
        """How often a span was added or extended."""
        self._engine = engine
        self._now = now
        self._replicas: defaultdict[bytes, _ReplicaSpans] = defaultdict(_ReplicaSpans)
        self._reservation = (memory or MemoryBudget()).register("record_cache", self._evict)

    def scan(self, begin: bytes, end: bytes, timestamp: Timestamp = TIMESTAMP_MAX) -> SkippingScan:
        """Scan ``[begin, end)`` of one MVCC table, except for spans dead at ``timestamp``."""
        return SkippingScan(self, begin, end, timestamp)

    def is_empty(self, begin: bytes, end: bytes, timestamp: Timestamp) -> bool:
        """True if at most one seek proves that nothing in the range is visible at ``timestamp``."""
        if self.count:
            begin, gap_end, _ = self._replicas[begin[:GROUP_BYTES]].gap(begin, end, timestamp)
            if gap_end < end:
                return False
        return begin >= end or self._engine.first(DATA, begin, end) is None

    def last_pairs(self, begin: bytes, end: bytes, timestamp: Timestamp) -> _Pairs:
        """A descending batch, above which nothing in the range is visible at ``timestamp``."""
        replica = self._replicas[begin[:GROUP_BYTES]]
        at = bisect_left(replica.begins, end)
        if at and end <= (span := replica.spans[at - 1]).end and span.serves(timestamp):
            end = span.begin
        return self._engine.scan(DATA, begin, end, reverse=True).fetch() if begin < end else []

    def split(self, group: GroupId, written: Iterable[bytes]) -> None:
        """Cut out the keys, with their timestamps, that are written in this event-loop turn."""
        replica = self._replicas[keys.group_prefix(group)]
        replica.writes += 1
        begins, spans = replica.begins, replica.spans
        if not spans:
            return
        for key in written:
            at = bisect_right(begins, key)
            if at and key < spans[at - 1].end:
                self._replace(replica, at - 1, at, spans[at - 1].without(key[:-8]))
        self._account()

    def clear(self, group: GroupId) -> None:
        """Drop the spans of ``group``."""
        replica = self._replicas[keys.group_prefix(group)]
        replica.writes += 1
        self._replace(replica, 0, len(replica.spans), [])
        self._account()

    def _learn(self, replica: _ReplicaSpans, run: _Span) -> bool:
        """Add a run of dead keys if it is long or extends a span. False if it is too short."""
        first, last = bisect_left(replica.begins, run.begin), bisect_right(replica.begins, run.end)
        if first and replica.spans[first - 1].end >= run.begin:
            first -= 1
        touched = replica.spans[first:last]
        if not touched and run.pairs < PAIRS_MIN:
            return False
        if not touched or run.begin < touched[0].begin or touched[0].end < run.end:
            for span in touched:
                run.absorb(span)
            self._replace(replica, first, last, [run])
            self.learned += 1
            self._account()
        return True

    def _replace(self, replica: _ReplicaSpans, first: int, last: int, spans: list[_Span]) -> None:
        replica.spans[first:last] = spans
        replica.begins[first:last] = [span.begin for span in spans]
        self.count += len(spans) - (last - first)

    def _account(self) -> None:
        if self.count * _SPAN_BYTES != self._reservation.size_bytes:
            room_bytes = max(self._reservation.room_bytes, _SPANS_GRANTED * _SPAN_BYTES)
            self._evict(min(room_bytes, SPANS_MAX * _SPAN_BYTES))

    def _evict(self, size_bytes: int) -> None:
        """Drop the smallest quarter of the replica with the most spans, until the rest fits."""
        while self.count * _SPAN_BYTES > size_bytes:
            replica = max(self._replicas.values(), key=lambda replica: len(replica.spans))
            count = len(replica.spans)
            kept = sorted(replica.spans, key=attrgetter("pairs"))[count // 4 + 1 :]
            self._replace(replica, 0, count, sorted(kept, key=attrgetter("begin")))
        self._reservation.record(self.count * _SPAN_BYTES)


class SkippingScan:
    """An ascending scan that skips dead spans, and learns new ones with every batch.

    Each *gap* between spans has its own bounded iterator, or RocksDB would step over the tombstones
    that garbage collection leaves in the next span. After a write to the replica the scan continues
    on a new iterator, so it is a snapshot only if nothing changes at or below its timestamp.
    """

    is_point_in_time = False
    """Set it to see no write after the first batch. From such a write on, no span is skipped."""
    learns_young = False
    """Set it to learn tombstones of any age."""
    is_interrupted = False
    """True once it has met a write to the replica."""
    since: Timestamp = 0
    """No skipped version is above this."""

    _iterator: Scan | None = None
    _original: Scan | None = None
    """For ``is_point_in_time``: an iterator up to the end, as old as the first batch."""
    _gap_end = b""
    _examined = b""
    """Where the keys begin whose newest version the iterator has yet to deliver."""
    _run: _Span | None = None
    """The dead keys just before ``_examined``, if they are too few for a span so far."""
    _is_after_dead = False
    """False if the rest of the gap cannot complete a span, even if it is empty."""
    _skips = 0
    """The spans skipped since the last batch."""
    _wanted_pairs = 1

    def __init__(self, spans: DeadSpans, begin: bytes, end: bytes, timestamp: Timestamp) -> None:
        self.position = begin
        """All pairs below it have been delivered or skipped."""
        self._end = end
        self._timestamp = timestamp
        self._spans = spans
        self._replica = spans._replicas[begin[:GROUP_BYTES]]
        self._writes = self._replica.writes

    @property
    def is_done(self) -> bool:
        return self.position >= self._end

    def batches(self) -> Iterator[tuple[int, _Pairs]]:
        """Yield the work done, in pairs, and the visible pairs, whose keys include timestamps."""
        while True:
            for read, visible in visible_batches(self, self._timestamp):
                skips, self._skips = self._skips, 0
                yield read + skips * SKIP_PAIRS, visible
            if self.position >= self._end:
                return
            skips, self._skips = self._skips, 0
            yield skips * SKIP_PAIRS, []

    def versions(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield all pairs that are not skipped. That includes every version above the timestamp."""
        while self.position < self._end:
            yield from self.fetch()

    def seek(self, key: bytes) -> None:
        """Skip further versions of the last user key, up to ``key``."""
        if key > self.position and self._iterator is not None:
            assert key <= self._examined
            self.position = key
            self._iterator.seek(key)

    def fetch(self) -> _Pairs:
        """Return the next pairs. After many empty gaps there are none, even before the end."""
        if self._writes != self._replica.writes:
            self._interrupt()
        pairs = self._read()
        if self.since or self._gap_end < self._end:
            size_bytes = sum(map(len, map(_VALUE, pairs)))
            for _ in range(2 * _FETCH_GAPS_MAX):  # a second read finds the end of a gap
                if (
                    len(pairs) >= self._wanted_pairs
                    or size_bytes > _FETCH_BYTES_MAX
                    or self.is_done
                ):
                    break
                if more := self._read():
                    pairs += more
                    size_bytes += sum(map(len, map(_VALUE, more)))
            self._wanted_pairs = min(4 * self._wanted_pairs, _FETCH_PAIRS_MAX)
        return pairs

    def _interrupt(self) -> None:
        self.is_interrupted, self._writes = True, self._replica.writes
        self._iterator, self._run = self._original, None
        if self._original is not None:
            self._original.seek(self.position)
            self._gap_end = self._end

    def _read(self) -> _Pairs:
        """Read one batch of the engine. An empty one ends the gap."""
        if self.position >= self._end or (iterator := self._iterator or self._open()) is None:
            return []
        pairs = iterator.fetch()
        is_current = self._original is None or not self.is_interrupted
        if not pairs:
            if is_current and self._is_after_dead and self._examined < self._gap_end:
                self._end_gap()
            self.position = max(self.position, self._gap_end)
            self._iterator = self._run = None
            return pairs
        if is_current and not all(map(_VALUE, pairs)):
            self._examine(pairs)
        elif pairs[-1][0] >= self._examined:
            self._run, self._is_after_dead = None, False
        last = pairs[-1][0]
        self.position, self._examined = last + b"\0", last[:-8] + ALL_VERSIONS
        return pairs

    def _open(self) -> Scan | None:
        begin, end, engine = self.position, self._end, self._spans._engine
        if self._replica.spans:
            begin, end, since = self._replica.gap(begin, end, self._timestamp)
            if begin != self.position:
                self.position, self.since = begin, max(self.since, since)
                self._skips += 1
            if begin >= end:
                return None
            self._is_after_dead = bool(since) or end < self._end
        self._gap_end, self._examined = end, max(self._examined, begin)
        iterator = self._iterator = engine.scan(DATA, begin, end)
        if self.is_point_in_time and self._original is None:
            self._original = iterator if end == self._end else engine.scan(DATA, begin, self._end)
        return iterator

    def _examine(self, pairs: _Pairs) -> None:
        """Learn the runs of dead keys in a batch."""
        limit = self._timestamp
        if not self.learns_young:
            limit = max(0, min(limit, self._spans._now() - AGE_MIN))
        youngest = keys.versioned(b"", limit)
        # A scan may begin among the versions of a key. That key's newest version is then unknown.
        examined, previous, first = self._examined, b"", 0
        tombstones: list[bytes] = []
        for at, (key, value) in enumerate(pairs):
            if (user_key := key[:-8]) == previous:
                continue
            previous = user_key
            if key < examined:
                continue
            if not value and key[-8:] >= youngest and user_key >= examined:
                tombstones.append(key)
                continue
            if tombstones and (not first or at - first >= PAIRS_MIN):
                self._extend_run(tombstones, at - first, is_leading=not first)
            tombstones, first, self._run = [], at + 1, None
        self._is_after_dead = bool(tombstones) or not first
        if tombstones:
            self._extend_run(tombstones, len(pairs) - first, is_leading=not first)

    def _extend_run(self, tombstones: list[bytes], pairs: int, *, is_leading: bool) -> None:
        low, high = tombstones[0][:-8], tombstones[-1][:-8] + ALL_VERSIONS
        _, since = keys.split_version(min([key[-8:] for key in tombstones]))
        self._offer(
            _Span(self._examined if is_leading else low, high, since, low, high, _Weight(pairs))
        )

    def _end_gap(self) -> None:
        """Join the empty rest of a gap to the spans beside it, which saves later scans a seek."""
        self._offer(_Span(self._examined, self._gap_end, 0, _ABOVE_ALL, b"", _Weight(0)))

    def _offer(self, run: _Span) -> None:
        if self._run is not None:
            run.absorb(self._run)
        self._run = None if self._spans._learn(self._replica, run) else run
