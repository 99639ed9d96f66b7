"""``cypher.store.Batching``: the inner transactions of ``CALL { … } IN TRANSACTIONS``."""

import asyncio

from msgspec.structs import asdict

from cluster_core.common.types import id_of
from cluster_core.coordinator.statements.execution.store.reads import StoreReads, with_own_ends
from cluster_core.coordinator.statements.writes.counters import Counters
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.cypher.errors import NeedsImplicitTransaction
from cluster_core.cypher.functions.apoc.virtual import is_virtual
from cluster_core.cypher.statements import Effects
from cluster_core.cypher.store import BatchOutcome, BatchWork
from cluster_core.cypher.values import Datum, Element, Relationship, with_elements
from cluster_core.errors import InvalidRequest

__all__ = ["StoreBatching"]


class StoreBatching(StoreReads):
    @property
    def runs_batches(self) -> bool:
        return self._run_inner is not None

    def start_batch(
        self, work: BatchWork, rows: int, retry_s: float = 0.0
    ) -> asyncio.Future[BatchOutcome]:
        if self._run_inner is None:
            raise NeedsImplicitTransaction
        if self.changes.touched:
            raise InvalidRequest("nothing may be written before CALL { … } IN TRANSACTIONS")
        return self._run_inner(work, rows, retry_s)

    def renew(self) -> None:
        assert not self.changes.touched
        snapshot_reader = self._context.snapshot_reader(track_reads=True, lasting=True)
        snapshot_reader.begin(self.snapshot_reader.deadline)
        snapshot_reader.usage = self.snapshot_reader.usage
        assert snapshot_reader.read_tracker is not None
        snapshot_reader.read_tracker.use(None)
        self._scanned_before = self.scanned
        if self._graph_catalog is not None:
            self._graph_catalog.cache.clear()
        self._attach(snapshot_reader)

    def adopt(self, value: Datum) -> Datum:
        return with_elements(value, self._adopted)

    def _adopted(self, element: Element) -> Element:
        if element.deleted or (is_new(element) and element.record is None):
            return element
        if is_virtual(element):
            return with_own_ends(element, self._adopted)
        stored = element.id if element.record is None else id_of(element.record.digest)
        if not isinstance(element, Relationship):
            return self.node(stored)
        self._elements.has_adopted_relationships = True
        source, target = self.adopt([element.source, element.target])
        return self.relationship(stored, element.type, source, target)

    def add(self, counters: Counters, scanned: int) -> None:
        """Add the counters of an inner transaction."""
        self._counters.add(counters)
        self._scanned_before += scanned

    def batch_counters(self) -> dict[str, int]:
        return asdict(self._counters.operations)

    def discount_undone_labels(self) -> None:
        operations = self._counters.operations
        undone = Effects(labels_added=(count := operations.labels_added), labels_removed=count)
        if (self._counters.effects, operations) == (Effects(), undone):
            self._counters = Counters()
