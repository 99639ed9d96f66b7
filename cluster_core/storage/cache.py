"""Record cache: an LRU cache of the newest entity records, key owners and adjacency lists.

The cache replaces only the engine lookup. A reader must still wait for the log and for intents
before, and check the GC threshold afterwards. Four rules keep it coherent with the engine:

1. It stores the *newest* state, whatever timestamp was requested. That state is read and inserted
   in one event-loop turn, so no write can intervene.
2. An entry serves reads at or above its newest version, tombstones included. Older reads go to the
   engine.
3. A write invalidates its keys in the turn in which it reaches the engine, whatever its timestamp:
   a transaction may commit below existing versions.
4. A replica starts a new, empty generation when it is created, is replaced by a snapshot, or clears
   a key range.

MVCC garbage collection needs no rule: of the newest state it removes only tombstones, and those are
not cached.

The cache owns the dead spans (``dead_spans.py``), so that no invalidation reaches only one of them.
"""

from collections import OrderedDict
from collections.abc import Callable, Collection
from typing import Final

import msgspec

from cluster_core.common.ports import Engine
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.types import ID_BYTES, EntityId, GroupId, Name, Timestamp
from cluster_core.storage import keys
from cluster_core.storage.dead_spans import DeadSpans
from cluster_core.storage.mvcc import newest, newest_each, read_at

__all__ = ["EVERY_LABEL", "Labels", "RecordCache", "Run", "span_of"]

PAIRS_MAX: Final = 1_024
"""The longest adjacency list that is cached; reading it blocks for about a millisecond. For a
longer one (a *hub*) only that fact is cached: its edges are contiguous, so the engine scans them
quickly.
"""
RECORD_BYTES_MAX: Final = 16 << 10
"""The largest record that is cached. A larger one takes far longer to decode than to find."""

_STEP_BYTES: Final = 256 << 10
"""The cache takes memory from the budget in steps of this size."""
_ENTRY_BYTES: Final = 400
_RUN_BYTES: Final = 200
_LABEL_BYTES: Final = 56
"""CPython's overhead for an entry, a run and a label. A test checks these estimates."""

_PLACE_ENDS: Final = {
    **dict.fromkeys(keys.ENTITY + keys.IN + keys.OUT, keys.ADJACENCY_PREFIX),
    keys.UNIQUE[0]: keys.UNIQUE_KEY_BYTES,
}
"""For each cached table, the length of the key prefix that one entry covers."""
_NEVER: Final = keys.TIMESTAMP_MAX + 1

Labels = tuple[bytes, ...]
"""Edge labels in ascending order, each NUL-terminated as in a key."""
EVERY_LABEL: Final[Labels] = (b"",)

Run = tuple[bytes, bytes, bytes]
"""A label, with the neighbour ids and the edge ids of its edges, each concatenated in key order.
That takes 16 bytes per edge, where objects would take 112.
"""


class _CacheEntry(msgspec.Struct, gc=False):
    """A record, an owner, or the edges with ``labels``, valid for reads at or above ``since``."""

    since: Timestamp
    record: bytes
    size: int
    labels: Labels = ()
    runs: tuple[Run, ...] = ()


