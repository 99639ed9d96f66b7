"""Schedules for write sets: each makes one assumption of a batch false before its commit."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final
from unittest.mock import patch

from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.errors import AlreadyExists
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import HeldUp, at_home, at_rest, hand_over, leading

__all__ = [
    "commit_at_new_leaders",
    "commit_with_taken_ids",
    "commit_without_a_read_set",
    "declare_indexes_before_a_commit",
    "race_for_unique_keys",
]

_CREATE: Final = "UNWIND range(1, 12) AS k CREATE (:Row {k: k, n: 0})"
_INCREMENT: Final = "MATCH (r:Row) SET r.n = r.n + 1"
_COUNT: Final = "MATCH (r:Row) RETURN count(r)"
_SUM: Final = "MATCH (r:Row) RETURN sum(r.n)"
_UNIQUE: Final = "CREATE CONSTRAINT FOR (r:Row) REQUIRE r.k IS UNIQUE"


async def _run(node: SimNode, statement: str) -> Any:
    """Return the first value of the result, if any."""
    rows = (await node.ask(lambda cluster: cluster.execute_cypher(statement))).rows
    return rows[0][0] if rows else None


async def _overtake(world: World, batch: str, *others: str, moved: tuple[int, ...] = ()) -> None:
    """Build the write sets of ``batch``, run ``others``, move leaders, and only then commit."""
    slow, quick, _ = world.nodes
    held = HeldUp(slow.cluster.node.default.writes._delivery, "transaction")
    committed = asyncio.ensure_future(_run(slow, batch))
    await held.begun()
    for other in others:
        await _run(quick, other)
    await asyncio.sleep(0.3)
    for group in moved:
        await hand_over(world, group, quick if leading(world, group)[0] is slow else slow)
    held.release()
    await committed


async def declare_indexes_before_a_commit(world: World) -> None:
    """Indexes become ready after the write sets were built."""
    watch = Watch(world)
    await at_home(world)
    await _overtake(world, _CREATE, "CREATE INDEX FOR (r:Row) ON (r.n)", _UNIQUE)
    assert await _run(world.nodes[0], "MATCH (r:Row {k: 3}) RETURN r.n") == 0, "it is not indexed"
    await at_rest(world, watch, History())


async def commit_at_new_leaders(world: World) -> None:
    """The conflicting write was evaluated by earlier leaders."""
    groups = tuple(await at_home(world))
    await _run(world.nodes[0], _CREATE)
    await _overtake(world, _INCREMENT, _INCREMENT, moved=groups)
    assert await _run(world.nodes[0], _SUM) == 24, "an update is lost"


async def commit_without_a_read_set(world: World) -> None:
    """Write sets keep records and edges intact by themselves, whatever the read set covers."""
    watch, node = Watch(world), world.nodes[0]
    await at_home(world)
    await _run(node, _CREATE)
    link = "MATCH (a:Row), (b:Row) WHERE b.k = a.k + 1 CREATE (a)-[:T]->(b)"
    with patch.object(ReadTracker, "read_set", lambda *_: []):
        await _overtake(world, _INCREMENT, _INCREMENT)
        assert await _run(node, _SUM) == 24, "an update is lost"
        await _overtake(world, link, "MATCH (r:Row {k: 1}) DELETE r")
        await _overtake(world, "MATCH ()-[t]->() DELETE t", "MATCH ({k: 2})-[t]->() DELETE t")
        await _overtake(world, "MATCH (r:Row) DETACH DELETE r", link)
    await at_rest(world, watch, History())


async def commit_with_taken_ids(world: World) -> None:
    """The first attempt of a batch chooses the CIDs of an earlier batch."""
    await at_home(world)
    origin, seeds = StatementContext.origin, [bytes(16)] * 2

    def repeating(context: StatementContext, partition: int | None = None) -> Any:
        fresh = origin(context, 0)
        return replace(fresh, seed=seeds.pop()) if seeds else fresh

    with patch.object(StatementContext, "origin", repeating):
        for node in world.nodes[:2]:
            await _run(node, _CREATE)
    assert await _run(world.nodes[0], _COUNT) == 24, "a new node replaced another"


async def race_for_unique_keys(world: World) -> None:
    """All servers create the same keys at once without reading them, and one does so later."""
    watch = Watch(world)
    await at_home(world)
    await _run(world.nodes[0], _UNIQUE)
    await asyncio.sleep(0.3)

    async def create(node: SimNode) -> None:
        with suppress(AlreadyExists):
            await _run(node, _CREATE)

    await asyncio.gather(*map(create, world.nodes))
    await create(world.nodes[0])
    assert await _run(world.nodes[0], _COUNT) == 12, "a unique key has two nodes"
    await at_rest(world, watch, History())
