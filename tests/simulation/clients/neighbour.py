"""A client of ``neo4j`` for runs whose workloads use another database."""

import asyncio
from contextlib import suppress

from cluster_core.errors import KotobaError
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import SimNode, World

__all__ = ["Neighbour"]


class Neighbour:
    """Writes and reads, so that both databases run rounds and hold responses on each server."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._sent = self._acknowledged = 0

    async def run(self, until: float) -> None:
        world = self._world
        while world.loop.time() < until:
            await asyncio.sleep(world.random.uniform(0, 0.4))
            with suppress(KotobaError, ProcessDied, TimeoutError):
                async with asyncio.timeout(2):
                    await self._write(world.random.choice(world.nodes))
                    await self.audit(world.random.choice(world.nodes))

    async def _write(self, node: SimNode) -> None:
        self._sent += 1
        await node.ask(lambda cluster: cluster.database("neo4j").execute_cypher("CREATE (:Near)"))
        self._acknowledged += 1

    async def audit(self, node: SimNode) -> None:
        statement = "MATCH (n) RETURN count(n), count(CASE WHEN n:Near THEN 1 END)"
        found = await node.ask(lambda cluster: cluster.database("neo4j").execute_cypher(statement))
        ((nodes, own),) = found.rows
        assert nodes == own, "neo4j has nodes of another database"
        assert self._acknowledged <= own <= self._sent, "neo4j has lost or gained a write"
