"""Index scans within one partition, on the label index or a property index.

A property index is used only if the partition's own log says that it is complete at the read
timestamp (``graph/indexes/definitions.py``). This is checked *after* a scan's first batch, and
after later ones if the replica was written meanwhile: a dropped index loses its entries only after
the log entry that drops it. If it is unusable, :class:`IndexRefused` makes the task fall back to
the label index.

The generators never wait. They count what they read and yield often, even empty batches, so that
the caller can yield to the event loop.
"""

from collections.abc import Iterator
from functools import lru_cache
from itertools import chain, groupby
from typing import Final

from cluster_core.common.ports import DATA
from cluster_core.common.types import ID_BYTES, EntityId, group_of
from cluster_core.graph.indexes.definitions import (
    VALUE_BYTES_MAX,
    IndexState,
    decode_definition,
    value_key,
)
from cluster_core.graph.model.records import EDGE, record_properties
from cluster_core.graph.model.values import Value
from cluster_core.scan.ordering import COMPLEMENT, compile_order
from cluster_core.scan.plan import OrderBy
from cluster_core.scan.ranges import is_single_value
from cluster_core.scan.task_context import PAUSE_AFTER, TaskContext
from cluster_core.scan.tasks import Access, CountTask, ScanTask
from cluster_core.storage import keys

__all__ = [
    "IndexRefused",
    "Row",
    "entry_batches",
    "entry_id",
    "ids_ascending",
    "label_of",
    "partitions_to_scan",
    "rows_in_order",
    "value_of",
    "values_forwards",
]

COLLECT_MAX: Final = 50_000
"""Most index entries of a partition that are sorted by id. If more match, a scan in id order finds
enough of them without the property index.
"""

_PLACES_MAX: Final = 4_096
_SEEK_WORK: Final = 3
"""Opening a range takes as long as reading this many records."""
_SUFFIX: Final = ID_BYTES + 8
"""Length of the id and timestamp that follow the value in an entry's key."""
_ID: Final = slice(-_SUFFIX, -8)
_LABEL: Final = slice(len(keys.labels_prefix(0, EDGE)), -_SUFFIX - 1)
_VALUE_AT: Final = len(keys.values_prefix(0, 0, EDGE))
_STRING: Final = value_key("")[0]

Row = tuple[bytes, bytes, bytes]
"""Sort position, key and record of an entity."""


class IndexRefused(Exception):
    """The property index is unusable here; the task falls back to the label index."""


@lru_cache(_PLACES_MAX)
def _keys_of(partition: int, index: int, kind: int) -> tuple[bytes, bytes]:
    """Return the key of an index's definition in a partition, and the prefix of its entries."""
    group = group_of(partition)
    return keys.index_definition(group, index), keys.values_prefix(group, index, kind)


def _require_usable(access: Access, partition: int, work: TaskContext) -> None:
    value = work.engine.get(DATA, _keys_of(partition, access.index, EDGE)[0])
    definition = None if value is None else decode_definition(value)
    if (
        definition is None
        or definition.state is not IndexState.READY
        or definition.since > work.timestamp
    ):
        raise IndexRefused


def partitions_to_scan(task: ScanTask | CountTask, work: TaskContext) -> Iterator[int]:
    """Yield the task's partitions in order, except settled ones that have no entry in its ranges.

    A selective lookup finds nothing in most partitions. A seek shows that much faster than a scan.
    """
    access, time_slice, is_empty = task.access, work.time_slice, work.dead_spans.is_empty
    unsettled = set(work.unsettled)
    for partition in sorted(set(task.partitions)):
        if not access.index or partition in unsettled or time_slice.work >= PAUSE_AFTER:
            yield partition
            continue
        _, prefix = _keys_of(partition, access.index, task.kind)
        for begin, end in access.ranges:
            time_slice.work += 1
            if not is_empty(prefix + begin, prefix + end, work.timestamp):
                yield partition
                break
        else:
            _require_usable(access, partition, work)


def entry_batches(
    access: Access, kind: int, partition: int, work: TaskContext
) -> Iterator[list[bytes]]:
    """Yield the keys of all entries that ``access`` selects, in index order."""
    for begin, end in _entry_ranges(access, kind, partition):
        yield from _entries(access, begin, end, partition, work)


