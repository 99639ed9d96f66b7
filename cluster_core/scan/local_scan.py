"""Local scans and counts over partitions or indexes, including top-k for ``order_by``."""

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import heapify, heappop, heapreplace
from itertools import accumulate, groupby
from operator import attrgetter
from struct import Struct
from typing import Final

from msgspec import structs

from cluster_core.common.types import ID_BYTES, EntityId, Name, group_of
from cluster_core.graph.evaluation.footprint import ANY_LABEL, ReadScope
from cluster_core.graph.indexes.definitions import VALUE_BYTES_MAX
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.records import edge_ends, record_labels, record_properties
from cluster_core.graph.model.values import Value
from cluster_core.scan.local_index import (
    IndexRefused,
    Row,
    entry_batches,
    entry_id,
    ids_ascending,
    label_of,
    partitions_to_scan,
    rows_in_order,
    value_of,
    values_forwards,
)
from cluster_core.scan.ordering import compile_order, order_key
from cluster_core.scan.plan import GROUP_BY_LABEL, GROUP_BY_SOURCE, GROUP_BY_TARGET
from cluster_core.scan.task_context import PAUSE_AFTER, RecordFilter, TaskContext, weight_of
from cluster_core.scan.tasks import (
    Access,
    CountResult,
    CountTask,
    RangesTask,
    ScanResult,
    ScanTask,
    Stored,
)
from cluster_core.storage import keys

__all__ = ["Groups", "count", "groups_of", "read_ranges", "scan", "scan_position"]

_pack_u16: Final = Struct(">H").pack

_Pairs = list[tuple[bytes, bytes]]

_NULL: Final = order_key(None)
_BURST_MAX: Final = 64
"""Entities loaded between checks of the limit."""
_SEEK_PAIRS: Final = 3
"""Opening a scan takes as long as reading so many pairs."""


def scan_position(partition: int, entity: Name) -> bytes:
    """Return an entity's position in a scan without ``order_by``."""
    return _pack_u16(partition) + entity[:ID_BYTES]


async def scan(task: ScanTask, work: TaskContext) -> ScanResult:
    """Return the first rows after the task's position."""
    try:
        return await _scan(task, work)
    except IndexRefused:
        refused = structs.replace(task, access=Access(label=task.access.label))
        result = await _scan(refused, work)
        result.refused = True
        return result


async def _scan(task: ScanTask, work: TaskContext) -> ScanResult:
    if task.access.ordered:
        return await _scan_along_index(task, work)
    return await (_scan_ordered(task, work) if task.order_by else _scan_by_id(task, work))


async def _scan_by_id(task: ScanTask, work: TaskContext) -> ScanResult:
    wanted = _filter_of(task, work)
    result = ScanResult(0, [])
    size = 0
    for partition in partitions_to_scan(task, work):
        after = _after_in(partition, task.after)
        if after is None:
            continue
        await work.settle_all(partition, _scope_of(task))
        batches = _entities_by_id(task, partition, after, work)
        for pairs, told in _in_runs(batches, work) if task.where else batches:
            await work.yield_if_used_up()
            decoded: list[dict[str, Value]] = []
            found = wanted.matching(pairs, decoded)
            room, weight = task.limit - len(result.rows), weight_of(found)
            if size + weight >= work.budget.bytes:
                room = min(room, _count_within(found, work.budget.bytes - size))
            if len(result.decoded) == len(result.rows):
                result.decoded += decoded[:room]
            result.rows += _stored(found[:room])
            work.hold(min(size := size + weight, work.budget.bytes))
            if len(found) > room:
                result.more = True
                result.bound = "bytes" if len(result.rows) < task.limit else None
                result.scanned = work.scanned
                return result
            if told and work.exhausted:
                result.bound = "scanned"
                result.stopped = scan_position(partition, told)
                result.scanned = work.scanned
                return result
    result.scanned = work.scanned
    return result


