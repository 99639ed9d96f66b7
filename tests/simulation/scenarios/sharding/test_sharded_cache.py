"""Differential tests of sharded generations against whole ones, with more servers than replicas."""

import asyncio
from dataclasses import replace

import numpy as np
import pytest

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.primitives.arrays import EMPTY
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import group_of
from cluster_core.coordinator.derived import cache_upkeep, column_cache, gathers
from cluster_core.coordinator.derived.gathers import GatherServer
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.writes import cid_assignment
from cluster_core.errors import NoLeader
from tests.simulation.harness.forced_sharding import set_sharded
from tests.simulation.schedules.column_cache import play_cached
from tests.simulation.schedules.steps import AT_HOME_S, IDLE, settle, until_rest

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

GRAPH = """
UNWIND range($first, $last) AS n
CREATE (a:A {n: n, text: CASE n % 10 WHEN 7 THEN null ELSE 'größe ' + n % 28 END,
             mixed: [n, 'ß' + n, -0.5, true, [n], date({year: 2000 + n})][n % 6], v: [n, 1.0],
             place: point({x: n, y: 1}), tags: [null, [], ['é' + n % 3], ['𝄞' + n]][n % 4],
             long: reduce(s = toString(n), i IN range(1, n % 3 * 60) | s + '0123456789')})
CREATE (a)-[:T {w: n % 7, note: 'e' + n}]->(:B {n: n})-[:U]->(a)
"""
CHANGES = [
    "MATCH (a:A) WHERE a.n % 5 = 0 SET a.text = 'größe 1', a.n = a.n + 1000",
    "MATCH ()-[t:T]->() WHERE t.w = 2 SET t.w = 9",
    "MATCH (b:B) WHERE b.n % 8 = 3 DETACH DELETE b",
    "MATCH (b:B) WHERE b.n % 8 = 4 SET b:A, b.text = 'moved', b.n = -b.n",
]
STATEMENTS = [
    "MATCH (a:A) RETURN a.n, a.text, a.mixed, a.place, a.tags, a.long, a.none",
    "MATCH (a:A) WHERE a.text IN ['größe 1', 'größe 25', 'no'] RETURN a.n",
    "MATCH (a:A), (b:A) WHERE a.text = b.text AND a.n < b.n RETURN a.n, b.n",
    "MATCH (a:A)-[t:T]->(b:B)-[:U]->(a) RETURN t.w, t.note, b.n, keys(t)",
    "MATCH (b:B)<-[t]-(a) RETURN elementId(b), keys(a), properties(a), properties(t)",
    "MATCH (a:A) RETURN a.n, vector.similarity.euclidean(a.v, [7.5, 1])",
    "MATCH (a:A), (b:B) WHERE b.n < 3 RETURN a.long, b.n",
    "MATCH (a:A) WHERE a.n > 3 RETURN a.n ORDER BY a.n DESC LIMIT 4",
]
# A count that needs no property comes first, so that the server itself reads the properties.
STATEMENTS = [f"CALL () {{ MATCH (x) RETURN count(x) AS all }} {it}" for it in STATEMENTS]


@pytest.fixture(autouse=True)
def _spread(monkeypatch):
    """A small statement would create all its entities in one partition."""
    monkeypatch.setattr(cid_assignment, "COLOCATING_CHANGES_MAX", 0)


def config_with(budget, partitions=6):
    storage = replace(IDLE.storage, column_cache_bytes_max=budget)
    return replace(IDLE, storage=storage, partition_count=partitions)


def cache_of(node):
    return node.cluster.node.default.statements.columns


def metrics_of(node):
    return node.cluster.node.column_metrics


async def run(node, statement, **parameters):
    return (await node.ask(lambda it: it.execute_cypher(statement, parameters))).rows


async def populate(world, count=30):
    await settle(world, AT_HOME_S)
    await run(world.nodes[0], GRAPH, first=0, last=count - 1)


async def answers(node):
    """Return the rows of all statements, none of which may read the store instead of the cache."""
    misses = metrics_of(node).misses
    found = [sorted(map(repr, await run(node, it))) for it in STATEMENTS]
    assert metrics_of(node).misses == misses
    return found


def keep_whole(patch, node):
    patch.setattr(node.cluster.node.default.sharding, "held", lambda: None)


def own_partitions(node):
    database = node.cluster.node.default
    return {it for it in database.partitions if group_of(it) in database.router.replicas}


async def nothing(_):
    return None


async def on_view(node, read):
    """Run ``read`` on a view of the present."""

    async def request(cluster):
        point = (await cluster.node.default.reads.snapshot(within(5))).point
        generation = await (cache := cache_of(node)).at(point, 5)
        view = GraphView(generation, point.timestamp, (), nothing, None, cache.gatherer(point))
        try:
            await view.hold_vertices()
            await view.hold_edges(None)
            return await read(view)
        finally:
            view.close()

    return await node.ask(request)


