"""A snapshot for each statement: moves the snapshot under the write buffer, and undoes a statement.

The changed elements keep the records on which their changes are based, whatever snapshot those came
from. A write set has only one snapshot, so :meth:`StoreSnapshots.require_same_bases` must show that
they are still the records of that one.
"""

from itertools import islice

from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.statements.execution.services.restricted_deletion import (
    has_stored_links,
)
from cluster_core.coordinator.statements.execution.store.writes import StoreWrites
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.cypher.values import Element, Node, Relationship
from cluster_core.graph.evaluation.conflict_causes import changed
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.scan.scatter_gather import CHUNK

__all__ = ["StoreSnapshots"]


class StoreSnapshots(StoreWrites):
    _named_count = 0
    _memory = 0, 0
    _older_count = 0
    _older_touched_count = 0
    """The numbers of stored elements, and of all, that were changed on an earlier snapshot."""

    async def advance(self, oldest: Timestamp) -> None:
        """Read a new snapshot from now on, not below ``oldest``, and set a savepoint."""
        self._overlay.forget()
        await self._elements.forget(self.changes.touched)
        self.snapshot_reader.advance(oldest)
        if self._graph_catalog is not None:
            self._graph_catalog.cache.clear()
        self.set_savepoint()

    def set_savepoint(self) -> None:
        self.changes.set_savepoint()
        self._named_count = 0 if self._cids is None else len(self._cids.named)
        self._memory, self._older_count = self._elements.memory, len(self.changes.superseded)
        self._older_touched_count = len(self.changes.touched)

    async def undo_statement(self, oldest: Timestamp) -> None:
        """Return to the savepoint after a statement has finished, and then :meth:`advance`."""
        memory, self._checks = self._memory, None
        await self.changes.undo_statement()
        self.cids.keep_first(self._named_count)
        await self.advance(oldest)
        self._memory = self._elements.memory = memory

    async def require_same_bases(self) -> None:
        """Raise Outdated unless the earlier statements would find the same in this snapshot.

        That is the record of each element that they have changed, no further relationship of a node
        that they have deleted, and both ends of each new relationship. Their claims ensure it,
        unless those were lost.
        """
        touched = self.changes.unmasked
        older = map(touched.__getitem__, list(islice(self.changes.superseded, self._older_count)))
        async for elements in in_slices(older, CHUNK):
            for kind, of_kind in _by_kind(elements):
                names, sources = [element.id for element in of_kind], list(map(_source_of, of_kind))
                current = await self.snapshot_reader.unfiltered_entities(kind, names, sources)
                self.snapshot_reader.release_memory()
                for element, entity in zip(of_kind, current, strict=True):
                    assert element.record is not None
                    if entity is None or entity.version != element.record.version:
                        raise changed("changed an element that this one had locked")
            deleted = self._deleted_nodes(elements)
            if deleted and await has_stored_links(self.snapshot_reader, self.changes, deleted):
                raise changed("changed the relationships of a deleted node")
        await self._require_live_ends()

    async def _require_live_ends(self) -> None:
        ends = {
            end.id: None
            for element in islice(self.changes.touched.values(), self._older_touched_count)
            if type(element) is Relationship and is_new(element)
            for end in (element.source, element.target)
            if not is_new(end)
        }
        async for names in in_slices(ends, CHUNK):
            if not all(await self.snapshot_reader.unfiltered_entities(VERTEX, names, names)):
                raise changed("deleted an end of a new relationship")
            self.snapshot_reader.release_memory()

    async def track_only_changes(self) -> ReadTracker:
        """Replace the read set by what the changes themselves rest on.

        A write set checks that by itself, but operations and segments rely on the read set.
        """
        tracker, partitions = (
            self.snapshot_reader.restart_tracking(),
            self._context.router.partitions,
        )
        stored = map(self.changes.unmasked.__getitem__, list(self.changes.superseded))
        async for elements in in_slices(stored, CHUNK):
            for kind, of_kind in _by_kind(elements):
                homes = partitions.of_each(map(_source_of, of_kind))
                tracker.entities(kind, zip((element.id for element in of_kind), homes, strict=True))
                tracker.found(kind, (element.record for element in of_kind))
            if deleted := self._deleted_nodes(elements):
                tracker.edges_of(deleted, "both", None)
        return tracker

    def _deleted_nodes(self, elements: list[Element]) -> list[bytes]:
        """A hub loses whatever relationships it has at the commit, so it is left out."""
        hubs = self.changes.deleted_hubs
        return [
            node.id
            for node in elements
            if node.deleted and type(node) is Node and node.id not in hubs
        ]


def _by_kind(elements: list[Element]) -> list[tuple[int, list[Element]]]:
    """A relationship that was deleted without being loaded has no record to compare."""
    loaded = [element for element in elements if element.record is not None]
    nodes: list[Element] = [element for element in loaded if type(element) is Node]
    relationships = [element for element in loaded if type(element) is not Node]
    return [pair for pair in ((VERTEX, nodes), (EDGE, relationships)) if pair[1]]


def _source_of(element: Element) -> bytes:
    return element.source.id if type(element) is Relationship else element.id