async def read_ranges(task: RangesTask, work: TaskContext) -> ScanResult:
    """Return the entities in the leading ranges. An empty range counts as one scanned entry."""
    wanted, result, size = RecordFilter(task.kind, [], b""), ScanResult(0, []), 0
    for partition, ranges in groupby(task.ranges, attrgetter("partition")):
        await work.settle_all(partition, ReadScope(task.kind, [ANY_LABEL]))
        table = keys.table_prefix(group_of(partition), keys.ENTITY)
        for _, after, last in ranges:
            scanned = work.scanned
            begin = table + after + keys.ALL_VERSIONS if after else table
            for read, visible in work.scan(begin, table + last + keys.ALL_VERSIONS).batches():
                work.note_batch(read, len(visible), weight := weight_of(visible))
                result.rows += _stored(wanted.matching(visible))
                work.hold(size := size + weight)
                await work.yield_if_used_up()
            work.time_slice.work += _SEEK_PAIRS
            await work.spend(int(work.scanned == scanned))
            if work.exhausted or size >= work.budget.bytes:
                result.bound = "scanned" if work.exhausted else "bytes"
                result.scanned, result.stopped = work.scanned, scan_position(partition, last)
                return result
    result.scanned = work.scanned
    return result


def _scope_of(task: ScanTask | CountTask) -> ReadScope:
    """Return all that the access path finds, so that its entries and records stay consistent."""
    return ReadScope(task.kind, [task.access.label or ANY_LABEL])


def _filter_of(task: ScanTask | CountTask, work: TaskContext) -> RecordFilter:
    """Return the filter for the records that the access path finds.

    In a snapshot, an index entry proves its entity's kind and label. A read that skips intents may
    find a record that has changed since.
    """
    if not task.access.label or work.point.skip_intents:
        return RecordFilter(task.kind, task.labels, task.where)
    others = [label for label in task.labels if label != task.access.label]
    return RecordFilter(None, others, task.where)


def _count_within(pairs: _Pairs, size: int) -> int:
    """Return the number of leading records that begin within ``size`` bytes."""
    return bisect_left(list(accumulate((len(record) for _, record in pairs), initial=0)), size)


def _after_in(partition: int, after: bytes) -> EntityId | None:
    """Return the id after which the scan resumes here, or None if this partition is finished."""
    here = _pack_u16(partition)
    if not after or after[:2] < here:
        return b""
    return after[2:] if after[:2] == here else None


def _entities_by_id(
    task: ScanTask, partition: int, after: EntityId, work: TaskContext
) -> Iterator[tuple[list[tuple[bytes, bytes]], EntityId]]:
    """Yield batches of entities above ``after`` in id order, each with the last id it covers."""
    if not task.access.label:
        begin = keys.table_prefix(group_of(partition), keys.ENTITY)
        start = begin + after + keys.ALL_VERSIONS if after else begin
        for read, visible in work.scan(start, keys.after(begin)).batches():
            work.note_batch(read, len(visible), weight_of(visible))
            yield visible, keys.entity_id(visible[-1][0]) if visible else b""
        return
    burst = min(_BURST_MAX, task.limit + 1)
    for entities in ids_ascending(task.access, task.kind, partition, after, work):
        yield [], b""
        for start_at in range(0, len(entities), burst):
            some = entities[start_at : start_at + burst]
            yield work.load_all(partition, some), some[-1]


def _in_runs(
    batches: Iterable[tuple[_Pairs, EntityId]], work: TaskContext
) -> Iterator[tuple[_Pairs, EntityId]]:
    """Cut batches that will be decoded. Only the last run of a batch covers its last id."""
    for pairs, last in batches:
        left = len(pairs)
        for run in work.decoding(pairs):
            left -= len(run)
            yield run, b"" if left else last


def _stored(pairs: Iterable[tuple[bytes, bytes]]) -> list[Stored]:
    return [
        Stored(entity, keys.TIMESTAMP_MAX - inverted, record)
        for key, record in pairs
        for entity, inverted in (keys.unpack_entity(key),)
    ]


async def _scan_ordered(task: ScanTask, work: TaskContext) -> ScanResult:
    """Top-k scan: keeps the best rows, and prunes when there are about twice as many as needed."""
    wanted = _filter_of(task, work)
    best = _TopK(task.limit + 1, work.budget.bytes)
    order = compile_order(task.order_by)
    for partition in partitions_to_scan(task, work):
        await work.settle_all(partition, _scope_of(task))
        here = _pack_u16(partition)
        for pairs in _in_any_order(task.access, task.kind, partition, work):
            for key, record in wanted.matching(pairs):
                place = order(record_properties(record)) + keys.entity_id(key) + here
                if place > task.after:
                    best.add(place, key, record)
            work.hold(min(best.size_bytes, work.budget.bytes))
            await work.yield_if_used_up()
            if work.exhausted:
                return best.result(work.scanned, task.limit, "scanned")
    return best.result(work.scanned, task.limit, None)


