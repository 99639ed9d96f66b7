"""Write operators: ``CREATE``, ``SET``, ``REMOVE``, ``DELETE`` and ``MERGE``.

Each is eager: it consumes all of its input, and makes all of its changes before the next stage
sees a row.
"""

from __future__ import annotations

from contextlib import aclosing
from dataclasses import dataclass
from typing import Final, NamedTuple

from cluster_core.cypher.binder.bound_tree import NamedPath, NewNode, NewRelationship
from cluster_core.cypher.errors import CypherError, type_error
from cluster_core.cypher.operators import stored
from cluster_core.cypher.parser.clauses import Change, SetLabels, SetProperty
from cluster_core.cypher.runtime.batches import RowBatch
from cluster_core.cypher.runtime.context import ExecutionContext, Row, Rows, elements_in, size_of
from cluster_core.cypher.runtime.evaluators import Evaluator
from cluster_core.cypher.runtime.expand import make_paths
from cluster_core.cypher.runtime.pipeline import (
    Batches,
    BlockingStage,
    Pipeline,
    batched,
    flow_batches,
    prefetch,
)
from cluster_core.cypher.values import Datum, Element, Node, Path, kind_of
from cluster_core.graph.values import Value

_CHANGE_WORK: Final = 10


@dataclass(frozen=True, slots=True)
class Creation:
    elements: list[tuple[NewNode | NewRelationship, Evaluator | None]]
    paths: list[NamedPath]
    merging: bool

    async def apply(self, run: ExecutionContext, rows: Rows) -> None:
        for element, evaluator in self.elements:
            maps = [{}] * len(rows) if evaluator is None else await evaluator.column(run, rows)
            for row, properties in zip(rows, maps, strict=True):
                try:
                    row[element.slot] = self._made(run, element, row, properties)
                except CypherError as error:
                    raise (error.at(it.start) if (it := element.properties) else error) from None
                await run.spend(_CHANGE_WORK)
        await make_paths(self.paths, run, rows)

    def _made(
        self, run: ExecutionContext, new: NewNode | NewRelationship, row: Row, given: Datum
    ) -> Element:
        properties = _storable(run, given)
        if self.merging and any(map(_has_null, properties.values())):
            message = (
                "MERGE cannot match a property that is null, or a list that contains null: "
                "set it with ON CREATE SET"
            )
            raise CypherError("SemanticError", "MergeReadOwnWrites", message)
        if isinstance(new, NewNode):
            return run.store.create_node(new.labels, properties)
        source, target = row[new.source], row[new.target]
        for end in (source, target):
            if type(end) is not Node:
                found = "null" if end is None else kind_of(end)
                raise type_error(f"both ends of a new relationship must be nodes, not {found}")
        return run.store.create_relationship(new.type, source, target, properties)


def _has_null(value: Value) -> bool:
    """Such a value is not equal to itself, so every ``MERGE`` of it would create a duplicate."""
    return value is None or (type(value) is list and None in value)


def _storable(run: ExecutionContext, properties: Datum) -> dict[str, Value]:
    if type(properties) is not dict:
        found = "null" if properties is None else kind_of(properties)
        raise type_error(f"properties must be a map, not {found}")
    run.work += run.handle(properties) // 64
    return {key: stored(value) for key, value in properties.items()}


class Setting(NamedTuple):
    change: Change
    subject: Evaluator
    key: Evaluator | None
    value: Evaluator | None


def grouped(settings: list[Setting]) -> list[list[Setting]]:
    """Split the items of a ``SET`` into the groups that are evaluated together.

    As in Neo4j, consecutive property assignments to the same expression form a group, so
    ``SET n.a = n.b, n.b = n.a`` swaps. Any other item sees the writes before it. Grouping by
    expression, not by element, keeps ``SET a.x = a.x - 1, b.x = b.x + 1`` right when ``a = b``.
    """
    groups: list[list[Setting]] = []
    for setting in settings:
        match groups[-1][-1].change if groups else None, setting.change:
            case SetProperty(subject=before), SetProperty(subject=subject) if before == subject:
                groups[-1].append(setting)
            case _:
                groups.append([setting])
    return groups


