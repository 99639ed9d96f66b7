"""Read sets: the keys, adjacency lists and predicates that a statement read in one partition.

A read set includes lookups that found nothing. A statement reads a snapshot and commits later. It
is serializable at its commit timestamp if no write in between touches its read set, which
``txn/read_validation.py`` enforces. A read set may cover more than was read, which costs a needless
retry, but never less.
"""

from bisect import bisect_right
from collections.abc import Callable, Sequence
from functools import cached_property
from operator import itemgetter
from typing import Final

import msgspec

from cluster_core.common.types import ID_BYTES, Timestamp
from cluster_core.graph.evaluation.node_usage import NodeUsage
from cluster_core.graph.indexes.definitions import value_key
from cluster_core.graph.model.records import EDGE, record_kind, record_labels, record_properties
from cluster_core.storage import keys

__all__ = ["PredicateRead", "Ranges", "ReadSet", "ReadSetMatcher"]

Ranges = tuple[tuple[bytes, bytes], ...]
"""Ranges of index value keys: disjoint, ascending, ``begin <= key < end``."""

_ADJACENCY: Final = keys.OUT + keys.IN
_ENTRY_SHAPES: Final = ((keys.ENTITY, 3 + ID_BYTES), (keys.UNIQUE, keys.UNIQUE_KEY_BYTES))
"""The table and key length of each kind of entry."""

_key_of: Final = itemgetter(0)
_table_of: Final = itemgetter(2)
_vertex_prefix: Final = itemgetter(slice(keys.ADJACENCY_PREFIX))


class PredicateRead(msgspec.Struct, array_like=True, frozen=True):
    """A predicate read: the entities of ``kind`` that have all ``labels`` and whose properties lie
    in ``ranges``. A missing property counts as null.
    """

    kind: int
    labels: tuple[str, ...] = ()
    ranges: dict[str, Ranges] = {}

    def admits(self, kind: int, labels: Sequence[str]) -> bool:
        """Return True if an entity with this kind and these labels could match."""
        return kind == self.kind and all(label in labels for label in self.labels)

    def passes(self, record: bytes) -> bool:
        """Return True if ``record`` matches. A tombstone never does."""
        if not record or record_kind(record) != self.kind:
            return False
        if self.labels and not self.admits(self.kind, record_labels(record)):
            return False
        properties = record_properties(record, self.ranges) if self.ranges else {}
        return all(self.allows(name, value_key(properties.get(name))) for name in self.ranges)

    def allows(self, name: str, key: bytes) -> bool:
        """Return True if a matching entity may have a value with this ``key`` as ``name``."""
        return name not in self.ranges or _is_within(key, self.ranges[name])


def _is_within(key: bytes, ranges: Ranges) -> bool:
    after = bisect_right(ranges, key, key=lambda one: one[0])
    return after > 0 and key < ranges[after - 1][1]


def _is_lockable(key: bytes) -> bool:
    is_entry = (key[2:3], len(key)) in _ENTRY_SHAPES
    return is_entry or (len(key) >= keys.ADJACENCY_PREFIX and key[2] in _ADJACENCY)