def _entry_ranges(access: Access, kind: int, partition: int) -> Iterator[tuple[bytes, bytes]]:
    group = group_of(partition)
    if not access.index:
        prefix = (
            keys.labels_prefix(group, kind)
            if access.every_label
            else keys.label_prefix(group, kind, access.label)
        )
        yield prefix, keys.after(prefix)
        return
    prefix = keys.values_prefix(group, access.index, kind)
    for begin, end in access.ranges:
        yield prefix + begin, prefix + end


def _entries(
    access: Access, begin: bytes, end: bytes, partition: int, work: TaskContext
) -> Iterator[list[bytes]]:
    """Yield at least one batch, so that the caller can pause between many empty ranges."""
    scan = work.scan(begin, end)
    # A read that skips intents could miss an entry that a commit moves, or find it twice.
    scan.is_point_in_time = bool(access.index) and work.point.skip_intents
    batches = scan.batches()
    first = next(batches, (0, []))
    if access.index:
        _require_usable(access, partition, work)
    work.time_slice.work += _SEEK_WORK
    for read, visible in chain([first], batches):
        if access.index and scan.is_interrupted:
            _require_usable(access, partition, work)
        work.note_batch(read, len(visible))
        entries = [key for key, _ in visible]
        yield _with_substring(entries, access.substring) if access.substring else entries
    if access.index and scan.is_interrupted:
        _require_usable(access, partition, work)


def _with_substring(entries: list[bytes], substring: bytes) -> list[bytes]:
    """Leave out the entries of the strings that cannot contain ``substring``."""
    truncated = _VALUE_AT + VALUE_BYTES_MAX + _SUFFIX
    return [
        key
        for key in entries
        if substring in key or key[_VALUE_AT] != _STRING or len(key) >= truncated
    ]


def entry_id(entry: bytes) -> EntityId:
    """Return the entity id in an index entry's key."""
    return entry[_ID]


def label_of(entry: bytes) -> str:
    """Return the label in a label index entry's key."""
    return entry[_LABEL].decode()


# By id


def ids_ascending(
    access: Access, kind: int, partition: int, after: EntityId, work: TaskContext
) -> Iterator[list[EntityId]]:
    """Yield the ids above ``after`` in ascending order."""
    is_one_value = len(access.ranges) == 1 and is_single_value(access.ranges[0])
    if access.index and (access.spans_values or not is_one_value):
        yield from _sorted(access, kind, partition, after, work)
        return
    # The entries of one label, or of one value, are already in id order.
    for prefix, end in _entry_ranges(access, kind, partition):
        begin = prefix + after + keys.ALL_VERSIONS if after else prefix
        for entries in _entries(access, begin, end, partition, work):
            yield [key[_ID] for key in entries]


def _sorted(
    access: Access, kind: int, partition: int, after: EntityId, work: TaskContext
) -> Iterator[list[EntityId]]:
    found: list[EntityId] = []
    for entries in entry_batches(access, kind, partition, work):
        found += [entity for key in entries if (entity := key[_ID]) > after]
        if len(found) > COLLECT_MAX or work.exhausted:
            raise IndexRefused
        yield []
    found.sort()
    yield found


# By value


def rows_in_order(
    access: Access, kind: int, order: OrderBy, partition: int, after: bytes, work: TaskContext
) -> Iterator[Row | None]:
    """Yield the entities positioned after ``after``, ordered by the indexed property."""
    here = partition.to_bytes(2, "big")
    value, told = after[: -ID_BYTES - 2], after[-ID_BYTES - 2 :]
    if order.descending:
        first = value.translate(COMPLEMENT)
        values = _values_backwards(access, kind, partition, first, work)
    else:
        values = values_forwards(access, kind, partition, value, work)
    place_of = compile_order((order,))
    for key, entities in values:
        yield None
        if len(key) >= VALUE_BYTES_MAX:
            placed: list[Row] = []
            for each in entities:
                if pair := _load(access, partition, key, each, work):
                    placed.append((place_of(record_properties(pair[1])) + each + here, *pair))
                yield None
            for row in sorted(row for row in placed if row[0] > after):
                work.note_decoding(row[2])  # by the caller's filter
                yield row
            continue
        place = key.translate(COMPLEMENT) if order.descending else key
        for each in entities:
            if place == value and each + here <= told:
                continue
            pair = _load(access, partition, key, each, work)
            if pair is not None:
                yield place + each + here, *pair


