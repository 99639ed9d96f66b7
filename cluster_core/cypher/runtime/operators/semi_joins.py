"""Semi-joins: operators that need only one match of a subquery for each row or node."""

from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from dataclasses import dataclass
from itertools import repeat
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.common.types import EntityId
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.batches import Batch, RowBatch
from cluster_core.cypher.runtime.context import BATCH, ExecutionContext
from cluster_core.cypher.runtime.expressions.evaluators import BatchEvaluator, Evaluator
from cluster_core.cypher.runtime.grouping import Grouper
from cluster_core.cypher.runtime.input_order import in_input_order
from cluster_core.cypher.runtime.operators.deduplication import exact_keys
from cluster_core.cypher.runtime.operators.hops import (
    ID_BYTES_IN_SET,
    node_numbers,
    refuse_unless_null,
)
from cluster_core.cypher.runtime.operators.scans import paired
from cluster_core.cypher.runtime.pipeline import (
    Batches,
    BatchStage,
    OuterRows,
    Pipeline,
    flow_batches,
)
from cluster_core.cypher.runtime.vectors import Numbers, Vector, integers
from cluster_core.cypher.store import Search
from cluster_core.cypher.values import Node
from cluster_core.errors import TooLarge

__all__ = ["FirstMatch", "HashSemiJoin", "SemiJoinSeek"]

_GROWTH: Final = 8
_ROUND_OBJECTS_MIN: Final = 16
_ROUND_ROWS_MIN: Final = 128
"""Fewer rows of columns cost less than another round."""


@dataclass
class FirstMatch(BatchStage):
    """Within ``EXISTS``, drops the rows whose input row has a match already.

    It passes a batch on in rounds, with a few rows for each input row. The executor is depth
    first, so the matches of one round are known before the next.
    """

    tag: int
    quota: int = 1
    """The rows for each input row in a batch's first round. It grows if matches are rare."""

    async def accept(self, batch: Batch) -> Batches:
        matched, owners = self.run.subqueries[self.tag], integers(batch.column(self.tag))
        rows_min = _ROUND_OBJECTS_MIN if self.run.view is None else _ROUND_ROWS_MIN
        left, quota = (~matched.take(owners)).nonzero()[0], self.quota
        while len(left) > max(rows_min, quota):
            is_due = OuterRows.ranks(owners.take(left)) < quota
            yield batch.take(due := left[is_due])
            quota *= _GROWTH
            if matched.take(owners.take(due)).mean() < 1 / _GROWTH:
                self.quota = quota
            left = left[~(is_due | matched.take(owners.take(left)))]
            await self.run.spend(len(is_due) // 30)
        yield batch if len(left) == len(batch) else batch.take(left)


@dataclass
class SemiJoinSeek(BatchStage):
    """Binds ``node`` for each row to the distinct nodes that the ``patterns`` find."""

    node: int
    labels: tuple[str, ...]
    patterns: list[Pipeline]
    tag: int
    order_tag: int | None
    """A free slot, if the order of the input rows is kept."""
    is_rechecked: bool
    """A later operator tests the condition, so further nodes do no harm."""

    def accept(self, batch: Batch) -> Batches:
        return in_input_order(self.run, batch, self.order_tag, self._distinct)

    async def _distinct(self, rows: Batch) -> AsyncGenerator[Batch]:
        rows.set(self.tag, Numbers(np.arange(len(rows))))
        slots = [self.node] if len(rows) == 1 else [self.tag, self.node]
        grouper = Grouper(len(slots), self.keeper())
        try:
            async with aclosing(self._candidates(rows)) as outputs:
                async for output in outputs:
                    keys = [exact_keys(key) or key for key in map(output.column, slots)]
                    yield output.take((await grouper.assign(self.run, keys))[1])
        finally:
            self.release()

    async def _candidates(self, rows: Batch) -> AsyncGenerator[Batch]:
        """After an error every node is one. The condition then raises it, if it concerns a row."""
        with suppress(*((CypherError, TooLarge) if self.is_rechecked else ())):
            for pattern in self.patterns:
                async with aclosing(flow_batches(pattern, self.run, rows.copy())) as outputs:
                    async for output in outputs:
                        yield output
            return
        async with aclosing(self.run.store.scan(Search("nodes", self.labels, None))) as pages:
            async for page in pages:
                for part in rows.slices(BATCH):
                    for some in filter(None, paired(self.node, zip(part.rows(), repeat(page)))):
                        yield RowBatch(some)


@dataclass(slots=True)
class _Table:
    probes: int = 0
    members: set[EntityId] | Array | None = None
    """The ids of the nodes that have a match; on the cache, a mask by node number."""


@dataclass(frozen=True, slots=True)
class HashSemiJoin(BatchEvaluator):
    """``EXISTS`` as a lookup of ``node`` among the nodes that its uncorrelated pattern finds.

    The correlated subquery serves until it has cost as much as the table would, since a ``LIMIT``
    may need few rows. It also serves if the pattern fails, or the table is too large.
    """

    node: int
    pattern: Pipeline
    correlated: Evaluator
    probes_min: int
    key: int

    @property
    def is_vectorized(self) -> bool:
        return self.correlated.is_vectorized

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        table = run.subqueries.setdefault(self.key, _Table())
        before, table.probes = table.probes, table.probes + len(batch)
        if before <= self.probes_min < table.probes:
            passing, budget, run.charge_group = run.passing_bytes, run.charge_group, None
            with suppress(CypherError, TooLarge):
                table.members = await self._members(run, batch.slice(0, 1).columnar().width)
            run.passing_bytes, run.charge_group = passing, budget
        if (members := table.members) is None:
            return await self.correlated.vector(run, batch)
        nodes = batch.column(self.node)
        if not isinstance(members, set):
            return Numbers(members.take(node_numbers(run.graph, nodes), mode="clip"))
        return Numbers(
            np.array(
                [
                    node.id in members if type(node) is Node else refuse_unless_null(node)
                    for node in nodes.values()
                ]
            )
        )

    async def _members(self, run: ExecutionContext, width: int) -> set[EntityId] | Array | None:
        ids, size = set[EntityId](), 0 if run.view is None else run.view.vertices.capacity + 1
        if size > run.spare_bytes:
            return None
        mask = np.zeros(size, np.bool_)
        async with aclosing(flow_batches(self.pattern, run, RowBatch([[None] * width]))) as outputs:
            async for output in outputs:
                if run.view is not None:
                    mask[node_numbers(run.view, output.column(self.node))] = True
                    continue
                ids.update(node.id for node in output.column(self.node).values())
                if (size := ID_BYTES_IN_SET * len(ids)) > run.spare_bytes:
                    return None
        run.take(kept=size)
        return ids if run.view is None else mask
