"""Commit of a transaction as write sets (``write_set_builder.py``) instead of operations.

Operations remain the general form. They are sent to older servers, and when a leader maintains
other indexes than this server knows. They cannot be segmented, so a large transaction always
commits as write sets.
"""

from __future__ import annotations

from typing import Final

from cluster_core.common.time_slice import TimeSlice, in_chunks
from cluster_core.common.types import Partition, group_of
from cluster_core.common.versions import SEGMENTS, WRITE_SETS
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.writes.cid_assignment import require_small
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.coordinator.write.assembly import CREATIONS_PER_TURN
from cluster_core.cypher.values import Relationship
from cluster_core.errors import AlreadyExists, TooLarge
from cluster_core.graph.evaluation.parts import WriteSet
from cluster_core.graph.evaluation.write_set_builder import WriteSetBuilder
from cluster_core.graph.model.entities import Entity, Vertex
from cluster_core.graph.model.records import EDGE, VERTEX, first_record, next_record
from cluster_core.graph.model.work import properties_work, record_work
from cluster_core.graph.requests.validation import check_size
from cluster_core.txn.items import TransactionItem

__all__ = ["as_operations", "as_write_sets", "commit_item"]

FORWARDED_CHANGES_MAX: Final = 7
"""A larger transaction prefers a home that this server leads, so that its writes travel once."""
ENTITIES_PER_TURN: Final = 150
"""Entities added between yields, at about 15 µs each."""


async def commit_item(context: StatementContext, store: SnapshotStore) -> TransactionItem | None:
    """Return the item that commits the changes of ``store``, or None if they have no net effect.

    Raises TooLarge, AlreadyExists or ConstraintViolated.
    """
    if context.router.cluster_version() >= max(WRITE_SETS, SEGMENTS):
        try:
            return await as_write_sets(context, store)
        except AlreadyExists:
            item = await as_operations(store)
            if store.cids.is_large:
                raise
            return item  # the leaders report it, unless they have a stored response
    item = await as_operations(store)
    if store.cids.is_large:
        raise TooLarge(
            "This transaction is too large for older servers. Use CALL { … } IN TRANSACTIONS, or "
            f"upgrade all servers to reach cluster version {SEGMENTS}."
        )
    return item


async def as_operations(store: SnapshotStore) -> TransactionItem | None:
    """The item cannot be sent if ``store.cids.is_large`` is True afterwards."""
    await store.load(store.cids.unread_deletions())
    operations = await store.cids.operations()
    store.account.owns(operations)
    return TransactionItem(operations[0].partition, operations, answer=b"") if operations else None


async def as_write_sets(context: StatementContext, store: SnapshotStore) -> TransactionItem | None:
    """The home is preferably that of an updated entity, which may be hot: it needs no intent."""
    if not (write_sets := await _build(context, store)):
        return None
    store.account.owns(write_sets)
    homes = [partition for partition, write_set in write_sets if write_set.write_locks]
    if not homes or len(store.changes.touched) > FORWARDED_CHANGES_MAX:
        homes += [partition for partition, _ in write_sets]
    home = _prefer_led(context, homes)
    hubs = sorted(store.changes.deleted_hubs)
    return TransactionItem(home, [], answer=b"", write_sets=write_sets, hubs=hubs)


def _prefer_led(context: StatementContext, partitions: list[Partition]) -> Partition:
    """Return the first of ``partitions`` that this server leads, or else the first."""
    router = context.router
    for partition in partitions:
        if router.ready_leader(group_of(partition)) == router.node_id:
            return partition
    return partitions[0]


async def _build(
    context: StatementContext, store: SnapshotStore
) -> list[tuple[Partition, WriteSet]]:
    """Return the write sets of ``store``. Raises TooLarge."""
    cids, limits = store.cids, context.limits
    uniqueness = store.edge_uniqueness()
    edge_indexes = await uniqueness.check(store.changes.touched.values())
    builder = WriteSetBuilder(
        store.snapshot_reader.timestamp,
        *context.indexes.cache().maintained(),
        context.router.partitions,
        limits.segment_parts_max,
        edge_indexes,
    )
    time_slice, written_values, written_bytes = TimeSlice(ENTITIES_PER_TURN), 0, 0
    each_work = ENTITIES_PER_TURN // CREATIONS_PER_TURN if cids.may_search else 1
    deleted: list[Vertex] = []
    for element in store.changes.touched.values():
        if not element.deleted:
            entity, block, values = cids.final_version(element)
            check_size(block, limits)
            _add(builder, element.record, entity, block)
            written_values += values
            written_bytes += len(block)
            time_slice.work += (
                record_work(block) if block else properties_work(entity.properties)
            ) - 1
        elif isinstance(element.record, Vertex):
            deleted.append(element.record)
        elif isinstance(element, Relationship) and not is_new(element):
            builder.delete_edge(element.id, element.type, element.source.id, element.target.id)
        else:
            assert is_new(element)
        time_slice.work += each_work
        if time_slice.is_used_up:
            require_small(written_values, written_bytes, limits)
            store.account.reserve_commit(written_bytes, len(store.changes.touched))
            await time_slice.yield_now()
    require_small(written_values, written_bytes, limits)
    store.account.reserve_commit(written_bytes, len(store.changes.touched))
    for vertex in deleted:
        builder.delete_vertex(vertex)
        await time_slice.spend(properties_work(vertex.properties))
    for key, owner in uniqueness.stale_owners.items():
        builder.displace(key, owner)
        await time_slice.spend(1)
    for some in in_chunks(builder.finish(), ENTITIES_PER_TURN):
        await time_slice.spend(len(some))
    return builder.write_sets


def _add(builder: WriteSetBuilder, before: Entity | None, after: Entity, block: bytes) -> None:
    """Add a new entity, or the new version of a stored one if it has one."""
    if after is before:
        return
    kind = VERTEX if isinstance(after, Vertex) else EDGE
    if after.version == after.digest:
        record = first_record(kind, after.digest, block)
    else:
        record = next_record(kind, after.digest, after.version, after.created_at, block)
    if before is not None:
        builder.update(before, after, record)
    elif isinstance(after, Vertex):
        builder.create_vertex(after, record)
    else:
        builder.create_edge(after, record)
