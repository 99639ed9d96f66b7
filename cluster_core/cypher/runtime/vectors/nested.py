"""Nested vectors: lists, maps and paths, whose contents are in child vectors of any type."""

from collections.abc import Iterator, Sequence
from itertools import repeat
from math import inf
from typing import Final
from weakref import ref

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array, gather, spread
from cluster_core.columns.tables.adjacency import pair_keys
from cluster_core.cypher.runtime.vectors.entities import Nodes, Relationships
from cluster_core.cypher.runtime.vectors.flat import (
    VALUE_BYTES,
    Scalar,
    Vector,
    concatenated,
    is_null,
    joined_nulls,
)
from cluster_core.cypher.semantics.sizes import INNER_BYTES, ITEM_BYTES, weight
from cluster_core.cypher.values import Datum, Path

__all__ = ["Lists", "Maps", "Paths", "count_of", "is_nested", "stable_order"]

_DEPTH_MAX: Final = 8
"""Values that are nested more deeply are built as Python objects, which checks their depth."""
_SHARED_ITEMS_MIN: Final = 16
"""A list of this size becomes one Python object, however many rows and batches repeat it."""
_KEYED_ITEMS_MAX: Final = 8
"""Longer lists are identified by their range instead of their items."""
_COUNTS: Final[dict[type, int]] = {Nodes: 2, Relationships: 6}
"""An entity counts as several values, because its objects are larger and take longer to make."""


class _Shared(dict[int, list[Datum]]):
    """The long lists that have become objects, for all vectors taken from one origin."""

    __slots__ = ("__weakref__",)


