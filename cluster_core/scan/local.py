"""Local task execution: runs a read task against this server's replicas.

A task first waits until its replicas have reached the read point and conflicting intents are
resolved. After that nothing at or below the read timestamp can change, so all its reads see one
snapshot, even across yields.

Loops yield to the event loop every :data:`PAUSE_AFTER` stored pairs, about 2 ms. A query therefore
never stalls Raft, and cancellation or a timeout takes effect at the next yield. They read the
engine's batches directly instead of through ``storage/mvcc.py``, because an iterator could not
yield while skipping many invisible versions.
"""

import asyncio

from cluster_core.errors import NoLeader, OutcomeUnknown, StorageDamaged
from cluster_core.scan.host import QueryHost, ReadAgain, ReadPoint
from cluster_core.scan.local_expand import expand
from cluster_core.scan.local_lookup import history, load, locate, owners
from cluster_core.scan.local_scan import count, read_ranges, scan
from cluster_core.scan.task_context import Hold, TaskContext
from cluster_core.scan.tasks import (
    Again,
    Budget,
    CountTask,
    ExpandTask,
    HistoryTask,
    LoadTask,
    LocateTask,
    OwnersTask,
    RangesTask,
    Result,
    ScanTask,
    Task,
    decode_request,
    encode_result,
)

__all__ = ["run_task", "run_task_bytes"]


async def run_task_bytes(host: QueryHost, request: bytes) -> bytes:
    """The serving side of :meth:`QueryHost.run_remote`. Raises a KotobaError."""
    asked = decode_request(request)
    try:
        async with asyncio.timeout(asked.timeout_ms / 1000):
            return encode_result(await run_task(asked.task, host, asked.point, asked.budget))
    except ReadAgain as again:
        return encode_result(Again(again.timestamp))
    except TimeoutError:
        raise OutcomeUnknown("the query exceeded timeout_ms", bound="timeout_ms") from None


async def run_task(
    task: Task,
    host: QueryHost,
    point: ReadPoint,
    budget: Budget,
    hold: Hold | None = None,
    *,
    counts_dead: bool = False,
) -> Result:
    """Run ``task`` here. Raises ReadAgain, and what the host raises when it cannot serve."""
    partitions = partitions_of(task)
    replicas = host.require_histories(partitions, point.timestamp)
    unsettled = host.unsettled(partitions, point)
    for partition in unsettled:
        index = point.applied.get(partition)
        if index is not None:
            await host.wait_applied(partition, index)
    work = TaskContext(host, point, budget, unsettled, hold, counts_dead=counts_dead)
    try:
        result = await _run(task, work)
    except StorageDamaged as error:  # this server is about to give up its replicas
        raise NoLeader(f"the store of {host.node_id} is damaged; retry the request") from error
    if replicas != host.require_histories(partitions, point.timestamp):
        raise NoLeader("a replica was replaced while it was read; retry the request")
    return result


async def _run(task: Task, work: TaskContext) -> Result:
    match task:
        case LoadTask():
            return await load(task, work)
        case LocateTask():
            return await locate(task, work)
        case ScanTask():
            return await scan(task, work)
        case RangesTask():
            return await read_ranges(task, work)
        case CountTask():
            return await count(task, work)
        case ExpandTask():
            return await expand(task, work)
        case HistoryTask():
            return await history(task, work)
        case OwnersTask():
            return await owners(task, work)


def partitions_of(task: Task) -> list[int]:
    """Return the distinct partitions that ``task`` reads, in ascending order."""
    if isinstance(task, HistoryTask):
        return [task.partition]
    return sorted(set(task.partitions))
