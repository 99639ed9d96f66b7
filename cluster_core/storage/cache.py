"""Warm vertices: the newest records and lists of edges that a node has read, kept in its memory.

It stands in for the engine and for nothing else: whoever reads has waited for the log and for
intents before, and looks at the horizon afterwards. It says what the engine would, by four rules:

1. What is kept is the *newest* state, whatever time was asked for, and it is read and entered in
   one turn of the event loop: no write comes in between.
2. It serves reads at or above its newest version, tombstones included. Others ask the engine.
3. A write makes it forget, in the turn in which that goes to the engine, whatever its timestamp:
   a commit is carried out below versions that are there already.
4. A replica that comes to life, or is replaced by a snapshot, has nothing of the one before it. So
   it is with one that clears a range of its keys.

Collecting history needs no rule: of the newest state it takes only tombstones, and none is kept.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from typing import Final

from cluster_core.common.ports import DATA, Engine
from cluster_core.common.types import ID_BYTES, EntityId, GroupId, Name, Timestamp
from cluster_core.storage import keys
from cluster_core.storage.mvcc import newest, read_at

__all__ = ["EVERY_LABEL", "Labels", "RecordCache", "Run", "span_of"]

PAIRS_MAX: Final = 1_024
"""Of a list that is kept: they are read without a pause, in about a millisecond. Of a *hub*, which
has more, only that is kept; its edges lie side by side, where the engine is at its best."""
RECORD_BYTES_MAX: Final = 16 << 10
"""A larger one takes far longer to decode than to find."""

_ENTRY_BYTES: Final = 400
_RUN_BYTES: Final = 200
_LABEL_BYTES: Final = 56
"""What CPython takes for each beside its contents; a test weighs it."""

_TABLES: Final = keys.ENTITY + keys.IN + keys.OUT
_NEVER: Final = keys.TIMESTAMP_MAX + 1

Labels = tuple[bytes, ...]
"""Of edges, ascending, each with its NUL as in a key."""
EVERY_LABEL: Final[Labels] = (b"",)

Run = tuple[bytes, bytes, bytes]
"""A label, and of the edges with it the far ends and the ids, joined in the order of their keys:
16 bytes an edge, where objects would take 112."""


class _Kept:
    """A record, or the edges with ``labels``, as reads see them from ``since`` on."""

    __slots__ = ("labels", "record", "runs", "since", "size")

    def __init__(
        self, since: Timestamp, record: bytes, labels: Labels = (), runs: tuple[Run, ...] = ()
    ) -> None:
        self.since = since
        self.record = record
        self.labels = labels
        self.runs = runs
        self.size = _ENTRY_BYTES + len(record)
        for label in labels:
            self.size += _LABEL_BYTES + len(label)
        for label, fars, edges in runs:
            self.size += _RUN_BYTES + len(label) + len(fars) + len(edges)


class RecordCache:
    """See the module. Beyond ``bytes_max``, what was not read for the longest time goes."""

    def __init__(self, engine: Engine, bytes_max: int) -> None:
        self.size = 0
        """In bytes."""
        self.hits = 0
        self.misses = 0
        """Reads for which the engine was asked."""
        self.pairs_read = 0
        """From the engine, for lists: by it a reader knows when to pause."""
        self._engine = engine
        self._bytes_max = bytes_max
        self._kept: OrderedDict[bytes, _Kept] = OrderedDict()
        """By life, table and id."""
        self._lives: dict[GroupId, bytes] = {}
        self._lives_begun = 0

    def begin(self, group: GroupId) -> None:
        """A replica comes to life. What is kept of an earlier one is never found again, and goes
        like all that is not read: to look for it would hold up the node."""
        self._lives_begun += 1
        self._lives[group] = self._lives_begun.to_bytes(6, "big")

    def forget(self, group: GroupId, written: Iterable[bytes]) -> None:
        """These keys, with their timestamps or without, go to the engine in this turn."""
        if not self._kept:
            return
        life = self._lives[group]
        for key in written:
            if key[2] in _TABLES:
                place = life + key[2 : keys.ADJACENCY_PREFIX]
                if place in self._kept:
                    self.size -= self._kept.pop(place).size

    def record(
        self, group: GroupId, name: Name, timestamp: Timestamp = keys.TIMESTAMP_MAX
    ) -> tuple[Timestamp, bytes] | None:
        """As :func:`read_at`, of the entity with the id of ``name``."""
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
                self._keep(place, _Kept(found[0], found[1]))
            if found is None or found[0] <= timestamp:
                return found
        return read_at(self._engine, key, timestamp)

    def edges(
        self, group: GroupId, table: bytes, vertex: EntityId, labels: Labels, timestamp: Timestamp
    ) -> tuple[Run, ...] | None:
        """The entries of ``vertex`` in IN or OUT with ``labels``. None: ask the engine, for it is a
        hub, or has changed since ``timestamp``."""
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
            # Who follows one label does not pay for the others, until those are asked for too.
            prefix = keys.table_prefix(group, table) + vertex
            kept = self._read_edges(prefix, labels if kept is None else EVERY_LABEL)
            self._keep(place, kept)
            if not _serves(kept, timestamp):
                return None
        return kept.runs if kept.labels == labels else _with_labels(kept.runs, labels)

    def _read_edges(self, prefix: bytes, labels: Labels) -> _Kept:
        pairs: list[tuple[bytes, bytes]] = []
        for label in labels:
            begin, end = span_of(prefix, label)
            scan = self._engine.scan(DATA, begin, end)
            while fetched := scan.fetch():
                self.pairs_read += len(fetched)
                pairs += fetched
                if len(pairs) > PAIRS_MAX:
                    return _Kept(_NEVER, b"", labels)
        return _Kept(_last_written(pairs), b"", labels, _newest_runs(pairs))

    def _keep(self, place: bytes, kept: _Kept) -> None:
        if place in self._kept:
            self.size -= self._kept.pop(place).size
        self._kept[place] = kept
        self.size += kept.size
        while self.size > self._bytes_max:
            self.size -= self._kept.popitem(last=False)[1].size


def span_of(prefix: bytes, label: bytes) -> tuple[bytes, bytes]:
    """Begin and end of the entries with one of :data:`Labels`, behind group, table and vertex."""
    begin = prefix + label
    return begin, begin[:-1] + b"\1" if label else begin + b"\xff"  # no label has this byte


def _serves(kept: _Kept, timestamp: Timestamp) -> bool:
    return kept.since <= timestamp


def _with_labels(runs: tuple[Run, ...], labels: Labels) -> tuple[Run, ...]:
    return tuple(run for run in runs if run[0] in labels)


def _last_written(pairs: list[tuple[bytes, bytes]]) -> Timestamp:
    return keys.split_version(min([key[-8:] for key, _ in pairs]))[1] if pairs else 0


def _newest_runs(pairs: list[tuple[bytes, bytes]]) -> tuple[Run, ...]:
    """Of all versions of ``prefix · label · far · edge``, in their order."""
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