class Lists(Vector):
    """Lists, each a range of the vector ``items``: ``items[start : start + size]``.

    Ranges may overlap, so taking rows or slicing lists copies no items. A null has the size 0.
    """

    __slots__ = ("_origins", "_shared", "items", "mask", "sizes", "starts")

    def __init__(
        self, items: Vector, starts: Array, sizes: Array, mask: Array | None = None
    ) -> None:
        self.items: Final = items
        self.starts: Final = starts
        self.sizes: Final = sizes
        self.mask: Final = mask
        self._shared: _Shared | ref[_Shared] | None = None
        """Weak once the vector is compacted: a few rows must not keep the lists of all alive."""
        self._origins: Array | None = None
        """The :meth:`range_keys` that the rows have in their origin, unless they are the same."""

    @classmethod
    def of(cls, items: Vector, sizes: Array, mask: Array | None = None) -> Lists:
        """Cut ``items`` into consecutive lists."""
        return cls(items, sizes.cumsum() - sizes, sizes, mask)

    @classmethod
    def grouped(cls, items: Vector, owners: Array, rows: int, mask: Array | None = None) -> Lists:
        """Put each item into the list of the row that ``owners`` has for it, in their order."""
        if (owners[1:] < owners[:-1]).any():
            items = items.take(stable_order(owners, rows))
        return cls.of(items, np.bincount(owners, minlength=rows), mask)

    @classmethod
    def singletons(cls, items: Vector) -> Lists:
        """Return a list of each value, and null for null."""
        nulls = items.nulls()
        sizes = np.ones(len(items), np.int64) if nulls is None else (~nulls).astype(np.int64)
        return cls(items, np.arange(len(items)), sizes, nulls)

    def __len__(self) -> int:
        return len(self.sizes)

    def take(self, indexes: Array) -> Lists:
        mask = None if self.mask is None else self.mask.take(indexes)
        taken = Lists(self.items, self.starts.take(indexes), self.sizes.take(indexes), mask)
        self._shared_lists()
        taken._shared = self._shared
        taken._origins = None if self._origins is None else self._origins.take(indexes)
        return taken.compacted()

    def compacted(self) -> Lists:
        """Drop the unused items if they are the majority: a few rows must not keep all alive."""
        if 2 * self.sizes.sum() >= len(self.items):
            return self
        firsts, ids = self._distinct()
        sizes = self.sizes.take(firsts)
        items = self.items.take(spread(self.starts.take(firsts), sizes)[1])
        compact = Lists(items, (sizes.cumsum() - sizes).take(ids), self.sizes, self.mask)
        compact._shared, compact._origins = ref(self._shared_lists()), self._origin_keys()
        return compact

    def _shared_lists(self) -> _Shared:
        """Return the lists of the origin, or begin new ones if those are gone."""
        shared = self._shared() if isinstance(self._shared, ref) else self._shared
        if shared is None:
            shared = self._shared = _Shared()
        return shared

    def _distinct(self) -> tuple[Array, Array]:
        """Return a row for each distinct range, and for each row its index among those."""
        if (self.starts[1:] >= (self.starts + self.sizes)[:-1]).all():
            return (rows := np.arange(len(self))), rows
        _, firsts, ids = np.unique(self.range_keys(), return_index=True, return_inverse=True)
        return firsts, ids

    def _origin_keys(self) -> Array:
        return self.range_keys() if self._origins is None else self._origins

    @property
    def is_repeating(self) -> bool:
        """True if rows share items, as after a join."""
        return bool(self.sizes.sum() > len(self.items))

    def range_keys(self) -> Array:
        """Return an integer for each row that identifies its range, or that it is null."""
        keys = pair_keys(self.starts, self.sizes)
        return keys if self.mask is None else np.where(self.mask, -1, keys)

    def flattened(self) -> tuple[Array, Vector]:
        """Return the items of all rows in order, after the row of each.

        They may be far more than :attr:`items`: the caller bounds the sum of :attr:`sizes`.
        """
        owners, places = spread(self.starts, self.sizes)
        return owners, self.items.take(places)

    def chunk(self, begin: int, size: int) -> tuple[Array, Vector]:
        """Return up to ``size`` entries of :meth:`flattened`, from ``begin``."""
        ends = self.sizes.cumsum()
        if not begin and ends[-1] <= size:
            return self.flattened()
        first, last = ends.searchsorted([begin, begin + size - 1], "right").tolist()
        rows = slice(first, last + 1)
        begins = ends[rows] - self.sizes[rows]
        low, high = np.maximum(begins, begin), np.minimum(ends[rows], begin + size)
        owners, places = spread(self.starts[rows] + low - begins, high - low)
        return owners + first, self.items.take(places)

    def chunks(self, size: int) -> Iterator[tuple[Array, Vector]]:
        return (self.chunk(begin, size) for begin in range(0, self.sizes.sum(), size))

    def values(self) -> list[Datum]:
        firsts, ids = self._distinct()
        starts, sizes = self.starts.take(firsts), self.sizes.take(firsts)
        long, shared = (sizes >= _SHARED_ITEMS_MIN).nonzero()[0], self._shared_lists()
        keys = self._origin_keys().take(firsts.take(long)).tolist() if len(long) else []
        sizes[long[list(map(shared.__contains__, keys))]] = 0
        lists = self._made(starts, sizes)
        for index, key in zip(long.tolist(), keys, strict=True):
            lists[index] = shared.setdefault(key, lists[index])
        return _with_nulls(list(map(lists.__getitem__, ids.tolist())), self.mask)

    def _made(self, starts: Array, sizes: Array) -> list[Datum]:
        items, ends = self.items.take(spread(starts, sizes)[1]).values(), sizes.cumsum()
        return list(map(items.__getitem__, map(slice, (ends - sizes).tolist(), ends.tolist())))

    def nulls(self) -> Array | None:
        return self.mask

    def joined(self, vectors: Sequence[Vector]) -> Lists | None:
        children: list[Vector] = []
        offsets: dict[int, int] = {}
        starts, sizes, end = [], [], 0
        for vector in vectors:
            if type(vector) is Lists:
                if id(vector.items) not in offsets:
                    offsets[id(vector.items)] = end
                    end += len(vector.items)
                    children += [vector.items] if len(vector.items) else []
                starts.append(vector.starts + offsets[id(vector.items)])
                sizes.append(vector.sizes)
            elif type(vector) is Scalar and vector.value in (None, []):
                starts.append(zeros := np.zeros(len(vector), np.int64))
                sizes.append(zeros)
            else:
                return None
        items = concatenated(children or [self.items])
        whole = Lists(items, np.concatenate(starts), np.concatenate(sizes), joined_nulls(vectors))
        shared = self._shared_lists()
        related = [it for it in vectors if type(it) is Lists and it._shared_lists() is shared]
        if len(related) == len(vectors):
            whole._shared = self._shared
            whole._origins = np.concatenate([it._origin_keys() for it in related])
        return whole

    @property
    def size_bytes(self) -> int:
        return (VALUE_BYTES + self.starts.itemsize) * len(self)

    @property
    def growth_bytes(self) -> int:
        has_long = self.sizes.max(initial=0) >= _SHARED_ITEMS_MIN
        return (ITEM_BYTES - VALUE_BYTES) * count_of(self.items) if has_long else 0

    def children(self) -> Sequence[Vector]:
        return (self.items,)

    def key_columns(self) -> list[Array] | None:
        longest = int(self.sizes.max(initial=0))
        inner = None if self.is_repeating or is_nested(self.items) else self.items.key_columns()
        if inner is None or longest > _KEYED_ITEMS_MAX:
            return [self.range_keys()] if self.is_repeating else None
        columns = [self.sizes if self.mask is None else self.sizes - self.mask]
        for position in range(longest):
            places = np.where(position < self.sizes, self.starts + position, 0)
            columns += [column.take(places) for column in inner]
        return columns

    def weight_max(self, depth: int = 0) -> float:
        if depth == _DEPTH_MAX:
            return inf
        longest = int(self.sizes.max(initial=0))
        return ITEM_BYTES + INNER_BYTES + (longest and longest * self.items.weight_max(depth + 1))


