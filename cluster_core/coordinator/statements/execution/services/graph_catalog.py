"""The graph catalog for one attempt of a statement: it adds the deadline and the journal."""

from collections.abc import Hashable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from cluster_core.common.named_graphs import Edit, GraphEntry, Part
from cluster_core.coordinator.derived.named_graphs import NamedGraphs
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.errors import KotobaError

__all__ = ["AttemptCatalog", "undo_additions"]


@dataclass(eq=False)
class AttemptCatalog:
    """Implements :class:`~cluster_core.common.named_graphs.GraphCatalog`."""

    graphs: NamedGraphs
    activity: Activity
    deadline: float
    statement_number: int
    cache: dict[str, Any] = field(default_factory=dict)
    _attempt: object = field(default_factory=object)

    @property
    def statement_text(self) -> str:
        return self.activity.statement_text

    async def entries(self) -> list[GraphEntry]:
        return await self.graphs.entries(self.deadline)

    async def read(self, entry: GraphEntry) -> Mapping[bytes, Part]:
        return await self.graphs.read(entry)

    async def allocate(self, sizes: Sequence[int]) -> list[Part]:
        return await self.graphs.allocate(sizes)

    async def change(self, edit: Edit, parts: Sequence[Part] = ()) -> None:
        self.cache.clear()
        before, after = await self.graphs.change(edit, parts, self.deadline)
        by_id = {entry.id: entry for entry in before}
        for entry in after:
            if (old := by_id.get(entry.id)) is None or old.parts.keys() < entry.parts.keys():
                self.activity.graph_additions += ((old, entry),)

    def record(self, change: Hashable, outcome: object = True) -> None:
        self.activity.journal = {**self.activity.journal, change: (self._attempt, outcome)}

    def earlier(self, change: Hashable) -> object:
        attempt, outcome = self.activity.journal.get(change, (None, None))
        return None if attempt is self._attempt else outcome


async def undo_additions(graphs: NamedGraphs, activity: Activity, deadline: float) -> None:
    """Try to remove the graphs, labels, properties and types that a transaction has added.

    Its driver runs it again after a conflict, and would find their names taken. A graph that has
    been changed in another way since stays as it is.
    """

    def edit(entries: list[GraphEntry]) -> list[GraphEntry]:
        for before, after in reversed(activity.graph_additions):
            restored = (before if entry == after else entry for entry in entries)
            entries = [entry for entry in restored if entry is not None]
        return entries

    if activity.graph_additions:
        with suppress(KotobaError):  # the client needs the conflict, not this error
            await graphs.change(edit, (), deadline)
