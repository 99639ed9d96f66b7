"""Dense ids: a vectorized hash table, for grouping keys and for the visited set of a search."""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, Protocol

import numpy as np

from cluster_core.columns.primitives.arrays import (
    EMPTY,
    VECTOR_ROWS,
    Array,
    Postings,
    Spend,
    compute,
    hashed,
)
from cluster_core.graph.model.values import INT_MIN

__all__ = ["DenseIds"]

_FEW_KEYS: Final = 500
"""Up to here, a dictionary is faster than the fixed cost of the numpy calls."""
_DIRECT_SPAN_MIN: Final = 1 << 16
_DIRECT_SPAN_PER_KEY: Final = 8
_QUADRUPLED_MAX: Final = 1 << 18
"""A hash table with more keys only doubles, so that it takes at most 32 bytes for each."""
_KEYS_PER_WORK: Final = 100
_UNCACHED_ROWS: Final = 16_384
"""The keys assigned between yields in a table that exceeds the processor's cache."""
_NO_SLOTS: Final = np.zeros(0, np.int32)


class Spends(Protocol):
    @property
    def spend(self) -> Spend: ...


class _Layout(NamedTuple):
    slots: int
    keys: int
    """The most keys that fit."""
    low: int | None
    """The key of the first slot, or None for a hash table."""

    @property
    def size_bytes(self) -> int:
        return 4 * self.slots + 8 * self.keys


