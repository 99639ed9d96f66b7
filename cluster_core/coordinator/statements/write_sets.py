"""Commit of a batch as write sets (``graph/write_set_builder.py``) instead of operations.

Operations remain the general form. They are sent for small transactions, to older servers, and when
a leader maintains other indexes than this server knows. They cannot be segmented, so a large
transaction always commits as write sets.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from cluster_core.common.time_slice import TimeSlice
from cluster_core.common.types import Partition, group_of
from cluster_core.common.versions import SEGMENTS, WRITE_SETS
from cluster_core.coordinator.statements.context import StatementContext
from cluster_core.coordinator.statements.elements import is_new
from cluster_core.coordinator.statements.size_advice import too_large
from cluster_core.coordinator.statements.store import SnapshotStore
from cluster_core.cypher.values import Relationship
from cluster_core.errors import AlreadyExists, Outdated, TooLarge
from cluster_core.graph.entities import Entity, Vertex
from cluster_core.graph.parts import WriteSet
from cluster_core.graph.records import EDGE, VERTEX, first_record, next_record
from cluster_core.graph.validation import check_size
from cluster_core.graph.write_set_builder import WriteSetBuilder
from cluster_core.scan.scatter_gather import in_chunks
from cluster_core.txn.items import TransactionItem

__all__ = ["with_write_sets"]

CHANGES_MIN: Final = 8
"""Smaller transactions are sent as operations: their cost is that of their log entries."""
ENTITIES_PER_TURN: Final = 500
"""Entities added between yields, at about 10 µs each."""
BYTES_PER_ENTITY: Final = 512
"""A block of this size counts as one more entity in a turn."""


async def with_write_sets(
    context: StatementContext, store: SnapshotStore, item: TransactionItem
) -> TransactionItem:
    """Return ``item`` with write sets in place of its operations, or else unchanged.

    Unless an Idempotency-Key fixes the home, it moves to a partition that this server leads.
    """
    router, is_large = context.router, store.cids.is_large
    if is_large and router.cluster_version() < SEGMENTS:
        raise TooLarge(
            "This transaction is too large for older servers. Use CALL { … } IN TRANSACTIONS, or "
            f"upgrade all servers to reach cluster version {SEGMENTS}."
        )
    is_small = not item.operations or len(store.changes.touched) < CHANGES_MIN
    if (is_small and not is_large) or router.cluster_version() < WRITE_SETS:
        return item
    try:
        write_sets = await _build(context, store)
    except AlreadyExists:
        if is_large:
            if await store.snapshot_reader.stands():
                raise
            raise Outdated("the statement's snapshot was not confirmed") from None
        return item  # the leaders report it, unless they have a stored response
    if not write_sets:
        return item
    led_here = (
        one for one, _ in write_sets if router.ready_leader(group_of(one)) == router.node_id
    )
    home = item.partition if item.dedupe else next(led_here, item.partition)
    hubs = sorted(store.changes.deleted_hubs)
    return replace(item, partition=home, operations=[], write_sets=write_sets, hubs=hubs)


async def _build(
    context: StatementContext, store: SnapshotStore
) -> list[tuple[Partition, WriteSet]]:
    """Return the write sets of ``store``. Raises TooLarge."""
    cids, limits = store.cids, context.limits
    builder = WriteSetBuilder(
        store.snapshot_reader.timestamp,
        *context.indexes.cache().maintained(),
        context.reads.partition_count,
        limits.segment_parts_max,
    )
    time_slice, written_bytes = TimeSlice(ENTITIES_PER_TURN), 0
    deleted: list[Vertex] = []
    for element in store.changes.touched.values():
        block = b""
        if is_new(element):
            if not element.deleted:
                entity, block = cids.final_version(element)
                _create(builder, entity, block)
        elif not element.deleted:
            assert element.record is not None
            entity, block = cids.final_version(element)
            _update(builder, element.record, entity, block)
        elif isinstance(element, Relationship):
            builder.delete_edge(element.id, element.type, element.source.id, element.target.id)
        else:
            assert isinstance(element.record, Vertex)
            deleted.append(element.record)
        check_size(block, limits)
        if (written_bytes := written_bytes + len(block)) > (most := limits.statement_bytes_max):
            raise too_large("statement_bytes_max", most, "writes more than {:,} bytes")
        time_slice.work += 1 + len(block) // BYTES_PER_ENTITY
        if time_slice.is_used_up:
            await time_slice.yield_now()
    for vertex in deleted:
        builder.delete_vertex(vertex)
        await time_slice.spend(1)
    for some in in_chunks(builder.finish(), ENTITIES_PER_TURN):
        await time_slice.spend(len(some))
    return builder.write_sets


def _create(builder: WriteSetBuilder, entity: Entity, block: bytes) -> None:
    if isinstance(entity, Vertex):
        builder.create_vertex(entity, _record(VERTEX, entity, block))
    else:
        builder.create_edge(entity, _record(EDGE, entity, block))


def _update(builder: WriteSetBuilder, before: Entity, after: Entity, block: bytes) -> None:
    """Add the new version of an entity if it has one."""
    if after is not before:
        kind = VERTEX if isinstance(after, Vertex) else EDGE
        builder.update(before, after, _record(kind, after, block))


def _record(kind: int, entity: Entity, block: bytes) -> bytes:
    if entity.version == entity.digest:
        return first_record(kind, entity.digest, block)
    return next_record(kind, entity.digest, entity.version, entity.created_at, block)
