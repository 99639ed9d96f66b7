"""Index API: property indexes and unique constraints."""

from __future__ import annotations

from cluster_core.common.status import (
    IndexStatus,
)
from cluster_core.facade.base import FacadeBase

__all__ = ["IndexApi"]


class IndexApi(FacadeBase):
    """Creates, drops and lists indexes."""

    async def declare_index(
        self, label: str, *names: str, unique: bool = False, timeout_ms: int | None = None
    ) -> tuple[IndexStatus, bool]:
        """Declare an index on the property ``names`` of what has ``label``, vertices and edges.

        ``unique``: of the vertices with the label no two may have the same value there, or, with
        several names, the same values. Where two do the index is ``conflicted``, and names some.

        Returns when that is decided; it is built while writes go on, and queries use it once its
        state is ``ready``. The second value says whether it is new.
        """
        deadline = self._deadline(timeout_ms)
        status, existing = await self.node.indexes.declare(label, names, deadline, unique=unique)
        return status, existing is None

    async def drop_index(
        self, label: str, *names: str, unique: bool = False, timeout_ms: int | None = None
    ) -> IndexStatus:
        """Drop an index; one that is unique and one that is not are two. Raises NotFound."""
        return await self.node.indexes.drop(label, names, self._deadline(timeout_ms), unique=unique)

    async def indexes(self, *, timeout_ms: int | None = None) -> list[IndexStatus]:
        """The declared indexes, and how far they are."""
        return await self.node.indexes.statuses(self._deadline(timeout_ms))