def _in_any_order(
    access: Access, kind: int, partition: int, work: TaskContext
) -> Iterator[list[tuple[bytes, bytes]]]:
    if not access.label:
        begin = keys.table_prefix(group_of(partition), keys.ENTITY)
        for read, visible in work.scan(begin, keys.after(begin)).batches():
            work.note_batch(read, len(visible), weight_of(visible))
            yield from work.decoding(visible)
        return
    for entries in entry_batches(access, kind, partition, work):
        yield from work.decoding(work.load_all(partition, map(entry_id, entries)))


async def _scan_along_index(task: ScanTask, work: TaskContext) -> ScanResult:
    """Merge the partitions' index streams, reading each only as far as the page requires."""
    result = ScanResult(0, [])
    streams: list[Iterator[Row | None]] = []
    heads: list[tuple[Row, int]] = []
    fits = RecordFilter(task.kind, task.labels, task.where).fits
    for partition in partitions_to_scan(task, work):
        await work.settle_all(partition, _scope_of(task))
        (order,) = task.order_by
        stream = rows_in_order(task.access, task.kind, order, partition, task.after, work)
        streams.append(stream)
        row = await _next_match(stream, fits, work)
        if row is not None:
            heads.append((row, len(streams) - 1))
    heapify(heads)
    size = 0
    while heads and not work.exhausted:
        (_, key, record), number = heads[0]
        if len(result.rows) >= task.limit or size >= work.budget.bytes:
            result.more = True
            result.bound = "bytes" if len(result.rows) < task.limit else None
            break
        work.hold(size := size + len(record))
        result.rows += _stored([(key, record)])
        row = await _next_match(streams[number], fits, work)
        if row is None:
            heappop(heads)
        else:
            heapreplace(heads, (row, number))
    if work.exhausted and not result.more:
        result.bound = "scanned"
    result.scanned = work.scanned
    return result


async def _next_match(
    stream: Iterator[Row | None], fits: Callable[[bytes], bool], work: TaskContext
) -> Row | None:
    """Return the next matching row, or None at the end or when the budget is spent."""
    for row in stream:
        await work.yield_if_used_up()
        if work.exhausted:
            return None
        if row is not None and fits(row[2]):
            return row
    return None


class _TopK:
    """Top-k buffer: the first ``count`` rows in sort order, within ``size_max`` bytes.

    ``ceiling`` is the smallest position ever discarded. Nothing at or above it is accepted again,
    so the rows are always a gapless prefix of the order.
    """

    def __init__(self, count: int, size_max: int) -> None:
        self._count = count
        self._size_max = size_max
        self._rows: list[tuple[bytes, bytes, bytes]] = []
        self.size_bytes = 0
        self._ceiling: bytes | None = None
        self._over_size = False

    def add(self, place: bytes, key: bytes, record: bytes) -> None:
        if self._ceiling is not None and place >= self._ceiling:
            return
        self._rows.append((place, key, record))
        self.size_bytes += len(record)
        if len(self._rows) >= 2 * self._count + PAUSE_AFTER or self.size_bytes > 2 * self._size_max:
            self._prune()

    def _prune(self) -> None:
        rows = self._rows
        rows.sort()
        size = keep = 0
        for _, _, record in rows[: self._count]:
            if size >= self._size_max:
                self._over_size = True
                break
            size += len(record)
            keep += 1
        if keep < len(rows):
            self._ceiling = rows[keep][0]
            del rows[keep:]
        self.size_bytes = size

    def result(self, scanned: int, limit: int, bound: str | None) -> ScanResult:
        self._prune()
        over_size = self._over_size and len(self._rows) <= limit
        return ScanResult(
            scanned,
            _stored(row[1:] for row in self._rows[:limit]),
            len(self._rows) > limit,
            bound or ("bytes" if over_size else None),
        )


async def count(task: CountTask, work: TaskContext) -> CountResult:
    try:
        return await _count(task, work)
    except IndexRefused:
        refused = structs.replace(task, access=Access(label=task.access.label))
        result = await _count(refused, work)
        result.refused = True
        return result


