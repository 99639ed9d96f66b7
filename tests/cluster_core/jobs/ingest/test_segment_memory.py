"""Tests of the memory bound on a restore's segments."""

import asyncio

from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.jobs.archive.rows import Row
from cluster_core.jobs.archive.segments import Segment
from cluster_core.jobs.ingest.segment_memory import SegmentMemory


async def test_segments_in_flight_are_charged_and_bounded() -> None:
    budget, used = MemoryBudget(1 << 30), []
    memory, segment = SegmentMemory(budget), Segment([Row(b"", b"", 1, 1, bytes(4 << 20))])

    async def load() -> None:
        async with memory.admitted() as charge:
            charge(segment)
            used.append(budget.used_bytes["bodies"])
            await asyncio.sleep(0)

    await asyncio.gather(*(load() for _ in range(64)))
    assert abs(max(used) - budget.capacity_bytes // 4) <= 8 << 20
    assert not budget.used_bytes["bodies"]