@dataclass(frozen=True, slots=True)
class Settings:
    """The items of a ``SET``. They run row by row, so ``SET n.count = n.count + 1`` counts all."""

    groups: list[list[Setting]]
    slots: list[int]
    """The slots that the items reference. Their records are loaded for all rows at once."""

    async def apply(self, run: ExecutionContext, rows: Rows) -> None:
        await run.load(row[slot] for row in rows for slot in self.slots)
        for row in rows:
            passing = run.passing_bytes
            for group in self.groups:
                try:
                    await _set(group, run, row)
                except CypherError as error:
                    raise error.at(group[0].change.subject.start) from None
                await run.spend(_CHANGE_WORK)
            run.passing_bytes = passing


async def _set(group: list[Setting], run: ExecutionContext, row: Row) -> None:
    first = group[0]
    change, subject = first.change, await first.subject.value(run, row)
    if subject is None:
        return
    if not isinstance(subject, Node if isinstance(change, SetLabels) else Element):
        raise type_error(f"this SET or REMOVE cannot be applied to {kind_of(subject)}")
    await run.load((subject,))
    run.work += size_of(subject) // 128  # the whole record is validated again
    if isinstance(change, SetLabels):
        assert isinstance(subject, Node)
        added, removed = (change.labels, ()) if change.present else ((), change.labels)
        run.store.set_labels(subject, add=added, remove=removed)
    elif isinstance(change, SetProperty):
        run.store.set_properties(subject, await _assigned(group, run, row))
    else:
        assert first.value is not None
        await run.load((value := await first.value.value(run, row),))
        properties = value.current_properties() if isinstance(value, Element) else value
        run.store.set_properties(subject, _storable(run, properties), replace=change.replace)


async def _assigned(group: list[Setting], run: ExecutionContext, row: Row) -> dict[str, Value]:
    """Evaluate property assignments without writing. The last value for a key wins."""
    properties: dict[str, Value] = {}
    for setting in group:
        assert setting.key is not None
        try:
            value = None if setting.value is None else await setting.value.value(run, row)
            if type(key := await setting.key.value(run, row)) is not str:
                raise type_error("a property key must be a string")
            properties |= _storable(run, {key: value})
        except CypherError as error:
            raise error.at(setting.change.subject.start) from None
    return properties


@dataclass
class Write(BlockingStage):
    """``CREATE``, ``SET`` and ``REMOVE``."""

    action: Creation | Settings

    async def finish(self) -> Batches:
        for batch in batched(self.rows):
            passing = self.run.passing_bytes
            await self.action.apply(self.run, batch)
            self.run.passing_bytes = passing
        for batch in batched(self.rows):
            yield batch


@dataclass
class Delete(BlockingStage):
    targets: list[Evaluator]
    detach: bool

    async def finish(self) -> Batches:
        to_delete: dict[Element, None] = {}
        for batch in batched(self.rows):
            for target in self.targets:
                for value in await target.column(self.run, batch):
                    await self.run.spend(self.run.handle(value) // 32)
                    to_delete.update(dict.fromkeys(_deletable(value)))
        await self.run.store.delete(to_delete, detach=self.detach)
        for batch in batched(self.rows):
            yield batch


def _deletable(value: Datum) -> list[Element]:
    for item in value if type(value) is list else (value,):
        if item is not None and not isinstance(item, Element | Path):
            raise type_error(f"DELETE takes nodes, relationships and paths, not {kind_of(item)}")
    return list(elements_in(value))


@dataclass
class Merge(BlockingStage):
    """``MERGE``. It runs row by row, because each row must see what earlier rows created."""

    search: Pipeline
    prefetch: Pipeline
    creation: Creation
    on_create: Settings
    on_match: Settings

    async def finish(self) -> Batches:
        run, given, self.rows = self.run, self.rows, []
        for batch in batched(given):
            await prefetch(self.prefetch, run, batch)
            for row in batch:
                passing = run.passing_bytes
                if matches := await self._matches(row):
                    await self.on_match.apply(run, matches)
                else:
                    await self.creation.apply(run, [row])
                    await self.on_create.apply(run, [row])
                self.rows += matches or [row]
                run.passing_bytes = passing
        for batch in batched(self.rows):
            yield batch

    async def _matches(self, row: Row) -> Rows:
        matches: Rows = []
        async with aclosing(flow_batches(self.search, self.run, RowBatch([row.copy()]))) as batches:
            async for batch in batches:
                matches += (rows := batch.rows())
                await self.count(rows)
        return matches
