"""Hash join and union of seeks: access paths that are made of other access paths.

Like a seek, they find a superset of the matches, and the filter after them narrows it. A hash table
therefore holds only the hashes of its keys. They raise no error of an expression: whatever it fails
for remains a candidate, and the filter raises the error if the rest of the pattern matches.
"""

from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from itertools import repeat
from types import NoneType
from typing import Final, NamedTuple, TypeAlias

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array, Postings, compute, cuts, spread
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.batches import Batch, RowBatch
from cluster_core.cypher.runtime.context import (
    BATCH,
    BULKY,
    BatchTooLong,
    ExecutionContext,
    Rows,
    size_of,
)
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.input_order import in_input_order
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage, Stage, batched
from cluster_core.cypher.runtime.vectors import Vector, concatenated, truths
from cluster_core.cypher.semantics.comparison import equivalence_key
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, weight
from cluster_core.cypher.values import Datum
from cluster_core.errors import TooLarge

__all__ = ["NESTED_ROWS_MAX", "CompositeAccess", "HashJoin", "Key", "Open", "UnionSeek"]

Open: TypeAlias = Callable[..., Stage]
Outputs: TypeAlias = AsyncGenerator[Batch]

NESTED_ROWS_MAX: Final = 3
"""So many input rows are paired with every element, which costs less than hashing those."""
_MEMORY_SHARE: Final = 16
"""A hash table takes one in so many bytes of the memory that is left."""
_ENTRY_BYTES: Final = 24
_KERNEL_BATCHES: Final = 8
"""Array kernels compute the keys of so many short batches at once."""
_PLAIN: Final = frozenset((int, float, str, NoneType))


@dataclass(kw_only=True)
class CompositeAccess(BatchStage):
    """A stage that runs other stages, which it opens on first use."""

    order_tag: int | None = None
    """A free slot, if the order of the input rows must be restored."""
    _stages: dict[Open, Stage] = field(default_factory=dict)

    def candidates(self, batch: Batch) -> Outputs:
        raise NotImplementedError

    async def accept(self, batch: Batch) -> Batches:
        outputs = in_input_order(self.run, batch, self.order_tag, self.candidates)
        async with aclosing(outputs):
            async for output in outputs:
                for part in output.slices(BATCH) if type(output) is RowBatch else [output]:
                    yield part

    async def through(self, access: Open, batch: Batch) -> Outputs:
        if (stage := self._stages.get(access)) is None:
            stage = self._stages[access] = access(run=self.run, seed=self.seed)
        for part in batch.slices(stage.rows_max):
            async with aclosing(stage.accept(part)) as outputs:
                async for output in outputs:
                    await self.run.spend(30)
                    if len(output):
                        yield RowBatch(output) if isinstance(output, list) else output

    def close(self) -> None:
        super().close()
        for stage in self._stages.values():
            stage.close()


class _Hashed(NamedTuple):
    rows: Batch
    owners: Array
    """The row of each hash. No row has a hash twice."""
    hashes: Array
    failed: Array
    """A mask of the rows whose key could not be computed."""


