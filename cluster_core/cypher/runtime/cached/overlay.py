"""Overlay operator: runs the reading clauses that follow a write on the column cache.

A statement that has written cannot start again. So the operator keeps its input, and holds back its
output until the cache has been read. If that fails, the same clauses run on the store. The writes
around them are eager and the result is not streamed, so these rows would be held anyway.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.cypher.runtime.cached.store import CachedStore
from cluster_core.cypher.runtime.context import Rows
from cluster_core.cypher.runtime.pipeline import (
    Batches,
    BlockingStage,
    Operator,
    Pipeline,
    Stage,
    batched,
    flow,
)
from cluster_core.errors import TooLarge

__all__ = ["Overlay"]


@dataclass
class _Argument(Stage):
    rows: Rows

    async def feed(self, rows: Rows) -> Batches:
        for batch in batched(self.rows):
            yield [row.copy() for row in batch]


@dataclass
class Overlay(BlockingStage):
    cached: Pipeline
    """It ends with ``Materialize``."""
    stored: Pipeline
    saving: float
    properties: tuple[str, ...]

    async def feed(self, rows: Rows) -> Batches:
        """The write before this stage accounts for the rows until it ends."""
        self.rows += rows
        yield []

    async def finish(self) -> Batches:
        for rows in batched(self.rows):
            await self.count(rows)
        if (output := await self._from_cache()) is None:
            async with aclosing(self._flow(self.stored)) as batches:
                async for rows in batches:
                    yield rows
            return
        self.release()  # the next stage counts them
        for rows in batched(output):
            yield rows

    def _flow(self, pipeline: Pipeline) -> AsyncGenerator[Rows]:
        argument = Operator("Argument", "", _Argument, partial(_Argument, self.rows), 0.0)
        return flow([argument, *pipeline], self.run, [self.seed.copy()])

    async def _from_cache(self) -> Rows | None:
        run, store = self.run, self.run.store
        if not (self.rows and store.wants_cached_prefix(self.saving)):
            return None
        if (view := await store.columns(self.saving, self.properties, run.spend)) is None:
            return None
        view.limit_batches(run.batch_rows)
        budget, passing = view.generation.file.budget, run.passing_bytes
        output = BlockingStage(run=run, seed=self.seed)
        run.view, run.store = view, CachedStore(store, view)
        try:
            async with aclosing(self._flow(self.cached)) as batches:
                async for rows in batches:
                    await output.count(rows)
                    output.rows += rows
        except CacheFailed, TooLarge:
            budget.count_fallback()
            return None
        finally:
            output.release()
            if run.view is not None:
                view.close()
            run.view, run.store, run.passing_bytes = None, store, passing
        return output.rows
