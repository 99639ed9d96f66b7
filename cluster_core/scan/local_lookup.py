"""Point lookups on local replicas: load, locate, unique-key owners and version history."""

from itertools import product
from typing import Final

from cluster_core.common.ports import DATA, Engine
from cluster_core.common.types import Digest, EntityId, GroupId, group_of
from cluster_core.errors import KotobaError, Unavailable
from cluster_core.graph.indexes.definitions import IndexState, decode_definition
from cluster_core.graph.indexes.unique import DROPPED, indexes_of, lock_of
from cluster_core.graph.model.records import (
    VERTEX,
    is_first_version,
    record_entity,
    record_properties,
    record_version,
)
from cluster_core.scan.task_context import PAUSE_AFTER, RecordFilter, TaskContext
from cluster_core.scan.tasks import (
    HistoryResult,
    HistoryTask,
    LoadResult,
    LoadTask,
    Located,
    LocateResult,
    LocateTask,
    OwnersTask,
    Stored,
    as_weight,
)
from cluster_core.storage import keys
from cluster_core.storage.mvcc import read_each, versions

__all__ = ["history", "is_dropped", "load", "locate", "owners"]

_BURST: Final = 64
"""Lookups between checks of the time slice."""
_BULK_MIN: Final = 8
UNCACHED_MIN: Final = 256
"""So many lookups bypass the record cache. A batch would only displace what small reads need."""


async def load(task: LoadTask, work: TaskContext) -> LoadResult:
    """Load entities by first CID, at about 6 µs each, or versions, at about 15 µs."""
    if task.exact:
        # No lock names the CID of a version that an undecided transaction wrote.
        for partition in sorted(set(task.partitions)):
            await work.settle_all(partition)
    else:
        await work.settle_each(task.partitions, task.names)
    fits = RecordFilter(task.kind, [], task.where).fits
    result = LoadResult(0)
    size = read = weight = 0
    if len(task.names) >= _BULK_MIN:
        size = await _load_leading(task, work, result)
    done = len(result.records)
    for partition, name in zip(task.partitions[done:], task.names[done:], strict=True):
        stored = (
            await _named(partition, name, True, work)
            if task.exact
            else await work.read_settled(partition, name)
        )
        if stored is not None and stored.record:
            weight += len(stored.record)
            if task.where or task.weight is not None:
                work.note_decoding(stored.record)
                await work.yield_if_used_up()
            if not fits(stored.record):
                stored = None
        size += _add_wanted(task, result, stored)
        read += 1
        if size >= work.budget.bytes:
            break
        if read >= _BURST:
            work.hold(size)
            await work.spend(read, weight)
            read = weight = 0
    await work.spend(read, weight)
    result.scanned = work.scanned
    return result


async def _load_leading(task: LoadTask, work: TaskContext, result: LoadResult) -> int:
    """Load plain records in bursts, up to the first that is not. Return the bytes added."""
    if task.exact or task.where or task.want != "records" or task.kind is None:
        return 0
    size = 0
    for begin in range(0, len(task.names), _BURST):
        names = task.names[begin : begin + _BURST]
        is_cached = len(task.names) < UNCACHED_MIN or not begin  # the first may find large records
        homes = task.partitions[begin : begin + _BURST]
        live = work.read_live(homes, names, task.kind, is_cached=is_cached)
        weight = sum([len(it.record) for it in live])
        if size + weight >= work.budget.bytes:
            break
        result.records += live
        size += weight
        await work.spend(len(live), weight)
        if len(live) < len(names):
            break
    return size


def _add_wanted(task: LoadTask, result: LoadResult, stored: Stored | None) -> int:
    """Append the requested column's value, and return the bytes added."""
    if task.want == "records":
        result.records.append(stored)
        return 0 if stored is None else len(stored.record)
    live = stored if stored is not None and stored.record else None
    if task.want == "marks":
        result.marks.append(live is not None)
    elif task.want == "digests":
        result.digests.append(None if live is None else record_entity(live.id, live.record))
    else:
        assert task.weight is not None
        found = None if live is None else record_properties(live.record).get(task.weight)
        result.weights.append(as_weight(found))
    return 0


async def owners(task: OwnersTask, work: TaskContext) -> LoadResult:
    """Look up key owners, None for an unused key. Raises Unavailable if the index is dropped."""
    if work.unsettled:
        await work.settle_each(task.partitions, list(map(lock_of, task.keys)))
    result, groups = LoadResult(0), list(map(group_of, task.partitions))
    for begin in range(0, len(task.keys), PAUSE_AFTER):
        some = slice(begin, begin + PAUSE_AFTER)
        if len(task.keys) < UNCACHED_MIN:
            found = work.host.record_cache.owners(groups[some], task.keys[some], work.timestamp)
            result.digests += [owner or None for owner in found]
        else:
            entries = list(map(keys.unique, groups[some], task.keys[some]))
            versions_of = read_each(work.engine, entries, work.timestamp)
            result.digests += [(it and it[1]) or None for it in versions_of]
        await work.spend(len(groups[some]))
    # A state only moves forward, so an index that is still maintained now was so all along.
    for group, index in product(dict.fromkeys(groups), indexes_of(task.keys)):
        if is_dropped(work.engine, group, index):
            raise Unavailable(DROPPED)
    if task.with_records and len(task.keys) <= _BURST:
        result.records += _read_owners(list(filter(None, result.digests)), work)
    result.scanned = work.scanned
    return result


