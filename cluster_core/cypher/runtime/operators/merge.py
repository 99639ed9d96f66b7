"""``MERGE`` operators. Each row sees what earlier rows have created and set."""

from collections.abc import Hashable, Iterable
from contextlib import aclosing
from dataclasses import dataclass
from itertools import chain, repeat
from typing import Final

from cluster_core.cypher.runtime.batches import RowBatch
from cluster_core.cypher.runtime.context import PAUSE_AFTER, Row, Rows
from cluster_core.cypher.runtime.operators.column_writes import are_plain, create_all, is_worthwhile
from cluster_core.cypher.runtime.operators.expand import make_paths
from cluster_core.cypher.runtime.operators.updates import (
    Creation,
    OrderedStage,
    Settings,
    create,
    end_node,
    maps_of,
)
from cluster_core.cypher.runtime.pipeline import Batches, Pipeline, batched, flow_batches, prefetch
from cluster_core.cypher.semantics.property_values import lookup_key, values_key
from cluster_core.cypher.values import Datum, Node
from cluster_core.graph.model.values import Value

__all__ = ["KeyedMerge", "Merge"]

_KEY_WORK: Final = 4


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
                if self.creation.dynamic:
                    await self.creation.check_types(run, matches[0])
                for some in batched(matches):
                    await self.on_match.apply(run, some)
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
    """Merges a node, or one relationship with its ends, with one search per batch.

    The *key* of a row is the pattern's property values and bound nodes. Of the rows without a
    match, the first with each key creates the pattern, and the others match it.

    If ``ON CREATE`` or ``ON MATCH`` changes a key, the search is outdated, and the rest of the
    batch runs row by row.
    """

    names: list[tuple[str, ...]]
    """The property names of each element of ``creation``."""
    bound: list[int]
    is_undirected: bool
    tag: int
    """The slot in which a match holds the index of its row."""
    by_columns: bool = False
    """All rows may create their element first, and then run ``ON CREATE`` and ``ON MATCH``."""

    async def _merge(self, rows: Rows) -> None:
        passing = self.run.passing_bytes
        done = await self._merge_leading(rows) if len(rows) > 1 else 0
        self.run.passing_bytes = passing
        await super()._merge(rows[done:])

    async def _merge_leading(self, rows: Rows) -> int:
        """Merge rows until one changes a key, and return their number."""
        run = self.run
        found = await self._matches_by_row(rows)
        unmatched = [row for index, row in enumerate(rows) if index not in found]
        await self.on_create.load(run, unmatched)
        columns = [await maps_of(it, run, unmatched) for _, it in self.creation.elements]
        is_checked = all([not column or await are_plain(run, column) for column in columns])
        by_columns = self.by_columns and is_checked and is_worthwhile(rows)
        if by_columns and await self._merge_columns(rows, found, unmatched, columns[0]):
            return len(rows)
        maps = zip(*columns, strict=True)
        created: dict[Hashable, Row] = {}
        for index, row in enumerate(rows):
            settings = self.on_match
            if (matches := found.get(index)) is None:
                matches = [row]
                given = next(maps)
                if not is_checked:
                    self._check(given)
                if self._create_once(row, given, created):
                    settings = self.on_create
                if self.creation.paths:
                    await make_paths(self.creation.paths, run, matches)
            self.rows += matches
            if settings.groups and not await self._set(settings, matches):
                return index + 1
            if run.work > PAUSE_AFTER:
                await run.pause()
        return len(rows)

    async def _merge_columns(
        self, rows: Rows, found: dict[int, Rows], unmatched: Rows, maps: list[Datum]
    ) -> bool:
        """Return False, without a write, if the ends of some row are no live nodes."""
        run, ((new, _),) = self.run, self.creation.elements
        if (keys := self._keys(unmatched, maps)) is None:
            return False
        places = range(len(keys))
        first = dict(zip(reversed(keys), reversed(places), strict=True))
        creating, repeating = unmatched, list[int]()
        if len(first) < len(keys):
            repeating = [at for at in places if first[keys[at]] != at]
            kept = sorted(first.values())
            creating, maps = [unmatched[at] for at in kept], [maps[at] for at in kept]
        if creating and not await create_all(run, new, creating, maps):
            return False
        for at in repeating:
            unmatched[at][new.slot] = unmatched[first[keys[at]]][new.slot]
        merged = rows
        if found:
            merged = [it for index, row in enumerate(rows) for it in found.get(index) or (row,)]
        await self.on_create.apply(run, creating)
        if self.on_match.groups:
            created = set(map(id, creating))
            for matches in batched([row for row in merged if id(row) not in created]):
                await self.on_match.apply(run, matches)
        self.rows += merged
        return True

    def _keys(self, rows: Rows, maps: list[Datum]) -> list[Hashable] | None:
        columns: list[Iterable[Hashable]] = []
        if names := self.names[0]:
            columns.append(map(values_key, maps, repeat(names)))
        if self.bound:
            ends = [row[slot] for slot in self.bound for row in rows]
            if not {Node}.issuperset(map(type, ends)):
                return None
            ids = [end.id for end in ends]
            pairs = zip(ids[: len(rows)], ids[len(rows) :], strict=True)
            columns.append(map(frozenset, pairs) if self.is_undirected else pairs)
        return list(zip(*columns, strict=True)) if columns else [()] * len(rows)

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

    def _check(self, maps: tuple[Datum, ...]) -> None:
        for (new, _), given in zip(self.creation.elements, maps, strict=True):
            self.creation.checked(self.run, new, given)

    def _create_once(self, row: Row, maps: tuple[Datum, ...], created: dict[Hashable, Row]) -> bool:
        """Bind the elements with the row's key. Return True if this row has created them."""
        run, creation = self.run, self.creation
        run.work += _KEY_WORK
        ends = [end_node(row[slot]).id for slot in self.bound] if self.bound else []
        if self.is_undirected:
            ends.sort()
        first = created.setdefault((*map(values_key, maps, self.names), *ends), row)
        for index, (new, _) in enumerate(creation.elements):
            if first is row:
                create(run, new, row, maps[index])
            else:
                row[new.slot] = first[new.slot]
        return first is row

    async def _set(self, settings: Settings, matches: Rows) -> bool:
        """Apply ``settings``. Return True if no merged element has changed a value of any key."""
        is_kept = True
        for match in matches:
            # The search leaves a relationship unbound if nothing refers to it.
            elements = [match[new.slot] for new, _ in self.creation.elements]
            merged = [(it, it.properties) for it in elements if it is not None]
            await settings.apply_to(self.run, match)
            for element, before in merged:
                if (after := element.properties) is not before:
                    is_kept &= before is not None and self._agree(before, after)
        return is_kept

    def _agree(self, before: dict[str, Value], after: dict[str, Value]) -> bool:
        """All names count, because a node may be at the other end for another row."""
        for name in chain.from_iterable(self.names):
            old, new = before.get(name), after.get(name)
            if old is not new and lookup_key((old,)) != lookup_key((new,)):
                return False
        return True
