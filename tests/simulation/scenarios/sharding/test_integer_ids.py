"""Lookups by integer id on a server that has only some of the partitions."""

import pytest

from cluster_core.common.config import ClusterConfig
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import settle

pytestmark = pytest.mark.simulation


@pytest.mark.parametrize("partition_count", [4, 3], ids=["one candidate", "all candidates"])
def test_local_and_remote_ids_are_found_together(partition_count):
    async def look_up(cluster):
        async def rows(statement, **parameters):
            return (await cluster.execute_cypher(statement, parameters, integer_ids=True)).rows

        await rows("UNWIND range(1, 20) AS i CREATE (:A {i: i})-[:T {i: i}]->()")
        for pattern, call in (
            ("(x:A)", "get($ids) YIELD node"),
            ("()-[x]->()", "rels($ids) YIELD rel"),
        ):
            known = await rows(f"MATCH {pattern} RETURN id(x), x.i")
            assert len(known) == 20
            statement = f"CALL apoc.nodes.{call} AS x RETURN id(x), x.i"
            assert await rows(statement, ids=[number for number, _ in known]) == known

    async def scenario(world):
        await settle(world)
        await world.nodes[0].ask(look_up)

    config = ClusterConfig(partition_count=partition_count, replication_factor=1)
    play(0, scenario, nodes=3, config=config)
