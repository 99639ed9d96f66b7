"""``DELETE`` and ``DETACH DELETE`` in the write buffer.

The relationships of a detached node are deleted one by one, unless it is a *hub*: a node with more
than ``transaction_detach_edges_max`` of them. A hub's further relationships are only counted. They
are hidden from the transaction's later reads, and deleted in chunks at its commit timestamp
(``txn/detach.py``), so they take no memory.
"""

from collections import Counter
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing

from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.time_slice import in_chunks, in_slices
from cluster_core.common.types import ID_BYTES, EntityId
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.reads.snapshot_reader import PAGE_MAX
from cluster_core.coordinator.statements.writes.elements import Elements
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.coordinator.statements.writes.write_overlay import WriteOverlay
from cluster_core.cypher.errors import StillConnected
from cluster_core.cypher.store import Links
from cluster_core.cypher.values import Element, Node, identity_of
from cluster_core.errors import TooLarge
from cluster_core.scan.scatter_gather import CHUNK
from cluster_core.scan.task_context import PAUSE_AFTER

__all__ = ["Deletion"]


class Deletion:
    """Deletes the nodes and relationships of one transaction."""

    def __init__(
        self,
        context: StatementContext,
        elements: Elements,
        changes: WriteBuffer,
        overlay: WriteOverlay,
    ) -> None:
        self._context = context
        self._elements = elements
        self._changes = changes
        self._overlay = overlay
        self._undetached: list[EntityId] = []
        self._unlisted = 0
        """Relationships of hubs that the current statement has deleted without listing them."""

    async def delete(self, elements: Iterable[Element], *, detach: bool) -> None:
        given, touched = list(elements), self._changes.touched
        await self._elements.load(filter(self._needs_record, given))
        nodes: dict[EntityId, None] = {}
        async for some in in_slices(given, PAUSE_AFTER):
            for element in some:
                self._changes.delete(element)
                if type(element) is Node and element.id in touched:
                    nodes[element.id] = None
        if not detach:
            self._undetached += nodes
            return
        for some_nodes in in_chunks(nodes, PAGE_MAX):
            while (hub := await self._detach(some_nodes)) is not None:
                await self._detach_hub(hub)

    def _needs_record(self, element: Element) -> bool:
        """A relationship's leader reads its record, so it is loaded only to see that it exists."""
        may_be_gone = self._elements.has_adopted_relationships
        return not element.deleted and (type(element) is Node or may_be_gone)

    async def finish(self) -> int:
        """End a statement, and return how many relationships it deleted besides those in the write
        buffer. Raises StillConnected.
        """
        deleted, self._undetached = list(dict.fromkeys(self._undetached)), []
        if deleted:
            async with aclosing(self._links(deleted, first=1)) as pieces:
                if await anext(pieces, None) is not None:
                    raise StillConnected
        unlisted, self._unlisted = self._unlisted, 0
        return unlisted

    def _links(
        self, nodes: list[EntityId], *, first: int = PAGE_MAX, typed: bool = False
    ) -> AsyncGenerator[Links]:
        others = [one for one in nodes if one not in self._elements.deleted_hubs]
        return self._overlay.expand(others, "both", None, typed, first)

    async def _detach(self, nodes: list[EntityId]) -> EntityId | None:
        """Delete the relationships of ``nodes``. Stop at the first hub, and return it."""
        limits = self._context.limits
        most = min(limits.transaction_detach_edges_max, limits.detach_edges_max)
        degrees: Counter[EntityId] = Counter()
        async with aclosing(self._links(nodes, typed=True)) as pieces:
            async for links in pieces:
                for node, count in zip(links.nodes, links.counts, strict=False):
                    degrees[node] += count
                    if degrees[node] > most and len(node) == ID_BYTES:
                        return node
                for some in in_chunks(self._overlay.relationships_in(links), CHUNK):
                    for relationship in some:
                        self._changes.delete(relationship, detached=True)
                    await give_way()
        return None

    async def _detach_hub(self, hub: EntityId) -> None:
        for some in in_chunks(self._elements.relationships(), CHUNK):
            for one in some:
                if hub in (one.source.id, one.target.id):
                    if identity_of(one) in self._changes.touched:
                        self._changes.delete(one, detached=True)
                    one.deleted = True
            await give_way()
        count, most = 0, self._context.limits.detach_edges_max
        async with aclosing(self._links([hub])) as pieces:
            async for links in pieces:
                if (count := count + len(links.edges)) > most:
                    detail = (
                        f"A node has more than {most:,} relationships. Delete them first: "
                        "MATCH (n)-[r]-() WHERE … CALL (r) { DELETE r } IN TRANSACTIONS."
                    )
                    raise TooLarge.beyond("detach_edges_max", most, detail)
        self._unlisted += count
        self._elements.deleted_hubs.add(hub)
