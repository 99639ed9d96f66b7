"""Grouping: assigns consecutive ids to distinct keys, for aggregation and ``DISTINCT``.

Ids are given in order of first occurrence, and stay the same from batch to batch. Typed vectors are
grouped in numpy; any other values go through a dictionary of their equivalence keys.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from functools import partial
from typing import Final

import numpy as np

from cluster_core.columns.adjacency import pair_keys
from cluster_core.columns.arrays import EMPTY, Array, compute, hashed
from cluster_core.cypher.comparison import equivalence_key
from cluster_core.cypher.runtime.context import BATCH, BULKY, PAUSE_AFTER, ExecutionContext
from cluster_core.cypher.runtime.vectors import (
    REPEATED_ROWS_MIN,
    Coded,
    Numbers,
    Repeated,
    Scalar,
    Vector,
)
from cluster_core.cypher.values import Datum
from cluster_core.graph.values import INT_MIN

__all__ = ["DenseIds", "Grouper", "repeats_in"]

_DIRECT_SPAN_MIN: Final = 1 << 16
_DIRECT_SPAN_PER_KEY: Final = 8
_QUADRUPLED_MAX: Final = 1 << 18
"""A hash table with more keys only doubles, so that it takes at most 64 bytes for each."""
_TYPED_KEY_BYTES: Final = 64
_OBJECT_KEY_BYTES: Final = 100
_ROWS_PER_WORK: Final = 100


class DenseIds:
    """A table from 64-bit integers to consecutive ids.

    Keys within a narrow range are their own slots. Otherwise it is an open-addressing hash table
    with linear probing, where all keys of a batch probe together.
    """

    def __init__(self) -> None:
        self.count = 0
        self._keys: list[Array] = []
        """The known keys in the order of their ids."""
        self._range = (0, -1)
        self._ids = EMPTY
        """For each slot, 1 + the id; 0 if it is free."""
        self._low = 0
        self._slot_keys: Array | None = None
        """None while keys are their own slots."""

    def assign(self, keys: Array) -> tuple[Array, Array]:
        """Return each key's id, and the ascending indexes of the first occurrences of new keys."""
        if (rebuild := self._rebuild_for(keys)) is not None:
            rebuild()
        return self._assign(keys)

    async def assign_growing(self, keys: Array) -> tuple[Array, Array]:
        """Like :meth:`assign`, for a table that may be too large to rebuild on the event loop."""
        if (rebuild := self._rebuild_for(keys)) is not None:
            await compute(self.count, rebuild)
        return self._assign(keys)

    def _assign(self, keys: Array) -> tuple[Array, Array]:
        slots = self._slots(keys)
        ids, firsts = self._ids.take(slots), EMPTY
        if len(missing := (ids <= 0).nonzero()[0]):
            slots = slots.take(missing)
            self._ids[slots[::-1]] = missing[::-1]  # the last assignment to a slot stays
            is_first = self._ids.take(slots) == missing
            firsts = missing[is_first]
            self._ids[slots[is_first]] = np.arange(self.count + 1, self.count + 1 + len(firsts))
            ids[missing] = self._ids.take(slots)
            self.count += len(firsts)
            self._keys.append(keys.take(firsts))
        ids -= 1
        return ids, firsts

    def _rebuild_for(self, keys: Array) -> Callable[[], None] | None:
        """Return the work that makes room for ``keys``, if there is any."""
        most = self.count + len(keys)
        if self._slot_keys is not None:
            size = (4 if most <= _QUADRUPLED_MAX else 2) * most
            return partial(self._rebuild, size, hashing=True) if 2 * most > len(self._ids) else None
        low, high = int(keys.min()), int(keys.max())
        if self.count:
            low, high = min(low, self._range[0]), max(high, self._range[1])
        self._range = low, high
        if self._low <= low and high < self._low + len(self._ids):
            return None
        if (span := high - low + 1) > max(_DIRECT_SPAN_MIN, _DIRECT_SPAN_PER_KEY * most):
            size = (3 if most <= _QUADRUPLED_MAX else 2) * most
            return partial(self._rebuild, size, hashing=True)
        self._low = max(low - span // 2, INT_MIN)
        return partial(self._rebuild, 2 * span, hashing=False)

    def _rebuild(self, size: int, *, hashing: bool) -> None:
        size = 1 << size.bit_length() if hashing else size
        self._ids = np.zeros(size, np.int64)
        self._slot_keys = np.zeros(size, np.int64) if hashing else None
        if self.count:
            self._keys = [np.concatenate(self._keys)]
            self._ids[self._slots(self._keys[0])] = np.arange(1, self.count + 1)

    def _slots(self, keys: Array) -> Array:
        """Return the slot of each key. A new key claims one, whose id is then -1."""
        if (known := self._slot_keys) is None:
            return keys - self._low
        slots = hashed(keys, len(known).bit_length() - 1)
        unsettled = ((known.take(slots) != keys) | (self._ids.take(slots) == 0)).nonzero()[0]
        while len(unsettled):
            probed, some = slots.take(unsettled), keys.take(unsettled)
            is_free = self._ids.take(probed) == 0
            known[probed[is_free]], self._ids[probed[is_free]] = some[is_free], -1
            unsettled = unsettled[known.take(probed) != some]
            slots[unsettled] = (slots.take(unsettled) + 1) & (len(known) - 1)
        return slots


def repeats_in(vector: Vector) -> tuple[Array, Array] | None:
    """Group identical values, if the vector's form tells them, as :meth:`DenseIds.assign` does."""
    if len(vector) < REPEATED_ROWS_MIN:
        return None
    if type(vector) is Repeated:
        return DenseIds().assign(vector.indexes)
    if type(vector) is Numbers and vector.mask is None and vector.data.dtype.kind == "i":
        return DenseIds().assign(vector.data)
    return DenseIds().assign(vector.codes) if isinstance(vector, Coded) else None


class _ColumnIds:
    """Ids for the values of one key column. It stays in numpy while the vectors have one type."""

    def __init__(self) -> None:
        self.size_bytes = 0
        self._typed: DenseIds | None = DenseIds()
        self._domain: object = None
        self._firsts: list[Vector] = []
        self._objects: dict[Hashable, int] = {}

    async def assign(self, run: ExecutionContext, vector: Vector) -> tuple[Array, Array]:
        domain, keys = _integer_keys(vector)
        if self._typed is not None:
            if keys is not None and (self._domain is None or self._domain is domain):
                ids, firsts = await self._typed.assign_growing(keys)
                self._domain = domain
                self._firsts.append(vector.take(firsts))
                self.size_bytes += _TYPED_KEY_BYTES * len(firsts)
                return ids, firsts
            self._typed = None
            while self._firsts:
                await self._of_values(run, self._firsts.pop(0))
        if type(vector) is Scalar:
            keys = np.zeros(len(vector), np.int64)
        elif type(vector) is Repeated:
            keys = vector.indexes
        if keys is None:
            return await self._of_values(run, vector)
        local, distinct = DenseIds().assign(keys)
        ids, firsts = await self._of_values(run, vector.take(distinct))
        return ids.take(local), distinct.take(firsts)

    async def _of_values(self, run: ExecutionContext, vector: Vector) -> tuple[Array, Array]:
        known = self._objects
        ids: list[int] = []
        firsts: list[int] = []
        for begin in range(0, len(vector), BATCH):
            part = vector.take(np.arange(begin, min(begin + BATCH, len(vector))))
            for value in part.values():
                ids.append(known.setdefault(self._key_of(run, value), count := len(known)))
                if len(known) > count:
                    firsts.append(len(ids) - 1)
                    self.size_bytes += _OBJECT_KEY_BYTES + run.held(value)
                run.work += 1
                if run.work > PAUSE_AFTER:
                    await run.pause()
        return np.array(ids, np.int64), np.array(firsts, np.int64)

    @staticmethod
    def _key_of(run: ExecutionContext, value: Datum) -> Hashable:
        if type(value) in BULKY:
            run.examine(value)
        return equivalence_key(value)


def _integer_keys(vector: Vector) -> tuple[object, Array | None]:
    """Return a domain, and integers that are equal exactly for its equivalent values."""
    if isinstance(vector, Coded):
        return vector.domain, vector.codes
    if type(vector) is not Numbers:
        return None, None
    data = vector.data
    if data.dtype.kind == "f":  # all NaNs are one value, and -0.0, which is INT_MIN, is 0.0
        keys = np.where(np.isnan(data), np.nan, data + 0.0).view(np.int64)
    elif (keys := data.astype(np.int64, copy=False)).min() == INT_MIN:
        return None, None
    return data.dtype.type, keys if vector.mask is None else np.where(vector.mask, INT_MIN, keys)


class Grouper:
    """Ids for the distinct combinations of one or more key columns."""

    def __init__(self, width: int) -> None:
        self.count = 0
        self._columns = [_ColumnIds() for _ in range(width)]
        self._pairs = [DenseIds() for _ in range(width - 1)]

    @property
    def size_bytes(self) -> int:
        pairs = _TYPED_KEY_BYTES * sum(it.count for it in self._pairs)
        return pairs + sum(it.size_bytes for it in self._columns)

    async def assign(self, run: ExecutionContext, keys: Sequence[Vector]) -> tuple[Array, Array]:
        """Return each row's group, and the ascending indexes of the rows that start new ones."""
        ids, firsts = await self._columns[0].assign(run, keys[0])
        for column, pairs, key in zip(self._columns[1:], self._pairs, keys[1:], strict=True):
            more, _ = await column.assign(run, key)
            ids, firsts = await pairs.assign_growing(pair_keys(ids, more))
        self.count += len(firsts)
        await run.spend(len(keys) * (10 + len(ids) // _ROWS_PER_WORK))
        return ids, firsts