def scanned(view, table, labels=(), partitions=None):
    return np.concatenate([EMPTY, *view.scan(table, labels, view.sizes(), partitions)])


@pytest.mark.parametrize("budget", [1 << 24, pytest.param(2_000, marks=pytest.mark.full)])
def test_a_sharded_cache_answers_like_a_whole_one(monkeypatch, budget):
    """The small budget closes dictionaries and evicts columns."""
    set_sharded(monkeypatch)
    monkeypatch.setattr(gathers, "RESPONSE_BYTES", 10)
    monkeypatch.setattr(gathers, "_RUN_ROWS", 3)
    monkeypatch.setattr(gathers, "CACHED_EDGES_MIN", 3)
    monkeypatch.setattr(cache_access, "OFFERED_BYTES_MIN", 1 << 30)

    async def scenario(world):
        await populate(world)
        whole, node, *_ = world.nodes
        keep_whole(monkeypatch, whole)
        assert await answers(node) == await answers(whole)
        first = cache_of(node).latest
        assert first.held == own_partitions(node) != set(world.partitions)
        assert 0 < metrics_of(node).property_bytes < metrics_of(whole).property_bytes
        assert sum(metrics_of(it).gathered_rows for it in world.nodes) > 0
        assert sum(metrics_of(it).fragment_rows for it in world.nodes) == 0
        for change in CHANGES[:2]:
            await run(whole, change)
        assert await answers(node) == await answers(whole)
        assert first.tail_rows > 0

        await node.stop()
        node.start()
        await world.until_ready()
        assert await answers(node) == await answers(whole)
        assert metrics_of(node).reopenings == 1

        for change in CHANGES[2:]:
            await run(whole, change)
        await run(whole, GRAPH, first=30, last=31)
        assert await answers(node) == await answers(whole)
        compacted = cache_of(node).latest
        assert (compacted.floor > first.floor, compacted.held) == (True, first.held)

    play_cached(scenario, 0, nodes=5, config=config_with(budget))


def test_scans_and_indexes_can_be_restricted_to_partitions(monkeypatch):
    set_sharded(monkeypatch)

    async def check(view):
        generation, ids = view.generation, view.vertices.id
        for table in (view.vertices, view.edges):
            numbers = scanned(view, table)
            homes = ids.take(numbers if table is view.vertices else generation.source.take(numbers))
            for partitions in ([], [0], [1, 2, 5], range(6)):
                is_inside = np.isin(homes % np.uint64(6), list(partitions))
                assert (view.within(table, numbers, partitions) == is_inside).all()
                assert scanned(view, table, (), partitions).tolist() == numbers[is_inside].tolist()
        if generation.held is None:
            return
        table = view.vertices
        assert len(list(generation.ranges(table, [table.base_range(1)], generation.held))) == 1
        numbers = scanned(view, table, ["B"])
        with pytest.raises(AssertionError):
            table.payloads(numbers)
        for partitions in (generation.held, None):
            assert view.gathered.rows == 0
            index = await view.index(view.vertices, ("B",), "n", partitions)
            listed = np.concatenate([index.base.numbers.items, index.tail.numbers.items])
            found, is_visible = view.current(view.vertices, listed.astype(np.int64))
            assert sorted(found[is_visible]) == sorted(scanned(view, table, ["B"], partitions))
        assert view.gathered.rows == np.count_nonzero(~view.within(table, numbers, generation.held))

    async def scenario(world):
        await populate(world)
        whole, node, *_ = world.nodes
        keep_whole(monkeypatch, whole)
        for it in (whole, node):
            await run(it, "MATCH (x) RETURN count(x)")
        await run(whole, "MATCH (b:B) WHERE b.n < 6 SET b.n = b.n + 100")
        await run(whole, GRAPH, first=30, last=31)
        for it in (whole, node):
            await on_view(it, check)

    play_cached(scenario, 0, nodes=5, config=config_with(1 << 24))


