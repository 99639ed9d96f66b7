"""Pipeline executor: pushes batches of rows through a sequence of operators.

An *operator* is part of a plan and is shared by all runs; each run opens it as a *stage*. A stage
receives a batch and yields any number of batches, each of which travels through the rest of the
pipeline before the next is requested. A *blocking* stage yields only after all earlier stages have
ended. Sorting, grouping and writing all block, so no clause sees the changes of a later one.

The executor has an explicit stack, so the number of clauses is not limited by recursion.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from typing import ClassVar, Final, TypeAlias, TypeVar

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.context import (
    BATCH,
    PAUSE_AFTER,
    ExecutionContext,
    ResourceUsage,
    Row,
    Rows,
    row_bytes,
)
from cluster_core.cypher.sizes import ITEM_BYTES

Batches: TypeAlias = AsyncGenerator[Rows, None]
T = TypeVar("T")

_STEP_WORK: Final = 3


@dataclass(kw_only=True)
class Stage:
    """An operator with its state for one run."""

    is_blocking: ClassVar[bool] = False
    by_row: ClassVar[bool] = True
    """The stage treats each row independently of the others."""

    run: ExecutionContext
    seed: Row
    """The row that the pipeline started with."""
    satisfied: bool = False
    """The stage needs no more input."""
    kept_bytes: int = 0

    def feed(self, rows: Rows) -> Batches:
        raise NotImplementedError

    def finish(self) -> Batches:
        """Yield the output of a blocking stage, after its input has ended."""
        raise NotImplementedError

    def keep(self, size_bytes: int) -> None:
        self.kept_bytes += size_bytes
        self.run.take(kept=size_bytes)

    def release(self) -> None:
        self.run.kept_bytes -= self.kept_bytes
        self.kept_bytes = 0


@dataclass(kw_only=True)
class BlockingStage(Stage):
    """A stage that buffers all of its input before it produces output."""

    is_blocking = True
    by_row = False

    rows: Rows = field(default_factory=list)
    _counted: set[int] = field(default_factory=set)
    """The ``id()`` of large values already counted, since many rows may share one."""

    async def feed(self, rows: Rows) -> Batches:
        await self.count(rows)
        self.rows += rows
        yield []

    async def count(self, rows: Rows) -> None:
        run, counted = self.run, self._counted
        for row in rows:
            size = row_bytes(row)
            for value in row:
                if value is not None and id(value) not in counted:
                    size += (own := run.held(value))
                    if own > 4 * ITEM_BYTES:
                        counted.add(id(value))
            self.keep(size)
            run.work += 2 + len(row) // 16
            if run.work > PAUSE_AFTER:
                await run.pause()

    def release(self) -> None:
        super().release()
        self._counted.clear()


@dataclass(eq=False, slots=True)
class Operator:
    """One step of a plan: a stage factory, and the description that ``EXPLAIN`` shows."""

    name: str
    details: str
    stage: type[Stage]
    open: Callable[..., Stage]
    """Creates the stage, given ``run`` and ``seed``."""
    estimate: float
    variables: Sequence[str] = ()
    """The variables that the operator binds."""
    inner: Sequence[Pipeline] = ()


Pipeline: TypeAlias = Sequence[Operator]


async def flow(pipeline: Pipeline, run: ExecutionContext, rows: Rows) -> Batches:
    """Run ``pipeline`` on ``rows`` and yield non-empty batches. The caller must close this."""
    if not pipeline:
        yield rows
        return
    seed, passing = rows[0].copy(), run.passing_bytes
    stages = {index: operator.open(run=run, seed=seed) for index, operator in enumerate(pipeline)}
    unfinished = [index for index in reversed(stages) if stages[index].is_blocking]
    stack = [(0, stages[0].feed(rows), passing)]
    each_bytes, ended = row_bytes(seed), 0
    try:
        while stack or unfinished:
            if not stack:
                index = unfinished.pop()
                while ended < index:  # free the memory of the stages that have ended
                    stages.pop(ended).release()
                    ended += 1
                stack.append((index, stages[index].finish(), passing))
            index, batches, passing_before = stack[-1]
            if run.profile is None:
                batch = await anext(batches, None)
            else:
                batch = await _profiled(batches, run, run.profile, pipeline[index])
            run.work += _STEP_WORK + (len(batch) * (1 + each_bytes // 512) if batch else 0)
            if run.work > PAUSE_AFTER:
                await run.pause()
            if batch is None:
                stack.pop()
                run.passing_bytes = passing_before
                if stages[index].satisfied:
                    await _close(stack)
            elif batch and index + 1 == len(pipeline):
                yield batch
            elif batch:
                stack.append((index + 1, stages[index + 1].feed(batch), run.passing_bytes))
                run.take(passing=0 if batch is rows else len(batch) * each_bytes)
                rows = batch
    finally:
        await _close(stack)
        for stage in stages.values():
            run.kept_bytes -= stage.kept_bytes


async def _close(stack: list[tuple[int, Batches, int]]) -> None:
    while stack:
        await stack.pop()[1].aclose()


async def _profiled(
    batches: Batches,
    run: ExecutionContext,
    profile: dict[object, ResourceUsage],
    operator: Operator,
) -> Rows | None:
    def unclaimed() -> int:  # nested operators claim their reads first
        return run.store.scanned - profile[None].scanned

    profile.setdefault(None, ResourceUsage())
    spent, before = profile.setdefault(operator, ResourceUsage()), unclaimed()
    batch = await anext(batches, None)
    scanned = unclaimed() - before
    profile[None].scanned += scanned
    spent.scanned += scanned
    spent.rows += len(batch or ())
    return batch


async def prefetch(pipeline: Pipeline, run: ExecutionContext, rows: Rows) -> None:
    """Run ``pipeline`` and discard its output, so that the store caches its reads."""
    if pipeline and len(rows) > 1:
        profile, run.profile = run.profile, None
        with suppress(CypherError):  # raised again when the failing row really runs
            async with aclosing(flow(pipeline, run, [row.copy() for row in rows])) as batches:
                async for _ in batches:
                    pass
        run.profile = profile


@dataclass(frozen=True, slots=True)
class Subplan:
    """A pipeline that runs for each input row of an operator."""

    pipeline: Pipeline
    tag: int
    """The slot in which each output row holds the index of its input row."""
    together: bool
    """The input rows run as one batch, and so share their reads."""

    async def flow(self, run: ExecutionContext, rows: Rows) -> Batches:
        """Run the pipeline on copies of ``rows``."""
        for start in range(0, len(rows), size := BATCH if self.together else 1):
            copies = [row.copy() for row in rows[start : start + size]]
            for index, row in enumerate(copies, start):
                row[self.tag] = index
            async with aclosing(flow(self.pipeline, run, copies)) as batches:
                async for batch in batches:
                    yield batch


def batched(items: list[T], size: int = BATCH) -> Iterator[list[T]]:
    for start in range(0, len(items), size):
        yield items[start : start + size]
