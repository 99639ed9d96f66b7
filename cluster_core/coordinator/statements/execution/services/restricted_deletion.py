"""Deletion by a restricted writer, which must not reach relationships that it may not delete.

The write buffer checks those that are listed. That leaves the hidden ones, which keep their node
connected, and those of a hub, which its commit deletes without a list.
"""

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from typing import Final

from cluster_core.common.types import EntityId
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.services.deletion import Deletion
from cluster_core.coordinator.statements.reads.restricted_reader import RestrictedReader
from cluster_core.coordinator.statements.reads.snapshot_reader import PAGE_MAX, SnapshotReader
from cluster_core.coordinator.statements.writes.checked_buffer import CheckedBuffer, Subject
from cluster_core.coordinator.statements.writes.elements import Elements
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.coordinator.statements.writes.write_overlay import WriteOverlay
from cluster_core.cypher.errors import StillConnected
from cluster_core.cypher.store import Links
from cluster_core.cypher.values import Element, Node
from cluster_core.scan.scatter_gather import Hop

__all__ = ["RestrictedDeletion", "has_stored_links"]


class RestrictedDeletion(Deletion):
    _changes: CheckedBuffer

    def __init__(
        self,
        context: StatementContext,
        elements: Elements,
        changes: CheckedBuffer,
        overlay: WriteOverlay,
        reader: SnapshotReader,
    ) -> None:
        super().__init__(context, elements, changes, overlay)
        self._reader: Final = reader
        self._deleted: dict[EntityId, None] = {}
        """The nodes of the current statement that may have hidden relationships."""

    async def delete(self, elements: Iterable[Element], *, detach: bool) -> None:
        await super().delete(given := list(elements), detach=detach)
        if (policy := self._reader.policy) is not None and policy.may_hide_edges:
            nodes = (element.id for element in given if type(element) is Node)
            self._deleted |= dict.fromkeys(filter(self._changes.superseded.__contains__, nodes))

    async def finish(self) -> int:
        nodes = [node for node in self._deleted if node not in self._changes.deleted_hubs]
        self._deleted = {}
        unlisted = await super().finish()
        if nodes and await has_stored_links(self._reader, self._changes, nodes):
            raise _connected_by_hidden()
        return unlisted

    async def _detach_hub(self, hub: EntityId) -> None:
        reader = self._reader
        async with aclosing(_stored_links(reader, self._changes, [hub], PAGE_MAX)) as pieces:
            async for links in pieces:
                if isinstance(reader, RestrictedReader) and await reader.hides_any(links):
                    raise _connected_by_hidden()
                for name in dict.fromkeys(links.types):
                    self._changes.require("delete", Subject("edges", (name,)))
        await super()._detach_hub(hub)


async def has_stored_links(
    reader: SnapshotReader, changes: WriteBuffer, nodes: list[EntityId]
) -> bool:
    """Return True if the snapshot has a relationship of ``nodes``, even a hidden one, that the
    transaction has not deleted."""
    async with aclosing(_stored_links(reader, changes, nodes, 1)) as pieces:
        return await anext(pieces, None) is not None


async def _stored_links(
    reader: SnapshotReader, changes: WriteBuffer, nodes: list[EntityId], first: int
) -> AsyncGenerator[Links]:
    hop = Hop(direction="both", labelled=True)
    async for links in reader.unfiltered_adjacent(nodes, hop, first):
        if (left := changes.without_deleted(links)).edges:
            yield left


def _connected_by_hidden() -> StillConnected:
    return StillConnected("some are hidden from your user")
