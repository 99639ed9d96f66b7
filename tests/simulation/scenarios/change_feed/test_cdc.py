"""Tests of ``db.cdc.*`` on three servers: one identifier across servers, crashes and collection."""

import asyncio
from dataclasses import replace

import pytest

from cluster_core.cypher.errors import InvalidChangeIdentifier
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import TWO_PARTITIONS, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow, pytest.mark.full]

WRITE = "UNWIND range(1, 3) AS i CREATE (:N {w: $w, i: i})-[:R]->(:N)"
PAGE = "CALL db.cdc.query($start) YIELD id, event RETURN id, event LIMIT 7"


async def rows(node, statement, **parameters):
    return (await node.ask(lambda c: c.execute_cypher(statement, parameters))).rows


def test_a_reader_that_changes_servers_gets_each_change_once_until_it_is_collected():
    async def scenario(world):
        await settle(world, 1)
        first, second, third = world.nodes
        ((start,),) = await rows(first, "CALL db.cdc.current()")
        seen = [[start, None]]

        async def read(node):
            page = await rows(node, PAGE, start=seen[-1][0])
            seen.extend(page)
            return page

        for node in world.nodes:
            writes = (rows(writer, WRITE, w=writer.name) for writer in world.nodes)
            await asyncio.gather(read(node), *writes)
        await first.crash()
        await asyncio.sleep(5)
        await rows(second, "MATCH (n:N) DETACH DELETE n")
        while await read(second) and await read(third):
            pass
        for operation in "cd":
            ids = [event["elementId"] for _, event in seen[1:] if event["operation"] == operation]
            assert len(ids) == len(set(ids)) == 81
        first.start()
        await settle(world, 3)
        everything = "CALL db.cdc.query($start) YIELD id, event"
        assert await rows(first, everything, start=start) == seen[1:]

        for _ in range(60):
            await asyncio.sleep(5)
            ((earliest,),) = await rows(third, "CALL db.cdc.earliest()")
            if earliest > seen[-1][0]:
                break
        with pytest.raises(InvalidChangeIdentifier, match="no longer available"):
            await rows(second, PAGE, start=start)

    replication = replace(TWO_PARTITIONS.replication, history_retention_ms=30_000)
    play(1, scenario, config=replace(TWO_PARTITIONS, replication=replication))
