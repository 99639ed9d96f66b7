"""Materialize operator: ends a phase of a writing statement that reads the column cache.

A view shows no changes that are made after it was opened. Writing operators are eager, so the
clauses before one have ended by the time anything changes.

``IN TRANSACTIONS`` is not eager. Its input is held back until the cache has been read, because a
statement whose cache fails starts again on the store, and would commit its first batches twice.

A statement with both ``LOAD CSV`` and ``IN TRANSACTIONS`` never reads the cache.
"""

from dataclasses import dataclass
from typing import Final, cast

from cluster_core.columns.files.data_file import NoRoom
from cluster_core.cypher.runtime.batches import Batch
from cluster_core.cypher.runtime.cached.store import CachedStore
from cluster_core.cypher.runtime.context import BATCH, WITH_ELEMENTS, Rows
from cluster_core.cypher.runtime.pipeline import Batches, BlockingStage, batched
from cluster_core.cypher.values import Datum, Node

__all__ = ["Materialize"]

_HELD_SHARE: Final = 8
"""A statement reads the store if its held rows exceed its memory limit divided by this."""


@dataclass
class Materialize(BlockingStage):
    """Turns batches into rows of the store's own elements, and then detaches the cache."""

    unused: frozenset[int]
    """The slots that no later clause reads."""
    is_batched: bool
    """True for ``IN TRANSACTIONS``, where each batch loads its own elements."""

    async def accept(self, batch: Batch) -> Batches:
        columns = batch.columnar()
        rows = columns.only(set(columns.slots) - self.unused).rows()
        if not self.is_batched:
            yield await self._interned(rows)
            return
        await self.count(rows)
        self.rows += rows
        if self.kept_bytes > self.run.limits.cypher_memory_bytes_max // _HELD_SHARE:
            raise NoRoom("the statement has too many rows to hold back")

    async def _interned(self, rows: Rows) -> Rows:
        """A write needs the records of its nodes, which the cache has at hand."""
        run = self.run
        await run.load(dict.fromkeys(it for row in rows for it in row if type(it) is Node))
        # Many rows may share one long list.
        values = {id(it): it for row in rows for it in row if type(it) in WITH_ELEMENTS}
        own: dict[int, Datum] = {}
        for address, value in values.items():
            if address not in run.parameter_row_ids:
                own[address] = await self._intern(value)
        return [[own.get(id(value), value) for value in row] for row in rows]

    async def _intern(self, value: Datum) -> Datum:
        if type(value) is list and len(value) > BATCH:
            return [item for some in batched(value) for item in await self._intern(some)]
        await self.run.spend(3 + self.run.handle(value) // 16)
        return self.run.store.intern(value)

    async def finish(self) -> Batches:
        run = self.run
        run.graph.close()
        run.store, run.view = cast("CachedStore", run.store).uncached, None
        for rows in batched(self.rows):
            yield rows