async def _count(task: CountTask, work: TaskContext) -> CountResult:
    """Count at about 1 µs per entity from the index alone, or 7 µs if records are read."""
    groups = Groups(task.groups_max, work.budget.bytes)
    enter = _enter_entries if task.access.counts(task.group_by) else _enter_records
    for partition in partitions_to_scan(task, work):
        await work.settle_all(partition, _scope_of(task))
        for _ in enter(task, partition, groups, work):
            await work.yield_if_used_up()
            bound = groups.bound or ("scanned" if work.exhausted else None)
            if bound is not None:
                # Groups that exceed a limit are an error, so none are returned.
                counted = [] if groups.bound else groups.counted()
                return CountResult(work.scanned, counted, bound)
    return CountResult(work.scanned, groups.counted())


class Groups:
    """Hash aggregation: a count for each group value, bounded in number and size."""

    def __init__(self, count_max: int, size_max: int) -> None:
        self._count_max = count_max
        self._size_max = size_max
        self._size = 0
        """Total bytes of the keys, each about as large as its value."""
        self._counts: dict[bytes, int] = {}
        self._values: dict[bytes, Value] = {}

    def __contains__(self, key: bytes) -> bool:
        return key in self._counts

    def add(self, key: bytes, value: Value, count: int = 1) -> None:
        """``key`` is the value's ``order_key``. The first of equal values represents the group."""
        if key not in self._counts:
            if self.bound is not None:
                return
            self._values[key] = value
            self._size += len(key)
        self._counts[key] = self._counts.get(key, 0) + count

    def add_more(self, key: bytes, count: int) -> None:
        self._counts[key] += count

    @property
    def bound(self) -> str | None:
        """The limit that was exceeded, if any. No further groups are accepted then."""
        if len(self._counts) > self._count_max:
            return "groups"
        return "bytes" if self._size > self._size_max else None

    def counted(self) -> list[tuple[Value, int]]:
        return [(self._values[key], self._counts[key]) for key in sorted(self._counts)]


def _enter_records(
    task: CountTask, partition: int, groups: Groups, work: TaskContext
) -> Iterator[None]:
    """Count from records. Like all generators here, it never waits and yields often."""
    wanted = _filter_of(task, work)
    for pairs in _in_any_order(task.access, task.kind, partition, work):
        found = wanted.matching(pairs)
        if task.group_by is None and found:
            groups.add(_NULL, None, len(found))
        elif task.group_by is not None:
            for _, record in found:
                for value in groups_of(task.group_by, record):
                    groups.add(order_key(value), value)
        yield


def _enter_entries(
    task: CountTask, partition: int, groups: Groups, work: TaskContext
) -> Iterator[None]:
    if task.group_by == task.access.property_name:
        yield from _enter_values(task, partition, groups, work)
        return
    for entries in entry_batches(task.access, task.kind, partition, work):
        if task.group_by is None:
            groups.add(_NULL, None, len(entries))
        else:
            for label, count in Counter(map(label_of, entries)).items():
                groups.add(order_key(label), label, count)
        yield


def _enter_values(
    task: CountTask, partition: int, groups: Groups, work: TaskContext
) -> Iterator[None]:
    """Count from the index. One record gives a key's value, unless the key is truncated."""
    access = task.access
    for key, entities in values_forwards(access, task.kind, partition, b"", work):
        if len(key) >= VALUE_BYTES_MAX:
            for each in entities:
                value = value_of(access, partition, key, each, work)
                groups.add(order_key(value), value)
                yield
        elif entities and key in groups:
            groups.add_more(key, len(entities))
        elif entities:
            groups.add(key, value_of(access, partition, key, entities[0], work), len(entities))
        yield


def groups_of(group_by: str, record: bytes) -> Sequence[Value]:
    """Return the groups that an entity belongs to; there is at least one."""
    if group_by == GROUP_BY_LABEL:
        return record_labels(record) or (None,)
    if group_by in (GROUP_BY_SOURCE, GROUP_BY_TARGET):
        source, target = edge_ends(record)
        return (cid_text(source if group_by == GROUP_BY_SOURCE else target),)
    return (record_properties(record).get(group_by),)