class RecordCache:
    """The record cache of one server. It evicts in LRU order, beyond ``bytes_max`` or what
    ``memory`` has free."""

    def __init__(
        self,
        engine: Engine,
        bytes_max: int,
        memory: MemoryBudget | None = None,
        now: Callable[[], Timestamp] = lambda: 0,
    ) -> None:
        self.dead_spans: Final = DeadSpans(engine, now, memory)
        self.size = 0
        """In bytes."""
        self.hits = 0
        self.misses = 0
        """Reads that went to the engine."""
        self.pairs_read = 0
        """Adjacency entries read from the engine. Readers use it to decide when to yield."""
        self._engine = engine
        self._bytes_max = bytes_max
        self._reservation = (memory or MemoryBudget()).register("record_cache", self._fit)
        self._kept: OrderedDict[bytes, _CacheEntry] = OrderedDict()
        """Keyed by generation, table, and id or unique key."""
        self._lives: dict[GroupId, bytes] = {}
        self._last_generation = 0

    def begin(self, group: GroupId) -> None:
        """Start a new generation for ``group``, which makes its old entries unreachable.

        They age out in LRU order, because searching for them would stall the server.
        """
        self.dead_spans.clear(group)
        self._last_generation += 1
        self._lives[group] = self._last_generation.to_bytes(6, "big")

    def forget(self, group: GroupId, written: Collection[bytes]) -> None:
        """Invalidate the keys, with their timestamps, that are written in this event-loop turn."""
        self.dead_spans.split(group, written)
        if not self._kept:
            return
        life, ends, kept = self._lives[group], _PLACE_ENDS, self._kept
        places = [life + key[2 : ends[key[2]]] for key in written if key[2] in ends]
        for place in filter(kept.__contains__, places):
            self.size -= kept.pop(place).size

    def record(
        self, group: GroupId, name: Name, timestamp: Timestamp = keys.TIMESTAMP_MAX
    ) -> tuple[Timestamp, bytes] | None:
        """A cached :func:`read_at` of the entity with the id of ``name``."""
        place = self._lives[group] + keys.ENTITY + name[:ID_BYTES]
        kept = self._kept.get(place)
        if kept is not None and _serves(kept, timestamp):
            self.hits += 1
            self._kept.move_to_end(place)
            return kept.since, kept.record
        self.misses += 1
        key = keys.entity(group, name)
        if kept is None and self._bytes_max:
            found = newest(self._engine, key)
            if found is not None and 0 < len(found[1]) <= RECORD_BYTES_MAX:
                self._keep(place, _CacheEntry(*found, _ENTRY_BYTES + len(found[1])))
            if found is None or found[0] <= timestamp:
                return found
        return read_at(self._engine, key, timestamp)

    def owners(
        self, groups: list[GroupId], unique_keys: list[bytes], timestamp: Timestamp
    ) -> list[bytes]:
        """The owner of each unique key in its group at ``timestamp``; empty for an unused key."""
        owners = [b""] * len(groups)
        missing: list[tuple[bytes, bytes, int]] = []
        for at, (group, key) in enumerate(zip(groups, unique_keys, strict=True)):
            kept = self._kept.get(place := self._lives[group] + keys.UNIQUE + key)
            if kept is not None and _serves(kept, timestamp):
                self._kept.move_to_end(place)
                owners[at] = kept.record
            else:
                missing.append((keys.unique(group, key), place, at))
        self.hits += len(owners) - len(missing)
        self.misses += len(missing)
        missing.sort()  # ascending seeks are a quarter faster
        found = newest_each(self._engine, [user_key for user_key, _, _ in missing])
        for user_key, place, at in missing if found else ():
            since, owner = found.get(user_key, (0, b""))
            if owner and self._bytes_max:
                self._keep(place, _CacheEntry(since, owner, _ENTRY_BYTES + len(owner)))
            if since > timestamp:
                _, owner = read_at(self._engine, user_key, timestamp) or (0, b"")
            owners[at] = owner
        return owners

    def edges(
        self, group: GroupId, table: bytes, vertex: EntityId, labels: Labels, timestamp: Timestamp
    ) -> tuple[Run, ...] | None:
        """The IN or OUT entries of ``vertex`` with ``labels``.

        Returns None if the caller must ask the engine: the vertex is a hub, or its list has changed
        since ``timestamp``.
        """
        place = self._lives[group] + table + vertex
        kept = self._kept.get(place)
        if kept is not None and kept.labels in (labels, EVERY_LABEL):
            if not _serves(kept, timestamp):
                self.misses += 1
                return None
            self.hits += 1
            self._kept.move_to_end(place)
        else:
            self.misses += 1
            if not self._bytes_max:
                return None
            # Load only the requested labels at first, and all labels once others are requested.
            prefix = keys.table_prefix(group, table) + vertex
            learned = self.dead_spans.learned
            kept = self._read_edges(prefix, labels if kept is None else EVERY_LABEL)
            if kept.since != _NEVER or learned == self.dead_spans.learned:  # else it may fit now
                self._keep(place, kept)
            if not _serves(kept, timestamp):
                return None
        return kept.runs if kept.labels == labels else _with_labels(kept.runs, labels)

    def _read_edges(self, prefix: bytes, labels: Labels) -> _CacheEntry:
        pairs: list[tuple[bytes, bytes]] = []
        since = 0
        for label in labels:
            scan = self.dead_spans.scan(*span_of(prefix, label))
            while not scan.is_done:
                fetched = scan.fetch()
                self.pairs_read += len(fetched)
                pairs += fetched
                if len(pairs) > PAIRS_MAX:
                    return _edges_entry(_NEVER, labels, ())
            since = max(since, scan.since)
        return _edges_entry(max(since, _last_written(pairs)), labels, _newest_runs(pairs))

    def _keep(self, place: bytes, kept: _CacheEntry) -> None:
        if place in self._kept:
            self.size -= self._kept.pop(place).size
        self._kept[place] = kept
        self.size += kept.size
        if self.size > self._reservation.size_bytes:
            self._fit(min(self.size + _STEP_BYTES, self._bytes_max, self._reservation.room_bytes))

    def _fit(self, size_bytes: int) -> None:
        self._reservation.record(size_bytes)
        while self.size > size_bytes:
            self.size -= self._kept.popitem(last=False)[1].size


def span_of(prefix: bytes, label: bytes) -> tuple[bytes, bytes]:
    """The key range of one of :data:`Labels` under ``prefix`` (group, table and vertex)."""
    begin = prefix + label
    return begin, begin[:-1] + b"\1" if label else begin + b"\xff"  # no label has this byte


def _edges_entry(since: Timestamp, labels: Labels, runs: tuple[Run, ...]) -> _CacheEntry:
    size = _ENTRY_BYTES
    for label in labels:
        size += _LABEL_BYTES + len(label)
    for label, fars, edges in runs:
        size += _RUN_BYTES + len(label) + len(fars) + len(edges)
    return _CacheEntry(since, b"", size, labels, runs)


def _serves(kept: _CacheEntry, timestamp: Timestamp) -> bool:
    return kept.since <= timestamp


def _with_labels(runs: tuple[Run, ...], labels: Labels) -> tuple[Run, ...]:
    return tuple(run for run in runs if run[0] in labels)


def _last_written(pairs: list[tuple[bytes, bytes]]) -> Timestamp:
    return keys.split_version(min([key[-8:] for key, _ in pairs]))[1] if pairs else 0


def _newest_runs(pairs: list[tuple[bytes, bytes]]) -> tuple[Run, ...]:
    """Pack the newest live versions among the sorted ``prefix · label · far · edge`` pairs."""
    runs: list[tuple[bytes, list[bytes], list[bytes]]] = []
    fars: list[bytes] = []
    edges: list[bytes] = []
    done = head = b""
    for key, value in pairs:
        user_key = key[:-8]
        if value and user_key != done:
            if key[:-24] != head:
                head, fars, edges = key[:-24], [], []
                runs.append((head[keys.ADJACENCY_PREFIX :], fars, edges))
            fars.append(key[-24:-16])
            edges.append(key[-16:-8])
        done = user_key
    return tuple([(run[0], b"".join(run[1]), b"".join(run[2])) for run in runs])
