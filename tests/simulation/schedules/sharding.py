"""Schedules for fragments and gathers: each tempts a statement to miscount a partition.

Three servers have two replicas of each partition. :func:`play_sharded` runs a schedule.
"""

import asyncio
from dataclasses import replace
from typing import Any, Final

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.columns import generation
from cluster_core.columns.lifecycle import builder
from cluster_core.common.types import group_of
from cluster_core.coordinator.derived import cache_upkeep
from cluster_core.coordinator.derived.gathers import GatherServer
from cluster_core.coordinator.statements.execution import fragment_server
from cluster_core.coordinator.statements.execution.isolation import history
from cluster_core.errors import Conflict, Unavailable
from tests.simulation.harness.forced_sharding import forced_sharding, traffic_of
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.column_cache import Schedule, cached, play_cached, stored_or_cached
from tests.simulation.schedules.moves import move
from tests.simulation.schedules.steps import IDLE, held, named, settle

_CONFIG: Final = replace(IDLE, replication_factor=2)
_NUMBERS: Final = list(range(24))
_RING: Final = f"""
UNWIND range(0, {_NUMBERS[-1]}) AS n CREATE (v:V {{n: n, m: n}}) WITH collect(v) AS ring
UNWIND ring AS v WITH v, ring[v.n - 1] AS before CREATE (before)-[:NEXT {{n: v.n, m: v.n}}]->(v)
"""
_SCATTERED: Final = "MATCH (v:V) RETURN v.n"
_GATHERED: Final = "OPTIONAL MATCH (v:V) RETURN v.n"
"""A statement that starts like this has no fragment."""
_GATHERED_EDGES: Final = "OPTIONAL MATCH ()-[e:NEXT]->() RETURN e.n"


def play_sharded(schedule: Schedule, seed: int) -> None:
    with forced_sharding(small_answers=schedule is send_small_answers):
        play_cached(schedule, seed, config=_CONFIG)


async def _ring(world: World) -> SimNode:
    """Create the graph, and a cache on every server. Return the coordinator."""
    await settle(world)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(builder, "TAIL_ROWS_MIN", 1_000)  # a compaction would drop the past
        await stored_or_cached(world.nodes[0], _RING)
        for node in world.nodes:
            assert await cached(node, "MATCH (v) RETURN count(v)") == [len(_NUMBERS)]
    return world.nodes[0]


def _require(found: list[Any], expected: list[int] = _NUMBERS) -> None:
    assert None not in found, f"a property is null: {found}"
    assert len(found) <= len(expected), f"rows are counted twice: {found}"
    assert len(found) == len(expected), f"a partial result: {found}"
    assert sorted(found) == expected, f"values of another snapshot: {found}"


async def _column(node: SimNode, statement: str, **how: Any) -> list[Any]:
    result = await node.ask(lambda cluster: cluster.execute_cypher(statement, **how))
    return [value for (value,) in result.rows]


async def lose_a_holder(world: World) -> None:
    """A server dies while it has a piece. The others have answered theirs."""
    node = await _ring(world)
    with held(fragment_server, "_run", after=True) as pieces:
        statement = asyncio.ensure_future(_column(node, _SCATTERED))
        await world.until(lambda: len(pieces) == len(world.nodes), 5, "every server has a piece")
        await world.nodes[1].crash()
    _require(await statement)


async def refuse_every_piece(world: World) -> None:
    """No replica runs a piece, so the coordinator gathers."""

    async def refused(*_: Any) -> Any:
        raise Unavailable("refused")

    node = await _ring(world)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(fragment_server, "_run", refused)
        _require(await _column(node, _SCATTERED))
    assert traffic_of(world).gathered_rows > 0


async def refuse_every_gather(world: World) -> None:
    """No replica answers a gather, so the statement reads the store."""

    async def refused(*_: Any) -> Any:
        raise Unavailable("refused")

    node = await _ring(world)
    misses = (metrics := node.cluster.node.column_metrics).misses
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(GatherServer, "_generation_for", refused)
        _require(await _column(node, _GATHERED))
    assert metrics.misses == misses + 1


async def send_small_answers(world: World) -> None:
    """Pieces are split by partition and by id, and every response to a gather is cut short."""
    node = await _ring(world)
    for statement in (_GATHERED, _SCATTERED):
        found = await _column(node, f"{statement} + 1000")  # two such numbers fill an answer
        _require(found, [n + 1000 for n in _NUMBERS])
    assert min(traffic_of(world)) > 0


