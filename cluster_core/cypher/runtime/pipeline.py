"""Operators in a line, and the loop that moves rows through them.

An *operator* is part of a plan, and shared by all runs; for each it opens a *stage*. A stage is fed
a batch of rows and yields any number of batches, each of which goes all the way down before the
next is asked for. One that *gathers* yields only when all before it have ended: so does whatever
sorts, groups or writes, which is why no clause sees the changes of a later one.

The loop has a stack of its own, so a statement may have any number of clauses.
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
    gathers: ClassVar[bool] = False
    by_row: ClassVar[bool] = True
    """What it does with a row does not depend on the others."""

    run: ExecutionContext
    seed: Row
    """The row with which the pipeline began."""
    satisfied: bool = False
    """It wants no more rows."""
    kept_bytes: int = 0

    def feed(self, rows: Rows) -> Batches:
        raise NotImplementedError

    def finish(self) -> Batches:
        """Of one that gathers."""
        raise NotImplementedError

    def keep(self, size_bytes: int) -> None:
        self.kept_bytes += size_bytes
        self.run.take(kept=size_bytes)

    def release(self) -> None:
        self.run.kept_bytes -= self.kept_bytes
        self.kept_bytes = 0


@dataclass(kw_only=True)
class BlockingStage(Stage):
    """Has all rows before it does anything."""

    gathers = True
    by_row = False

    rows: Rows = field(default_factory=list)
    _counted: set[int] = field(default_factory=set)
    """Many rows may share one large value."""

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
    name: str
    details: str
    stage: type[Stage]
    open: Callable[..., Stage]
    """Is given ``run`` and ``seed``."""
    estimate: float
    variables: Sequence[str] = ()
    """Those that it binds."""
    inner: Sequence[Pipeline] = ()


Pipeline: TypeAlias = Sequence[Operator]


async def flow(pipeline: Pipeline, run: ExecutionContext, rows: Rows) -> Batches:
    """What becomes of ``rows``, in batches that are not empty. To be closed."""
    if not pipeline:
        yield rows
        return
    seed, passing = rows[0].copy(), run.passing_bytes
    stages = {index: operator.open(run=run, seed=seed) for index, operator in enumerate(pipeline)}
    unfinished = [index for index in reversed(stages) if stages[index].gathers]
    stack = [(0, stages[0].feed(rows), passing)]
    each_bytes, ended = row_bytes(seed), 0
    try:
        while stack or unfinished:
            if not stack:
                index = unfinished.pop()
                while ended < index:  # what they hold can go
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
    def unclaimed() -> int:  # operators inside of this one claim theirs first
        return run.store.scanned - profile[None].scanned

    profile.setdefault(None, ResourceUsage())
    spent, before = profile.setdefault(operator, ResourceUsage()), unclaimed()
    batch = await anext(batches, None)
    scanned = unclaimed() - before
    profile[None].scanned += scanned
    spent.scanned += scanned
    spent.rows += len(batch or ())
    return batch


async def foresee(pipeline: Pipeline, run: ExecutionContext, rows: Rows) -> None:
    """Run it for nothing but that the store remembers what it has read."""
    if pipeline and len(rows) > 1:
        profile, run.profile = run.profile, None
        with suppress(CypherError):  # the row that it is of says so in its turn
            async with aclosing(flow(pipeline, run, [row.copy() for row in rows])) as batches:
                async for _ in batches:
                    pass
        run.profile = profile


@dataclass(frozen=True, slots=True)
class Subplan:
    """A pipeline that is run for each of some rows."""

    pipeline: Pipeline
    tag: int
    """The slot in which what comes out has the index of the row that it came from."""
    together: bool
    """All rows go through at once, so that they share their reads."""

    async def flow(self, run: ExecutionContext, rows: Rows) -> Batches:
        """``rows`` stay as they are."""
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
