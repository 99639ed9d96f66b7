"""Tenant workload: creates a database, writes to it, checks it, drops it, and begins again.

Each *generation* of the name tags its rows. A strong read must return every acknowledged row of the
current generation, whole, and no row of another. Requests go to random servers.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from random import Random
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.scheduling.deadlines import within
from cluster_core.errors import AlreadyExists, NotFound, OutcomeUnknown, RetryError, Terminated
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import SimNode, World

__all__ = ["UNSURE", "Tenant"]

UNSURE: Final = (ProcessDied, RetryError, OutcomeUnknown)

_FAILED: Final = (*UNSURE, NotFound, Terminated)
"""A server may begin a request in the predecessor, and learn of its drop meanwhile."""

TIMEOUT_S: Final = 2.0

_WRITE: Final = "CREATE (:Row {generation: $generation, n: $n})-[:HAS]->(:Part {n: $n})"
_READ: Final = "MATCH (r:Row) OPTIONAL MATCH (r)-[:HAS]->(p) RETURN r.generation, r.n, p.n"
_INDEX: Final = "CREATE INDEX IF NOT EXISTS FOR (r:Row) ON (r.n)"


class Tenant:
    """The only user of one database name."""

    def __init__(self, world: World, name: str) -> None:
        self.world = world
        self.name = name
        self.generation = 0
        self.acknowledged: set[int] = set()
        self._random = Random(f"{world.seed}/{name}")
        self._written = 0

    async def run(self, until: float) -> None:
        """Go through generations, and keep the one that exists at ``until``."""
        while True:
            await self.create(self._random.choice([1, 1, 2, 3]))
            with suppress(*_FAILED):
                await self.execute(self._any_node(), _INDEX)
            for _ in range(self._random.randint(1, 6)):
                with suppress(*_FAILED):
                    await self.write(self._any_node())
                    await self.verify(self._any_node())
                await asyncio.sleep(self._random.uniform(0, 0.4))
            if self.world.loop.time() >= until:
                return
            await self.drop()

    async def create(self, partitions: int = 1) -> None:
        """Begin a generation. The request is repeated until its outcome is known."""
        self.generation += 1
        self.acknowledged = set()
        with suppress(AlreadyExists):
            await self._insist(
                lambda cluster: cluster.node.database_catalog.create(
                    self.name, partitions, within(TIMEOUT_S)
                )
            )
        self.world.note(f"{self.name} is created ({self.generation})")

    async def drop(self) -> None:
        with suppress(NotFound):
            await self._insist(
                lambda cluster: cluster.node.database_catalog.drop(self.name, within(TIMEOUT_S))
            )
        self.world.note(f"{self.name} is dropped ({self.generation})")

    async def write(self, node: SimNode) -> None:
        self._written += 1
        await self.execute(node, _WRITE, generation=self.generation, n=self._written)
        self.acknowledged.add(self._written)

    async def verify(self, node: SimNode) -> None:
        rows = await self.execute(node, _READ)
        where = f"{self.name}, generation {self.generation}, at {node.name}"
        assert all(row[0] == self.generation for row in rows), f"{where}: dropped data, {rows}"
        assert all(row[1] == row[2] for row in rows), f"{where}: half a transaction, {rows}"
        lost = self.acknowledged.difference(row[1] for row in rows)
        assert not lost, f"{where}: the acknowledged writes {sorted(lost)} are lost"

    async def execute(self, node: SimNode, statement: str, **parameters: int) -> list[Any]:
        async def request(cluster: KotobaCluster) -> list[Any]:
            await cluster.find_database(self.name)
            result = await cluster.database(self.name).execute_cypher(
                statement, parameters, timeout_ms=int(1000 * TIMEOUT_S)
            )
            return [*result.rows]

        return await node.ask(request)

    def _any_node(self) -> SimNode:
        return self._random.choice(self.world.nodes)

    async def _insist(self, request: Callable[[KotobaCluster], Coroutine[Any, Any, Any]]) -> None:
        while True:
            with suppress(*UNSURE):
                await self._any_node().ask(request)
                return
            await asyncio.sleep(0.2)