async def move_a_replica(world: World) -> None:
    """A server is asked about a partition that it has received since it built its cache."""
    node = await _ring(world)
    sharding, partition = node.cluster.node.default.sharding, world.partitions.first
    router = node.cluster.node.default.router
    first, second = router.nodes_of(group := group_of(partition))
    (target,) = (it for it in world.nodes if it.name not in (first, second))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_upkeep, "RESHARD_S", 60)
        await move(node, named(world, first), target, group=group)
        await world.until(lambda: target.name in router.nodes_of(group), 10, "the move is known")
        holders = sharding.holders
        patch.setattr(sharding, "holders", lambda some, failed=(): holders(some, {second, *failed}))
        assert sharding.holders([partition]) == {target.name: [partition]}
        for statement in (_SCATTERED, _GATHERED):
            _require(await _column(node, statement))
        assert partition not in target.cluster.node.default.statements.columns.latest.held


async def read_around_a_write(world: World) -> None:
    """Holders are behind the snapshot of a statement, and then ahead of that of another."""
    node = await _ring(world)
    before = (await node.ask(lambda cluster: cluster.execute_cypher(_SCATTERED))).timestamp
    statements = _GATHERED, _GATHERED_EDGES, _SCATTERED
    await _column(node, "MATCH (v:V)<-[e]-() SET v.n = v.n + 100, e.n = e.n + 100")
    for statement in statements:
        _require(await cached(node, statement), [n + 100 for n in _NUMBERS])
    for statement in statements:
        _require(await cached(node, statement, as_of=before))
    assert min(traffic_of(world)) > 0


async def gather_in_the_background(world: World) -> None:
    """A column is completed after a write. Later statements read the present, and the past."""
    node = await _ring(world)
    cache = node.cluster.node.default.statements.columns
    before = (await node.ask(lambda cluster: cluster.execute_cypher(_SCATTERED))).timestamp
    first = cache.latest
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(generation, "GATHER_ROUND_ROWS", len(_NUMBERS))
        await _column(
            node, "MATCH (v:V)<-[e]-() WHERE v.n < 6 SET v.m = -1, e.m = -1 RETURN count(*)"
        )
        for match in ("(it:V)", "()-[it:NEXT]->()"):
            few = "WITH it WHERE coalesce(it.n, 0) >= 18"
            await cached(node, f"OPTIONAL MATCH {match} {few} RETURN it.m")
            await cached(node, "MATCH (v) RETURN count(v)")  # the next read starts the work
            await world.until(cache._deriving.done, 5, "the column is complete")
            sent = traffic_of(world).gathered_rows
            _require(await cached(node, f"OPTIONAL MATCH {match} RETURN it.m", as_of=before))
            assert traffic_of(world).gathered_rows - sent <= 6, "only the changed rows are left"
    assert cache.latest is first


async def change_what_pieces_read(world: World) -> None:
    """Another write commits between a transaction's fragment and its own write."""
    node = await _ring(world)
    hop = "MATCH (v:V {n: 5}) UNWIND [1] AS unfused MATCH (v)-[e:NEXT]->(w) RETURN e.n + w.n"
    writes = (
        "MATCH (w:V {n: 6}) SET w.n = -6",
        "MATCH (:V {n: 5})-[e]->() SET e.n = -6",
        "MATCH (v:V {n: 5}) CREATE (v)-[:NEXT]->(:Other)",
        "CREATE (:V {n: 5})",
    )

    async def conflicts(cluster: KotobaCluster, write: str) -> bool:
        transaction = cluster.begin_cypher()
        await transaction.run(hop)
        await cluster.execute_cypher(write)
        try:
            await transaction.run("CREATE (:Decision)")
            await transaction.commit()
        except Conflict:
            return True
        return False

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(history, "ENTRY_BYTES", 1 << 60)  # a conflict is not settled by a replay
        for write in writes:
            has_conflict = await node.ask(lambda cluster, write=write: conflicts(cluster, write))
            assert has_conflict, f"committed after a write unseen: {write}"


SCHEDULES: Final = (
    lose_a_holder,
    refuse_every_piece,
    refuse_every_gather,
    send_small_answers,
    move_a_replica,
    read_around_a_write,
    gather_in_the_background,
    change_what_pieces_read,
)