class Key(NamedTuple):
    """One side of an ``=``, or of an ``IN``."""

    evaluator: Evaluator
    is_list: bool

    async def hashed(self, run: ExecutionContext, batch: Batch) -> AsyncGenerator[_Hashed]:
        """Yield all rows, in parts of bounded size."""
        size = BATCH * (_KERNEL_BATCHES if self.evaluator.is_vectorized else 1)
        parts, passing = list(batch.slices(size)), run.passing_bytes
        while parts:
            part, run.passing_bytes = parts.pop(0), passing
            try:
                values = await _outcomes(run, self.evaluator, part)
            except BatchTooLong:
                parts[:0] = part.slices(BATCH)
                continue
            failed = np.zeros(len(part), np.bool_)
            if not any(issubclass(kind, list | Exception) for kind in set(map(type, values))):
                owners = np.flatnonzero([value is not None for value in values])
                hashes = np.array(await _hashes(run, values), np.int64)
                yield _Hashed(part, owners, hashes.take(owners), failed)
                continue
            failed[:] = [isinstance(value, Exception) for value in values]
            lists = list(map(self._items, values))
            for cut in cuts(1 + np.array(list(map(len, lists))), repeat(run.batch_rows)):
                each = [dict.fromkeys(await _hashes(run, items)) for items in lists[cut]]
                owners = np.arange(len(each)).repeat(list(map(len, each)))
                hashes = np.array([code for codes in each for code in codes], np.int64)
                yield _Hashed(part.slice(cut.start, cut.stop), owners, hashes, failed[cut])
        run.passing_bytes = passing

    async def of_rows(self, run: ExecutionContext, rows: Rows) -> list[Sequence[int] | None]:
        """Return the distinct hashes of each row of a short batch, or None if its key fails."""
        passing, found = run.passing_bytes, list[Sequence[int] | None]()
        for value in await _outcomes(run, self.evaluator, RowBatch(rows)):
            if type(value) in _PLAIN:
                found.append(() if value is None else (hash(value),))
            elif isinstance(value, Exception):
                found.append(None)
            else:
                found.append([*dict.fromkeys(await _hashes(run, self._items(value)))])
        run.passing_bytes = passing
        await run.spend(len(rows))
        return found

    def _items(self, value: Datum) -> list[Datum]:
        if value is None or isinstance(value, Exception):
            return []
        if type(value) is not list:
            return [value]
        return value if self.is_list else [] if None in value else [value]


async def _outcomes(run: ExecutionContext, evaluator: Evaluator, batch: Batch) -> list[Datum]:
    passing = run.passing_bytes
    try:
        try:
            if len(batch) == 1:
                return await evaluator.outcomes(run, batch.rows())
            return (await evaluator.vector(run, batch)).values()
        except CypherError:
            if len(batch) > BATCH:
                raise BatchTooLong from None
            return await evaluator.outcomes(run, batch.rows())
    except TooLarge as error:  # another condition may reject the row before this one is evaluated
        run.passing_bytes = passing
        return [error.with_traceback(None)] * len(batch)


