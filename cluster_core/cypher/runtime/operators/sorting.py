"""Sort operator: ``ORDER BY``, with top-k selection under a ``LIMIT``.

Each sort key becomes arrays whose numeric order is Cypher's order, and numpy sorts by those. Values
other than typed numbers are ranked first: many strings or temporal values in arrays (``ranks.py``),
and any others by a merge sort that can yield.

The rows stay in *blocks* of about one batch, and each output batch is gathered from them. No step
on the event loop therefore handles all rows.
"""

import operator
from array import array
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from heapq import merge, nlargest, nsmallest
from itertools import repeat
from typing import Any, Final, NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import VECTOR_ROWS, Array, compute
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch, RowBatch, joined
from cluster_core.cypher.runtime.context import BATCH, BULKY, PAUSE_AFTER, emptying
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.grouping import LONG_KEY_BYTES, repeats_in
from cluster_core.cypher.runtime.operators.identities import Tie
from cluster_core.cypher.runtime.operators.ranks import typed_ranks
from cluster_core.cypher.runtime.operators.rows import Amount, bounds_of, within
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage, BlockingStage
from cluster_core.cypher.runtime.vectors import (
    Coded,
    Numbers,
    Scalar,
    Strings,
    Texts,
    Vector,
    concatenated,
    count_of,
    integers,
    is_nested,
    narrowed,
    temporals_of,
)
from cluster_core.cypher.semantics.comparison import sort_key
from cluster_core.cypher.semantics.sizes import ITEM_BYTES
from cluster_core.cypher.values import Datum

__all__ = ["Block", "Sort"]

_KEY_BYTES: Final = 32
"""For each row and key: the key, its sort array, and the indexes and buffers of the sort."""
_RANKED_BYTES: Final = 80
"""The sort key of a value that is ranked."""
_NUMBERS_PER_WORK: Final = 4
"""For many input rows at once, all rows are sorted, which top-k selection for each would avoid."""
_BLOCK_BYTES: Final = 16 << 20
"""Blocks and output batches of long lists have fewer rows, since joining them copies the items."""
_TOP_MAX: Final = 5_000
"""The largest limit for top-k selection. Above it, all rows are kept and sorted."""


class Block(NamedTuple):
    rows: Batch
    keys: list[Vector]


def _joined(blocks: list[Block]) -> Block:
    if len(blocks) == 1:
        return blocks[0]
    keys = [concatenated(parts) for parts in zip(*(it.keys for it in blocks), strict=True)]
    return Block(joined([it.rows for it in blocks]), keys)


