"""Pipeline executor: pushes batches of rows through a sequence of operators.

An *operator* is part of a plan and is shared by all runs; each run opens it as a *stage*. A stage
receives a batch and yields any number of batches, each of which travels through the rest of the
pipeline before the next is requested. A *blocking* stage yields only after all earlier stages have
ended. Sorting, grouping and writing all block, so no clause sees the changes of a later one.

A :class:`BatchStage` works on the vectors of a batch. Any other stage works on rows, and gets a
longer batch in slices.

The executor has an explicit stack, so the number of clauses is not limited by recursion.
"""

import weakref
from collections import defaultdict
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Sequence
from contextlib import aclosing, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import ClassVar, Final, NamedTuple, Protocol, TypeAlias

import numpy as np

from cluster_core.columns.primitives.arrays import VECTOR_ROWS, Array
from cluster_core.common.scheduling.large_heaps import finish_later
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch, RowBatch
from cluster_core.cypher.runtime.context import (
    BATCH,
    PAUSE_AFTER,
    TIMED_WORK_MIN,
    BatchTooLong,
    ExecutionContext,
    Keep,
    ResourceUsage,
    Row,
    Rows,
    emptying,
    row_bytes,
)
from cluster_core.cypher.runtime.vectors import Numbers, Scalar, Vector, integers
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, WEIGHED_BYTES_PER_US
from cluster_core.cypher.values import Datum, Element, Node, Relationship
from cluster_core.errors import TooLarge

Batches: TypeAlias = AsyncGenerator[Batch | Rows]

_STEP_WORK: Final = 3
_VECTOR_ROWS_PER_WORK: Final = 50
_VECTOR_ROW_BYTES: Final = 16
"""The memory that an operator needs per row of a column batch: about an index and one value."""
_SMALL: Final = frozenset((type(None), bool, int, float))
_ELEMENTS: Final = frozenset((Node, Relationship))
FREED_AT_ONCE_BYTES: Final = 8 << 20
"""Freeing Python objects of this size takes about 5 ms."""
_ADDRESS_BITS: Final = 20
_TRIAL_ROWS: Final = 2
_SUBPLAN_MEMORY_SHARE: Final = 16
"""A batched subplan aims to use one in so many bytes of the memory that is left."""


class _Expression(Protocol):
    @property
    def is_vectorized(self) -> bool: ...


class OuterRows(NamedTuple):
    """The input rows for which a subplan runs at once (``grouped_subplan.py``)."""

    rows: ColumnBatch
    tag: int
    """The slot in which every row holds the index of the input row that it stems from."""

    def owners(self, batch: Batch) -> Array:
        return integers(batch.column(self.tag))

    @staticmethod
    def ranks(owners: Array) -> Array:
        """Return for each row the number of earlier rows with the same owner."""
        counts, order = np.bincount(owners), owners.argsort(kind="stable")
        ranks = np.empty_like(order)
        ranks[order] = np.arange(len(order)) - (counts.cumsum() - counts).repeat(counts)
        return ranks