async def _hashes(run: ExecutionContext, values: list[Datum]) -> list[int]:
    """Equal values have equal hashes."""
    hashes: list[int] = []
    for some in batched(values):
        if _PLAIN.issuperset(map(type, some)):
            hashes += map(hash, some)
            await run.spend(2 + len(some) // 4)
            continue
        for value in some:
            hashes.append(hash(equivalence_key(value)))
            await run.spend(weight(value) // ITEM_BYTES if type(value) in BULKY else 2)
    return hashes


class _Table(NamedTuple):
    elements: Vector
    places: Postings
    """The places in ``elements``, by hash."""
    failed: Array

    @classmethod
    async def of(cls, parts: list[tuple[Vector, Array, Array, Array]]) -> _Table:
        vectors, *arrays = zip(*parts, strict=True)
        hashes, places, failed = map(np.concatenate, arrays)
        postings = await compute(len(hashes), partial(Postings().extended, hashes, places))
        return cls(concatenated(vectors), postings, failed.nonzero()[0])

    def probe(self, keys: _Hashed, size: int) -> Iterator[tuple[Array, Array]]:
        """Yield up to ``size`` pairs of a row and a place at a time."""
        lookups = [(keys.owners, self.places.items, *self.places.ranges(keys.hashes, keys.hashes))]
        every = np.arange(len(self.elements)) if keys.failed.any() else EMPTY
        for mask, places in ((keys.failed, every), (~keys.failed, self.failed)):
            rows = mask.nonzero()[0]
            lookups.append((rows, places, np.zeros_like(rows), np.full_like(rows, len(places))))
        for rows, places, starts, counts in lookups:
            for cut in cuts(counts, repeat(size)):
                owners, entries = spread(starts[cut], counts[cut])
                for begin in range(0, len(owners), size):
                    part = slice(begin, begin + size)
                    yield rows[cut].take(owners[part]), places.take(entries[part])


@dataclass
class HashJoin(CompositeAccess):
    """Joins the input rows with the elements of a scan.

    If those exceed its share of the memory, it hashes them in blocks, and again for each batch.
    """

    slot: int
    nested: Open
    """The scan for a few rows, which may use their values."""
    scan: Open
    build_key: Key
    probe_key: Key
    is_stable: bool
    """The graph does not change between two batches."""
    _table: _Table | None = None
    _input_rows: int = 0

    def candidates(self, batch: Batch) -> Outputs:
        self._input_rows += len(batch)
        if self._table is None and self._input_rows <= NESTED_ROWS_MAX:
            return self.through(self.nested, batch)
        self._input_rows = 0
        return self._joined(batch)

    async def _joined(self, batch: Batch) -> Outputs:
        run = self.run
        async with aclosing(self._tables()) as tables:
            async for table in tables:
                async with aclosing(self.probe_key.hashed(run, batch)) as parts:
                    async for keys in parts:
                        for output in self._matches(table, keys):
                            yield output

    def _matches(self, table: _Table, keys: _Hashed) -> Iterator[Batch]:
        rows, view = keys.rows.columnar(), self.run.view
        for owners, places in table.probe(keys, BATCH if view is None else view.batch_rows):
            output = rows.take(owners)
            output.set(self.slot, table.elements.take(places))
            yield RowBatch(output.rows()) if view is None else output

    async def _tables(self) -> AsyncGenerator[_Table]:
        if self._table is not None:
            yield self._table
            return
        self.release()
        parts: list[tuple[Vector, Array, Array, Array]] = []
        run, count, is_whole = self.run, 0, self.is_stable
        room = run.limits.cypher_memory_bytes_max - run.kept_bytes - run.passing_bytes
        async with aclosing(self._scanned()) as scanned:
            async for rows, owners, hashes, failed in scanned:
                if parts and self.kept_bytes > room // _MEMORY_SHARE:
                    yield await _Table.of(parts)
                    parts, count, is_whole = [], 0, False
                    self.release()
                elements = rows.column(self.slot)
                self.keep(_ENTRY_BYTES * max(len(hashes), len(rows)))
                self.keep(sum(map(size_of, elements.objects() or ())))
                parts.append((elements, hashes, count + owners, failed))
                count += len(rows)
        if parts:
            table = await _Table.of(parts)
            parts.clear()
            self._table = table if is_whole else None
            yield table

    async def _scanned(self) -> AsyncGenerator[_Hashed]:
        async with aclosing(self.through(self.scan, RowBatch([[None] * len(self.seed)]))) as found:
            async for batch in found:
                async with aclosing(self.build_key.hashed(self.run, batch)) as parts:
                    async for part in parts:
                        yield part


@dataclass
class UnionSeek(CompositeAccess):
    """Runs one access path for each alternative of a disjunction.

    A candidate belongs to the first branch whose conditions it satisfies, which is certain to find
    it. This removes duplicates without any state. If it satisfies none, the filter rejects it or
    raises its error.
    """

    branches: Sequence[tuple[Open, list[Evaluator]]]
    """The conditions are empty if no two branches can find the same element."""

    async def candidates(self, batch: Batch) -> Outputs:
        for number, (access, conditions) in enumerate(self.branches):
            async with aclosing(self.through(access, batch)) as outputs:
                async for output in outputs:
                    for part in output.slices(BATCH):
                        yield await self._owned(number, part) if conditions else part

    async def _owned(self, number: int, batch: Batch) -> Batch:
        """Drop the candidates of a branch that belong to another."""
        owners = np.full(len(batch), -1)
        for other, (_, conditions) in enumerate(self.branches):
            if (is_open := owners < 0).any() and not other == number == len(self.branches) - 1:
                owners[is_open & await self._accepted(conditions, batch)] = other
        return batch.where((owners == number) | (owners < 0))

    async def _accepted(self, conditions: list[Evaluator], batch: Batch) -> Array:
        run, passing, mask = self.run, self.run.passing_bytes, np.ones(len(batch), np.bool_)
        for condition in conditions:
            try:
                mask &= truths(await condition.vector(run, batch))[0]
            except CypherError:
                mask &= [value is True for value in await condition.outcomes(run, batch.rows())]
            run.passing_bytes = passing
            await run.spend(30)
        return mask
