"""Evaluators that copy an element, and tell whether a read may use the copy (``lazy_calls.py``)."""

from copy import copy
from dataclasses import dataclass

from cluster_core.cypher.runtime.context import ExecutionContext, Rows
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.values import Datum, Element, Node, with_elements

__all__ = ["ChangeTest", "ElementCopies", "LabelledNodes"]


@dataclass(frozen=True, slots=True)
class ElementCopies(Evaluator):
    """Evaluates ``Frozen``. An unloaded element is unchanged, so its copy may be loaded later."""

    source: Evaluator
    is_deep: bool

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        copies = []
        for value in await self.source.column(run, rows):
            if is_copied := self.is_deep or isinstance(value, Element):
                run.take(passing=run.examine(value))
            copies.append(with_elements(value, copy) if is_copied else value)
            await run.spend(2)
        return copies


@dataclass(frozen=True, slots=True)
class ChangeTest(Evaluator):
    """Evaluates ``Unchanged``. A write replaces the properties or labels that a copy shares."""

    values: Evaluator
    copies: Evaluator

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        values, copies = await self.values.column(run, rows), await self.copies.column(run, rows)
        await run.spend(len(rows))
        return list(map(_is_unchanged, values, copies))


def _is_unchanged(value: Datum, earlier: Datum) -> bool:
    """All empty tuples are one object, so a node without labels may have been written to."""
    if isinstance(value, Node) and (value.labels is not earlier.labels or value.labels == ()):
        return False
    return not isinstance(value, Element) or (
        value.properties is earlier.properties and value.deleted == earlier.deleted
    )


@dataclass(frozen=True, slots=True)
class LabelledNodes(Evaluator):
    """Evaluates ``Labelled``."""

    source: Evaluator
    labels: frozenset[str]

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        values = await self.source.column(run, rows)
        await run.load(it for it in values if isinstance(it, Node) and not it.deleted)
        await run.spend(len(rows))
        return [
            it if isinstance(it, Node) and not self.labels.isdisjoint(it.labels or ()) else None
            for it in values
        ]