@dataclass(kw_only=True)
class Stage:
    """An operator with its state for one run."""

    is_blocking: ClassVar[bool] = False
    by_row: ClassVar[bool] = True
    """The stage treats each row independently of the others."""
    by_outer_row: ClassVar[bool] = False
    """Given ``outer``, the stage treats the rows of each input row independently."""

    run: ExecutionContext
    seed: Row
    """The row that the pipeline started with."""
    outer: OuterRows | None = None
    satisfied: bool = False
    """The stage needs no more input."""
    has_enough: bool = False
    """The stage can do without more input, so an error of an earlier stage only ends that input."""
    kept_bytes: int = 0
    rows_max: int = BATCH
    """The longest batch that the stage accepts; at least ``BATCH``."""

    def expressions(self) -> Iterable[_Expression]:
        """Return the expressions that the stage evaluates on vectors."""
        return ()

    def accept(self, batch: Batch) -> Batches:
        return self.feed(batch.rows())

    def feed(self, rows: Rows) -> Batches:
        raise NotImplementedError

    def finish(self) -> Batches:
        """Yield the output of a blocking stage, after its input has ended."""
        raise NotImplementedError

    def wants_surplus(self, source: Stage, work: int) -> bool:
        """With ``has_enough``: count a step's ``work``, and return True if ``source`` may go on."""
        raise NotImplementedError

    def give_up(self) -> None:
        """With ``has_enough``: note that the input ends early."""
        raise NotImplementedError

    def keep(self, size_bytes: int) -> None:
        self.kept_bytes += size_bytes
        self.run.take(kept=size_bytes)

    def keeper(self) -> Keep:
        """Return :meth:`keep` for an object that the stage holds.

        It makes no reference cycle: arrays do not trigger the garbage collector, and would pile up.
        """
        return partial(Stage.keep, weakref.proxy(self))

    def release(self) -> None:
        self.run.kept_bytes -= self.kept_bytes
        self.kept_bytes = 0

    def close(self) -> None:
        """End the stage. A large state is freed over several iterations of the event loop."""
        self.run.kept_bytes -= self.kept_bytes
        if self.kept_bytes > FREED_AT_ONCE_BYTES:
            finish_later(self.freeing())

    def freeing(self) -> Iterator[None]:
        """Free the stage's Python objects in short steps."""
        return iter(())


@dataclass(kw_only=True)
class BatchStage(Stage):
    """A stage that implements ``accept`` on vectors.

    It evaluates all expressions before it changes its state or yields. If one of them raises
    :class:`BatchTooLong`, the stage gets the same rows again in short batches.
    """

    rows_max: int = VECTOR_ROWS


