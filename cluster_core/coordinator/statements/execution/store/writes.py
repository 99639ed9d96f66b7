"""``cypher.store.Writes``, and the checks at the end of a statement."""

from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import asdict

from cluster_core.coordinator.statements.execution.services.deletion import Deletion
from cluster_core.coordinator.statements.execution.services.restricted_deletion import (
    RestrictedDeletion,
)
from cluster_core.coordinator.statements.execution.store.reads import StoreReads
from cluster_core.coordinator.statements.writes.checked_buffer import CheckedBuffer
from cluster_core.coordinator.statements.writes.constraint_check import check_constraints
from cluster_core.coordinator.statements.writes.counters import Counters
from cluster_core.coordinator.statements.writes.edge_uniqueness import EdgeUniqueness
from cluster_core.coordinator.statements.writes.masked_buffer import MaskedBuffer
from cluster_core.coordinator.statements.writes.redaction import redact
from cluster_core.coordinator.statements.writes.uniqueness import UniquenessCheck
from cluster_core.cypher.statements import Effects
from cluster_core.cypher.store import BLIND, Intent, PlainMaps
from cluster_core.cypher.values import Element, Node, Relationship
from cluster_core.errors import KotobaError
from cluster_core.graph.model.values import Value

__all__ = ["StoreWrites"]


class StoreWrites(StoreReads):
    def create_node(self, labels: Iterable[str], properties: Mapping[str, Value]) -> Node:
        return self.changes.create_node(labels, properties)

    def create_relationship(
        self, type: str, source: Node, target: Node, properties: Mapping[str, Value]
    ) -> Relationship:
        return self.changes.create_relationship(type, source, target, properties)

    def set_properties(
        self,
        element: Element,
        properties: Mapping[str, Value],
        *,
        replace: bool = False,
        intent: Intent = BLIND,
    ) -> bool:
        return self.changes.set_properties(element, properties, replace=replace, intent=intent)

    def create_nodes(self, labels: Iterable[str], maps: PlainMaps) -> list[Element] | None:
        return self.changes.create_nodes(labels, maps)

    def create_relationships(
        self, type: str, sources: list[Node], targets: list[Node], maps: PlainMaps
    ) -> list[Element] | None:
        return self.changes.create_relationships(type, sources, targets, maps)

    def set_all_properties(
        self, elements: list[Element], maps: PlainMaps, *, replace: bool
    ) -> bool:
        return self.changes.set_all_properties(elements, maps, replace=replace)

    def set_labels(
        self, node: Node, *, add: Iterable[str] = (), remove: Iterable[str] = ()
    ) -> None:
        self.changes.set_labels(node, add, remove)

    def count_superseded(self, *, properties: int = 0, labels: int = 0) -> None:
        operations = self.changes.operations
        operations.properties_set += properties
        operations.labels_added += labels
        operations.labels_removed += labels

    def count_ignored(self, properties: Mapping[str, Value]) -> None:
        self.changes.operations.properties_set += sum(it is not None for it in properties.values())

    def lock(self, element: Element, *, is_shared: bool) -> None:
        self.changes.lock(element, is_shared=is_shared)

    async def delete(self, elements: Iterable[Element], *, detach: bool = False) -> None:
        if self._deletion is None:
            context, kept, changes = self._context, self._elements, self.changes
            self._deletion = (
                RestrictedDeletion(context, kept, changes, self._overlay, self.snapshot_reader)
                if isinstance(changes, CheckedBuffer)
                else Deletion(context, kept, changes, self._overlay)
            )
        await self._deletion.delete(elements, detach=detach)

    async def load_deletions(self) -> None:
        """Load the deleted relationships whose CIDs the operations of a commit need. They may be
        hidden by now."""
        if unread := list(self.cids.unread_deletions()):
            await self._elements.load(unread, unfiltered=True)

    def redact(self, error: KotobaError) -> None:
        """Remove from a constraint's ``error`` what may be hidden from the user."""
        if self.changes.is_masked:
            redact(error)

    def counters(self) -> dict[str, int]:
        return asdict(self.changes.operations)

    def has_changes(self) -> bool:
        return bool(self.changes.touched)

    def watch_changes(self) -> Sequence[Element]:
        if self.changes.indexes.log is None:
            self.changes.indexes.log = []
        return self.changes.indexes.log

    def edge_uniqueness(self) -> EdgeUniqueness:
        """Return a new check of the relationships in the write buffer."""
        catalog = self._context.indexes
        return EdgeUniqueness(self.snapshot_reader, self.changes, catalog, self.digest_of)

    async def finish(self) -> Counters:
        """End a statement and count its changes. Raises StillConnected or a constraint's error."""
        self.changes.indexes.log = None
        self._overlay.end_statement()
        if self._deletion is not None and (unlisted := await self._deletion.finish()):
            self._counters.add_lasting(Effects(relationships_deleted=unlisted))
        counters, self._counters = self._counters, Counters()
        if self.changes.touched:
            if ends := self.cids.unread_ends():
                await self.load(ends)
            if isinstance(self.changes, MaskedBuffer):
                counters.effects.properties_set += await self.changes.merge_statement()
            if self._has_eager_constraints:
                await self._check_constraints()
            await self.changes.count_into(counters)
        return counters

    async def _check_constraints(self) -> None:
        reader, catalog, changed = (
            self.snapshot_reader,
            self._context.indexes,
            self.changes.changed(since_start=self._checks is None),
        )
        if self._checks is None:
            self._checks = (
                UniquenessCheck(reader, self.changes, self.digest_of),
                self.edge_uniqueness(),
            )
        await check_constraints(changed, catalog, self.digest_of, reader.deadline)
        try:
            await self._checks[0].check(changed, catalog)
            await self._checks[1].check(changed)
        except KotobaError as error:
            self.redact(error)
            raise
