"""Tests of the resource governor, which shares time and memory among concurrent statements."""

import asyncio

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.scheduling.scheduler import TURN_WORK
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.errors import Overloaded
from tests.cluster_core.single_node import single_node

HEAVY = "RETURN range(1, 40000) = range(1, 40000)"


@pytest.mark.slow
async def test_heavy_steps_of_concurrent_statements_do_not_add_up_to_a_stall(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    of_turns, charge = [0], ExecutionContext.charge

    def counted(self: ExecutionContext, work: int) -> None:
        of_turns[-1] += work
        charge(self, work)

    monkeypatch.setattr(ExecutionContext, "charge", counted)
    async with single_node(ClusterConfig(partition_count=2)) as node:
        await node.execute_cypher(HEAVY)
        of_one = of_turns.pop()
        assert of_one > TURN_WORK
        asking = asyncio.gather(*(node.execute_cypher(HEAVY, timeout_ms=60_000) for _ in range(6)))
        while not asking.done():
            of_turns.append(0)
            await asyncio.sleep(0)
    assert [result.rows for result in asking.result()] == [[[True]]] * 6
    assert max(of_turns) < 2 * of_one


@pytest.mark.slow
async def test_total_memory_of_concurrent_statements_is_bounded() -> None:
    sorting = "UNWIND range(1, 12000) AS x WITH x ORDER BY -x RETURN count(x)"
    limits = LimitConfig(cypher_memory_bytes_max=4 << 20)
    async with single_node(ClusterConfig(partition_count=2, limits=limits)) as node:
        asking = (node.execute_cypher(sorting, timeout_ms=60_000) for _ in range(24))
        outcomes = await asyncio.gather(*asking, return_exceptions=True)
        refused = [one for one in outcomes if isinstance(one, BaseException)]
        assert 0 < len(refused) < len(outcomes)
        assert all(isinstance(one, Overloaded) for one in refused)
        for _ in range(8):  # nothing stays claimed
            assert (await node.execute_cypher(sorting, timeout_ms=60_000)).rows == [[12000]]
