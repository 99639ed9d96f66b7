"""Apply and call operators: they run a subquery or a procedure for each input row."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

import numpy as np

from cluster_core.columns.arrays import VECTOR_ROWS
from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.procedures import Procedure
from cluster_core.cypher.runtime.batches import Batch, RowBatch, joined
from cluster_core.cypher.runtime.context import BATCH, ExecutionContext, Row, Rows
from cluster_core.cypher.runtime.evaluators import Evaluator
from cluster_core.cypher.runtime.pipeline import (
    Batches,
    BatchStage,
    BlockingStage,
    Pipeline,
    Stage,
    Subplan,
    batched,
    flow_batches,
    prefetch,
)
from cluster_core.cypher.runtime.rows import Amount
from cluster_core.cypher.runtime.vectors import Numbers, integers
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Datum, Kind, kind_of

_ORDERED_MAX: Final = 10 * BATCH
"""Up to this many rows are buffered to restore the order of their input rows."""


@dataclass(frozen=True, slots=True)
class Application:
    """A correlated subplan: ``OPTIONAL MATCH``, ``CALL { … }`` or ``FOREACH``."""

    subplan: Subplan
    returns: bool
    """If False, the input rows pass through unchanged."""
    optional: bool = False
    prefetch: Pipeline = ()

    async def apply(self, run: ExecutionContext, batch: Batch) -> AsyncGenerator[Batch, None]:
        if self.prefetch:
            await prefetch(self.prefetch, run, batch.rows())
        tag = self.subplan.tag
        answered = np.zeros(len(batch), np.bool_)
        held: list[Batch] = []
        held_rows = 0
        async with aclosing(self.subplan.flow(run, batch)) as outputs:
            async for output in outputs:
                if not self.returns:
                    continue
                if not self.optional:
                    yield output
                    continue
                answered[integers(output.column(tag))] = True
                held.append(output)
                held_rows += len(output)
                if len(batch) == 1 or held_rows > _ORDERED_MAX:
                    while held:
                        yield held.pop(0)
                    held_rows = 0
        if (self.optional or not self.returns) and len(missing := (~answered).nonzero()[0]):
            held.append(unanswered := batch.take(missing))
            unanswered.set(tag, Numbers(missing))
        if held:
            rest = joined(held)
            rest = rest.take(integers(rest.column(tag)).argsort(kind="stable"))
            for part in rest.slices(BATCH if type(rest) is RowBatch else VECTOR_ROWS):
                yield part


@dataclass
class Apply(BatchStage):
    application: Application
    in_order: bool
    """The order of the input rows matters."""

    def __post_init__(self) -> None:
        if self.in_order and self.application.optional:  # so that the output fits in the buffer
            self.rows_max = BATCH

    def accept(self, batch: Batch) -> Batches:
        return self.application.apply(self.run, batch)


@dataclass
class ApplyWrites(BlockingStage):
    application: Application

    async def finish(self) -> Batches:
        results: Rows = []
        for rows in batched(self.rows):
            results += await self.applied(rows)
        for batch in batched(results):
            yield batch

    async def applied(self, rows: Rows) -> Rows:
        results: Rows = []
        async with aclosing(self.application.apply(self.run, RowBatch(rows))) as batches:
            async for batch in batches:
                results += (some := batch.rows())
                if self.application.returns:
                    await self.count(some)
        return results


@dataclass
class InTransactions(ApplyWrites):
    size: Amount

    async def finish(self) -> Batches:
        store, results = self.run.store, []
        if not (size := await self.size.of(self)):
            raise argument_error("IN TRANSACTIONS needs at least 1 row").at(self.size.start)
        for rows in batched(self.rows, size):
            results += await store.in_transaction(partial(self._in, rows))
        store.renew()
        for batch in batched(results):
            yield await self._adopted(batch)

    async def _in(self, rows: Rows, store: Store) -> Rows:
        run = self.run
        outer = run.store, run.function_context
        run.store, run.function_context = (
            store,
            replace(run.function_context, digest_of=store.digest_of),
        )
        try:
            return await self.applied(await self._adopted(rows))
        finally:
            run.store, run.function_context = outer

    async def _adopted(self, rows: Rows) -> Rows:
        adopted: dict[int, Datum] = {}  # many rows may share one long list
        for row in rows:
            for value in row:
                if id(value) not in adopted:
                    adopted[id(value)] = self.run.store.adopt(value)
                    await self.run.spend(self.run.handle(value) // 64 + 1)
        return [[adopted[id(value)] for value in row] for row in rows]


@dataclass
class Union(BatchStage):
    by_row = False

    branches: list[Pipeline]

    async def accept(self, batch: Batch) -> Batches:
        for branch in self.branches:
            async with aclosing(flow_batches(branch, self.run, batch.copy())) as outputs:
                async for output in outputs:
                    yield output


@dataclass
class Call(Stage):
    procedure: Procedure
    arguments: list[Evaluator]
    yields: list[tuple[int, int]]

    async def feed(self, rows: Rows) -> Batches:
        for row in rows:
            arguments = [await argument.value(self.run, row) for argument in self.arguments]
            records = await self.procedure.body(self.run.store, *self._coerced(arguments))
            await self.run.spend(10)
            if not self.procedure.gives:
                yield [row]
                continue
            for some in batched(list(records)):
                yield [self._with(row, record) for record in some]

    def _coerced(self, arguments: list[Datum]) -> list[Datum]:
        procedure = self.procedure
        for value, kind in zip(arguments, procedure.accepted, strict=False):
            if not kind_of(value) & kind:
                raise type_error(f"{procedure.name}() takes {kind}, not {kind_of(value)}")
        return [
            float(value) if kind is Kind.FLOAT and value is not None else value
            for value, kind in zip(arguments, procedure.takes.values(), strict=False)
        ]

    def _with(self, row: Row, record: Datum) -> Row:
        copy = row.copy()
        for slot, index in self.yields:
            copy[slot] = record[index]
        return copy
