"""Read tracking: builds the read set of a writing statement (``graph/evaluation/read_set.py``).

The read set is bounded. When there are too many individual reads, a predicate read that covers all
of them takes their place.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import chain, islice
from operator import add, itemgetter
from typing import Final

import msgspec

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import (
    ID_BYTES,
    EntityId,
    GroupId,
    Name,
    Partition,
    Timestamp,
    group_of,
    partition_of_group,
)
from cluster_core.graph.evaluation.node_usage import NO_USAGE, NodeUsage, union
from cluster_core.graph.evaluation.read_set import PredicateRead, Ranges, ReadSet
from cluster_core.graph.indexes.unique import UniqueKey, lock_of, unused_key
from cluster_core.graph.model.entities import Entity, Vertex
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.scan.plan import AllOf, AnyOf, Comparison, Direction, Where
from cluster_core.scan.ranges import bounds_of, covering
from cluster_core.storage import keys

__all__ = ["ReadTracker", "TrackedReads"]

LISTED_MAX: Final = 20_000
"""Limit on each of vertices with unique keys, edges and adjacency lists in the read set of a small
transaction. Validation costs 4 µs each.
"""
LISTED_PER_CHANGE: Final = 8
"""A larger transaction lists more, because a needless retry would cost more."""
TRACKED_MAX: Final = 1_000_000
"""The same limit while the transaction runs and its size is unknown, at 100 bytes each."""
PREDICATES_MAX: Final = 16
"""Limit on predicate reads. Every write is tested against them while they are locked."""
PREDICATE_TERMS_MAX: Final = 3
"""Limit on the labels, and on the properties, of one predicate read."""
PREDICATE_BYTES_MAX: Final = 16 << 10
"""Limit on the ranges of one predicate read, which may enter the log of every partition."""

_Shape = tuple[int, tuple[str, ...], tuple[str, ...]]
"""Kind, labels and property names. Predicate reads of the same shape are merged."""

_ID: Final = itemgetter(slice(ID_BYTES))
_PREFIX_TABLES_MAX: Final = 2_048
"""Two for each database."""


class TrackedReads(msgspec.Struct, array_like=True, frozen=True):
    """The reads of a fragment, on their way to the tracker of its statement."""

    predicates: list[PredicateRead]
    vertices: list[bytes]
    edges: list[bytes]
    lists: list[bytes]
    list_labels: list[str | None]


class _Keys:
    """An ordered set of keys."""

    def __init__(self) -> None:
        self.listed: dict[bytes, None] = {}
        self.label_sets: set[tuple[str, ...]] = set()
        """Those of the entities that the keys stand for."""
        self.unknown = 0
        """The point reads that :attr:`label_sets` does not cover, such as those that missed."""

    def add(self, added: Iterable[bytes]) -> None:
        self.listed.update(dict.fromkeys(added))

    def by_group(self) -> dict[bytes, list[bytes]]:
        """Return the keys by the prefix of their group."""
        found = defaultdict[bytes, list[bytes]](list)
        for key in self.listed:
            found[key[:2]].append(key)
        return found


class ReadTracker:
    """Records the keys, adjacency lists and predicates that one transaction has read."""

    def __init__(self, partitions: Partitions) -> None:
        self._partitions = partitions
        self._entries = {VERTEX: _Keys(), EDGE: _Keys()}
        self._lists = _Keys()
        self._list_labels: dict[str | None, None] = {}
        """The labels of all adjacency lists that were read. None stands for every label."""
        self._predicates: dict[_Shape, dict[str, Ranges]] = {}
        self.recent: Final[set[_Shape]] = set()
        """The shapes that the current statement has searched."""
        self._deferred: list[Callable[[int], None]] = []
        self.has_missed_key = self.has_missed_id = False
        self.has_whole_lists = False
        """False if the only adjacency entries that were read are those between given vertices."""
        self.usage: NodeUsage | None = NO_USAGE
        """The labels and properties of nodes that the transaction's statements read."""

    @property
    def has_searched(self) -> bool:
        """True after a scan, and after a statement that was large enough for the column cache."""
        return bool(self._predicates or self._deferred)

    @property
    def has_read_cache(self) -> bool:
        return bool(self._deferred)

    @property
    def has_lists(self) -> bool:
        return len(self._lists.listed) > 0

    @property
    def listed_count(self) -> int:
        return len(self._lists.listed) + sum(
            len(entries.listed) for entries in self._entries.values()
        )

    def listed(self) -> Iterator[bytes]:
        """Yield the keys and adjacency prefixes that were read."""
        return chain(*(read.listed for read in (*self._entries.values(), self._lists)))

    def among_read(self, wanted: list[bytes]) -> list[bytes]:
        """Return those entries of unique keys, and those adjacency prefixes, that are listed."""
        entries, lists = self._entries[VERTEX].listed, self._lists.listed
        return [key for key in wanted if key in lists or key in entries]

    def searches(self) -> list[PredicateRead]:
        """Return the predicate reads so far, without those that are deferred."""
        return [
            PredicateRead(
                kind, labels, dict(ranges) if _size_of(ranges) <= PREDICATE_BYTES_MAX else {}
            )
            for (kind, labels, _), ranges in self._predicates.items()
        ]

    @property
    def has_recent_search(self) -> bool:
        return bool(self.recent or self._deferred)

    def is_recent(self, search: PredicateRead) -> bool:
        """Return True if the current statement has contributed to one of :meth:`searches`."""
        return (search.kind, search.labels, tuple(search.ranges)) in self.recent

    def searched_names(self) -> list[str]:
        return sorted({name for _, _, names in self._predicates for name in names})

    def labels(self) -> list[tuple[int, tuple[str, ...]]]:
        """Return the kind and the labels of what was read, as far as those are known."""
        named = () if self.usage is None else self.usage.labels or ()
        return [
            *((kind, labels) for kind, labels, _ in self._predicates),
            *((kind, labels) for kind, read in self._entries.items() for labels in read.label_sets),
            *((EDGE, () if label is None else (label,)) for label in self._list_labels),
            *((VERTEX, (label,)) for label in named),
        ]

    def use(self, usage: NodeUsage | None) -> None:
        self.usage = union(self.usage, usage)

    def defer(self, record: Callable[[int], None]) -> None:
        """Call ``record``, which records more reads, whenever the read set is asked for.

        It gets the limit to pass to :meth:`room`.
        """
        self._deferred.append(record)

    def room(self, kind: int | None, listed_max: int) -> int:
        """Return how many more entities of ``kind``, or else adjacency lists, may be listed."""
        listed = self._lists if kind is None else self._entries[kind]
        return min(LISTED_MAX, listed_max - len(listed.listed))

    def entities(self, kind: int, placed: Iterable[tuple[Name, Partition]]) -> None:
        """Record point reads, whether or not they found an entity."""
        prefixes = _prefixes(keys.ENTITY, self._partitions)
        user_keys = [prefixes[home] + name[:ID_BYTES] for name, home in placed]
        self._entries[kind].unknown += len(user_keys)
        self._enter(kind, user_keys)

    def found(self, kind: int, results: Iterable[Entity | None]) -> None:
        """Record the labels of what :meth:`entities` has found, to which those reads may widen."""
        entries = self._entries[kind]
        labels = [it.labels if isinstance(it, Vertex) else (it.label,) for it in results if it]
        entries.label_sets.update(labels)
        entries.unknown -= len(labels)

    def vertices(self, label: str, names: Sequence[Name]) -> None:
        """Record point reads of vertices that are known to have ``label``."""
        if names:
            self._entries[VERTEX].label_sets.add((label,))
            prefixes = keys.in_partitions(self._partitions, keys.ENTITY, names)
            self._enter(VERTEX, list(map(add, prefixes, map(_ID, names))))

    def unique_keys(self, wanted: Sequence[UniqueKey]) -> None:
        """Record lookups of keys whose entries must not change."""
        self.has_missed_key = True
        self._enter(VERTEX, self.unique_entries(wanted))

    def unique_entries(self, wanted: Sequence[UniqueKey]) -> list[bytes]:
        """Return the user key of each unique key's entry."""
        prefixes = keys.in_partitions(self._partitions, keys.UNIQUE, map(lock_of, wanted))
        return list(map(add, prefixes, wanted))

    def unique_index(self, index: int, homes: Iterable[Partition]) -> None:
        """Record lookups that found their owners, which the caller reads from ``homes``.

        A key cannot lose its owner without a new version of that vertex, nor gain a second one
        while its index is maintained. The key's partition thus need not take part in the commit.
        The owner's checks the index instead, which it does for any key of it in the read set.
        """
        prefixes, key = _prefixes(keys.UNIQUE, self._partitions), unused_key(index)
        self._enter(VERTEX, [prefixes[home] + key for home in dict.fromkeys(homes)])

    def _enter(self, kind: int, user_keys: list[bytes]) -> None:
        if not self._covers_all(kind):
            entries = self._entries[kind]
            entries.add(user_keys)
            if len(entries.listed) > TRACKED_MAX:
                self._cover_all(kind)

    def edges_of(
        self, vertices: Iterable[Name], direction: Direction, labels: tuple[str, ...] | None
    ) -> None:
        self.has_whole_lists = True
        prefixes = [keys.in_prefix] * (direction != "out") + [keys.out_prefix] * (direction != "in")
        for label in (None,) if labels is None else labels:
            for prefix in prefixes:
                self._list(label, (prefix(self._group(one), one, label) for one in vertices))

    def edges_between(self, pairs: Iterable[tuple[EntityId, EntityId]], label: str) -> None:
        self._list(label, keys.between_each(self._partitions, pairs, label))

    def _list(self, label: str | None, prefixes: Iterable[bytes]) -> None:
        if self._covers_all(EDGE) or (EDGE, (label,), ()) in self._predicates:
            return
        self._list_labels[label] = None
        self._lists.add(prefixes)
        if len(self._lists.listed) > TRACKED_MAX:
            self.widen()

    def widen(self) -> bool:
        """Replace all adjacency lists by predicate reads. Return False if there were none."""
        labels, self._list_labels, self._lists = self._list_labels, {}, _Keys()
        for label in labels:
            self.search(EDGE, () if label is None else (label,), None)
        return bool(labels)

    def search(self, kind: int, labels: tuple[str, ...], where: Where | None) -> None:
        """Record a scan as a predicate read."""
        if not self._covers_all(kind):
            self._add_predicate(kind, labels, dict(islice(_ranges_of(where), PREDICATE_TERMS_MAX)))

    def _add_predicate(self, kind: int, labels: tuple[str, ...], ranges: dict[str, Ranges]) -> None:
        self.recent.add(shape := (kind, labels[:PREDICATE_TERMS_MAX], tuple(ranges)))
        known = self._predicates.setdefault(shape, {})
        for name, wanted in ranges.items():
            known[name] = covering([*known.get(name, ()), *wanted])
        if len(self._predicates) > PREDICATES_MAX or not (labels or ranges):
            self._cover_all(kind)

    def _widen_entities(self, kind: int) -> None:
        """Replace the point reads by predicate reads of their labels, if all are known."""
        entries = self._entries[kind]
        if not entries.unknown:
            self._entries[kind] = _Keys()
            self._entries[kind].add([key for key in entries.listed if not keys.is_entity(key)])
            for labels in sorted(entries.label_sets):
                self.search(kind, labels, None)

    def _covers_all(self, kind: int) -> bool:
        return (kind, (), ()) in self._predicates

    def _cover_all(self, kind: int) -> None:
        self._predicates = {
            shape: one for shape, one in self._predicates.items() if shape[0] != kind
        }
        self._predicates[kind, (), ()] = {}
        self._entries[kind] = _Keys()
        if kind == EDGE:
            self._lists, self._list_labels = _Keys(), {}

    def _group(self, vertex: Name) -> GroupId:
        return self._partitions.group_of(vertex)

    def exported(self, listed_max: int) -> TrackedReads:
        """Return the reads for :meth:`merge`, with at most ``listed_max`` keys of each kind."""
        predicates = self._bounded(listed_max)
        vertices, edges = ([*self._entries[kind].listed] for kind in (VERTEX, EDGE))
        lists = [*self._lists.listed]
        return TrackedReads(predicates, vertices, edges, lists, [*self._list_labels])

    def add_searches(self, searches: Iterable[PredicateRead]) -> None:
        for read in searches:
            if not self._covers_all(read.kind):
                self._add_predicate(read.kind, tuple(read.labels), read.ranges)

    def merge(self, reads: TrackedReads) -> None:
        """Record what another server has read for this transaction."""
        self.add_searches(reads.predicates)
        for kind, user_keys in ((VERTEX, reads.vertices), (EDGE, reads.edges)):
            self._entries[kind].unknown += len(user_keys)
            self._enter(kind, user_keys)
        if not self._covers_all(EDGE):
            self.has_whole_lists |= bool(reads.lists)
            self._list_labels |= dict.fromkeys(reads.list_labels)
            self._lists.add(reads.lists)
            if len(self._lists.listed) > TRACKED_MAX:
                self.widen()

    def _bounded(self, most: int) -> list[PredicateRead]:
        """Widen the reads to ``most`` keys of each kind, and return the predicate reads."""
        for kind in (VERTEX, EDGE):
            if len(self._entries[kind].listed) > most:
                self._widen_entities(kind)
            if len(self._entries[kind].listed) > most:
                self._cover_all(kind)
        if len(self._lists.listed) > most:
            self.widen()
        for record in self._deferred:
            record(most)
        return self.searches()

    def bounded(self, changes: int) -> list[PredicateRead]:
        """Widen the reads as for a commit of so many ``changes``. Return the predicate reads."""
        return self._bounded(max(LISTED_MAX, LISTED_PER_CHANGE * changes))

    def read_set(
        self, since: Timestamp, changes: int = 0, usage: NodeUsage | None = None
    ) -> list[tuple[Partition, ReadSet]]:
        """Return the read set of each partition, for a commit of so many ``changes`` as write sets.

        A predicate read applies to all partitions.
        """
        predicates = self.bounded(changes)
        found: dict[Partition, ReadSet] = {}

        def of(partition: Partition) -> ReadSet:
            if partition not in found:
                found[partition] = ReadSet(since, [], [], predicates, usage)
            return found[partition]

        for entries in self._entries.values():
            for group, user_keys in entries.by_group().items() if entries.listed else ():
                of(_partition_in(group)).entries.extend(user_keys)
        for group, prefixes in self._lists.by_group().items() if self._lists.listed else ():
            of(_partition_in(group)).lists.extend(prefixes)
        if predicates:
            only_predicates = ReadSet(since, [], [], predicates, usage)
            found = dict.fromkeys(self._partitions, only_predicates) | found
        return list(found.items())


@lru_cache(maxsize=_PREFIX_TABLES_MAX)
def _prefixes(table: bytes, partitions: Partitions) -> dict[Partition, bytes]:
    return {partition: keys.table_prefix(group_of(partition), table) for partition in partitions}


def _partition_in(key: bytes) -> Partition:
    return partition_of_group(int.from_bytes(key[:2], "big"))


def _size_of(ranges: dict[str, Ranges]) -> int:
    bounds = (len(begin) + len(end) for some in ranges.values() for begin, end in some)
    return sum(map(len, ranges)) + sum(bounds)


def _ranges_of(where: Where | None) -> Iterator[tuple[str, Ranges]]:
    """Yield the ranges to which ``where`` restricts the first few properties that it names."""
    for name in list(dict.fromkeys(_names_in(where)))[: 2 * PREDICATE_TERMS_MAX]:
        ranges = bounds_of(where, name).ranges
        if ranges is not None:
            yield name, ranges


def _names_in(where: Where | None) -> Iterator[str]:
    if isinstance(where, Comparison):
        yield where.property
    elif isinstance(where, AllOf | AnyOf):
        for condition in where.conditions:
            yield from _names_in(condition)
