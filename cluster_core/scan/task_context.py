"""Task execution context: intent resolution, MVCC reads, budget accounting and time slicing."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import compress, repeat
from operator import itemgetter
from struct import Struct
from typing import Final

from cluster_core.common.ports import DATA
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import ID_BYTES, EntityId, Name, Timestamp, group_of, id_of
from cluster_core.graph.evaluation.footprint import ReadScope
from cluster_core.graph.model.records import (
    VERTEX,
    all_properties,
    edge_ends,
    is_named,
    record_kind,
    record_labels,
    record_properties,
)
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.work import SLICE_WORK, record_slices, record_work
from cluster_core.scan.host import QueryHost, ReadPoint
from cluster_core.scan.predicates import predicate, required_names
from cluster_core.scan.tasks import Budget, Stored
from cluster_core.storage import keys
from cluster_core.storage.dead_spans import SkippingScan
from cluster_core.storage.mvcc import last_value, read_each

__all__ = ["PAUSE_AFTER", "Hold", "RecordFilter", "TaskContext", "weight_of"]

PAUSE_AFTER: Final = SLICE_WORK
"""Stored pairs between yields: about 2 ms, at 3 to 5 µs per decoded record."""
_PAIR_BYTES: Final = 2048
"""A pair counts once more per this many bytes, so a 1 MiB record uses a whole time slice."""
_DEAD_PER_ENTRY: Final = 16
"""Where dead pairs count, so many cost as much as an entry that a statement processes."""
_pack_u64: Final = Struct(">Q").pack
_VALUE: Final = itemgetter(1)

_Pairs = list[tuple[bytes, bytes]]
Hold = Callable[[int], None]
"""Reserves memory for a result with so many bytes of records. Raises Overloaded or TooLarge."""


def _hold_nothing(size_bytes: int) -> None:
    """The result of a peer's task is sent as soon as it is complete."""


