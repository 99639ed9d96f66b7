"""Notes of what a writing statement reads, which become its premises (``graph/read_set.py``).

They are bounded: of what is too much to list, a sieve is noted that covers all of it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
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
"""Vertices with unique keys, and as many edges, and as many lists: 4 µs each at their leaders."""
SIEVES_MAX: Final = 16
"""Each write is held against them, while they are held."""
SIFTED_BY_MAX: Final = 3
"""Labels of one sieve, and properties."""
SIEVE_BYTES_MAX: Final = 16 << 10
"""Of its ranges: it goes into the log of every partition."""

_Shape = tuple[int, tuple[str, ...], tuple[str, ...]]
"""Kind, labels and names of properties: sieves of one shape become one."""


class ReadTracker:
    """See the module."""

    def __init__(self, partition_count: int) -> None:
        self._partition_count = partition_count
        self._entries: dict[int, dict[bytes, None]] = {VERTEX: {}, EDGE: {}}
        self._lists: dict[bytes, None] = {}
        self._list_labels: dict[str | None, None] = {}
        """Of all lists that were read; None: one of all labels."""
        self._sieves: dict[_Shape, dict[str, Ranges]] = {}

    def entities(self, kind: int, placed: Iterable[tuple[Name, Partition]]) -> None:
        """They were read, or looked for there."""
        self._enter(kind, (keys.entity(group_of(home), name) for name, home in placed))

    def unique_keys(self, wanted: Iterable[UniqueKey]) -> None:
        count = self._partition_count
        self._enter(
            VERTEX, (keys.unique(group_of(partition_of_key(key, count)), key) for key in wanted)
        )

    def _enter(self, kind: int, user_keys: Iterator[bytes]) -> None:
        if not self._sifts_all(kind):
            entries = self._entries[kind]
            entries.update(dict.fromkeys(user_keys))
            if len(entries) > LISTED_MAX:
                self._sift_all(kind)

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
        if self._sifts_all(EDGE) or (EDGE, (label,), ()) in self._sieves:
            return
        self._list_labels[label] = None
        self._lists.update(dict.fromkeys(islice(prefixes, LISTED_MAX + 1)))
        if len(self._lists) > LISTED_MAX:
            self.widen()

    def widen(self) -> bool:
        """Let sieves stand for all lists; False where there are none."""
        labels, self._list_labels, self._lists = self._list_labels, {}, {}
        for label in labels:
            self.search(EDGE, () if label is None else (label,), None)
        return bool(labels)

    def search(self, kind: int, labels: tuple[str, ...], where: Where | None) -> None:
        """All entities that fit were looked for."""
        if self._sifts_all(kind):
            return
        ranges = dict(islice(_ranges_of(where), SIFTED_BY_MAX))
        known = self._sieves.setdefault((kind, labels[:SIFTED_BY_MAX], tuple(ranges)), {})
        for name, wanted in ranges.items():
            known[name] = covering([*known.get(name, ()), *wanted])
        if len(self._sieves) > SIEVES_MAX or not (labels or ranges):
            self._sift_all(kind)

    def _sifts_all(self, kind: int) -> bool:
        return (kind, (), ()) in self._sieves

    def _sift_all(self, kind: int) -> None:
        self._sieves = {shape: one for shape, one in self._sieves.items() if shape[0] != kind}
        self._sieves[kind, (), ()] = {}
        self._entries[kind] = {}
        if kind == EDGE:
            self._lists, self._list_labels = {}, {}

    def _group(self, vertex: Name) -> GroupId:
        return group_of(partition_of(vertex, self._partition_count))

    def read_set(self, since: Timestamp) -> list[tuple[Partition, ReadSet]]:
        """Of each partition that was read; a sieve is of all."""
        sieves = [
            PredicateRead(kind, labels, ranges if _size_of(ranges) <= SIEVE_BYTES_MAX else {})
            for (kind, labels, _), ranges in self._sieves.items()
        ]
        found: dict[Partition, ReadSet] = {}

        def of(partition: Partition) -> ReadSet:
            if partition not in found:
                found[partition] = ReadSet(since, [], [], sieves)
            return found[partition]

        for partition in range(self._partition_count if sieves else 0):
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
    """The properties that ``where`` bounds, of the first few that it names."""
    for name in list(dict.fromkeys(_names_in(where)))[: 2 * SIFTED_BY_MAX]:
        ranges = bounds_of(where, name).ranges
        if ranges is not None:
            yield name, ranges


def _names_in(where: Where | None) -> Iterator[str]:
    if isinstance(where, Comparison):
        yield where.property
    elif isinstance(where, AllOf | AnyOf):
        for condition in where.conditions:
            yield from _names_in(condition)
