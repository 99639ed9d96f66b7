"""However many statements run, the event loop goes round between their heavy pieces."""

from __future__ import annotations

import asyncio

import pytest

from cluster_core.config import ClusterConfig
from cluster_core.cypher.running.run import Run
from cluster_core.cypher.turns import TURN_WORK, Turns
from tests.cluster_core.single_node import single_node

HEAVY = "RETURN range(1, 40000) = range(1, 40000)"


async def test_heavy_pieces_of_many_statements_do_not_add_up(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    of_turns, charge = [0], Run.charge

    def counted(self: Run, work: int) -> None:
        of_turns[-1] += work
        charge(self, work)

    monkeypatch.setattr(Run, "charge", counted)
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


async def test_who_has_waited_longest_goes_first() -> None:
    turns, order = Turns(), []

    async def work(name: str) -> None:
        for _ in range(2):
            await turns.next()
            order.append(name)
            turns.count(TURN_WORK + 1)

    await asyncio.gather(*map(work, "abc"))
    assert order == [*"abcabc"]