class TaskContext:
    """The snapshot, budget and resource usage of one running task."""

    __slots__ = (
        "budget",
        "counts_dead",
        "dead_spans",
        "engine",
        "hold",
        "host",
        "point",
        "scanned",
        "time_slice",
        "timestamp",
        "unsettled",
    )

    def __init__(
        self,
        host: QueryHost,
        point: ReadPoint,
        budget: Budget,
        unsettled: list[int],
        hold: Hold | None = None,
        *,
        counts_dead: bool = False,
    ) -> None:
        self.counts_dead = counts_dead
        """True if invisible pairs use up the budget. They never count towards a user's limit."""
        self.dead_spans = host.record_cache.dead_spans
        self.hold: Hold = hold or _hold_nothing
        self.host = host
        self.engine = host.engine
        self.point = point
        self.timestamp = point.timestamp
        self.budget = budget
        self.unsettled = unsettled
        """See :meth:`QueryHost.unsettled`. Usually empty."""
        self.scanned = 0
        self.time_slice = TimeSlice(PAUSE_AFTER)

    async def settle(self, partition: int, names: Sequence[Name]) -> None:
        if not self.point.skip_intents:
            await self.host.settle(partition, self.timestamp, names)

    async def settle_all(self, partition: int, scope: ReadScope | None = None) -> None:
        """Wait for the intents within ``scope``, or else for all that may write a record."""
        if partition in self.unsettled and not self.point.skip_intents:
            await self.host.settle(
                partition, self.timestamp, None, scope=scope, skip_detach_locks=scope is None
            )

    async def settle_each(
        self, partitions: list[int], names: Sequence[Name], scope: ReadScope | None = None
    ) -> None:
        """Wait for the intents on each name, in the partition at the same index."""
        if self.point.skip_intents or not self.unsettled:
            return
        grouped: dict[int, list[Name]] = {}
        for partition, name in zip(partitions, names, strict=True):
            grouped.setdefault(partition, []).append(name)
        for partition in sorted(grouped):
            await self.host.settle(partition, self.timestamp, grouped[partition], scope=scope)

    async def settle_ends(self, partition: int, ends: Iterable[Name]) -> bool:
        """Wait for pending detach-deletes of ``ends`` in this partition.

        Returns True if there were any; the edges must then be read again.
        """
        if self.point.skip_intents or not (detaching := self.host.detaching(partition)):
            return False
        held = sorted(detaching & set(map(id_of, ends)))
        if held:
            await self.host.settle(partition, self.timestamp, held)
        return bool(held)

    async def spend(self, pairs: int, weight: int = 0) -> None:
        """Count pairs that were read, and yield if the time slice is used up."""
        self.note(pairs, weight)
        if self.time_slice.work >= PAUSE_AFTER:
            await self.yield_if_used_up()

    def note(self, pairs: int, weight: int = 0) -> None:
        """Count pairs that were read, of ``weight`` bytes. The caller must yield soon."""
        self.scanned += pairs
        self.time_slice.work += pairs + weight // _PAIR_BYTES

    def note_batch(self, read: int, visible: int, weight: int = 0) -> None:
        """Like :meth:`note` for a batch of a scan, in which only some pairs are visible."""
        self.note(visible, weight)
        self.time_slice.work += read - visible
        if self.counts_dead:
            self.scanned += (read - visible) // _DEAD_PER_ENTRY

    def note_decoding(self, record: bytes) -> None:
        """Count the work of decoding ``record``, beyond that of reading a pair."""
        self.time_slice.work += record_work(record) - 1

    def decoding(self, pairs: _Pairs) -> Iterator[_Pairs]:
        """Cut pairs that will be decoded into runs, and count each. The caller yields between."""
        if not pairs:  # the caller must also yield among dead keys
            yield pairs
            return
        for run, work in record_slices(list(map(_VALUE, pairs)), max(PAUSE_AFTER, len(pairs))):
            self.time_slice.work += work - (run.stop - run.start)
            yield pairs[run]

    async def yield_if_used_up(self) -> None:
        await self.time_slice.yield_if_used_up()

    @property
    def exhausted(self) -> bool:
        return self.scanned >= self.budget.scanned

    def read(self, partition: int, name: Name) -> Stored | None:
        """Return the entity at the read timestamp; a deletion has an empty record.

        A deletion at or below the GC threshold gives None, whether or not this replica has
        collected it.
        """
        found = self.host.record_cache.record(group_of(partition), name, self.timestamp)
        if found is None or not self._is_of(partition, name, found[1]):
            return None
        if not found[1] and found[0] <= self.host.horizon(partition):
            return None
        return Stored(id_of(name), *found)

    def read_live(
        self, partitions: list[int], names: list[Name], kind: int, *, is_cached: bool = True
    ) -> list[Stored]:
        """Read leading names as :meth:`read_settled` does, while that takes no further check.

        It stops at an entity that is absent, large or of another kind, or that may need a wait.
        """
        if kind != VERTEX and any(map(self.host.detaching, set(partitions))):
            return []
        groups, live = map(group_of, partitions), list[Stored]()
        versions: Iterable[tuple[Timestamp, bytes] | None]
        if is_cached:
            versions = map(self.host.record_cache.record, groups, names, repeat(self.timestamp))
        else:
            versions = read_each(self.engine, list(map(keys.entity, groups, names)), self.timestamp)
        for name, found in zip(names, versions, strict=True):
            if not found or not 0 < len(found[1]) < _PAIR_BYTES or record_kind(found[1]) != kind:
                break
            if len(name) != ID_BYTES and not is_named(name, found[1]):
                break
            live.append(Stored(name[:ID_BYTES], found[0], found[1]))
        return live

    def _is_of(self, partition: int, name: Name, record: bytes) -> bool:
        """Return True if the record under the id of ``name`` is that entity or its deletion."""
        if len(name) == ID_BYTES:
            return True
        key = keys.entity(group_of(partition), name)
        return is_named(name, record or last_value(self.engine, key, self.timestamp))

    async def read_settled(self, partition: int, name: Name) -> Stored | None:
        """Like :meth:`read`, but for an edge also wait for pending deletions of its ends."""
        stored = self.read(partition, name)
        if stored is None or not self.host.detaching(partition):
            return stored
        waited = await self.settle_ends(partition, edge_ends(stored.record))
        return self.read(partition, name) if waited else stored

    def load(self, partition: int, entity: EntityId) -> tuple[bytes, bytes] | None:
        """Return an entity's key and record at the read timestamp, or None if it is absent."""
        user_key = keys.entity(group_of(partition), entity)
        begin = user_key + _pack_u64(keys.TIMESTAMP_MAX - self.timestamp)
        pair = self.engine.first(DATA, begin, user_key + keys.ALL_VERSIONS)
        if pair is None or not pair[1]:
            return None
        self.note(1)
        self.note_decoding(pair[1])
        return pair

    def load_all(self, partition: int, entities: Iterable[EntityId]) -> list[tuple[bytes, bytes]]:
        """Like :meth:`load` for several entities; the absent ones are left out."""
        table = keys.table_prefix(group_of(partition), keys.ENTITY)
        newest = _pack_u64(keys.TIMESTAMP_MAX - self.timestamp)
        pairs = list(filter(_VALUE, self.engine.firsts([table + it for it in entities], newest)))
        self.note(len(pairs), weight_of(pairs))
        return pairs

    def scan(self, begin: bytes, end: bytes) -> SkippingScan:
        """Scan ``[begin, end)`` at the read timestamp."""
        return self.dead_spans.scan(begin, end, self.timestamp)


def weight_of(visible: list[tuple[bytes, bytes]]) -> int:
    return sum(map(len, map(_VALUE, visible)))


class RecordFilter:
    """Accepts the records that have a kind and some labels, and satisfy ``where``."""

    __slots__ = ("_holds", "_kind", "_labels", "_names", "_needles")

    def __init__(self, kind: int | None, labels: list[str], where: bytes) -> None:
        self._kind = kind
        self._labels = frozenset(labels)
        self._needles = [label.encode() for label in labels]
        self._holds = predicate(where)
        self._names = [name.encode() for name in required_names(where)]

    def fits(self, record: bytes) -> bool:
        holds = self._holds
        return self._is_labelled(record) and (holds is None or holds(record_properties(record)))

    def matching(self, pairs: _Pairs, decoded: list[dict[str, Value]] | None = None) -> _Pairs:
        """Return the pairs whose records fit. Properties decoded for them go to ``decoded``."""
        if self._kind is not None or self._labels:
            pairs = [pair for pair in pairs if self._is_labelled(pair[1])]
        for name in self._names:  # a record without these bytes need not be decoded
            pairs = [pair for pair in pairs if name in pair[1]]
        if self._holds is None or not pairs:
            return pairs
        each = all_properties(list(map(_VALUE, pairs)))
        if decoded is None or not isinstance(each, list):
            return list(compress(pairs, map(self._holds, each)))
        verdicts = list(map(self._holds, each))
        decoded += compress(each, verdicts)
        return list(compress(pairs, verdicts))

    def _is_labelled(self, record: bytes) -> bool:
        if self._kind is not None and record_kind(record) != self._kind:
            return False
        # A record that lacks the bytes of a label is rejected without decoding.
        return not self._labels or (
            all(needle in record for needle in self._needles)
            and self._labels.issubset(record_labels(record))
        )