@dataclass
class Sort(BatchStage, BlockingStage):
    """A stable sort, with its ``SKIP`` and ``LIMIT``.

    With ``outer``, the input row is the first key, and the bounds apply to each.
    """

    by_outer_row = True

    keys: list[tuple[Evaluator, bool]]
    """Each key, and True if it is descending."""
    skip: Amount | None
    limit: Amount | None
    presorted: int | None
    """The slot that is true in a batch if no later row has an earlier first key than its last."""
    ties: Sequence[Tie] = ()
    """Further ascending keys, which are read only if ``keys`` leave the order open."""
    bounds: tuple[int, int | None] | None = None
    blocks: list[Block] = field(default_factory=list)
    recent: list[Block] = field(default_factory=list)
    """The batches that form the next block."""
    recent_rows: int = 0
    recent_bytes: int = 0
    runs: list[list[tuple[Any, ...]]] = field(default_factory=list)
    """The sorted runs of the key that is being ranked."""
    long_keys: set[int] = field(default_factory=set)
    """The addresses of the long lists and maps among the keys that are held."""

    def release(self) -> None:
        super().release()
        self.long_keys.clear()

    def expressions(self) -> list[Evaluator]:
        return [key for key, _ in self.keys]

    @property
    def _directions(self) -> list[bool]:
        return [descending for _, descending in self.keys]

    async def _keys_of(self, batch: Batch) -> list[Vector]:
        return [await key.vector(self.run, batch) for key, _ in self.keys]

    async def accept(self, batch: Batch) -> Batches:
        _, end = self.bounds = self.bounds or await bounds_of(self, self.skip, self.limit)
        keys = await self._keys_of(batch)
        if self.outer is not None:
            if end is not None and self.run.charge_group is not None:
                is_numeric = all(type(key) is Numbers for key in keys)
                self.run.charge_group(len(batch) // (_NUMBERS_PER_WORK if is_numeric else 1))
            await self._hold(batch, [Numbers(self.outer.owners(batch)), *keys])
        elif end is None or end > _TOP_MAX:
            await self._hold(batch, keys)
        else:
            await self._select(batch, keys, max(end, 1))
        yield []

    async def _select(self, batch: Batch, keys: list[Vector], count: int) -> None:
        """Keep the best ``count`` rows, and up to as many others as fill a batch."""
        is_ordered, latest = False, None
        if self.presorted is not None:
            last = np.array([len(batch) - 1])
            is_ordered = batch.column(self.presorted).take(last).values()[0]
            latest = keys[0].take(last)
        await self._hold(*self._contenders(batch, keys, count))
        if is_ordered or self.blocks or self.recent_rows > 2 * count + BATCH // 2:
            self._end_block()
            (batch, keys), self.blocks = (block := _joined(self.blocks)), []
            order = await self._order([block])
            self.release()
            await self._hold(batch.take(order[:count]), [key.take(order[:count]) for key in keys])
            if is_ordered and latest is not None and len(order) >= count:
                worst = keys[0].take(order[count - 1 : count])
                self.satisfied = self._precedes(worst.values()[0], latest.values()[0])

    def _contenders(self, batch: Batch, keys: list[Vector], count: int) -> Block:
        """Drop rows whose first key shows that they are not among the best ``count``."""
        if len(batch) <= 2 * count or (best := _best(keys[0], self._directions[0], count)) is None:
            return Block(batch, keys)
        return Block(batch.take(best), [key.take(best) for key in keys])

    def _precedes(self, worst: Any, latest: Any) -> bool:
        """Return True if no row whose first key is ``latest`` or after it can replace ``worst``."""
        one, other = sort_key(worst), sort_key(latest)
        if one == other:
            return len(self.keys) == 1  # an index lists equal keys in the order of ``ties``
        return (one > other) == self.keys[0][1]

    async def _hold(self, batch: Batch, keys: list[Vector]) -> None:
        run = self.run
        for key in keys:
            self.keep(_KEY_BYTES * len(key))
            if is_nested(key):  # the sort key of each item
                self.keep(3 * ITEM_BYTES * min(count_of(key), sum(map(len, key.children()))))
            elif type(key) is Texts:
                self.keep(key.buffer.size_bytes)
            for value in key.objects():
                is_new = type(value) in BULKY and id(value) not in self.long_keys
                size = run.examine(value) if is_new else ITEM_BYTES
                if size >= LONG_KEY_BYTES and type(value) is not str:
                    self.long_keys.add(id(value))
                self.keep(3 * size if is_new and type(value) is not str else size)
                await run.spend(1)
        before = self.kept_bytes
        await self.count_batch(batch)
        if self.recent_rows + len(batch) > VECTOR_ROWS or self.recent_bytes > _BLOCK_BYTES:
            self._end_block()
        self.recent_bytes += self.kept_bytes - before if type(batch) is ColumnBatch else 0
        self.recent.append(Block(batch, keys))
        self.recent_rows += len(batch)

    def _end_block(self) -> None:
        if self.recent:
            self.blocks.append(_joined(self.recent))
            self.recent, self.recent_rows, self.recent_bytes = [], 0, 0

    async def _order(self, blocks: list[Block]) -> Array:
        """Return the indexes that sort the rows of ``blocks``."""
        count, keys = sum(len(it.rows) for it in blocks), list[tuple[Vector, bool]]()
        directions = [False] * (self.outer is not None) + self._directions
        for index, descending in enumerate(directions):
            if (key := await self._numbers([it.keys[index] for it in blocks], count)) is not None:
                keys.append((key, descending))
        await self.run.spend(10 + min(count, VECTOR_ROWS) * len(keys) // 10)
        order = await compute(count * len(keys), partial(_lexsort, keys, count))
        for tie in self.ties:
            if not await compute(count * len(keys), partial(_has_ties, keys, order)):
                break
            parts = []
            for block in blocks:
                parts.append(tie.by_id(block.rows))
                await self.run.spend(len(block.rows) // 4)
            if (key := await self._numbers(parts, count)) is not None:
                keys.append((key, False))
                order = await compute(count * len(keys), partial(_lexsort, keys, count))
        return order

    async def _numbers(self, parts: list[Vector], count: int) -> Vector | None:
        """Return numbers that sort as the ``count`` keys in ``parts`` do, or None if all tie."""
        first = parts[0]
        if all(type(it) is type(first) is Scalar and it.value is first.value for it in parts):
            return None
        typed = []
        for part in parts:
            typed.append(narrowed(part))
            await self.run.spend(len(part) // 16 if typed[-1] is not part else 0)
        known = [it for it in typed if type(it) is not Scalar or it.value is not None]
        if (
            len({it.data.dtype if type(it) is Numbers else None for it in known}) == 1
            and type(known[0]) is Numbers
        ):
            return await compute(count, partial(concatenated, typed))
        if len(parts) == 1 and (repeats := repeats_in(first)) is not None:
            return Numbers((await self._ranks([first.take(repeats[1])])).take(repeats[0]))
        coded = [it for it in parts if isinstance(it, Coded)]
        if len(coded) == len(parts) > 1 and all(it.domain is coded[0].domain for it in coded):
            return Numbers(await self._ranks_of_codes(coded, count))
        return Numbers(await self._ranks(parts))

    async def _ranks_of_codes(self, parts: list[Coded], count: int) -> Array:
        """Like :meth:`_ranks`, but each distinct value is ranked once."""
        table = DenseIds()
        ids = [(await table.assign_growing(self.run, it.codes, self.keep))[0] for it in parts]
        ranks = await self._ranks([parts[0].with_codes(table.keys)])
        self.keep(-table.size_bytes)
        ranked: Array = await compute(count, lambda: ranks.take(np.concatenate(ids)))
        return ranked

    async def _ranks(self, parts: Sequence[Vector]) -> Array:
        """Return the rank of each value in Cypher's order. Equivalent values have the same rank."""
        run, count = self.run, 0
        if (ranks := await typed_ranks(run, parts)) is not None:
            return ranks
        merged: list[Iterator[tuple[tuple[Any, ...], int]]] = []
        long: dict[int, tuple[Datum, int]] = {}
        copies, originals = array("q"), array("q")
        for part in parts:
            for begin in range(0, len(part), BATCH):
                values = part.take(np.arange(begin, min(begin + BATCH, len(part)))).values()
                self.keep(_RANKED_BYTES * len(values))
                keys: list[tuple[Any, ...]] = []
                for place, value in enumerate(values, count):
                    if long and id(value) in long:
                        copies.append(place)
                        originals.append(long[id(value)][1])
                        keys.append(())
                        continue
                    if type(value) in BULKY:
                        if run.examine(value) >= LONG_KEY_BYTES and type(value) is not str:
                            long[id(value)] = value, place
                        await run.spend(0)
                    keys.append(sort_key(value))
                order = sorted(range(len(keys)), key=keys.__getitem__)
                self.runs.append(keys := [keys[it] for it in reversed(order)])
                places = array("q", [count + it for it in order])
                merged.append(zip(map(list.pop, repeat(keys, len(keys))), places, strict=True))
                count += len(keys)
                await run.spend(2 * len(keys))
        ranks, rank, previous = np.empty(count, np.int64), 0, None
        for key, index in merge(*merged):  # it frees the keys as it goes
            if key != previous:
                rank, previous = rank + 1, key
            ranks[index] = rank
            run.work += 3
            if run.work > PAUSE_AFTER:
                await run.pause()
        if copies:
            ranks[np.asarray(copies)] = ranks.take(originals)
        self.runs.clear()
        self.keep(-_RANKED_BYTES * count)
        return ranks

    async def finish(self) -> Batches:
        begin, end = self.bounds or await bounds_of(self, self.skip, self.limit)
        self._end_block()
        if not self.blocks:
            return
        order = await self._order(self.blocks)
        if self.outer is None:
            order = order[begin:end]
        elif begin or end is not None:
            owners = np.concatenate([integers(it.keys[0]) for it in self.blocks]).take(order)
            order = order[within(self.outer.ranks(owners), begin, end)]
        async with aclosing(self._rows_at(order)) as outputs:
            async for output in outputs:
                yield output

    async def _rows_at(self, order: Array) -> AsyncGenerator[Batch]:
        blocks = [it.rows for it in self.blocks]
        size = BATCH if all(type(it) is RowBatch for it in blocks) else VECTOR_ROWS
        fitting = sum(map(len, blocks)) * _BLOCK_BYTES // max(self.kept_bytes, 1)
        size = min(size, max(fitting, BATCH))
        for start in range(0, len(order), size):
            yield await self._gathered(blocks, order[start : start + size])

    async def _gathered(self, blocks: list[Batch], indexes: Array) -> Batch:
        """Return the rows at ``indexes`` of the concatenation of ``blocks``."""
        if len(blocks) == 1:
            return blocks[0].take(indexes)
        starts = np.cumsum([0, *map(len, blocks)])
        ascending = indexes.argsort()
        indexes = indexes.take(ascending)
        cuts, parts = indexes.searchsorted(starts), []
        for number in np.diff(cuts).nonzero()[0].tolist():
            part = blocks[number].take(indexes[cuts[number] : cuts[number + 1]] - starts[number])
            columns = list(map(part.column, part.slots)) if isinstance(part, ColumnBatch) else ()
            await self.run.spend(10 + len(part) * (1 + len(columns)) // 20)
            parts.append(part)
        places = np.empty_like(ascending)
        places[ascending] = np.arange(len(places))
        return joined(parts).take(places)

    def freeing(self) -> Iterator[None]:
        for keys in self.runs:
            keys.clear()
            yield
        yield from emptying(self.blocks)
        yield from super().freeing()


def _best(key: Vector, descending: bool, count: int) -> Array | None:
    """Return the indexes of the first ``count`` keys and of their ties, if that is cheap."""
    if type(key) in (Strings, Texts) and key.nulls() is None:
        texts = key.values()
        bound = (nlargest if descending else nsmallest)(count, texts)[-1]
        tests = map(operator.ge if descending else operator.le, texts, repeat(bound))
        return np.frombuffer(bytes(tests), np.bool_).nonzero()[0]
    if type(key) is not Scalar and (temporals := temporals_of(key)) is not None:
        key = Numbers(temporals.ranks(), temporals.mask)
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


def _has_ties(keys: list[tuple[Vector, bool]], order: Array) -> bool:
    is_tied = np.ones(len(order) - 1, np.bool_)
    for data in _sort_arrays(keys):
        ordered = data.take(order)
        is_tied &= ordered[1:] == ordered[:-1]
    return bool(is_tied.any())


def _lexsort(keys: list[tuple[Vector, bool]], count: int) -> Array:
    """Return the indexes that sort by these numbers."""
    return np.lexsort(_sort_arrays(keys)[::-1]) if keys else np.arange(count)


def _sort_arrays(keys: list[tuple[Vector, bool]]) -> list[Array]:
    """Null and NaN come last in ascending order."""
    arrays: list[Array] = []
    for key, descending in keys:
        assert type(key) is Numbers
        data, flags = key.data, []
        if key.mask is not None:
            data, flags = np.where(key.mask, data.dtype.type(0), data), [key.mask]
        if data.dtype.kind == "f" and (is_nan := np.isnan(data)).any():
            data, flags = np.where(is_nan, 0.0, data), [*flags, is_nan]
        arrays += map(_reversed, [*flags, data]) if descending else [*flags, data]
    return arrays
