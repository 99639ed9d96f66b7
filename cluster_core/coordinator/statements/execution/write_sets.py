"""Commit of a transaction as write sets (``write_set_builder.py``) instead of operations.

Operations remain the general form. They are sent when a leader maintains other indexes than this
server knows. They cannot be segmented, so a large transaction always commits as write sets.
"""

from collections.abc import Iterable, Iterator
from itertools import compress, groupby, islice
from operator import attrgetter
from typing import Any, Final

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Partition, group_of
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.writes.cid_assignment import CidAssigner, require_small
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.coordinator.write.assembly import CREATIONS_PER_TURN
from cluster_core.cypher.runtime.operators import column_writes
from cluster_core.cypher.values import Element, Relationship
from cluster_core.errors import AlreadyExists, ConstraintViolated
from cluster_core.graph.evaluation.parts import WriteSet
from cluster_core.graph.evaluation.write_set_builder import WriteSetBuilder
from cluster_core.graph.model.entities import Entity, Vertex
from cluster_core.graph.model.records import encode_record
from cluster_core.graph.model.work import properties_work, record_work
from cluster_core.graph.requests.validation import check_size
from cluster_core.txn.items import TransactionItem

__all__ = ["as_operations", "as_write_sets", "commit_item"]

FORWARDED_CHANGES_MAX: Final = 7
"""A larger transaction prefers a home that this server leads, so that its writes travel once."""
ENTITIES_PER_TURN: Final = 200
"""Entities added between yields, at about 10 µs each."""
ENTITIES_PER_BATCH: Final = 50
"""The clock is read after each batch, in case a slice takes longer than estimated."""

_KIND_OF_CHANGE: Final = attrgetter("deleted", "__class__", "record.__class__")
"""Tells creations, updates and deletions apart, and those of nodes from those of relationships."""

_Progress = tuple[int, int, int]
"""The work of a batch, in small entities, and the values and bytes that it writes."""
_Batch = tuple[list[Element], list[Entity], list[bytes], int, int]
"""Elements with their final versions and blocks, and the values and the work in all."""


async def commit_item(context: StatementContext, store: SnapshotStore) -> TransactionItem | None:
    """Return the item that commits the changes of ``store``, or None if they have no net effect.

    Raises TooLarge, AlreadyExists or ConstraintViolated.
    """
    if not store.changes.touched:
        return None
    assert len(store.changes.unmasked) == len(store.changes.touched), "a statement has not finished"
    try:
        return await as_write_sets(context, store)
    except ConstraintViolated as error:
        store.redact(error)
        raise
    except AlreadyExists:
        item = await as_operations(store)
        if store.cids.is_large:
            raise
        return item  # the leaders report it, unless they have a stored response


async def as_operations(store: SnapshotStore) -> TransactionItem | None:
    """The item cannot be sent if ``store.cids.is_large`` is True afterwards."""
    await store.load_deletions()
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
    edge_indexes = await uniqueness.check(store.changes.unmasked.values())
    builder = WriteSetBuilder(
        store.snapshot_reader.timestamp,
        *context.indexes.cache().maintained(),
        context.router.partitions,
        limits.segment_parts_max,
        edge_indexes,
        key_memo=store.snapshot_reader.key_memo,
    )
    time_slice, written_values, written_bytes = TimeSlice(ENTITIES_PER_TURN), 0, 0
    deleted: list[Vertex] = []
    for (are_deleted, _, _), run in groupby(store.changes.unmasked.values(), _KIND_OF_CHANGE):
        if are_deleted:
            batches = _delete(builder, run, deleted)
        else:
            batches = _write(builder, run, cids, limits)
        for work, values, size in batches:
            written_values, written_bytes = written_values + values, written_bytes + size
            time_slice.work += work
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
    for count in builder.finish(ENTITIES_PER_TURN):
        await time_slice.spend(count // 2)
    return builder.write_sets


def _write(
    builder: WriteSetBuilder, elements: Iterator[Element], cids: CidAssigner, limits: LimitConfig
) -> Iterator[_Progress]:
    """Add the final versions of live elements with one kind of change, a batch at a time."""
    while some := list(islice(elements, ENTITIES_PER_TURN)):
        if len(some) >= column_writes.ROWS_MIN and (versions := cids.final_versions(some)):
            batches: Iterable[_Batch] = [(some, *versions, len(some) * 2 // 3)]
        else:
            batches = _one_by_one(some, cids)
        for written, versions_of, blocks, values, work in batches:
            final: list[Any] = list(compress(versions_of, blocks))
            check_size(max(blocks, key=len), limits)
            records = list(map(encode_record, final, filter(None, blocks)))
            if final and some[0].record is not None:
                stored: list[Any] = [it.record for it in compress(written, blocks)]
                builder.update_all(stored, final, records)
            elif final:
                create = (
                    builder.create_vertices if type(final[0]) is Vertex else builder.create_edges
                )
                create(final, records)
            yield work, values, sum(map(len, blocks))


def _one_by_one(elements: list[Element], cids: CidAssigner) -> Iterator[_Batch]:
    search_work = ENTITIES_PER_TURN // CREATIONS_PER_TURN - 1 if cids.may_search else 0
    versions, blocks, values, work = list[Entity](), list[bytes](), 0, 0
    for end, element in enumerate(elements, 1):
        entity, block, count = cids.final_version(element)
        versions.append(entity)
        blocks.append(block)
        values += count if block else 0
        work += search_work + (record_work(block) if block else properties_work(entity.properties))
        if work >= ENTITIES_PER_BATCH or end == len(elements):
            yield elements[end - len(blocks) : end], versions, blocks, values, work
            versions, blocks, values, work = [], [], 0, 0


def _delete(
    builder: WriteSetBuilder, elements: Iterable[Element], vertices: list[Vertex]
) -> Iterator[_Progress]:
    """Delete stored edges, and collect the stored ``vertices``, which must follow all edges."""
    for element in elements:
        if isinstance(element.record, Vertex):
            vertices.append(element.record)
        elif isinstance(element, Relationship) and not is_new(element):
            builder.delete_edge(element.id, element.type, element.source.id, element.target.id)
        else:
            assert is_new(element)
        yield 1, 0, 0
