"""Schedules for search indexes: each tempts a server to search an incomplete or outdated index.

Documents have a vector of one number. :func:`play_searched` runs a schedule.
"""

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import replace
from functools import partial
from typing import Any, Final

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.derived.search import local_index
from cluster_core.coordinator.statements.writes import cid_assignment
from cluster_core.cypher.statements import CypherResult
from cluster_core.errors import Conflict
from cluster_core.txn.detach import EdgeDeletion
from tests.simulation.clients.search import INDEXES
from tests.simulation.harness.eager_search import eager_search
from tests.simulation.harness.forced_sharding import set_sharded
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules import divergence
from tests.simulation.schedules.steps import (
    AT_HOME_S,
    IDLE,
    held,
    leading,
    replica_of,
    settle,
    table_of,
)

Schedule = Callable[[World], Coroutine[Any, Any, None]]

SAVED_S: Final = 1.5
"""Time after which every server has advanced and saved its indexes."""

_SEARCH: Final = (
    "CALL db.index.vector.queryNodes('near', 9, [0]) YIELD score "
    "RETURN toInteger(round(sqrt(1 / score - 1)))"
)
"""Returns the numbers in the index, from their scores: it reads no entity."""

_SEARCH_EDGES: Final = "CALL db.index.vector.queryRelationships('close', 1, [0]) YIELD score"

_RETENTION_S: Final = 3.0
_FORGETFUL: Final = replace(
    IDLE, replication=replace(IDLE.replication, history_retention_ms=int(1000 * _RETENTION_S))
)


async def cypher(node: SimNode, statement: str, **how: Any) -> CypherResult:
    return await node.ask(lambda cluster: cluster.execute_cypher(statement, **how))


async def searched(node: SimNode, before: str = "", **how: Any) -> list[int]:
    return [x for (x,) in (await cypher(node, f"{before} {_SEARCH}", **how)).rows]


async def indexed(world: World, numbers: str = "[1, 2, 3]") -> list[SimNode]:
    """Create documents and their index, which every server then builds and saves."""
    await settle(world, AT_HOME_S)
    await cypher(world.nodes[0], f"UNWIND {numbers} AS x CREATE (:Doc {{v: [x]}})")
    await cypher(world.nodes[0], INDEXES["near"])
    await asyncio.sleep(SAVED_S)
    return world.nodes


async def restart(world: World, node: SimNode) -> None:
    node.start()
    await world.until_ready()


def builds(node: SimNode) -> int:
    return node.cluster.node.search_metrics.builds


async def search_after_each_change(world: World) -> None:
    """Another server searches at once, and later searches all earlier timestamps again."""
    writer, reader, *_ = await indexed(world)
    changes = [
        ("CREATE (:Doc {v: [4]})", [1, 2, 3, 4]),
        ("MATCH (d {v: [1]}) SET d.v = [5]", [2, 3, 4, 5]),
        ("MATCH (d {v: [2]}) DELETE d", [3, 4, 5]),
        ("MATCH (d {v: [3]}) REMOVE d:Doc", [4, 5]),
    ]
    past = []
    for change, expected in changes:
        past.append(((await cypher(writer, change)).timestamp, expected))
        assert await searched(reader) == expected, f"an acknowledged write is not seen: {change}"
    for pause_s in (0, SAVED_S):
        await asyncio.sleep(pause_s)
        await searched(reader)  # advances the index, so that its ended rows are due for release
        await asyncio.sleep(pause_s)
        for timestamp, expected in past:
            assert await searched(reader, as_of=timestamp) == expected, "the past has changed"


async def search_own_writes(world: World) -> None:
    """A statement changes, deletes and creates documents before it searches."""
    node, *_ = await indexed(world)
    writes = "MATCH (a {v: [1]}), (b {v: [2]}) SET a.v = [5] DELETE b CREATE (:Doc {v: [4]}) WITH a"
    assert await searched(node, writes) == [3, 4, 5], "a statement does not see its own writes"


async def write_after_a_search(world: World) -> None:
    """A transaction searches and writes, after another has created a nearer document."""
    node, other, *_ = await indexed(world)

    async def begin(cluster: KotobaCluster) -> Any:
        transaction = cluster.begin_cypher()
        await transaction.run(_SEARCH)
        await transaction.run("CREATE (:Decision)")
        return transaction

    transaction = await node.ask(begin)
    await cypher(other, "CREATE (:Doc {v: [0]})")
    try:
        await node.ask(lambda _: transaction.commit())
    except Conflict:
        return
    raise AssertionError("committed after a write that its search has not seen")


async def search_beside_a_hub(world: World) -> None:
    """Two hubs are deleted in turn. Only the second has relationships that are indexed."""
    node, *_ = await indexed(world)
    await cypher(node, INDEXES["close"])
    for kind in ("OTHER", "CITES"):
        star = f"UNWIND range(1, 4) AS x CREATE (h)<-[:{kind} {{v: [x]}}]-()"
        await cypher(node, f"CREATE (h:Doc:Hub {{v: [7]}}) WITH h {star}")
        assert await searched(node) == [1, 2, 3, 7]
        with held(EdgeDeletion, "delete_edges") as calls:
            deletion = asyncio.ensure_future(cypher(node, "MATCH (h:Hub) DETACH DELETE h"))
            await world.until(partial(bool, calls), 5, "the commit")
            nodes = asyncio.ensure_future(searched(node))
            edges = asyncio.ensure_future(cypher(node, _SEARCH_EDGES))
            await asyncio.sleep(0.3)
            assert nodes.done(), "a search of nodes waits for the deletion of edges"
            assert edges.done() or kind == "CITES", "a search waits for edges of another type"
        await deletion
        assert await nodes == [1, 2, 3], "a deleted node is found"
        assert not (await edges).rows, "a deleted relationship is found"
    indexes = node.cluster.node.default.searches.local.values()
    assert [it.current.rows.live_count for it in indexes] == [3, 0], "deleted edges are indexed"


