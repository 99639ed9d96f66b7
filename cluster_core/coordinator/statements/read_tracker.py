"""Read tracking: builds the read set of a writing statement (``graph/read_set.py``).

The read set is bounded. When there are too many individual reads, a predicate read that covers all
of them takes their place.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Final

from cluster_core.common.types import (
    GroupId,
    Name,
    Partition,
    Timestamp,
    group_of,
    partition_of,
    partition_of_group,
)
from cluster_core.graph.read_set import PredicateRead, Ranges, ReadSet
from cluster_core.graph.records import EDGE, VERTEX
from cluster_core.graph.unique import UniqueKey, partition_of_key
from cluster_core.scan.plan import AllOf, AnyOf, Comparison, Direction, Where
from cluster_core.scan.ranges import bounds_of, covering
from cluster_core.storage import keys

__all__ = ["ReadTracker"]

LISTED_MAX: Final = 20_000
"""Limit on each of vertices with unique keys, edges and adjacency lists. Validation costs 4 µs
each.
"""
PREDICATES_MAX: Final = 16
"""Limit on predicate reads. Every write is tested against them while they are locked."""
PREDICATE_TERMS_MAX: Final = 3
"""Limit on the labels, and on the properties, of one predicate read."""
PREDICATE_BYTES_MAX: Final = 16 << 10
"""Limit on the ranges of one predicate read, which enters the log of every partition."""

_Shape = tuple[int, tuple[str, ...], tuple[str, ...]]
"""Kind, labels and property names. Predicate reads of the same shape are merged."""


class ReadTracker:
    """Records the keys, adjacency lists and predicates that one transaction has read."""

    def __init__(self, partition_count: int) -> None:
        self._partition_count = partition_count
        self._entries: dict[int, dict[bytes, None]] = {VERTEX: {}, EDGE: {}}
        self._lists: dict[bytes, None] = {}
        self._list_labels: dict[str | None, None] = {}
        """The labels of all adjacency lists that were read. None stands for every label."""
        self._predicates: dict[_Shape, dict[str, Ranges]] = {}
        self._deferred: list[Callable[[], None]] = []

    def defer(self, record: Callable[[], None]) -> None:
        """Call ``record``, which records more reads, only if the read set is asked for."""
        self._deferred.append(record)

    def entities(self, kind: int, placed: Iterable[tuple[Name, Partition]]) -> None:
        """Record point reads, whether or not they found an entity."""
        self._enter(kind, (keys.entity(group_of(home), name) for name, home in placed))

    def unique_keys(self, wanted: Iterable[UniqueKey]) -> None:
        count = self._partition_count
        self._enter(
            VERTEX, (keys.unique(group_of(partition_of_key(key, count)), key) for key in wanted)
        )

    def _enter(self, kind: int, user_keys: Iterator[bytes]) -> None:
        if not self._covers_all(kind):
            entries = self._entries[kind]
            entries.update(dict.fromkeys(user_keys))
            if len(entries) > LISTED_MAX:
                self._cover_all(kind)

    def edges_of(
        self, vertices: Iterable[Name], direction: Direction, labels: tuple[str, ...] | None
    ) -> None:
        prefixes = [keys.in_prefix] * (direction != "out") + [keys.out_prefix] * (direction != "in")
        for label in (None,) if labels is None else labels:
            for prefix in prefixes:
                self._list(label, (prefix(self._group(one), one, label) for one in vertices))

    def edges_between(self, source: Name, label: str, target: Name) -> None:
        self._list(label, [keys.between(self._group(source), source, label, target)])

    def _list(self, label: str | None, prefixes: Iterable[bytes]) -> None:
        if self._covers_all(EDGE) or (EDGE, (label,), ()) in self._predicates:
            return
        self._list_labels[label] = None
        self._lists.update(dict.fromkeys(islice(prefixes, LISTED_MAX + 1)))
        if len(self._lists) > LISTED_MAX:
            self.widen()

    def widen(self) -> bool:
        """Replace all adjacency lists by predicate reads. Return False if there were none."""
        labels, self._list_labels, self._lists = self._list_labels, {}, {}
        for label in labels:
            self.search(EDGE, () if label is None else (label,), None)
        return bool(labels)

    def search(self, kind: int, labels: tuple[str, ...], where: Where | None) -> None:
        """Record a scan as a predicate read."""
        if self._covers_all(kind):
            return
        ranges = dict(islice(_ranges_of(where), PREDICATE_TERMS_MAX))
        known = self._predicates.setdefault((kind, labels[:PREDICATE_TERMS_MAX], tuple(ranges)), {})
        for name, wanted in ranges.items():
            known[name] = covering([*known.get(name, ()), *wanted])
        if len(self._predicates) > PREDICATES_MAX or not (labels or ranges):
            self._cover_all(kind)

    def _covers_all(self, kind: int) -> bool:
        return (kind, (), ()) in self._predicates

    def _cover_all(self, kind: int) -> None:
        self._predicates = {
            shape: one for shape, one in self._predicates.items() if shape[0] != kind
        }
        self._predicates[kind, (), ()] = {}
        self._entries[kind] = {}
        if kind == EDGE:
            self._lists, self._list_labels = {}, {}

    def _group(self, vertex: Name) -> GroupId:
        return group_of(partition_of(vertex, self._partition_count))

    def read_set(self, since: Timestamp) -> list[tuple[Partition, ReadSet]]:
        """Return the read set of each partition. A predicate read applies to all partitions."""
        while self._deferred:
            self._deferred.pop(0)()
        predicates = [
            PredicateRead(kind, labels, ranges if _size_of(ranges) <= PREDICATE_BYTES_MAX else {})
            for (kind, labels, _), ranges in self._predicates.items()
        ]
        found: dict[Partition, ReadSet] = {}

        def of(partition: Partition) -> ReadSet:
            if partition not in found:
                found[partition] = ReadSet(since, [], [], predicates)
            return found[partition]

        for partition in range(self._partition_count if predicates else 0):
            of(partition)
        for user_key in (*self._entries[VERTEX], *self._entries[EDGE]):
            of(_partition_in(user_key)).entries.append(user_key)
        for prefix in self._lists:
            of(_partition_in(prefix)).lists.append(prefix)
        return list(found.items())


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
