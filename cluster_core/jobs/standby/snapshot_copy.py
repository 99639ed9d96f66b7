"""Snapshot copy: feeds an ingest job with the segments of a live database, in rounds.

A standby's initial copy reads them from its primary, and a clone from its own cluster. The caller
commits the progress after each round. A round that fails is repeated, since loading is idempotent.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.jobs.archive.rows import sum_of
from cluster_core.jobs.archive.segments import decode_page
from cluster_core.jobs.ingest.job import Copy, IngestJob, Tally, sum_bytes
from cluster_core.jobs.ingest.partitions import all_of
from cluster_core.jobs.ingest.segment_loader import SegmentLoader
from cluster_core.jobs.standby.repartitioning import repartitioned

__all__ = ["copy_round"]

READERS: Final = 4
"""The partitions that are read concurrently."""

_Read = Callable[[int, bytes], Awaitable[tuple[bytes, bytes | None]]]
"""Returns a partition's encoded segment at a cursor, and the next cursor or None."""


async def copy_round(
    job: IngestJob, copy: Copy, read: _Read, loader: SegmentLoader, *, segments: int, lingers: bool
) -> Copy:
    """Copy up to ``segments`` more, and return the progress once the partitions have them.

    For ``lingers``, see ``jobs/ingest/key_buffer.py``.
    """
    cursors, total = list(copy.cursors), int.from_bytes(copy.total, "big")
    partitions = iter(range(len(cursors)))
    loads: list[asyncio.Task[Tally]] = []

    def begin_load(packed: bytes) -> None:
        nonlocal total
        page = repartitioned(decode_page(packed), len(cursors), loader.partition_count)
        total += sum_of(page.rows)
        load = loader.load(page, job.turn, job.as_of, keeps_keys=True, lingers=lingers)
        loads.append(asyncio.create_task(load))

    async def read_partitions() -> None:
        nonlocal segments
        for partition in partitions:
            while segments and (cursor := cursors[partition]) is not None:
                segments -= 1
                packed, cursors[partition] = await read(partition, cursor)
                await give_way()
                begin_load(packed)

    try:
        await all_of(read_partitions() for _ in range(READERS))
        rows = sum(tally.rows for tally in await all_of(loads))
    finally:
        for task in loads:
            task.cancel()
        await asyncio.gather(*loads, return_exceptions=True)
    return Copy(tuple(cursors), copy.rows + rows, sum_bytes(total))
