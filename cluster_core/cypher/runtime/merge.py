"""``MERGE`` operators. Each row sees what earlier rows have created and set."""

from __future__ import annotations

from collections.abc import Hashable
from contextlib import aclosing
from dataclasses import dataclass
from itertools import repeat

from cluster_core.cypher.binder.bound_tree import NewNode, NewRelationship
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.property_values import values_key
from cluster_core.cypher.runtime.batches import RowBatch
from cluster_core.cypher.runtime.context import PAUSE_AFTER, Row, Rows
from cluster_core.cypher.runtime.expand import make_paths
from cluster_core.cypher.runtime.pipeline import Batches, Pipeline, batched, flow_batches, prefetch
from cluster_core.cypher.runtime.updates import Creation, OrderedStage, Settings, create, located
from cluster_core.cypher.values import Datum, Element

__all__ = ["KeyedMerge", "Merge"]


@dataclass
class Merge(OrderedStage):
    """Merges any pattern, with one search per row."""

    search: Pipeline
    prefetch: Pipeline
    creation: Creation
    on_create: Settings
    on_match: Settings

    async def finish(self) -> Batches:
        self.restore_order()
        given, self.rows = self.rows, []
        for batch in batched(given):
            await self._merge(batch)
        for batch in batched(self.rows):
            yield batch

    async def _merge(self, rows: Rows) -> None:
        run = self.run
        await prefetch(self.prefetch, run, rows)
        for row in rows:
            passing = run.passing_bytes
            if matches := await self._matches([row]):
                await self.on_match.apply(run, matches)
            else:
                await self.creation.apply(run, [row])
                await self.on_create.apply(run, [row])
            self.rows += matches or [row]
            run.passing_bytes = passing

    async def _matches(self, rows: Rows) -> Rows:
        matches: Rows = []
        async with aclosing(flow_batches(self.search, self.run, RowBatch(rows).copy())) as batches:
            async for batch in batches:
                matches += (some := batch.rows())
                await self.count(some)
        return matches


@dataclass
class KeyedMerge(Merge):
    """Merges one node, or one relationship between bound nodes, with one search per batch.

    The *key* of a row is the pattern's property values and ends. Of the rows without a match, the
    first with each key creates the element, and the others match it. If ``ON CREATE`` or
    ``ON MATCH`` changes a key, the search is outdated, and the rest of the batch runs row by row.
    """

    names: tuple[str, ...]
    is_undirected: bool
    tag: int
    """The slot in which a match holds the index of its row."""

    async def _merge(self, rows: Rows) -> None:
        passing = self.run.passing_bytes
        done = await self._merge_leading(rows) if len(rows) > 1 else 0
        self.run.passing_bytes = passing
        await super()._merge(rows[done:])

    async def _merge_leading(self, rows: Rows) -> int:
        """Merge rows until one changes a key, and return their number."""
        run, ((new, evaluator),) = self.run, self.creation.elements
        found = await self._matches_by_row(rows)
        unmatched = [row for index, row in enumerate(rows) if index not in found]
        await self.on_create.load(run, unmatched)
        maps = repeat({}) if evaluator is None else iter(await evaluator.column(run, unmatched))
        created: dict[Hashable, Element] = {}
        for index, row in enumerate(rows):
            settings = self.on_match
            if (matches := found.get(index)) is None:
                matches = [row]
                if self._create_once(new, row, next(maps), created):
                    settings = self.on_create
                if self.creation.paths:
                    await make_paths(self.creation.paths, run, matches)
            self.rows += matches
            if settings.groups and not await self._set(settings, new.slot, matches):
                return index + 1
            if run.work > PAUSE_AFTER:
                await run.pause()
        return len(rows)

    async def _matches_by_row(self, rows: Rows) -> dict[int, Rows]:
        for index, row in enumerate(rows):
            row[self.tag] = index
        found: dict[int, Rows] = {}
        for matches in batched(await self._matches(rows)):
            await self.on_match.load(self.run, matches)
            for match in matches:
                found.setdefault(match[self.tag], []).append(match)
            await self.run.spend(len(matches) // 4)
        return found

    def _create_once(
        self,
        new: NewNode | NewRelationship,
        row: Row,
        given: Datum,
        created: dict[Hashable, Element],
    ) -> bool:
        """Bind the element with the row's key. Return True if this row has created it."""
        try:
            properties = self.creation.checked(self.run, new, row, given)
            key = values_key(properties, self.names)
            if isinstance(new, NewRelationship):
                ends = row[new.source].id, row[new.target].id
                key = key, frozenset(ends) if self.is_undirected else ends
            if is_first := key not in created:
                created[key] = create(self.run, new, row, properties)
        except CypherError as error:
            raise located(error, new) from None
        row[new.slot] = created[key]
        return is_first

    async def _set(self, settings: Settings, slot: int, matches: Rows) -> bool:
        """Apply ``settings``. Return True if all merged elements keep their keys."""
        is_kept = True
        for match in matches:
            before = match[slot].properties
            await settings.apply_to(self.run, match)
            after = match[slot].properties
            for name in self.names:
                if before[name] is not after.get(name):
                    is_kept &= values_key(before, (name,)) == values_key(after, (name,))
        return is_kept
