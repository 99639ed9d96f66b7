"""Index API: property indexes and unique constraints."""

from msgspec.structs import replace

from cluster_core.common.reports.status import (
    IndexStatus,
)
from cluster_core.facade.base import FacadeBase
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState

__all__ = ["IndexApi"]


class IndexApi(FacadeBase):
    """Creates, drops and lists indexes."""

    async def declare_index(
        self, label: str, *names: str, unique: bool = False, timeout_ms: int | None = None
    ) -> tuple[IndexStatus, bool]:
        """Create an index on the property ``names`` of the nodes and edges with ``label``.

        With ``unique``, no two nodes with the label may have the same value or, with several names,
        the same values. If some do, the index is ``conflicted`` and lists examples.

        Returns the index and whether it is new, once the declaration is committed. The index is
        built online, and queries use it when its state is ``ready``.
        """
        deadline = self._deadline(timeout_ms)
        index, is_new = await self._open.indexes.declare(label, names, deadline, unique=unique)
        return await self._open.indexes.status(index), is_new

    async def drop_index(
        self, label: str, *names: str, unique: bool = False, timeout_ms: int | None = None
    ) -> IndexStatus:
        """Drop an index. A unique and a non-unique index are distinct. Raises NotFound."""
        return await self._open.indexes.drop(
            label, names, self._deadline(timeout_ms), unique=unique
        )

    async def indexes(self, *, timeout_ms: int | None = None) -> list[IndexStatus]:
        """Return the declared indexes and their progress, sorted by label and property."""
        declared = await self._open.indexes.declared(self._deadline(timeout_ms))
        return [
            self._search_status(one, status) if one.search else status for one, status in declared
        ]

    def _search_status(self, definition: IndexDefinition, status: IndexStatus) -> IndexStatus:
        """Each server builds its own copy of a search index, so report this server's progress."""
        if definition.state >= IndexState.DROPPING:
            return status
        state, percent, failure = self._open.searches.population(definition)
        is_ready = state == "ready"
        return replace(
            status,
            state="ready" if is_ready else "building",
            partitions_done=status.partition_count if is_ready else 0,
            since=status.since if is_ready else None,
            population_percent=percent,
            violation=failure or None,
        )
