"""Schedules in which garbage reaches a replica in each way: the log, a snapshot, a load."""

import asyncio
from dataclasses import replace
from typing import Final

import pytest

from cluster_core.common.ports import DATA
from cluster_core.replication import gc_journal
from cluster_core.replication.evaluation import Draft
from cluster_core.storage import keys
from tests.cluster_core.replication.retained import kept_pairs
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World
from tests.simulation.schedules.restoring import backed_up, begin, come_to
from tests.simulation.schedules.steps import at_rest, replica_of, settle

__all__ = [
    "CONFIG",
    "RETENTION_S",
    "cypher",
    "garbage_by_load",
    "garbage_by_log",
    "garbage_by_older_load",
    "garbage_by_older_snapshot",
    "garbage_by_snapshot",
]

RETENTION_S: Final = 8
CONFIG: Final = replace(
    SIM_CONFIG, replication=replace(SIM_CONFIG.replication, history_retention_ms=RETENTION_S * 1000)
)


async def cypher(node: SimNode, statement: str) -> None:
    await node.ask(lambda cluster: cluster.execute_cypher(statement))


async def _begin(world: World) -> Watch:
    watch = Watch(world)
    await settle(world)
    await cypher(world.nodes[0], "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE")
    await cypher(world.nodes[0], "CREATE INDEX FOR (n:N) ON (n.id)")
    await world.until(lambda: _are_complete(world), 10, "every journal is complete")
    return watch


def _are_complete(world: World) -> bool:
    return all(
        gc_journal.is_complete(replica_of(node, group)._engine, group)
        for node in world.nodes
        for group in world.partitions.groups
    )


async def _churn(node: SimNode) -> None:
    """Leave garbage in every table, also in partitions in which no entity changes."""
    await cypher(
        node, "CREATE (h:Hub) WITH h UNWIND range(1, 40) AS i CREATE (h)-[:R]->(:N {id: i})"
    )
    await cypher(node, "MATCH (n:N) WHERE n.id > 10 SET n.id = -n.id")
    await cypher(node, "MATCH (n:N {id: 1}) DETACH DELETE n")
    await cypher(node, "MATCH (h:Hub) DETACH DELETE h")


async def _end(world: World, watch: Watch) -> None:
    """Check the journals, and that nothing is left for a full pass after the retention period."""
    await at_rest(world, watch, History())
    await asyncio.sleep(RETENTION_S / 4)
    await at_rest(world, watch, History())
    await asyncio.sleep(RETENTION_S + 2)
    assert _are_complete(world)
    for node in world.nodes:
        for group in world.partitions.groups:
            replica, prefix = replica_of(node, group), keys.group_prefix(group)
            stored = replica._engine.scan(DATA, prefix, keys.after(prefix))
            left = dict(stored).keys() - dict(kept_pairs(replica._engine, group, replica.horizon))
            assert {key[2:3] for key in left} <= {keys.VERSION}, "garbage is left"


async def garbage_by_log(world: World) -> None:
    """A server restarts between the writes and their collection."""
    watch = await _begin(world)
    await _churn(world.nodes[0])
    await world.nodes[0].crash()
    await settle(world)
    await _end(world, watch)


async def garbage_by_snapshot(world: World) -> None:
    """A server misses more than the logs keep."""
    watch, away = await _begin(world), world.nodes[-1]
    await away.crash()
    await _churn(world.nodes[0])
    for round_ in range(12):
        await cypher(world.nodes[0], f"MATCH (n:N) SET n.round = {round_}")
    await settle(world)
    await _end(world, watch)


async def garbage_by_older_snapshot(world: World) -> None:
    """A snapshot that was staged before format 12 has no journal."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(gc_journal, "freeze", lambda engine, group: [])
        await garbage_by_snapshot(world)


async def garbage_by_load(world: World) -> None:
    """A chain of backups brings updates and deletions in SST files."""
    watch = Watch(world)
    await backed_up(world)
    await world.until(lambda: _are_complete(world), 10, "every journal is complete")
    await begin(world.nodes[0])
    await come_to(world, "done")
    await _end(world, watch)


async def garbage_by_older_load(world: World) -> None:
    """An earlier release ingests the files, and the upgrade comes before the end of the load."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Draft, "declare_no_garbage", lambda _: None)
        patch.setattr(gc_journal, "note_file", lambda *_, **__: None)
        await garbage_by_load(world)
