"""Sort operator: ``ORDER BY``, with top-k selection under a ``LIMIT``.

Each sort key becomes arrays whose numeric order is Cypher's order, and numpy sorts by those. Values
other than typed numbers are ranked first, by a merge sort that can yield.
"""

from __future__ import annotations

import operator
from dataclasses import dataclass, field
from functools import partial
from heapq import merge, nlargest, nsmallest
from itertools import repeat
from typing import Any, Final

import numpy as np

from cluster_core.columns.arrays import VECTOR_ROWS, Array, compute
from cluster_core.cypher.comparison import sort_key
from cluster_core.cypher.runtime.batches import Batch, RowBatch, joined
from cluster_core.cypher.runtime.context import BATCH, BULKY, PAUSE_AFTER, ExecutionContext
from cluster_core.cypher.runtime.evaluators import Evaluator
from cluster_core.cypher.runtime.grouping import repeats_in
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage, BlockingStage
from cluster_core.cypher.runtime.rows import Amount, bounds_of
from cluster_core.cypher.runtime.vectors import (
    Numbers,
    Scalar,
    Strings,
    Vector,
    concatenated,
    narrowed,
    objects_in,
)

__all__ = ["Sort"]

_KEY_BYTES: Final = 120
_TYPED_KEY_BYTES: Final = 24
_TOP_MAX: Final = 5_000
"""The largest limit for top-k selection. Above it, all rows are kept and sorted."""


