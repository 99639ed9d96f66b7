"""Schedules for the column cache: each tempts a server to serve an incomplete or outdated graph.

A read counts only if the cache has served it. :func:`play_cached` runs a schedule.
"""

import asyncio
import math
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Any, Final

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.columns.generation import INDEX_MISSES
from cluster_core.common.config import ClusterConfig
from cluster_core.common.types import Digest, GroupId, Timestamp
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.errors import Conflict, Unavailable
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.requests.operations import (
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.jobs.standby.partitions import StandbyPartitions
from cluster_core.scan.scatter_gather import ScatterGather
from cluster_core.txn.detach import EdgeDeletion
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.held import hold_back
from tests.simulation.harness.eager_cache import eager_cache
from tests.simulation.harness.id_collisions import few_ids
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import SimNode, World, simulate
from tests.simulation.schedules import divergence
from tests.simulation.schedules.standby import caught_up, come_to, insist
from tests.simulation.schedules.steps import (
    CLOSED_S,
    IDLE,
    at_home,
    execute,
    leading,
    replica_of,
    settle,
    update,
    write,
)

Schedule = Callable[[World], Coroutine[Any, Any, None]]

VALUES: Final = "MATCH (v) RETURN v.n"
_EDGES: Final = "MATCH (a)-[e]->(b) RETURN e.n"
_EDGE_VALUES: Final = "MATCH ()-[e]->() RETURN e.n"
_HELD_S: Final = 0.1
"""Long enough for a read that does not wait to finish, and shorter than every timeout."""
_RETENTION_S: Final = 1.0

_CHUNKED: Final = replace(IDLE, limits=replace(IDLE.limits, detach_step_edges_max=1))
_FORGETFUL: Final = replace(
    IDLE, replication=replace(IDLE.replication, history_retention_ms=int(1000 * _RETENTION_S))
)


async def stored_or_cached(node: SimNode, statement: str = VALUES, **how: Any) -> list[Any]:
    """Return the sorted values of a statement's only column."""
    result = await node.ask(lambda cluster: cluster.execute_cypher(statement, **how))
    return sorted(value for (value,) in result.rows)


async def cached(node: SimNode, statement: str = VALUES, **how: Any) -> list[Any]:
    """The same, from the cache."""
    metrics = node.cluster.node.column_metrics
    before = metrics.hits, metrics.misses
    values = await stored_or_cached(node, statement, **how)
    assert (metrics.hits > before[0], metrics.misses) == (True, before[1]), "the store was read"
    return values


async def populated(world: World) -> dict[GroupId, Digest]:
    """Start the cluster with exactly one vertex in each partition. No cache is built."""
    vertices = await at_home(world)
    kept = {"kept": list(map(cid_text, vertices.values()))}
    surplus = "MATCH (v) WHERE NOT elementId(v) IN $kept DELETE v"
    await world.nodes[0].ask(lambda cluster: cluster.execute_cypher(surplus, kept))
    await asyncio.sleep(_HELD_S)
    return vertices


async def _warm(world: World) -> tuple[SimNode, list[Digest]]:
    """Create a vertex in each partition, and return a server whose cache has them."""
    vertices = list((await populated(world)).values())
    assert await cached(world.nodes[0]) == [0] * len(vertices)
    return world.nodes[0], vertices


@contextmanager
def _unresolved(world: World) -> Iterator[None]:
    """Leave the intents of committed transactions unresolved until the block ends."""
    held: list[tuple[Any, Any]] = []
    with pytest.MonkeyPatch.context() as patch:
        for node in world.nodes:
            resolver = node.cluster.node.default._resolver
            patch.setattr(resolver, "finish_later", lambda it, at=node: held.append((at, it)))
        yield
    assert held, "no transaction had intents"

    async def finish(cluster: KotobaCluster, committed: Any) -> None:
        cluster.node.default._resolver.finish_later(committed)

    for node, committed in held:
        assert node._process is not None
        node._process.run(finish(node.cluster, committed))


async def _begun(reading: Coroutine[Any, Any, list[Any]]) -> asyncio.Future[list[Any]]:
    task = asyncio.ensure_future(reading)
    await asyncio.sleep(_HELD_S)
    return task


# Completeness.


async def read_at_a_lagging_replica(world: World) -> None:
    """The reader's replica lacks an acknowledged write."""
    vertices, reader = await populated(world), world.nodes[0]
    await cached(reader)
    group = next(it for it in vertices if leading(world, it)[0] is not reader)
    leader = leading(world, group)[0]
    rpc = leader.cluster.node.rpc
    send = rpc.send_messages
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(rpc, "send_messages", lambda to, some: to == reader.name or send(to, some))
        await update(leader, vertices[group], n=1)
        reading = await _begun(cached(reader))
    assert await reading == [0, 0, 0, 1], "an acknowledged write is not seen"


async def read_beside_intents(world: World) -> None:
    """An acknowledged transaction is still intents."""
    node, vertices = await _warm(world)
    with _unresolved(world):
        await write(node, *vertices)
        reading = await _begun(cached(node))
    assert await reading == [1] * 4, "an acknowledged transaction is not seen"


async def _with_hub(world: World) -> tuple[SimNode, Digest]:
    """Return a server and a hub. Its cache has edges of the hub in the base and in the tail."""
    node, (hub, *others) = world.nodes[0], (await populated(world)).values()
    await execute(node, CreateEdge("U", others[0], others[1], {"n": 0}))
    for source, target in [(hub, hub), (hub, others[0]), *((other, hub) for other in others)]:
        edge = await execute(node, CreateEdge("T", source, target, {"n": 2}))
        if target != hub:
            await cached(node, _EDGES)
        await execute(node, UpdateEdge(edge.digest, {"n": 1}, source))
    return node, hub


async def read_during_a_chunked_deletion(world: World) -> None:
    """A vertex is deleted, and only locks stand for the deletion of its edges."""
    node, hub = await _with_hub(world)
    with pytest.MonkeyPatch.context() as patch:
        go_on = hold_back(patch, EdgeDeletion, "delete_edges")
        deletion = asyncio.ensure_future(execute(node, DeleteNode(hub, detach=True)))
        await asyncio.sleep(_HELD_S)
        await execute(node, CreateNode((), {}))
        reading = await _begun(cached(node, _EDGE_VALUES))
        assert reading.done(), "the cache waits for the deletion"
        go_on.set()
    deleted = (await deletion).timestamp
    assert await reading == [0], "edges have outlived their vertex"
    assert await cached(node, _EDGE_VALUES) == [0]
    assert await cached(node, _EDGE_VALUES, as_of=deleted) == [0], "edges end after their vertex"
    assert await cached(node, _EDGE_VALUES, as_of=deleted - 1) == [0] + [1] * 5


async def read_before_a_hub_is_committed(world: World) -> None:
    """The deletion of a hub is prepared, and commits below the snapshot of a read."""
    node, hub = await _with_hub(world)
    with pytest.MonkeyPatch.context() as patch:
        commit = hold_back(patch, TwoPhaseCommit, "_commit")
        go_on = hold_back(patch, EdgeDeletion, "delete_edges")
        deletion = asyncio.ensure_future(execute(node, DeleteNode(hub, detach=True)))
        await asyncio.sleep(_HELD_S)
        reading = await _begun(cached(node, _EDGE_VALUES))
        assert not reading.done(), "the cache does not wait for the decision"
        commit.set()
        await asyncio.sleep(_HELD_S)
        assert reading.done(), "the cache waits for the deletion"
        go_on.set()
    await deletion
    assert await cached(node, _EDGE_VALUES) == [0], "edges have outlived their vertex"


async def _a_past(node: SimNode, vertices: list[Digest]) -> Timestamp:
    """Return a timestamp above the watermark, before which every partition's log has grown."""
    written = [(await update(node, vertex, m=1)).timestamp for vertex in vertices]
    await asyncio.sleep(CLOSED_S)
    return max(written)


async def read_the_past_before_a_version(world: World) -> None:
    """The cache is advanced to a past time. No log grows before the next read."""
    node, vertices = await _warm(world)
    past = await _a_past(node, vertices)
    await update(node, vertices[0], n=1)
    await asyncio.sleep(CLOSED_S)
    assert await cached(node, as_of=past) == [0] * 4
    assert await cached(node) == [0, 0, 0, 1], "a version above the watermark is skipped"


async def read_the_past_before_an_intent(world: World) -> None:
    """The same, but the later write is an acknowledged transaction that is still intents."""
    node, vertices = await _warm(world)
    past = await _a_past(node, vertices)
    with _unresolved(world):
        await write(node, *vertices)
        await asyncio.sleep(_HELD_S)
        assert await cached(node, as_of=past) == [0] * 4
        reading = await _begun(cached(node))
    assert await reading == [1] * 4, "an intent above the watermark is skipped"


async def read_without_a_snapshot(world: World) -> None:
    """An eventual read on a server that knows no snapshot has a timestamp, but no log indexes."""
    node, vertices = await _warm(world)
    await update(node, vertices[0], n=1)
    await asyncio.sleep(CLOSED_S)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(node.cluster.node.default.queries, "_has_snapshot", lambda: False)
        await stored_or_cached(node, consistency="eventual")
    assert await cached(node) == [0, 0, 0, 1], "the watermark has passed an unread version"


# Timestamps that a generation serves.


async def read_below_the_floor(world: World) -> None:
    """The base is built after a write, and a read asks for the time before it."""
    node, vertex = world.nodes[0], next(iter((await populated(world)).values()))
    written = (await update(node, vertex, n=1)).timestamp
    assert await cached(node) == [0, 0, 0, 1]
    assert await stored_or_cached(node, as_of=written - 1) == [0] * 4, "the base is too new"


async def read_below_the_watermark(world: World) -> None:
    """After each kind of change, all earlier timestamps are read again."""
    node, (one, other, third, _) = await _warm(world)
    edge = await execute(node, CreateEdge("T", one, other, {"n": 5}))
    past = [(edge.timestamp - 1, [0] * 4, []), (edge.timestamp, [0] * 4, [5])]
    changes: list[tuple[Operation, list[int], list[int]]] = [
        (UpdateNode(one, {"n": 1}), [0, 0, 0, 1], [5]),
        (UpdateEdge(edge.digest, {"n": 6}, one), [0, 0, 0, 1], [6]),
        (CreateNode((), {"n": 2}), [0, 0, 0, 1, 2], [6]),
        (DeleteNode(third), [0, 0, 1, 2], [6]),
        (DeleteEdge(edge.digest, one), [0, 0, 1, 2], []),
    ]
    for operation, values, edges in changes:
        past.append(((await execute(node, operation)).timestamp, values, edges))
    await cached(node)
    for timestamp, *then in past:
        found = [await cached(node, it, as_of=timestamp) for it in (VALUES, _EDGES)]
        assert found == then, "a later version is seen"


# History that the change log does not tell.


async def read_after_collection(world: World) -> None:
    """Change records above the watermark are garbage-collected."""
    node, vertices = await _warm(world)
    await execute(node, DeleteNode(vertices[0]))
    await asyncio.sleep(3 * _RETENTION_S)
    assert await cached(node) == [0] * 3, "a collected deletion is not seen"


async def read_an_emptied_primary(world: World) -> None:
    """A standby is read from the cache as it follows, and is promoted. The primary is emptied.

    The primary's cache is built after its meta group has the new mode, but before its partitions.
    """
    pair = Pair(world)
    standby, node = pair.second, pair.second.nodes[0]
    standby.start_all()
    vertex = next(iter((await populated(world)).values()))
    await standby.until_ready()
    assert await cached(node) == []
    await insist(standby, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
    for n in range(2):
        await update(world.nodes[0], vertex, n=n)
        await caught_up(world, standby)
        await asyncio.sleep(CLOSED_S)
        assert await cached(node) == [0, n], "the standby lacks a window"
    await insist(standby, KotobaCluster.promote)
    await come_to(standby, "open")
    await update(node, vertex, n=2)
    assert await cached(node) == [0, 2], "the promoted standby lacks a write"
    with pytest.MonkeyPatch.context() as patch:
        go_on = hold_back(patch, StandbyPartitions, "enter")
        await insist(world, lambda cluster: cluster.stop_following(empty=True))
        await asyncio.sleep(CLOSED_S)
        assert await cached(world.nodes[0]) == [0, 1]
        go_on.set()
    await come_to(world, "open")
    assert await cached(world.nodes[0]) == [], "the deleted graph is served"


async def read_a_repaired_replica(world: World) -> None:
    """The cache is built from a damaged replica, which the consistency check then replaces."""
    await populated(world)
    node = divergence.followers(world)[0]
    damaged = replica_of(node, divergence.GROUP)
    divergence.damage(node, divergence.a_changed_byte)
    assert await cached(node) == [1], "the damage has no effect"
    replicas = node.cluster.node.host.replicas
    await world.until(lambda: replicas.get(divergence.GROUP, damaged) is not damaged, 30, "repair")
    await settle(world, CLOSED_S)
    assert await cached(node) == [0], "the damage has outlived its replica"
    world.failures[:] = [it for it in world.failures if divergence.ACCUSATION not in it]


async def read_a_repaired_peer(world: World) -> None:
    """The same on a server without a replica, whose cache is built from a damaged leader."""
    await populated(world)
    node = next(it for it in world.nodes if not divergence.serves(it))
    divergence.damage(leading(world, divergence.GROUP)[0], divergence.a_changed_byte)
    assert await cached(node) == [1], "the damage has no effect"
    await world.until(lambda: bool(divergence.distrusted(world)), 30, "a verdict", every=0.005)
    await world.until(lambda: not divergence.distrusted(world), 30, "repair")
    await settle(world, CLOSED_S)
    assert await cached(node) == [0], "the damage has outlived the peer's replica"
    world.failures[:] = [it for it in world.failures if divergence.ACCUSATION not in it]


# Identity.


async def change_edges_with_one_id(world: World) -> None:
    """Edges of different partitions have the same id."""
    node, (one, other, third, _) = await _warm(world)
    with few_ids(1):
        first = await execute(node, CreateEdge("T", one, third, {"n": 1}))
        await execute(node, CreateEdge("T", other, third, {"n": 2}))
        assert await cached(node, _EDGES) == [1, 2], "two edges are taken for one"
        await execute(node, DeleteEdge(first.digest, one))
        assert await cached(node, _EDGES) == [2], "the wrong edge is deleted"


async def reuse_the_id_of_an_edge(world: World) -> None:
    """Within one generation, an edge to another vertex gets the id of a collected edge."""
    node, (one, other, third, _) = await _warm(world)
    await update(node, third, n=3)
    with few_ids(1):
        first = await execute(node, CreateEdge("T", one, other))
        await execute(node, DeleteEdge(first.digest, one))
        for _ in range(12):
            assert await cached(node, _EDGES) == []
            await asyncio.sleep(_RETENTION_S / 4)
        await execute(node, CreateEdge("T", one, third))
        assert await cached(node, "MATCH ()-[]->(b) RETURN b.n") == [3], "it has the old ends"
    assert node.cluster.node.column_metrics.builds == 1


# Read sets.


async def write_after_a_cached_read(world: World) -> None:
    """A transaction reads from the cache and writes, after another has changed what it read."""
    node, (one, other, third, _) = await _warm(world)
    await execute(node, UpdateNode(one, {}, ("Start",)))
    edge = await execute(node, CreateEdge("T", one, other, {"n": 0}))
    cases: list[tuple[str, Operation]] = [
        ("(:Start)-[:T]->(v) WHERE v.n > 0", UpdateNode(other, {"n": 1})),
        ("(:Start)-[:T]->(v:Marked)", UpdateNode(other, {}, ("Marked",))),
        ("(:Start)-[v:T]->() WHERE v.n + 1 > 1", UpdateEdge(edge.digest, {"n": 1}, one)),
        ("(s:Start) WITH s LIMIT 1 MATCH (s)-[v:T]->()", CreateEdge("T", one, third)),
        ("(s:Start) WITH s LIMIT 1 MATCH (s)<-[v]-()", CreateEdge("U", third, one)),
        ("(v:New)", CreateNode(("New",), {"n": 0})),
        ("(v:New) WHERE v.n = 7", CreateNode(("New",), {"n": 7})),
    ]
    for pattern, operation in cases:
        await _require_conflict(node, f"MATCH {pattern} RETURN count(*)", operation)


async def _require_conflict(node: SimNode, reading: str, operation: Operation) -> None:
    async def begin(cluster: KotobaCluster) -> Any:
        transaction, hits = cluster.begin_cypher(), cluster.node.column_metrics.hits
        await transaction.run(reading)
        assert cluster.node.column_metrics.hits > hits, "the store was read"
        await transaction.run("CREATE (:Decision)")
        return transaction

    transaction = await node.ask(begin)
    await execute(node, operation)
    try:
        await node.ask(lambda _: transaction.commit())
    except Conflict:
        return
    raise AssertionError(f"committed after a write unseen: {reading}")


# Lookups by unique key, on a server that lacks some partitions.


async def _look_up(node: SimNode, key: int) -> list[Any]:
    """Read by key with the plan for the store."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", math.inf)
        return await stored_or_cached(node, f"MATCH (u:User {{key: {key}}}) RETURN u.n")


async def _change(node: SimNode, statement: str) -> None:
    await node.ask(lambda cluster: cluster.execute_cypher(statement))
    await asyncio.sleep(_HELD_S)


async def _keyed(world: World) -> SimNode:
    """Create users with the keys 0 to 7. Return a server that finds them without a read task."""
    await settle(world)
    node = next(it for it in world.nodes if len(it.cluster.node.host.replicas) in (2, 3, 4))
    await _change(node, "CREATE CONSTRAINT keyed FOR (u:User) REQUIRE u.key IS UNIQUE")
    await _change(node, "UNWIND range(0, 7) AS key CREATE (:User {key: key, n: 0})")
    await asyncio.sleep(CLOSED_S)
    await cached(node)
    for key in range(INDEX_MISSES + 1):
        await _look_up(node, key)
    await cached(node)
    with pytest.MonkeyPatch.context() as patch:
        patch.delattr(ScatterGather, "ask")
        assert [await _look_up(node, key) for key in range(8)] == [[0]] * 8
    return node


async def look_up_a_changed_owner(world: World) -> None:
    """The owner has changed since the cache read its partition."""
    node = await _keyed(world)
    await _change(node, "MATCH (u:User {key: 0}) SET u.n = 1")
    assert await _look_up(node, 0) == [1], "an acknowledged write is not seen"


async def look_up_a_former_owner(world: World) -> None:
    """The value index lists vertices that have lost their keys, and not yet the new owners."""
    node = await _keyed(world)
    await _change(node, "MATCH (u:User {key: 0}) SET u.key = 8")
    await _change(node, "MATCH (u:User {key: 1}) REMOVE u:User")
    await _change(node, "MATCH (u:User {key: 2}) DELETE u")
    await _change(node, "UNWIND [0, 1] AS key CREATE (:User {key: key, n: 1})")
    await cached(node)
    found = [await _look_up(node, key) for key in (0, 1, 2, 8)]
    assert found == [[1], [1], [], [0]], "a vertex is found by a key that it has lost"


async def look_up_by_a_dropped_constraint(world: World) -> None:
    """A key has two owners, and the reader's catalog still has the constraint."""
    node = await _keyed(world)
    catalog = node.cluster.node.default.indexes
    stale = catalog.ready_on(["User"])
    await _change(node, "DROP CONSTRAINT keyed")
    await asyncio.sleep(1)
    await _change(node, "CREATE (:User {key: 0, n: 1})")
    await cached(node)
    with pytest.MonkeyPatch.context() as patch, suppress(Unavailable):
        patch.setattr(catalog, "ready_on", lambda _: stale)
        assert await _look_up(node, 0) == [0, 1], "a second owner is overlooked"


SCHEDULES: Final[dict[Schedule, ClusterConfig]] = {
    read_at_a_lagging_replica: IDLE,
    read_beside_intents: IDLE,
    read_during_a_chunked_deletion: _CHUNKED,
    read_before_a_hub_is_committed: _CHUNKED,
    read_the_past_before_a_version: IDLE,
    read_the_past_before_an_intent: IDLE,
    read_without_a_snapshot: IDLE,
    read_below_the_floor: IDLE,
    read_below_the_watermark: IDLE,
    read_after_collection: _FORGETFUL,
    read_an_emptied_primary: replace(IDLE, partition_count=2),
    read_a_repaired_replica: divergence.CONFIG,
    read_a_repaired_peer: divergence.CONFIG,
    change_edges_with_one_id: IDLE,
    reuse_the_id_of_an_edge: _FORGETFUL,
    write_after_a_cached_read: IDLE,
}
"""Each schedule with its configuration."""


def play_cached(
    schedule: Schedule, seed: int, *, nodes: int = 3, config: ClusterConfig | None = None
) -> None:
    """Run a schedule with statements that wait for the cache as long as it takes."""
    with eager_cache(patience_s=2.0), pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "SHORT_ADVANCE_SHARE", math.inf)
        world = simulate(
            seed, schedule, nodes=nodes, config=config or SCHEDULES.get(schedule, IDLE)
        )
    assert not world.failures, f"seed {seed}: " + "\n".join(world.failures)
