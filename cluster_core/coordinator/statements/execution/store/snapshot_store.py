"""The whole store, and the presentation of results."""

from collections.abc import Iterable

from cluster_core.common.scheduling.time_slice import TimeSlice, in_slices
from cluster_core.coordinator.statements.execution.store.batching import StoreBatching
from cluster_core.coordinator.statements.execution.store.schema import StoreSchema
from cluster_core.coordinator.statements.execution.store.services import StoreServices
from cluster_core.coordinator.statements.execution.store.statement_snapshots import StoreSnapshots
from cluster_core.coordinator.statements.reads.snapshot_reader import PAGE_MAX
from cluster_core.coordinator.statements.results import (
    are_scalars,
    element_of,
    elements_in,
)
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.coordinator.write.assembly import CREATIONS_PER_TURN
from cluster_core.cypher.values import Datum, Element, Node, Relationship, with_elements
from cluster_core.errors import TooLarge
from cluster_core.graph.model.work import properties_work

__all__ = ["SnapshotStore"]


class SnapshotStore(StoreSchema, StoreSnapshots, StoreBatching, StoreServices):
    """The graph as one transaction sees it. It is writable if its reader tracks reads."""

    async def presented(self, rows: list[list[Datum]]) -> list[list[Datum]]:
        """Return ``rows`` with their elements loaded, and isolated from later changes."""
        if len(rows) <= PAGE_MAX and are_scalars(rows):
            return rows
        most, before = self._context.limits.query_bytes_max, self.snapshot_reader.loaded_bytes
        presented: list[list[Datum]] = []
        copies: dict[int, Element] = {}
        async for some in in_slices(rows, PAGE_MAX):
            if are_scalars(some):
                presented += some
                continue
            await self.load(elements_in(some))
            if self.snapshot_reader.loaded_bytes - before > most:
                detail = f"the nodes and relationships of a result may take {most} bytes"
                raise TooLarge.beyond("query_bytes_max", most, detail)
            await self._copy(elements_in(some), copies)
            presented += with_elements(some, lambda one: copies[id(one)]) if copies else some
        return presented

    def _original(self, element: Element) -> Element:
        if isinstance(element, Relationship):
            return self.relationship(element.id, element.type, element.source, element.target)
        return self.node(element.id)

    async def _copy(self, elements: Iterable[Element], copies: dict[int, Element]) -> None:
        """Copy the elements of a result. A read-only store needs no copies."""
        time_slice = TimeSlice(PAGE_MAX)
        for element in elements:
            if self.snapshot_reader.read_tracker is None:
                self.digest_of(element)  # raises if it was deleted
            elif id(element) not in copies:
                if element.record is None and (original := self._original(element)) is not element:
                    self.digest_of(original)  # a frozen copy must not become the first version
                copy = copies[id(element)] = element_of(self.cids.record_of(element))
                copy.deleted = element.deleted
                time_slice.work += properties_work(element.properties) - 1
                if type(element) is Node and not is_new(element):
                    self.use(None)
            time_slice.work += PAGE_MAX // CREATIONS_PER_TURN if is_new(element) else 1
            if time_slice.is_used_up:
                await time_slice.yield_now()