@dataclass
class Sort(BatchStage, BlockingStage):
    """A stable sort, with its ``SKIP`` and ``LIMIT``."""

    keys: list[tuple[Evaluator, bool]]
    """Each key, and True if it is descending."""
    skip: Amount | None
    limit: Amount | None
    presorted: int | None
    """The slot that is true in a batch if no later row has an earlier first key than its last."""
    bounds: tuple[int, int | None] | None = None
    held: list[tuple[Batch, list[Vector]]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.limit_batches(key for key, _ in self.keys)

    async def accept(self, batch: Batch) -> Batches:
        _, end = self.bounds = self.bounds or await bounds_of(self, self.skip, self.limit)
        keys = [await key.vector(self.run, batch) for key, _ in self.keys]
        if end is None or end > _TOP_MAX:
            await self._hold(batch, keys)
        else:
            await self._select(batch, keys, max(end, 1))
        yield []

    async def _select(self, batch: Batch, keys: list[Vector], count: int) -> None:
        """Keep the best ``count`` rows, and up to as many others as fill a batch."""
        last = np.array([len(batch) - 1])
        is_ordered = (
            self.presorted is not None and batch.column(self.presorted).take(last).values()[0]
        )
        latest = keys[0].take(last)
        if len(batch) > 2 * count and (best := _best(keys[0], self.keys[0][1], count)) is not None:
            batch, keys = batch.take(best), [key.take(best) for key in keys]
        await self._hold(batch, keys)
        if is_ordered or sum(len(it) for it, _ in self.held) > 2 * count + BATCH // 2:
            batch, keys, order = await self._sorted()
            self.release()
            await self._hold(batch.take(order[:count]), [key.take(order[:count]) for key in keys])
            if is_ordered and len(order) >= count:
                worst = keys[0].take(order[count - 1 : count])
                self.satisfied = self._precedes(worst.values()[0], latest.values()[0])

    def _precedes(self, worst: Any, latest: Any) -> bool:
        """Return True if no row whose first key is ``latest`` or after it can replace ``worst``."""
        one, other = sort_key(worst), sort_key(latest)
        if one == other:
            return len(self.keys) == 1
        return (one > other) == self.keys[0][1]

    async def _hold(self, batch: Batch, keys: list[Vector]) -> None:
        run = self.run
        for key in keys:
            self.keep((_TYPED_KEY_BYTES if type(key) is Numbers else _KEY_BYTES) * len(key))
            for value in objects_in(key):
                if type(value) in BULKY:
                    self.keep(run.examine(value) * (1 if type(value) is str else 3))
                    await run.spend(0)
        await self.count_batch(batch)
        self.held.append((batch, keys))

    async def _sorted(self) -> tuple[Batch, list[Vector], Array]:
        """Remove the held rows. Return them with their keys and the indexes that sort them."""
        held, self.held = self.held, []
        keys = [concatenated(parts) for parts in zip(*(it for _, it in held), strict=True)]
        batch, arrays = joined([it for it, _ in held]), list[Array]()
        for key, (_, descending) in zip(keys, self.keys, strict=True):
            ascending = await _order_arrays(self.run, key)
            arrays += map(_reversed, ascending) if descending else ascending
        await self.run.spend(10 + min(len(batch), VECTOR_ROWS) * len(arrays) // 10)
        if not arrays:
            return batch, keys, np.arange(len(batch))
        return batch, keys, await compute(len(batch), partial(np.lexsort, arrays[::-1]))

    async def finish(self) -> Batches:
        begin, end = self.bounds or await bounds_of(self, self.skip, self.limit)
        if self.held:
            batch, _, order = await self._sorted()
            order, size = order[begin:end], BATCH if type(batch) is RowBatch else VECTOR_ROWS
            for start in range(0, len(order), size):
                yield batch.take(order[start : start + size])


def _best(key: Vector, descending: bool, count: int) -> Array | None:
    """Return the indexes of the first ``count`` keys and of their ties, if that is cheap."""
    if type(key) is Strings and key.nulls() is None:
        texts = key.values()
        bound = (nlargest if descending else nsmallest)(count, texts)[-1]
        tests = map(operator.ge if descending else operator.le, texts, repeat(bound))
        return np.frombuffer(bytes(tests), np.bool_).nonzero()[0]
    if type(typed := narrowed(key)) is not Numbers:
        return None
    data = typed.data
    if data.dtype.kind == "f" or typed.mask is not None:  # ties only add candidates
        is_last = np.isnan(data) if typed.mask is None else np.isnan(data) | typed.mask
        data = np.where(is_last, np.inf, data)
    data = _reversed(data) if descending else data
    found: Array = (data <= np.partition(data, count - 1)[count - 1]).nonzero()[0]
    return found


def _reversed(data: Array) -> Array:
    return -data if data.dtype.kind == "f" else ~data


async def _order_arrays(run: ExecutionContext, key: Vector) -> list[Array]:
    """Return arrays, the most significant first, that sort as ``key`` does in ascending order."""
    if type(key) is Scalar:
        return []
    if (
        type(key) is not Numbers
        and len(key) <= VECTOR_ROWS
        and (repeats := repeats_in(key)) is not None
    ):
        ids, distinct = repeats
        return [(await _ranks(run, key.take(distinct))).take(ids)]
    if type(typed := narrowed(key)) is not Numbers:
        return [await _ranks(run, key)]
    data, flags = typed.data, []
    if typed.mask is not None:
        data, flags = np.where(typed.mask, data.dtype.type(0), data), [typed.mask]
    if data.dtype.kind == "f" and (is_nan := np.isnan(data)).any():
        data, flags = np.where(is_nan, 0.0, data), [*flags, is_nan]
    return [*flags, data]


async def _ranks(run: ExecutionContext, key: Vector) -> Array:
    """Return the rank of each value in Cypher's order. Equivalent values have the same rank."""
    keys: list[tuple[Any, ...]] = []
    runs: list[list[int]] = []
    for begin in range(0, len(key), BATCH):
        places = np.arange(begin, min(begin + BATCH, len(key)))
        for value in key.take(places).values():
            if type(value) in BULKY:
                run.examine(value)
                await run.spend(0)
            keys.append(sort_key(value))
        runs.append(sorted(places.tolist(), key=keys.__getitem__))
        await run.spend(2 * len(places))
    ranks, rank, previous = [0] * len(keys), 0, None
    for index in merge(*runs, key=keys.__getitem__):
        if keys[index] != previous:
            rank, previous = rank + 1, keys[index]
        ranks[index] = rank
        run.work += 2
        if run.work > PAUSE_AFTER:
            await run.pause()
    return np.array(ranks, np.int64)