class DenseIds:
    """A table from 64-bit integers to consecutive ids.

    The first few keys are kept in a dictionary. Beyond them, keys within a narrow range are their
    own slots. Otherwise it is an open-addressing hash table with linear probing, where all keys of
    a batch probe together.
    """

    def __init__(self) -> None:
        self.count = 0
        self._few: dict[int, int] | None = {}
        self._layout = _Layout(0, 0, 0)
        self._range = (0, -1)
        self._slots = _NO_SLOTS
        """For each slot, 1 + the id; 0 if it is free."""
        self._keys = EMPTY
        """The keys, at 1 + their ids."""

    @property
    def keys(self) -> Array:
        """The known keys in the order of their ids."""
        if self._few is not None:
            return np.fromiter(self._few, np.int64, self.count)
        return self._keys[1 : self.count + 1]

    @property
    def size_bytes(self) -> int:
        return self._layout.size_bytes

    def find(self, keys: Array) -> Array:
        """Return each key's id, or -1 for an unknown key."""
        table, low = self._slots, self._layout.low
        if self._few is not None:
            if len(keys) <= _FEW_KEYS or not self.count:
                return np.array([self._few.get(key, -1) for key in keys.tolist()], np.int64)
            return Postings().extended(self.keys, np.arange(1, self.count + 1)).lookup(keys) - 1
        slots = hashed(keys, len(table).bit_length() - 1) if low is None else keys - low
        ids = table.take(slots, mode="clip").astype(np.int64)
        unsettled = ((ids != 0) & (self._keys.take(ids) != keys)).nonzero()[0]
        while low is None and len(unsettled):
            slots[unsettled] += 1
            ids[unsettled] = probed = table.take(slots.take(unsettled), mode="wrap")
            unsettled = unsettled[(probed != 0) & (self._keys.take(probed) != keys.take(unsettled))]
        ids[unsettled] = 0
        return ids - 1

    def assign(self, keys: Array) -> tuple[Array, Array]:
        """Return each key's id, and the ascending indexes of the first occurrences of new keys."""
        if (assigned := self._assign_few(keys)) is not None:
            return assigned
        if (layout := self._layout_for(keys)) is not None:
            self._rebuild(layout)
        return self._assign(keys)

    async def assign_growing(
        self, run: Spends, keys: Array, keep: Callable[[int], None]
    ) -> tuple[Array, Array]:
        """Like :meth:`assign`, for a table that may be too large to rebuild on the event loop.

        Memory is accounted for before it is allocated.
        """
        if (assigned := self._assign_few(keys)) is not None:
            await run.spend(10)
            return assigned
        if (layout := self._layout_for(keys)) is not None:
            keep(layout.size_bytes - self.size_bytes)
            await compute(self.count, partial(self._rebuild, layout))
        if self.count <= VECTOR_ROWS:
            await run.spend(10 + len(keys) // _KEYS_PER_WORK)
            return self._assign(keys)
        ids, firsts = [], []
        for begin in range(0, len(keys), _UNCACHED_ROWS):
            some, new = self._assign(keys[begin : begin + _UNCACHED_ROWS])
            ids.append(some)
            firsts.append(begin + new)
            await run.spend(10 + len(some) // 8)
        return np.concatenate(ids), np.concatenate(firsts)

    def _assign_few(self, keys: Array) -> tuple[Array, Array] | None:
        """Assign by the dictionary, or return None if it is outgrown."""
        few, before = self._few, self.count
        if few is None or before + len(keys) > _FEW_KEYS:
            return None
        ids = np.array([few.setdefault(key, len(few)) for key in keys.tolist()], np.int64)
        self.count = len(few)
        return ids, np.maximum.accumulate(ids).searchsorted(np.arange(before, self.count))

    def _assign(self, keys: Array) -> tuple[Array, Array]:
        table, count = self._slots, self.count
        slots = self._probed(keys) if self._layout.low is None else keys - self._layout.low
        ids, firsts = table.take(slots), EMPTY
        if len(missing := ((ids == 0) | (ids > count)).nonzero()[0]):
            slots = slots.take(missing)
            table[slots[::-1]] = missing[::-1]  # the last assignment to a slot stays
            is_first = table.take(slots) == missing
            firsts = missing[is_first]
            self.count += len(firsts)
            table[slots[is_first]] = np.arange(count + 1, self.count + 1)
            self._keys[count + 1 : self.count + 1] = keys.take(firsts)
            ids[missing] = table.take(slots)
        return np.subtract(ids, 1, dtype=np.int64), firsts

    def _probed(self, keys: Array) -> Array:
        """Return the slot of each key. A new key claims one with the id ``count`` + its index."""
        table, known, first = self._slots, self._keys, self.count + 1
        known[first : first + len(keys)] = keys
        slots = hashed(keys, len(table).bit_length() - 1)
        ids = table.take(slots)
        unsettled = ((known.take(ids) != keys) | (ids == 0)).nonzero()[0]
        while len(unsettled):
            probed = slots.take(unsettled)
            is_free = table.take(probed) == 0
            table[probed[is_free]] = first + unsettled[is_free]
            unsettled = unsettled[known.take(table.take(probed)) != keys.take(unsettled)]
            slots[unsettled] = (slots.take(unsettled) + 1) & (len(table) - 1)
        return slots

    def _layout_for(self, keys: Array) -> _Layout | None:
        """Return a layout that has room for ``keys``, unless the present one has."""
        most, (slots, room, first) = self.count + len(keys), self._layout
        if first is not None:
            low, high = int(keys.min()), int(keys.max())
            if self._few:
                self._range = min(self._few), max(self._few)
            if self.count:
                low, high = min(low, self._range[0]), max(high, self._range[1])
            self._range, span = (low, high), high - low + 1
            if first <= low and high < first + slots and min(most, span) <= room:
                return None
            if span <= max(_DIRECT_SPAN_MIN, _DIRECT_SPAN_PER_KEY * most):
                return _Layout(2 * span, 2 * min(most, span), max(low - span // 2, INT_MIN))
        elif most <= room:
            return None
        slots = 1 << ((4 if most <= _QUADRUPLED_MAX else 2) * most).bit_length()
        return _Layout(slots, slots // 2, None)

    def _rebuild(self, layout: _Layout) -> None:
        """Frees the old slots first and works in chunks, so it needs little beyond ``layout``."""
        keys, self._slots, self._few = self.keys, _NO_SLOTS, None
        self._layout, self._keys = layout, np.empty(1 + layout.keys, np.int64)
        self._keys[1 : 1 + len(keys)] = keys
        keys = self.keys
        self._slots = table = np.zeros(layout.slots, np.int32)
        for begin in range(0, len(keys), VECTOR_ROWS):
            some = keys[begin : begin + VECTOR_ROWS]
            ids = np.arange(begin + 1, begin + 1 + len(some))
            if layout.low is not None:
                table[some - layout.low] = ids
                continue
            slots = hashed(some, len(table).bit_length() - 1)
            while len(ids):
                is_free = table.take(slots) == 0
                table[slots[is_free]] = ids[is_free]
                is_left = table.take(slots) != ids
                ids, slots = ids[is_left], (slots[is_left] + 1) & (len(table) - 1)