class Maps(Vector):
    """Maps with the same keys in the same order. The entries of a null are arbitrary."""

    __slots__ = ("entries", "length", "mask")

    def __init__(self, entries: dict[str, Vector], length: int, mask: Array | None = None) -> None:
        self.entries: Final = entries
        self.length: Final = length
        self.mask: Final = mask

    def __len__(self) -> int:
        return self.length

    def take(self, indexes: Array) -> Maps:
        entries = {key: vector.take(indexes) for key, vector in self.entries.items()}
        return Maps(entries, len(indexes), None if self.mask is None else self.mask.take(indexes))

    def values(self) -> list[Datum]:
        columns = [vector.values() for vector in self.entries.values()]
        rows = zip(*columns, strict=True) if columns else repeat((), self.length)
        return _with_nulls(list(map(dict, map(zip, repeat(self.entries), rows))), self.mask)

    def nulls(self) -> Array | None:
        return self.mask

    def joined(self, vectors: Sequence[Vector]) -> Maps | None:
        keys = list(self.entries)
        if not all(list(it.entries) == keys if type(it) is Maps else is_null(it) for it in vectors):
            return None
        entries = {
            key: concatenated([it.entries[key] if type(it) is Maps else it for it in vectors])
            for key in keys
        }
        return Maps(entries, sum(map(len, vectors)), joined_nulls(vectors))

    @property
    def size_bytes(self) -> int:
        return self.length

    def children(self) -> Sequence[Vector]:
        return list(self.entries.values())

    def key_columns(self) -> list[Array] | None:
        columns = [] if self.mask is None else [self.mask]
        for vector in self.entries.values():
            if (inner := vector.key_columns()) is None:
                return None
            columns += inner
        return columns

    def weight_max(self, depth: int = 0) -> float:
        if depth == _DEPTH_MAX:
            return inf
        entries = (weight(key) + it.weight_max(depth + 1) for key, it in self.entries.items())
        return ITEM_BYTES + INNER_BYTES + sum(entries)


