"""Grouping: assigns consecutive ids to distinct keys, for aggregation and ``DISTINCT``.

Ids are given in order of first occurrence, and stay the same from batch to batch. Typed vectors are
grouped in numpy; any other values go through a dictionary of their equivalence keys.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from functools import lru_cache
from itertools import repeat
from operator import mod
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, VECTOR_ROWS, Array
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.columns.tables.adjacency import pair_keys
from cluster_core.cypher.runtime.context import BATCH, BULKY, PAUSE_AFTER, ExecutionContext, Keep
from cluster_core.cypher.runtime.vectors import (
    Coded,
    Numbers,
    Objects,
    Repeated,
    Strings,
    Temporals,
    Texts,
    Vector,
    is_nested,
    temporals_of,
    typed_values,
)
from cluster_core.cypher.runtime.vectors.flat import REPEATED_ROWS_MIN
from cluster_core.cypher.semantics.comparison import equivalence_key
from cluster_core.cypher.semantics.sizes import scalars_weight, weight
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.values import INT_MIN

__all__ = ["LONG_KEY_BYTES", "DenseIds", "Grouper", "repeats_in"]

LONG_KEY_BYTES: Final = 512
"""A list or map of this weight is examined once, however many rows have the same object."""
_SHARDS: Final = 251
"""Object keys are spread over so many dictionaries, because a large one takes long to grow."""
_OBJECT_KEY_BYTES: Final = 100
_ROWS_PER_WORK: Final = 100
_KEY_ENTRIES_MAX: Final = 10 * VECTOR_ROWS
"""Combining more entries of the arrays of a nested vector would delay the event loop."""
_FIRST: Final = np.zeros(1, np.int64)


def repeats_in(vector: Vector) -> tuple[Array, Array] | None:
    """Group identical values, if the vector's form tells them, as :meth:`DenseIds.assign` does."""
    if len(vector) < REPEATED_ROWS_MIN:
        return None
    if type(vector) is Repeated:
        return DenseIds().assign(vector.indexes)
    if type(vector) is Numbers and vector.mask is None and vector.data.dtype.kind == "i":
        return DenseIds().assign(vector.data)
    if type(vector) is Objects:
        vector = temporals_of(vector) or vector
    if is_nested(vector) or type(vector) in (Texts, Temporals):
        keys = _local_keys(vector)
        return None if keys is None else DenseIds().assign(keys)
    return DenseIds().assign(vector.codes) if isinstance(vector, Coded) else None


def _local_keys(vector: Vector) -> Array | None:
    """Return integers that are equal only for identical values of this one vector."""
    columns = vector.key_columns()
    if columns is None or len(columns) * len(vector) > _KEY_ENTRIES_MAX:
        return None
    keys, *others = [it.astype(np.int64, copy=False) for it in columns] or [
        np.zeros(len(vector), np.int64)
    ]
    for column in others:
        keys = pair_keys(DenseIds().assign(keys)[0], DenseIds().assign(column)[0])
    return keys