def test_a_gather_asks_other_replicas_and_then_leaves_the_statement_to_the_store(monkeypatch):
    set_sharded(monkeypatch)
    serve, refusing = GatherServer.serve, set()

    async def refused(self, request):
        if self in refusing:
            raise NoLeader("refused")
        return await serve(self, request)

    monkeypatch.setattr(GatherServer, "serve", refused)

    async def read(view):
        rows = scanned(view, view.vertices, ["B"])
        values = [it async for _, some in view.values(view.vertices, rows, "n") for it in some]
        return sorted(values), view.gathered.servers

    async def scenario(world):
        await populate(world)
        node = world.nodes[1]
        values, servers = await on_view(node, read)
        assert values == list(range(30))
        holder = next(it for it in world.nodes if it.cluster.node.node_id in servers)
        refusing.add(cache_of(holder).gathers)
        again, others = await on_view(node, read)
        assert (again, holder.cluster.node.node_id in others) == (values, False)
        refusing.update(cache_of(it).gathers for it in world.nodes)
        with pytest.raises(CacheFailed, match=r"no server with a replica .* refused"):
            await on_view(node, read)
        misses = metrics_of(node).misses
        total = "CALL () { MATCH (x) RETURN count(x) AS all } MATCH (b:B) RETURN sum(b.n)"
        assert await run(node, total) == [[sum(values)]]
        assert metrics_of(node).misses == misses + 1

    play_cached(scenario, 0, nodes=5, config=config_with(1 << 24))


@pytest.mark.full
def test_a_cache_is_sharded_while_the_graph_exceeds_its_budget_and_servers_lack_replicas(
    monkeypatch, caplog
):
    caplog.set_level("INFO", "kotoba.columns")
    monkeypatch.setattr(cache_access, "OFFERED_BYTES_MIN", 1 << 30)

    async def scenario(world):
        await populate(world)
        node = world.nodes[0]
        expected = await answers(node)
        assert (cache_of(node).latest.held, metrics_of(node).sharded) == (None, 0)
        whole_bytes = metrics_of(node).property_bytes
        assert "is sharded" not in caplog.text
        assert "is whole" not in caplog.text

        for _ in range(3):
            world.add(peers=world.nodes[:3]).start()
        await world.until_ready()
        await until_rest(node)
        # A server drops a moved replica after the move has ended, which interrupts an advance.
        await asyncio.sleep(0.5)  # simulated time
        assert cache_of(node).latest.held is None
        assert await answers(node) == expected
        await world.until(
            lambda: cache_of(node).latest.held == own_partitions(node), 20, "it is sharded"
        )
        assert await answers(node) == await answers(world.nodes[-1]) == expected
        assert (metrics_of(world.nodes[-1]).builds, metrics_of(world.nodes[-1]).sharded) == (1, 1)
        assert metrics_of(node).property_bytes < whole_bytes
        share = f"{len(own_partitions(node))} of 6 partitions"
        assert f"is sharded: it has the properties of {share}" in caplog.text

        await run(node, "MATCH (x) WHERE x.n > 1 DETACH DELETE x")
        assert await run(node, "MATCH (b:B) RETURN sum(b.n)") == [[1]]
        await asyncio.sleep(2 * cache_upkeep.RESHARD_S)  # simulated time
        assert await run(node, "MATCH (b:B) RETURN sum(b.n)") == [[1]]
        assert (cache_of(node).latest.held, metrics_of(node).sharded) == (None, 0)
        assert "is whole again: it has the properties of 6 of 6 partitions" in caplog.text

    play_cached(scenario, 0, nodes=3, config=config_with(16_000))


def test_a_shortage_ends_when_a_generation_for_other_partitions_takes_over(monkeypatch):
    monkeypatch.setattr(cache_upkeep, "RESHARD_S", 0)

    async def scenario(world):
        await populate(world, 3)
        cache, metrics = cache_of(world.nodes[0]), metrics_of(world.nodes[0])
        assert await run(world.nodes[0], "MATCH (b:B) RETURN sum(b.n)") == [[3]]
        cache.budget.report_shortage()
        await cache.build(cache._current.point)  # a compaction keeps the partitions
        assert (metrics.builds, metrics.is_too_large) == (2, True)
        set_sharded(monkeypatch)
        await world.until(lambda: metrics.sharded, 20, "it is sharded")
        assert not metrics.is_too_large

    play_cached(scenario, 0, nodes=3, config=config_with(1 << 24))


@pytest.mark.full
def test_a_server_with_small_partitions_does_not_take_the_graph_for_small(monkeypatch):
    monkeypatch.setattr(cid_assignment, "COLOCATING_CHANGES_MAX", 1_000)
    monkeypatch.setattr(cache_upkeep, "RESHARD_S", 0)

    async def scenario(world):
        await populate(world)
        for node in world.nodes:
            assert await run(node, "MATCH (x) RETURN count(x)") == [[60]]
        assert min(metrics_of(it).property_bytes for it in world.nodes) == 0
        await asyncio.sleep(3 * column_cache.RETRY_S)  # simulated time
        assert {(metrics_of(it).builds, metrics_of(it).sharded) for it in world.nodes} == {(1, 1)}

    play_cached(scenario, 0, nodes=5, config=config_with(20_000))
