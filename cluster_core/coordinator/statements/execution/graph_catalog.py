"""The graph catalog for one attempt of a statement: it adds the deadline and the journal."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from cluster_core.common.named_graphs import Edit, GraphEntry, Part
from cluster_core.coordinator.named_graphs import NamedGraphs
from cluster_core.coordinator.statements.activity.registry import Activity

__all__ = ["AttemptCatalog"]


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
        await self.graphs.change(edit, parts, self.deadline)

    def record(self, change: Hashable, outcome: object = True) -> None:
        self.activity.journal = {**self.activity.journal, change: (self._attempt, outcome)}

    def earlier(self, change: Hashable) -> object:
        attempt, outcome = self.activity.journal.get(change, (None, None))
        return None if attempt is self._attempt else outcome