@dataclass(kw_only=True)
class BlockingStage(Stage):
    """A stage that buffers all of its input before it produces output."""

    is_blocking = True
    by_row = False

    rows: Rows = field(default_factory=list)
    _counted: defaultdict[int, set[int]] = field(default_factory=partial(defaultdict, set))
    """The ``id()`` of large values already counted, since many rows may share one.

    There is a set for each range of addresses, because a large set takes long to grow.
    """
    _children: weakref.WeakSet[Vector] | None = None
    """The child vectors already counted, since many batches may share one."""

    async def feed(self, rows: Rows) -> Batches:
        await self.count(rows)
        self.rows += rows
        yield []

    async def count(self, rows: Rows) -> None:
        run, size = self.run, len(rows) and len(rows) * row_bytes(rows[0])
        for values in zip(*rows, strict=True):
            run.work += 1 + len(values) // 16
            kinds = set(map(type, values))
            if kinds <= _SMALL:
                size += ITEM_BYTES * (len(values) - values.count(None))
            elif (
                kinds <= _ELEMENTS and not run.holders and (all_bytes := self._size_of_all(values))
            ):
                size += all_bytes
            elif not run.parameter_row_ids.issuperset(map(id, values)):
                for value in values:
                    size += self._size_of(value)
                    run.work += 1
                    if run.work > PAUSE_AFTER:
                        self.keep(size)
                        size = 0
                        await run.pause()
        self.keep(size)

    async def count_batch(self, batch: Batch) -> None:
        """Like :meth:`count`. It gathers the batch's columns, which frees those they came from."""
        if not isinstance(batch, ColumnBatch):
            await self.count(batch.rows())
            return
        await self.count_vectors(list(map(batch.column, batch.slots)), len(batch))

    async def count_vectors(self, vectors: list[Vector], rows: int) -> None:
        """Like :meth:`count`, for columns of ``rows`` values each."""
        held = list(vectors)
        for vector in held:  # visits the appended children too
            for child in vector.children():
                if self._children is None:
                    self._children = weakref.WeakSet()
                if child not in self._children:
                    self._children.add(child)
                    held.append(child)
                    self.keep(vector.growth_bytes)
        self.keep(sum(vector.size_bytes for vector in held))
        for objects in filter(None, (vector.objects() for vector in held)):
            for values in batched(objects):
                if _SMALL.issuperset(map(type, values)):
                    self.keep(ITEM_BYTES * len(values))
                    await self.run.spend(len(values) // 16)
                    continue
                for value in values:
                    self.keep(self._size_of(value))
                    await self.run.spend(2)
        await self.run.spend(len(vectors) * (rows // _VECTOR_ROWS_PER_WORK))

    @contextmanager
    def lending(self) -> Iterator[None]:
        """Spare a subplan from measuring again, for each row, the values that this stage holds."""
        counted = self._counted
        self.run.holders.append(lambda it: id(it) in counted.get(id(it) >> _ADDRESS_BITS, ()))
        try:
            yield
        finally:
            self.run.holders.pop()

    def _size_of_all(self, elements: Sequence[Element]) -> int:
        """Like :meth:`_size_of` for each. Return 0, and count none, unless all are small."""
        counted = self._counted
        new = {
            address: element
            for address, element in zip(map(id, elements), elements, strict=True)
            if address not in counted.get(address >> _ADDRESS_BITS, ())
        }
        if size := self.run.held_all(new.values()):
            for address in new:
                counted[address >> _ADDRESS_BITS].add(address)
        return size

    def _size_of(self, value: Datum) -> int:
        run, address = self.run, id(value)
        if value is None or address in run.parameter_ids:
            return 0
        if address in self._counted.get(address >> _ADDRESS_BITS, ()):
            return 0
        for holds in run.holders:
            if holds(value):
                return 0
        if (size := run.held(value)) > 4 * ITEM_BYTES:
            if type(value) in _ELEMENTS:  # other values have been charged
                run.work += size // WEIGHED_BYTES_PER_US
            self._counted[address >> _ADDRESS_BITS].add(address)
        return size

    def release(self) -> None:
        super().release()
        self._counted.clear()
        self._children = None

    def freeing(self) -> Iterator[None]:
        yield from emptying(self.rows, 10 * BATCH)
        while self._counted:
            self._counted.popitem()
            yield


@dataclass(eq=False, slots=True)
class Operator:
    """One step of a plan: a stage factory, and the description that ``EXPLAIN`` shows."""

    name: str
    details: str
    stage: type[Stage]
    open: Callable[..., Stage]
    """Creates the stage, given ``run``, ``seed`` and ``outer``."""
    estimate: float
    variables: Sequence[str] = ()
    """The variables that the operator binds."""
    inner: Sequence[Pipeline] = ()


Pipeline: TypeAlias = Sequence[Operator]


async def flow(
    pipeline: Pipeline, run: ExecutionContext, rows: Rows, wanted: Sequence[int] | None = None
) -> AsyncGenerator[Rows]:
    """Like :func:`flow_batches`, for rows. With ``wanted``, a row has just those slots' values."""
    async with aclosing(flow_batches(pipeline, run, RowBatch(rows))) as batches:
        async for batch in batches:
            if not isinstance(batch, ColumnBatch):
                rows = batch.rows()
                yield rows if wanted is None else [[row[slot] for slot in wanted] for row in rows]
                continue
            for part in (batch if wanted is None else batch.projected(wanted)).slices(BATCH):
                yield part.rows()
                await run.spend(len(part))


async def flow_batches(
    pipeline: Pipeline, run: ExecutionContext, given: Batch, outer: OuterRows | None = None
) -> AsyncGenerator[Batch]:
    """Run ``pipeline`` on ``given`` and yield non-empty batches. The caller must close this."""
    if not pipeline:
        yield given
        return
    seed = _seed(pipeline, given) if outer is None else [None] * outer.rows.width
    passing = run.passing_bytes
    stages = {index: it.open(run=run, seed=seed, outer=outer) for index, it in enumerate(pipeline)}
    unfinished = [index for index in reversed(stages) if stages[index].is_blocking]
    stack = [(0, _fed(stages[0], given, len(given)), passing)]
    each_bytes, ended = row_bytes(seed), 0
    surplus_end = work = 0  # the stages before this index only make surplus rows
    try:
        while stack or unfinished:
            if not stack:
                index = unfinished.pop()
                while ended < index:  # free the memory of the stages that have ended
                    stages.pop(ended).close()
                    ended += 1
                stack.append((index, stages[index].finish(), passing))
            index, batches, passing_before = stack[-1]
            output = await (
                _surplus_step(batches, stages[index], pipeline[index], stages[surplus_end], work)
                if index < surplus_end
                else anext(batches, None)
                if run.profile is None
                else _profiled(batches, run, run.profile, pipeline[index])
            )
            rows = 0 if output is None else len(output)
            work, size = (
                (10 * _STEP_WORK + rows // _VECTOR_ROWS_PER_WORK, rows * _VECTOR_ROW_BYTES)
                if type(output) is ColumnBatch
                else (_STEP_WORK + rows * (1 + each_bytes // 512), rows * each_bytes)
            )
            run.work += work
            if run.charge_group is not None:
                run.charge_group(work)
            if run.work > PAUSE_AFTER or (work >= TIMED_WORK_MIN and run.scheduler.is_overdue()):
                await run.pause()
            if output is None:
                stack.pop()
                run.passing_bytes = passing_before
                surplus_end = index if stages[index].has_enough else surplus_end
                if stages[index].satisfied:
                    await _close(stack)
                    run.passing_bytes = passing
            elif size:
                batch = RowBatch(output) if isinstance(output, list) else output
                if index + 1 == len(pipeline):
                    yield batch
                    continue
                stack.append((index + 1, _fed(stages[index + 1], batch, rows), run.passing_bytes))
                if batch is not given:
                    run.take(passing=size)
                given = batch
    finally:
        await _close(stack)
        for stage in stages.values():
            stage.close()


async def _surplus_step(
    batches: Batches, source: Stage, operator: Operator, consumer: Stage, work: int
) -> Batch | Rows | None:
    """Take the next batch for a ``consumer`` that has enough. It may end the input instead."""
    if consumer.wants_surplus(source, work):
        try:
            if (profile := source.run.profile) is None:
                return await anext(batches, None)
            return await _profiled(batches, source.run, profile, operator)
        except CypherError, TooLarge:
            consumer.give_up()
    source.satisfied = True
    await batches.aclose()
    return None


def _seed(pipeline: Pipeline, batch: Batch) -> Row:
    """Return the first row. Stages that treat rows independently need only its length."""
    if isinstance(batch, ColumnBatch) and all(it.stage.by_row for it in pipeline):
        return [None] * batch.width
    return (batch if type(batch) is RowBatch else batch.slice(0, 1)).rows()[0].copy()


def _fed(stage: Stage, batch: Batch, rows: int) -> Batches:
    return stage.accept(batch) if rows <= BATCH else _in_slices(stage, batch)


async def _in_slices(stage: Stage, batch: Batch) -> Batches:
    run, begin = stage.run, 0
    if not all(it.is_vectorized for it in stage.expressions()):
        stage.rows_max = BATCH  # it makes Python objects, which may be large
    while begin < len(batch) and not stage.satisfied:
        is_whole = not begin and len(batch) <= stage.rows_max
        part = batch if is_whole else batch.slice(begin, begin + stage.rows_max)
        passing = run.passing_bytes
        try:
            async with aclosing(stage.accept(part)) as outputs:
                async for output in outputs:
                    yield output
        except BatchTooLong:
            assert len(part) > BATCH
            stage.rows_max = BATCH
        else:
            begin += len(part)
        run.passing_bytes = passing
        await run.spend(0 if is_whole else len(part))


async def _close(stack: list[tuple[int, Batches, int]]) -> None:
    while stack:
        await stack.pop()[1].aclose()


async def _profiled(
    batches: Batches,
    run: ExecutionContext,
    profile: dict[object, ResourceUsage],
    operator: Operator,
) -> Batch | Rows | None:
    claimed = profile.setdefault(None, ResourceUsage())
    spent = profile.setdefault(operator, ResourceUsage())

    def unclaimed() -> tuple[int, float, int, int]:  # nested operators claim their share first
        scanned, loops = run.store.scanned - claimed.scanned, run.row_loops - claimed.row_loops
        lookups = run.value_lookups - claimed.value_lookups
        return scanned, run.store.steady_s() - claimed.seconds, loops, lookups

    before = unclaimed()
    batch = await anext(batches, None)
    if type(batch) is ColumnBatch:
        spent.column_batches += 1
    elif batch:
        run.row_loops += 1
    after = unclaimed()
    for usage in (claimed, spent):
        usage.scanned += after[0] - before[0]
        usage.seconds += after[1] - before[1]
        usage.row_loops += after[2] - before[2]
        usage.value_lookups += after[3] - before[3]
    spent.rows += len(batch or ())
    return batch


async def prefetch(pipeline: Pipeline, run: ExecutionContext, rows: Rows) -> None:
    """Run ``pipeline`` and discard its output, so that the store caches its reads."""
    if pipeline and len(rows) > 1:
        profile, run.profile, run.is_prefetching = run.profile, None, True
        with suppress(CypherError):  # raised again when the failing row really runs
            async with aclosing(flow(pipeline, run, [row.copy() for row in rows])) as batches:
                async for _ in batches:
                    pass
        run.profile, run.is_prefetching = profile, False


@dataclass(frozen=True, slots=True)
class Subplan:
    """A pipeline that runs for each input row of an operator."""

    pipeline: Pipeline
    tag: int
    """The slot in which each output row holds the index of its input row."""
    together: bool
    """The input rows run as one batch and share their reads, so their outputs may interleave."""

    async def flow(self, run: ExecutionContext, batch: Batch) -> AsyncGenerator[Batch]:
        """Run the pipeline on copies of the rows."""
        start = 0
        for part in self._parts(run, batch):
            async with aclosing(self.started(run, part, start)) as outputs:
                async for output in outputs:
                    yield output
            start += len(part)

    def started(self, run: ExecutionContext, part: Batch, start: int) -> AsyncGenerator[Batch]:
        """Start one pipeline on copies of the rows, which are numbered from ``start``."""
        copy = part.copy()
        if len(part) == 1:
            copy.set(self.tag, Scalar(start, 1))
        else:
            copy.set(self.tag, Numbers(np.arange(start, start + len(part))))
        return flow_batches(self.pipeline, run, copy)

    def _parts(self, run: ExecutionContext, batch: Batch) -> Iterator[Batch]:
        return batch.slices(len(batch) if self.together else 1)


@dataclass(frozen=True, slots=True)
class BatchedSubplan(Subplan):
    """A writing subplan that runs for many input rows at once, and keeps their order.

    Its writes buffer the rows of all of them. The first few show how many fit in memory.
    """

    def _parts(self, run: ExecutionContext, batch: Batch) -> Iterator[Batch]:
        begin, size = 0, _TRIAL_ROWS
        while begin < len(batch):
            held = run.kept_bytes + run.passing_bytes
            outer_peak, run.peak_bytes = run.peak_bytes, held
            yield batch.slice(begin, begin + size)
            begin += size
            room = (run.limits.cypher_memory_bytes_max - held) // _SUBPLAN_MEMORY_SHARE
            size = max(1, size * room // max(1, run.peak_bytes - held))
            run.peak_bytes = max(run.peak_bytes, outer_peak)


def batched[T](items: list[T], size: int = BATCH) -> Iterator[list[T]]:
    for start in range(0, len(items), size):
        yield items[start : start + size]