class _ColumnIds:
    """Ids for the values of one key column. It stays in numpy while the vectors have one type."""

    def __init__(self, keep: Keep, counts_values: bool) -> None:
        self._keep = keep
        self._counts_values = counts_values
        self._typed: DenseIds | None = DenseIds()
        self._domain: object = None
        self._sample: Vector | None = None
        """A vector of the domain, with at most one row."""
        self._objects: defaultdict[int, dict[Hashable, int]] = defaultdict(dict)
        self._object_count = 0
        self._shared: dict[int, tuple[Datum, int]] = {}
        """The long values that rows of the latest batch shared, with their ids, by address."""

    async def assign(self, run: ExecutionContext, vector: Vector) -> tuple[Array, Array]:
        if type(vector) is Objects and len(vector) >= REPEATED_ROWS_MIN:
            vector = temporals_of(vector) or typed_values(vector.items)
            await run.spend(len(vector) // 8)
        domain, keys = _integer_keys(vector)
        if (typed := self._typed) is not None:
            if keys is not None and self._domain is None:
                self._domain = domain
                self._sample = (
                    vector.with_codes(EMPTY) if isinstance(vector, Coded) else vector.take(_FIRST)
                )
            if keys is not None and self._domain is domain:
                return await typed.assign_growing(run, keys, self._keep)
            for begin in range(0, typed.count, BATCH):
                await self._of_values(
                    run, _decoded(typed.keys[begin : begin + BATCH], self._sample)
                )
            self._typed = self._domain = self._sample = None
            self._keep(-typed.size_bytes)
        if keys is None:
            keys = _local_keys(vector)
            await run.spend(len(vector) // 16)
        if keys is None:
            return await self._of_values(run, vector)
        local, distinct = DenseIds().assign(keys)
        await run.spend(len(keys) // _ROWS_PER_WORK)
        of_distinct = self._of_strings if type(vector) in (Strings, Texts) else self._of_values
        ids, firsts = await of_distinct(run, vector.take(distinct))
        return ids.take(local), distinct.take(firsts)

    async def _of_values(self, run: ExecutionContext, vector: Vector) -> tuple[Array, Array]:
        shards, ids, firsts = self._objects, list[int](), list[int]()
        for begin in range(0, len(vector), BATCH):
            part = vector.take(np.arange(begin, min(begin + BATCH, len(vector))))
            long, self._shared = self._shared, {}
            for value in part.values():
                run.work += 1
                if run.work > PAUSE_AFTER:
                    await run.pause()
                is_long = False
                if type(value) in BULKY:
                    if known := long.get(id(value)):
                        self._shared[id(value)] = known
                        ids.append(known[1])
                        continue
                    is_long = run.examine(value) >= LONG_KEY_BYTES and type(value) is not str
                key, count = equivalence_key(value), self._object_count
                ids.append(found := shards[hash(key) % _SHARDS].setdefault(key, count))
                if found == count:
                    self._object_count += 1
                    firsts.append(len(ids) - 1)
                    is_counted = self._counts_values or key is not value
                    self._keep(_OBJECT_KEY_BYTES + (run.held(value) if is_counted else 0))
                if is_long:
                    long[id(value)] = value, found
        await run.spend(0)
        return np.array(ids, np.int64), np.array(firsts, np.int64)

    async def _of_strings(self, run: ExecutionContext, vector: Vector) -> tuple[Array, Array]:
        """Like :meth:`_of_values`, for strings and null, which are their own keys."""
        ids, before = [], self._object_count
        for begin in range(0, len(vector), BATCH):
            texts = vector.take(np.arange(begin, min(begin + BATCH, len(vector)))).values()
            numbers = map(mod, map(hash, texts), repeat(_SHARDS))
            shards = list(map(self._objects.__getitem__, numbers))
            found = list(map(dict.get, shards, texts, repeat(-1)))
            new, count = list[object](), self._object_count
            for at in (np.array(found) < 0).nonzero()[0].tolist():
                found[at] = shards[at].setdefault(texts[at], count + len(new))
                if found[at] == count + len(new):
                    new.append(texts[at])
            self._object_count += len(new)
            is_counted = self._counts_values or type(vector) is Texts
            size = (scalars_weight(new) or sum(map(weight, new))) if is_counted else 0
            self._keep(_OBJECT_KEY_BYTES * len(new) + size)
            ids.append(np.array(found))
            await run.spend(len(texts) // 2 + len(new))
        every = np.concatenate(ids)
        return every, np.maximum.accumulate(every).searchsorted(
            np.arange(before, self._object_count)
        )

    def freeing(self) -> Iterator[None]:
        while self._objects:
            self._objects.popitem()
            yield


def _integer_keys(vector: Vector) -> tuple[object, Array | None]:
    """Return a domain, and integers that are equal exactly for its equivalent values."""
    if isinstance(vector, Coded):
        return vector.domain, vector.codes
    if type(vector) is Temporals and (ticks := vector.ticks()) is not None:
        domain = _interned(vector.kind, vector.zone, vector.first_offset_s)
        return domain, ticks if vector.mask is None else np.where(vector.mask, INT_MIN, ticks)
    if type(vector) is not Numbers:
        return None, None
    data = vector.data
    if data.dtype.kind == "f":  # all NaNs are one value, and -0.0, which is INT_MIN, is 0.0
        keys = np.where(np.isnan(data), np.nan, data + 0.0).view(np.int64)
    elif (keys := data.astype(np.int64, copy=False)).min() == INT_MIN:
        return None, None
    return data.dtype.type, keys if vector.mask is None else np.where(vector.mask, INT_MIN, keys)


@lru_cache
def _interned(*parts: Hashable) -> object:
    """Return the same object for equal ``parts``, unless many others came in between."""
    return parts


def _decoded(keys: Array, sample: Vector | None) -> Vector:
    """The inverse of :func:`_integer_keys`, up to equivalence, for the domain of ``sample``."""
    if isinstance(sample, Coded):
        return sample.with_codes(keys)
    if type(sample) is Temporals:
        nulls = keys == INT_MIN
        return Temporals.of_ticks(
            sample.kind, keys * ~nulls, nulls, sample.first_offset_s, sample.zone
        )
    assert type(sample) is Numbers
    dtype = sample.data.dtype
    return Numbers(keys.view(dtype) if dtype.kind == "f" else keys.astype(dtype), keys == INT_MIN)


class Grouper:
    """Ids for the distinct combinations of one or more key columns.

    It accounts for its memory with ``keep``; without ``counts_values``, only for what it needs
    beyond the first value of each key.
    """

    def __init__(self, width: int, keep: Keep, *, counts_values: bool = True) -> None:
        self.count = 0
        self._keep = keep
        self._columns = [_ColumnIds(keep, counts_values) for _ in range(width)]
        self._pairs = [DenseIds() for _ in range(width - 1)]

    async def assign(self, run: ExecutionContext, keys: Sequence[Vector]) -> tuple[Array, Array]:
        """Return each row's group, and the ascending indexes of the rows that start new ones."""
        ids, firsts = await self._columns[0].assign(run, keys[0])
        for column, pairs, key in zip(self._columns[1:], self._pairs, keys[1:], strict=True):
            more, _ = await column.assign(run, key)
            ids, firsts = await pairs.assign_growing(run, pair_keys(ids, more), self._keep)
        self.count += len(firsts)
        await run.spend(10 + len(ids) // _ROWS_PER_WORK)
        return ids, firsts

    def freeing(self) -> Iterator[None]:
        """Free the object keys in short steps."""
        for column in self._columns:
            yield from column.freeing()
