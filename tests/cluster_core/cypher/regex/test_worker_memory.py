"""Tests that the workers for regular expressions stay within the server's memory budget."""

import asyncio
import sys

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.common.workers.allowances import FIXED_BYTES
from cluster_core.cypher.regex import matcher
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.regex.test_matcher import task_of
from tests.cluster_core.cypher.town import value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux measures a worker")

MIB = 1 << 20
CONFIG = ClusterConfig(partition_count=1, memory_bytes_max=320 * MIB)
"""It leaves 103 MiB to share."""
WITHOUT_ZEBRA = "(?s)^((?!zebra).)*$"
"""It takes about 170 bytes for each character."""


async def match(node, length):
    return await value_of(node, "RETURN $s =~ $p", s="a" * length, p=WITHOUT_ZEBRA)


async def test_matches_that_fit_only_alone_wait_for_each_other():
    async with single_node(CONFIG) as node:
        assert await asyncio.gather(*(match(node, 400_000) for _ in range(3))) == [True] * 3
        assert node.node.memory.used_bytes["workers"] == 0


async def test_a_match_that_the_budget_cannot_hold_is_refused():
    async with single_node(CONFIG) as node:
        with pytest.raises(TooLarge, match="memory_bytes_max"):
            await match(node, 1_000_000)
        assert node.node.memory.used_bytes["workers"] == 0
        assert await match(node, 10_000) is True


async def test_a_short_text_that_outgrows_the_quick_worker_moves_to_the_slow_one(monkeypatch):
    monkeypatch.setattr(matcher, "_QUICK_LIMIT_S", 60)
    monkeypatch.setattr(matcher, "_QUICK_LENGTH_MAX", 400_000)
    async with single_node(CONFIG) as node:
        assert await match(node, 400_000) is True


async def test_an_allowance_counts_only_the_pages_that_are_used():
    """The library's stack has 128 MiB, of which it touches little more than half."""
    task = task_of(WITHOUT_ZEBRA, "a" * 480_000)
    assert await matcher._SLOW_WORKER.run(task, 60, 120 * MIB) is True
    with pytest.raises(MemoryError):
        await matcher._SLOW_WORKER.run(task_of(WITHOUT_ZEBRA, "a" * 760_000), 60, 100 * MIB)


async def test_a_worker_that_stays_large_is_replaced():
    worker = matcher._SLOW_WORKER
    worker.stop()
    await worker.run(task_of(WITHOUT_ZEBRA, "a"), 60, FIXED_BYTES)
    child = worker._process.child
    assert await worker.run(task_of(WITHOUT_ZEBRA, "a" * 1_200_000), 60, 512 * MIB) is True
    assert child.returncode is not None
