"""APOC's locks, atomics and dynamic Cypher lose no update when three servers run them at once."""

import asyncio
from functools import partial

import pytest

from cluster_core.errors import Conflict
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import TWO_PARTITIONS

INCREMENTS = (
    "CALL apoc.atomic.add(c, 'n', 1) YIELD oldValue RETURN oldValue",
    "CALL apoc.atomic.update(c, 'n', 'n.n + 1') YIELD oldValue RETURN oldValue",
    "CALL apoc.lock.nodes([c]) SET c.n = c.n + 1 RETURN c.n - 1",
    "CALL apoc.cypher.doIt('MATCH (c:Counter) SET c.n = c.n + 1 RETURN c.n - 1 AS old', {})"
    " YIELD value RETURN value.old",
)


async def auto_commit(statement, cluster):
    return (await cluster.execute_cypher(statement)).rows[0][0]


async def explicit(statement, cluster):
    while True:
        transaction = cluster.begin_cypher()
        try:
            result = await transaction.run(statement)
            await transaction.commit()
        except Conflict:
            continue
        return result.rows[0][0]


@pytest.mark.simulation
def test_each_increment_sees_all_earlier_ones():
    async def scenario(world):
        world.start_all()
        await world.until_ready()
        first = world.nodes[0]
        await first.ask(partial(auto_commit, "CREATE (:Counter {n: 0}) RETURN 1"))
        seen = await asyncio.gather(
            *(
                server.ask(partial(run, f"MATCH (c:Counter) {increment}"))
                for increment in INCREMENTS
                for run in (auto_commit, explicit)
                for server in world.nodes
            )
        )
        assert sorted(seen) == list(range(24))
        assert await first.ask(partial(auto_commit, "MATCH (c:Counter) RETURN c.n")) == 24

    play(1, scenario, config=TWO_PARTITIONS)
