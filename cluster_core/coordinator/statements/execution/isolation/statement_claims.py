"""The claim of one statement under read committed.

Such a transaction cannot be replayed, so its claims must prevent whatever would fail its commit.
Besides the targets of the statement, they cover:

=============================  =======================================  ==========================
The statement                  Claims                                   Which holds back
=============================  =======================================  ==========================
Takes a unique key             A lock on the key                        Another taker
Deletes a node                 Locks on its two adjacency lists         New relationships of it
Writes a relationship          The lists of its ends, as a footprint    The deletion of an end
Creates what ``MERGE`` missed  A lock on the list, or else the search   A duplicate
=============================  =======================================  ==========================

A statement reserves its other reads only after they have caused a conflict. Its lock requests wait
for another statement's reservation, because that statement would otherwise keep losing its matches.
"""

from typing import Final

from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.locking.claim_builder import (
    LOCKED_MAX,
    ClaimBuilder,
    Extent,
    entity_keys,
)
from cluster_core.coordinator.statements.execution.locking.reservation_policy import CHANGES_MAX
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.writes.change_index import labels_of
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.cypher.values import Element, Node, Relationship
from cluster_core.graph.evaluation.node_usage import usage_of
from cluster_core.graph.indexes.unique import keys_of_each, unique_keys
from cluster_core.replication.locking.claims import Claim
from cluster_core.storage import keys

__all__ = ["StatementClaimBuilder"]

HELD_MAX: Final = 10 * LOCKED_MAX
"""A transaction that has claimed so many keys locks labels and types from then on."""


class StatementClaimBuilder(ClaimBuilder):
    """Builds the claim of the run that has just finished on ``store``."""

    def __init__(
        self, context: StatementContext, store: SnapshotStore, held: Claim, *, merges: bool
    ) -> None:
        super().__init__(context, store)
        self._elements: Final = store.changes.since_savepoint()
        self._merges = merges
        self._count = len(self._elements)
        if self._count > LOCKED_MAX:
            self._count = max(sum(map(self._has_keys, self._elements)), CHANGES_MAX + 1)
        if len(held.locks) + len(held.writes) > HELD_MAX and any(
            map(self._has_keys, self._elements)
        ):
            self._count += LOCKED_MAX
        self.is_escalated: Final = self._count > LOCKED_MAX
        """True if its keys are too many to list."""
        self.merged: Claim | None = None
        """After :meth:`build`: the reservation of the searches that ``MERGE`` has missed."""

    async def build(self, extent: Extent, *, is_early_reservation: bool = False) -> Claim:
        if extent is Extent.DATABASE:
            return await super().build(extent)
        claim, merges = Claim(), self._merges and bool(self._elements)
        searches = self._tracker.bounded(len(self._elements)) if merges else []
        if extent >= Extent.READS:
            self._reserve(claim, extent)
        await self._add_changes(claim, self._elements, extent, self._count, with_links=True)
        new = [image for image in claim.images if image.is_new or image.labels is None]
        if missed := [
            search for search in searches if any(image.may_match(search) for image in new)
        ]:
            labels = {label for search in missed for label in search.labels}
            names = {name for search in missed for name in search.ranges}
            self.merged = Claim(predicates=missed, usage=usage_of(labels, names))
        if extent is Extent.LOCKS:
            # As images, the others would make it wait for reservations that it hardly ever meets.
            claim.targets = [image for image in claim.images if not image.is_new]
            claim.images = new if missed else []
            if self.merged is not None:
                claim.add(self.merged)
        return claim

    def _has_keys(self, element: Element) -> bool:
        if isinstance(element, Relationship):
            return not (is_new(element.source) and is_new(element.target))
        unique = self._context.indexes.cache().maintained()[1]
        return not (is_new(element) and unique.keys().isdisjoint(labels_of(element)))

    def _add_locks(self, claim: Claim, stored: list[Element], new: list[Element]) -> None:
        locks = entity_keys(self._context.router.partitions, stored)
        nodes = [element for element in stored + new if type(element) is Node]
        for node in nodes:
            if node.deleted:
                group = self._group_of(node.id)
                locks += keys.out_prefix(group, node.id), keys.in_prefix(group, node.id)
        locks += self._taken_keys([node for node in nodes if not node.deleted])
        claim.locks.update(dict.fromkeys(locks))
        for element in stored:  # the deletion of a hub does not list its relationships
            if type(element) is Relationship:
                claim.writes.update(dict.fromkeys(self._lists_of(element)))
        if self._merges:
            self._lock_what_was_missed(claim, new)

    def _taken_keys(self, nodes: list[Node]) -> list[bytes]:
        if not (indexes := self._context.indexes.cache().maintained()[1]):
            return []
        wanted = keys_of_each(indexes, nodes, self.store.snapshot_reader.key_memo)
        taken = []
        for node, own in zip(nodes, wanted, strict=True):
            record = node.record
            had = unique_keys(indexes, record.labels, record.properties) if own and record else ()
            taken += [key for key in own if key and key not in had]
        return self._tracker.unique_entries(taken)