class ReadSet(msgspec.Struct, array_like=True, frozen=True, tag=13):
    """The reads of a statement in one partition, at the snapshot ``since``.

    In a transaction it is the first part of its partition. ``entries`` are user keys of entities
    and unique keys. ``lists`` are adjacency key prefixes: a vertex, optionally with a label, or
    with a label and a neighbour. ``sieves`` are predicate reads. ``usage`` narrows the reads
    of nodes to some labels and properties (``node_usage.py``).
    """

    since: Timestamp
    entries: list[bytes] = []
    lists: list[bytes] = []
    sieves: list[PredicateRead] = []
    usage: NodeUsage | None = None
    locks: list[bytes] = []
    """Keys that its transaction has locked. No read committed transaction may hold one while it
    prepares, nor get one until it is decided."""
    needs_claims: bool = False
    """The transaction must itself have held ``locks`` throughout."""

    def __post_init__(self) -> None:
        """Validate a read set from a peer. An error here surfaces as a decoding error."""
        if self.since >= keys.TIMESTAMP_MAX:
            raise ValueError("the snapshot timestamp is out of range")
        for key in self.entries:
            if (key[2:3], len(key)) not in _ENTRY_SHAPES:
                raise ValueError("an entry is neither an entity key nor a unique key")
        for key in self.lists:
            if len(key) < keys.ADJACENCY_PREFIX or key[2] not in _ADJACENCY:
                raise ValueError("a list is not an adjacency prefix")
        if self.locks and not all(map(_is_lockable, self.locks)):
            raise ValueError("a lock is not an entity key, a unique key or an adjacency prefix")

    @property
    def has_unique_key(self) -> bool:
        return keys.UNIQUE[0] in map(_table_of, self.entries)

    @property
    def has_edge_predicate(self) -> bool:
        return any(sieve.kind == EDGE for sieve in self.sieves)


class ReadSetMatcher:
    """A read set, indexed for testing many writes against it."""

    def __init__(self, read_set: ReadSet) -> None:
        self.read_set: Final = read_set
        self._entries = frozenset(read_set.entries)
        self._lists = frozenset(read_set.lists)

    @cached_property
    def _vertices(self) -> frozenset[bytes]:
        return frozenset(map(_vertex_prefix, self._lists))

    @cached_property
    def _locks(self) -> frozenset[bytes]:
        return frozenset(self.read_set.locks)

    def relies_on_any_key(self, writes: Sequence[tuple[bytes, bytes]]) -> bool:
        """Return True if its transaction relies on a lock on one of the keys of ``writes``."""
        return self.read_set.needs_claims and not self._locks.isdisjoint(map(_key_of, writes))

    def is_touched_by_any(
        self, writes: Sequence[tuple[bytes, bytes]], before: Callable[[bytes], bytes]
    ) -> bool:
        """Apply :meth:`is_touched` to ``writes``."""
        if not self.read_set.sieves:
            return self.has_any_key(writes, before)
        return any(self.is_touched(user_key, value, before) for user_key, value in writes)

    def has_any_key(
        self, writes: Sequence[tuple[bytes, bytes]], before: Callable[[bytes], bytes]
    ) -> bool:
        """Return True if ``writes`` touch an entry or a list. Set operations usually decide."""
        entries = self._entries
        if entries and not entries.isdisjoint(map(_key_of, writes)):
            read = (write for write in writes if write[0] in entries)
            if any(self.is_touched(key, value, before) for key, value in read):
                return True
        if not self._lists or self._vertices.isdisjoint(map(_vertex_prefix, map(_key_of, writes))):
            return False
        return any(key[2] in _ADJACENCY and self.is_listed(key) for key, _ in writes)

    def is_touched(self, user_key: bytes, value: bytes, before: Callable[[bytes], bytes]) -> bool:
        """Return True if this write would have changed what was read.

        ``before(user_key)`` returns the record that the write replaces, or ``b""``.
        """
        if user_key[2] in _ADJACENCY:
            return self.is_listed(user_key)
        is_entry, usage = user_key in self._entries, self.read_set.usage
        if not keys.is_entity(user_key) or (is_entry and usage is None):
            return is_entry
        if not (is_entry or self.read_set.sieves):
            return False
        matches = self._matches(value)
        if usage is None and any(matches):
            return True
        replaced = before(user_key)
        if matches != self._matches(replaced):  # a widened read has labels that are not used
            return True
        return usage is not None and (is_entry or any(matches)) and usage.differs(replaced, value)

    def is_listed(self, user_key: bytes) -> bool:
        """Return True if an adjacency key is in one of the lists."""
        lists = self._lists
        return (
            user_key[: keys.ADJACENCY_PREFIX] in lists
            or user_key[: -2 * ID_BYTES] in lists
            or user_key[:-ID_BYTES] in lists
        )

    def _matches(self, record: bytes) -> list[bool]:
        return [sieve.passes(record) for sieve in self.read_set.sieves]