class Paths(Vector):
    """Paths in the column cache, each as its first node and its relationships in order."""

    __slots__ = ("firsts", "relationships")

    def __init__(self, firsts: Nodes, relationships: Lists) -> None:
        self.firsts: Final = firsts
        self.relationships: Final = relationships
        """Null where the path is."""

    def __len__(self) -> int:
        return len(self.firsts)

    def take(self, indexes: Array) -> Paths:
        firsts = Nodes(self.firsts.codes.take(indexes), self.firsts.view)
        return Paths(firsts, self.relationships.take(indexes))

    def nodes(self) -> Lists:
        """Return the nodes of each path. The caller bounds their number.

        A node is the previous one XOR both ends of the relationship between them, whichever way
        that points. So one running XOR gives all nodes.
        """
        view, mask = self.firsts.view, self.nulls()
        owners, edges = self.relationships.flattened()
        codes = edges.codes if type(edges) is Relationships else EMPTY
        steps = np.zeros(len(codes) + len(self), np.int64)
        ends = gather(view.generation.source, codes) ^ gather(view.generation.target, codes)
        steps[np.arange(len(codes)) + owners + 1] = ends
        running, sizes = np.bitwise_xor.accumulate(steps), self.relationships.sizes + 1
        starts = sizes.cumsum() - sizes
        running ^= (running.take(starts) ^ self.firsts.codes).repeat(sizes)
        return Lists(Nodes(running, view), starts, sizes if mask is None else sizes - mask, mask)

    def values(self) -> list[Datum]:
        pairs = zip(self.nodes().values(), self.relationships.values(), strict=True)
        return [nodes and Path(nodes, relationships) for nodes, relationships in pairs]

    def nulls(self) -> Array | None:
        return self.relationships.mask

    def joined(self, vectors: Sequence[Vector]) -> Paths | None:
        if not all(type(it) is Paths or is_null(it) for it in vectors):
            return None
        firsts = self.firsts.joined([it.firsts if type(it) is Paths else it for it in vectors])
        lists = [it.relationships if type(it) is Paths else it for it in vectors]
        relationships = self.relationships.joined(lists)
        assert type(firsts) is Nodes
        assert relationships is not None
        return Paths(firsts, relationships)

    @property
    def size_bytes(self) -> int:
        return self.firsts.size_bytes + self.relationships.size_bytes

    @property
    def growth_bytes(self) -> int:
        return self.relationships.growth_bytes

    def children(self) -> Sequence[Vector]:
        return self.relationships.children()

    def key_columns(self) -> list[Array] | None:
        columns = self.relationships.key_columns()
        return None if columns is None else [self.firsts.codes, *columns]

    def weight_max(self, depth: int = 0) -> float:
        return 2 * self.relationships.weight_max(depth)


def count_of(vector: Vector) -> int:
    """Return the number of values that ``vector`` stands for, at all levels."""
    counts = _counts(vector)
    return counts * len(vector) if isinstance(counts, int) else int(counts.sum())


def _counts(vector: Vector) -> Array | int:
    if type(vector) is Lists:
        if isinstance(inner := _counts(vector.items), int):
            return 1 + inner * vector.sizes
        totals = np.concatenate([[0], inner.cumsum()])
        ends = totals.take(vector.starts + vector.sizes, mode="clip")
        counts: Array = 1 + ends - totals.take(vector.starts, mode="clip")
        return counts
    if type(vector) is Maps:
        return 1 + sum(map(_counts, vector.entries.values()))
    if type(vector) is Paths:
        return _counts(vector.relationships) + _COUNTS[Nodes] * (1 + vector.relationships.sizes)
    return _COUNTS.get(type(vector), 1)


def is_nested(vector: Vector) -> bool:
    return type(vector) in (Lists, Maps, Paths)


def stable_order(keys: Array, count: int) -> Array:
    """Sort keys from 0 to below ``count``. For 16 bits, numpy uses a radix sort."""
    return (keys.astype(np.uint16) if count <= 1 << 16 else keys).argsort(kind="stable")


def _with_nulls(values: list[Datum], mask: Array | None) -> list[Datum]:
    for row in () if mask is None else mask.nonzero()[0].tolist():
        values[row] = None
    return values
