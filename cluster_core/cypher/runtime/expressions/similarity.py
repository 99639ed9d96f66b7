"""Vectorized ``vector.similarity.*``: scores a cached property of many rows against one vector."""

from contextlib import aclosing
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.primitives.similarity import Similarity
from cluster_core.cypher.runtime.batches import Batch
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.expressions.evaluators import BatchEvaluator, Evaluator
from cluster_core.cypher.runtime.vectors import Entities, Numbers, Vector
from cluster_core.graph.model.values import Value

__all__ = ["Argument", "VectorSimilarity"]

_FIRST: Final = np.zeros(1, np.int64)
_STEP_WORK: Final = 30
_FLOATS_PER_WORK: Final = 4_000
_CONVERSION_WORK: Final = 10
_CONVERTED_PER_WORK: Final = 40


class Argument(NamedTuple):
    """An argument of the function. ``slot`` and ``name`` are set if it is ``variable.name``."""

    evaluator: Evaluator
    slot: int | None = None
    name: str = ""

    def entities(self, batch: Batch) -> Entities | None:
        subject = None if self.slot is None else batch.column(self.slot)
        return subject if isinstance(subject, Entities) else None

    async def shared_value(self, run: ExecutionContext, batch: Batch) -> object:
        """Return the value that all rows have, or None if they may differ."""
        if (entities := self.entities(batch)) is not None:
            if (entities.codes != entities.codes[0]).any():
                return None
            batch = batch.take(_FIRST)
        values = (await self.evaluator.vector(run, batch)).values()
        return values[0] if len(set(map(id, values))) == 1 else None


@dataclass(frozen=True, slots=True)
class VectorSimilarity(BatchEvaluator):
    """Gives the same scores as the function, which ``general`` calls row by row.

    Batches that the column cannot serve go to ``general``, which also raises all errors.
    """

    similarity: Similarity
    arguments: tuple[Argument, Argument]
    general: Evaluator

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        for stored, other in (self.arguments, self.arguments[::-1]):
            entities = stored.entities(batch)
            if entities is None or (entities := entities.in_snapshot([stored.name])) is None:
                continue
            value = await other.shared_value(run, batch)
            if (query := self.similarity.vector_of(value)) is not None:
                await run.spend(_CONVERSION_WORK + len(query) // _CONVERTED_PER_WORK)
                if (scores := await self._scores(run, entities, stored.name, query)) is not None:
                    return scores
                break
        return await self.general.vector(run, batch)

    async def _scores(
        self, run: ExecutionContext, entities: Entities, name: str, query: Array
    ) -> Numbers | None:
        """Return None if a value is invalid or foreign, or if the cache has failed."""
        table, view = entities.table, entities.view
        if table.has_foreign(entities.rows()):
            return None

        async def decode(rows: Array) -> list[Value]:
            """A slab may include foreign rows. They stay null, and are never scored."""
            values: dict[int, Value] = {}
            async with aclosing(view.values(table, table.local(rows), name)) as runs:
                async for some, decoded in runs:
                    values.update(zip(some.tolist(), decoded, strict=True))
                    await run.spend(
                        len(some) * (_CONVERSION_WORK + len(query) // _CONVERTED_PER_WORK)
                    )
            return list(map(values.get, rows.tolist()))

        async def spend(floats: int) -> None:
            await run.spend(_STEP_WORK + floats // _FLOATS_PER_WORK + floats // len(query) // 50)

        column = view.generation.vector_column(table, name, self.similarity, len(query))
        try:
            found = await column.scores(entities.rows(), query, decode, spend)
        except CacheFailed as error:
            view.tolerate(error)
            return None
        if found is None:
            return None
        scores, nulls = found
        return Numbers(scores, nulls if nulls.any() else None)