def is_dropped(engine: Engine, group: GroupId, index: int) -> bool:
    """Return True if a partition has stopped serving lookups by a unique index."""
    stored = engine.get(DATA, keys.index_definition(group, index))
    return stored is not None and decode_definition(stored).state >= IndexState.DROPPING


def _read_owners(found: list[Digest], work: TaskContext) -> list[Stored]:
    """Read vertices up to the first whose partition is elsewhere, lags or has intents.

    This never yields, so one check of the replicas covers the reads.
    """
    homes = work.host.partitions.of_each(found)
    if unready := {
        *work.host.unsettled(homes, work.point),
        *set(homes).difference(work.point.applied),
    }:
        del homes[min(map(homes.index, unready)) :]
    try:
        work.host.require_histories(homes, work.timestamp)
    except KotobaError:  # another replica may be able to serve them
        return []
    live = work.read_live(homes, found[: len(homes)], VERTEX)
    work.note(len(live))
    return live


async def locate(task: LocateTask, work: TaskContext) -> LocateResult:
    """Search the partitions in turn. An entity lives in only one, so a match ends its search."""
    found: list[Located] = []
    missing = list(dict.fromkeys(task.digests))
    for partition in sorted(set(task.partitions)):
        if task.thorough:
            await work.settle_all(partition)
        else:
            await work.settle(partition, missing)
        missing = await _locate_in(partition, missing, task.exact, work, found)
    return LocateResult(work.scanned, found)


async def _locate_in(
    partition: int, digests: list[Digest], exact: bool, work: TaskContext, found: list[Located]
) -> list[Digest]:
    """Append matches to ``found``, and return the digests that this partition does not know."""
    missing = []
    for digest in digests:
        stored = await _named(partition, digest, exact, work)
        await work.spend(1)
        if stored is None:
            missing.append(digest)
        else:
            found.append(Located(digest, partition, stored))
    return missing


async def _named(partition: int, digest: Digest, exact: bool, work: TaskContext) -> Stored | None:
    """Return the entity or version that ``digest`` names here; see :class:`LocateTask`."""
    stored = await work.read_settled(partition, digest)
    if stored is None:
        entity = work.engine.get(DATA, keys.version(group_of(partition), digest))
        await work.spend(1)
        return None if entity is None else await _version(partition, entity, digest, work)
    if not exact or (stored.record and record_version(stored.id, stored.record) == digest):
        return stored
    return await _version(partition, stored.id, digest, work)


async def _version(
    partition: int, entity: EntityId, version: Digest, work: TaskContext
) -> Stored | None:
    """Return that version of ``entity``, unless it is newer than the read or collected."""
    for timestamp, record in versions(work.engine, keys.entity(group_of(partition), entity)):
        await work.spend(1)
        if record and record_version(entity, record) == version:
            return Stored(entity, timestamp, record) if timestamp <= work.timestamp else None
        if timestamp <= work.host.horizon(partition):
            break  # older versions may already be collected
    return None


async def history(task: HistoryTask, work: TaskContext) -> HistoryResult:
    """Return the versions, newest first, with the bound ``history`` if older ones are gone.

    The result has the versions above the GC threshold and the newest one below it, regardless of
    how far this replica has collected, so all replicas agree.
    """
    await work.settle(task.partition, [task.entity])
    await work.read_settled(task.partition, task.entity)
    result = HistoryResult(0, [])
    size = 0
    key = keys.entity(group_of(task.partition), task.entity)
    for timestamp, record in versions(work.engine, key):
        await work.spend(1, len(record))
        if timestamp > work.timestamp:
            continue
        if len(result.versions) >= task.limit:
            result.bound = "limit"
            break
        size += len(record)
        if size > work.budget.bytes and result.versions:
            result.bound = "bytes"
            break
        result.versions.append(Stored(task.entity, timestamp, record))
        if is_first_version(record) or timestamp <= work.host.horizon(task.partition):
            break  # older versions belong to another entity with the same id
    oldest = result.versions[-1] if result.versions else None
    if result.bound is None and oldest is not None and not is_first_version(oldest.record):
        result.bound = "history"
    result.scanned = work.scanned
    return result