async def restart_after_collection(world: World) -> None:
    """While a server is down, a deletion is collected that its saved copy does not have."""
    await indexed(world)
    node = next(it for it in world.nodes if len(it.cluster.node.host.replicas) == 1)
    await node.crash()
    await cypher(next(it for it in world.nodes if it is not node), "MATCH (d {v: [1]}) DELETE d")
    await asyncio.sleep(3 * _RETENTION_S)
    await restart(world, node)
    assert await searched(node) == [2, 3], "a stale saved copy is served"


async def stop_after_a_deletion(world: World) -> None:
    """A server stops in order before its task has saved a deletion."""
    node, *_ = await indexed(world)
    await cypher(node, "MATCH (d {v: [1]}) DELETE d")
    await node.stop()
    await restart(world, node)
    assert await searched(node) == [2, 3], "a stale saved copy is served"


async def restart_with_a_damaged_copy(world: World) -> None:
    """One number in the saved vectors changes."""
    node, *_ = await indexed(world)
    await node.crash()
    assert node.search_folder is not None
    (file,) = node.search_folder.rglob("*.vectors")
    three, seven = b"\0\0\x40\x40", b"\0\0\xe0\x40"
    assert three in file.read_bytes()
    file.write_bytes(file.read_bytes().replace(three, seven))
    await restart(world, node)
    assert await searched(node) == [1, 2, 3], "a damaged saved copy is served"


async def search_a_repaired_replica(world: World) -> None:
    """The index is built and saved from a damaged replica, which is then replaced."""
    await settle(world, AT_HOME_S)
    node = divergence.followers(world)[0]
    await cypher(node, "CREATE (:Doc {v: [0]})")
    await asyncio.sleep(0.1)
    damaged = replica_of(node, divergence.GROUP)
    divergence.damage(node, divergence.a_changed_byte)
    await cypher(node, INDEXES["near"])
    assert await searched(node) == [1], "the damage has no effect"
    replicas = node.cluster.node.host.replicas
    await world.until(lambda: replicas.get(divergence.GROUP, damaged) is not damaged, 30, "repair")
    await settle(world, SAVED_S)
    assert await searched(node) == [0], "the damage has outlived its replica"
    world.failures[:] = [it for it in world.failures if divergence.ACCUSATION not in it]


async def restart_after_a_missed_divergence(world: World) -> None:
    """The index is built from a damaged replica of a peer, which is repaired during an outage."""
    await settle(world, AT_HOME_S)
    node = next(it for it in world.nodes if not divergence.serves(it))
    await cypher(node, "CREATE (:Doc {v: [0]})")
    await asyncio.sleep(0.1)
    divergence.damage(leading(world, divergence.GROUP)[0], divergence.a_changed_byte)
    await cypher(node, INDEXES["near"])
    assert await searched(node) == [1], "the damage has no effect"
    await asyncio.sleep(SAVED_S)
    with held(local_index.LocalIndex, "_load"):  # or a later rise of the count discards the copy
        await divergence.miss_the_repair(world, node)
        await world.until(node.founded.divergences.count, 10, "the server knows of the divergence")
    assert await searched(node) == [0], "the damage has outlived its replica"
    await asyncio.sleep(SAVED_S)
    await node.crash()
    await restart(world, node)
    assert (await searched(node), builds(node)) == ([0], 0), "the new copy is unused"


async def search_shards_after_a_move(world: World) -> None:
    """A whole index is replaced by shards. Then a partition moves to servers that lack it."""

    async def scores() -> list[Any]:
        search = "CALL db.index.fulltext.queryNodes('words', '0') YIELD node, score"
        return (await cypher(node, f"{search} RETURN node.x, score ORDER BY node.x")).rows

    await settle(world, AT_HOME_S)
    node = world.nodes[0]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cid_assignment, "COLOCATED_MAX", 0)
        await cypher(node, "UNWIND range(1, 40) AS x CREATE (:Doc {x: x, text: '0 ' + x % 3})")
        await cypher(node, INDEXES["words"])
        expected = await scores()
        set_sharded(patch)
        await asyncio.sleep(local_index.REPLACE_AFTER_S + SAVED_S)
        assert await scores() == expected, "sharding changes the hits or their scores"
        others = [it.name for it in world.nodes if it.name not in table_of(node, 1).nodes]
        await node.ask(lambda cluster: cluster.change_replicas(0, others))
        await world.until(lambda: set(table_of(node, 1).nodes) == set(others), 10, "the move")
        assert await scores() == expected, "a move changes the hits or their scores"


_CLUSTERS: Final[dict[Schedule, tuple[int, ClusterConfig]]] = {
    search_beside_a_hub: (
        3,
        replace(IDLE, limits=replace(IDLE.limits, transaction_detach_edges_max=2)),
    ),
    search_shards_after_a_move: (6, IDLE),
    restart_after_collection: (4, replace(_FORGETFUL, partition_count=1)),
    search_a_repaired_replica: (3, divergence.CONFIG),
    restart_after_a_missed_divergence: (4, divergence.SELDOM),
}
"""The number of servers and the configuration of the schedules that need their own."""


def play_searched(
    schedule: Schedule, seed: int, *, nodes: int = 3, config: ClusterConfig = IDLE
) -> None:
    nodes, config = _CLUSTERS.get(schedule, (nodes, config))
    with eager_search():
        play(seed, schedule, nodes=nodes, config=config)
