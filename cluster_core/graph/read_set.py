"""Premises: what a statement has read of one partition, or has looked for there in vain.

A statement reads a snapshot and commits later. It happens as if all at once, at its commit, where
nothing that touches its premises is written between the two (``txn/read_validation.py`` sees to that).
Premises may say more than was read, never less: then a statement runs again that need not have.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from cluster_core.common.types import ID_BYTES, Timestamp
from cluster_core.graph.indexes import value_key
from cluster_core.graph.records import EDGE, record_kind, record_labels, record_properties
from cluster_core.storage import keys

__all__ = ["Footprint", "PredicateRead", "Ranges", "ReadSet"]

Ranges = tuple[tuple[bytes, bytes], ...]
"""Of the keys that values have in an index: disjoint, ascending, ``begin <= key < end``."""

_ADJACENCY: Final = keys.OUT + keys.IN
_ENTRY_SHAPES: Final = ((keys.ENTITY, 3 + ID_BYTES), (keys.UNIQUE, 3 + 4 + 32))
"""Table and length."""


class PredicateRead(msgspec.Struct, array_like=True, frozen=True):
    """The entities of ``kind`` that have all of ``labels``, and of each property in ``ranges`` a
    value there; a missing one counts as null."""

    kind: int
    labels: tuple[str, ...] = ()
    ranges: dict[str, Ranges] = {}

    def admits(self, kind: int, labels: Sequence[str]) -> bool:
        """Whether something of this kind and with these labels may be among them."""
        return kind == self.kind and all(label in labels for label in self.labels)

    def passes(self, record: bytes) -> bool:
        """A tombstone does not."""
        if not record or record_kind(record) != self.kind:
            return False
        if self.labels and not self.admits(self.kind, record_labels(record)):
            return False
        properties = record_properties(record) if self.ranges else {}
        return all(
            _is_within(value_key(properties.get(name)), ranges)
            for name, ranges in self.ranges.items()
        )


def _is_within(key: bytes, ranges: Ranges) -> bool:
    after = bisect_right(ranges, key, key=lambda one: one[0])
    return after > 0 and key < ranges[after - 1][1]


class ReadSet(msgspec.Struct, array_like=True, frozen=True, tag=13):
    """Of a snapshot at ``since``. As a part of a transaction it is the first in its partition.

    ``entries`` are user keys: of entities, and of unique keys. ``lists`` are what adjacency keys
    begin with: a vertex, with a label too, or with a label and a far end.
    """

    since: Timestamp
    entries: list[bytes] = []
    lists: list[bytes] = []
    sieves: list[PredicateRead] = []

    def __post_init__(self) -> None:
        """What is raised here says that the bytes of another node cannot be read."""
        if self.since >= keys.TIMESTAMP_MAX:
            raise ValueError("nothing is after its snapshot")
        if not all((key[2:3], len(key)) in _ENTRY_SHAPES for key in self.entries):
            raise ValueError("an entry is neither of an entity nor of a unique key")
        if not all(
            len(key) >= keys.ADJACENCY_PREFIX and key[2] in _ADJACENCY for key in self.lists
        ):
            raise ValueError("a list is not of the edges of a vertex")

    @property
    def sifts_edges(self) -> bool:
        return any(sieve.kind == EDGE for sieve in self.sieves)


class Footprint:
    """Premises, ready to be held against many writes."""

    def __init__(self, read_set: ReadSet) -> None:
        self.read_set: Final = read_set
        self._entries = frozenset(read_set.entries)
        self._lists = frozenset(read_set.lists)

    def is_touched(self, user_key: bytes, value: bytes, before: Callable[[bytes], bytes]) -> bool:
        """Whether who read these premises would have read otherwise after this write.
        ``before(user_key)`` is the record that it replaces, or empty."""
        if user_key[2] in _ADJACENCY:
            lists = self._lists
            return (
                user_key[: keys.ADJACENCY_PREFIX] in lists
                or user_key[: -2 * ID_BYTES] in lists
                or user_key[:-ID_BYTES] in lists
            )
        if user_key in self._entries:
            return True
        if not self.read_set.sieves or not keys.is_entity(user_key):
            return False
        return self._is_sifted(value) or self._is_sifted(before(user_key))

    def _is_sifted(self, record: bytes) -> bool:
        return any(sieve.passes(record) for sieve in self.read_set.sieves)