def _load(
    access: Access, partition: int, key: bytes, entity: EntityId, work: TaskContext
) -> tuple[bytes, bytes] | None:
    """Load an entry's entity.

    A read that skips intents may find that the value has changed. The entity is then omitted here
    and found again under its new value.
    """
    pair = work.load(partition, entity)
    if pair is not None and work.point.skip_intents:
        here = value_key(record_properties(pair[1]).get(access.property_name))
        return pair if here == key else None
    return pair


def value_of(
    access: Access, partition: int, key: bytes, entity: EntityId, work: TaskContext
) -> Value:
    """Return the property value of an entity that is indexed under ``key``."""
    pair = _load(access, partition, key, entity, work)
    if pair is None:
        raise IndexRefused  # its value has changed meanwhile
    return record_properties(pair[1]).get(access.property_name)


def values_forwards(
    access: Access, kind: int, partition: int, first: bytes, work: TaskContext
) -> Iterator[tuple[bytes, list[EntityId]]]:
    """Yield (value key, ids) in ascending order from ``first``.

    The ids of one value may come in several batches. Those of a truncated key come together,
    because they still have to be sorted by the full value.
    """
    prefix = keys.values_prefix(group_of(partition), access.index, kind)
    first = first[:VALUE_BYTES_MAX]
    value, entities = b"", list[EntityId]()
    for begin, end in access.ranges:
        if end <= first:
            continue
        low = prefix + max(begin, first)
        for entries in _entries(access, low, prefix + end, partition, work):
            for entry in entries:
                here = entry[len(prefix) : -_SUFFIX]
                if here != value:
                    yield value, entities
                    value, entities = here, []
                entities.append(entry[_ID])
            if len(value) < VALUE_BYTES_MAX:
                yield value, entities
                entities = []
            else:
                yield value, []
    yield value, entities


def _values_backwards(
    access: Access, kind: int, partition: int, first: bytes, work: TaskContext
) -> Iterator[tuple[bytes, list[EntityId]]]:
    """Like :func:`values_forwards`, but descending.

    The ids of a value ascend, and so do the scans that learn dead spans. A reverse batch therefore
    only finds the next window of values, which is then read forwards.
    """
    prefix = keys.values_prefix(group_of(partition), access.index, kind)
    top = keys.after(first[:VALUE_BYTES_MAX]) if first else b""
    width = 1  # most partitions contribute only their first row to a page
    for begin, end in reversed(access.ranges):
        high = min(end, top) if top else end
        while begin < high:
            last = work.dead_spans.last_pairs(prefix + begin, prefix + high, work.timestamp)
            work.time_slice.work += _SEEK_WORK
            if not last:
                _require_usable(access, partition, work)
                yield b"", []
                break
            if all(value for _, value in last[: 2 * width]):
                del last[width:]
            width = 4 * len(last)
            values = list(dict.fromkeys(_value_in(key) for key, _ in last))
            values = values[:-1] or values  # the lowest may have any number of further entries
            window = _entries(access, prefix + values[-1], prefix + high, partition, work)
            high = values[-1]
            if len(values) == 1 and len(high) < VALUE_BYTES_MAX:
                for entries in window:
                    yield high, list(map(entry_id, entries))
            else:
                yield from _reversed_values(window)


def _reversed_values(window: Iterator[list[bytes]]) -> Iterator[tuple[bytes, list[EntityId]]]:
    ids: dict[bytes, list[EntityId]] = {}
    for entries in window:
        for value, equal in groupby(entries, _value_in):
            ids.setdefault(value, []).extend(map(entry_id, equal))
        yield b"", []
    yield from reversed(ids.items())


def _value_in(entry: bytes) -> bytes:
    return entry[_VALUE_AT:-_SUFFIX]
