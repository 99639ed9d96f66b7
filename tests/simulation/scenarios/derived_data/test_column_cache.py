"""Tests of the column cache under random faults, and of its failures and limits.

The schedules for its rules run with their mutants (``mutants/of_column_cache.py``).
"""

import asyncio
import gc
import weakref
from contextlib import suppress
from dataclasses import replace

import pytest

from cluster_core.columns import generation
from cluster_core.columns.lifecycle import budget
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.ports import DATA
from cluster_core.common.types import group_of
from cluster_core.coordinator.derived import (
    cache_advance,
    version_source,
)
from cluster_core.coordinator.derived.version_arrays import visible_in
from cluster_core.coordinator.derived.version_source import VersionSource
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.errors import KotobaError, NoLeader, Unavailable
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.query import cached_scans
from cluster_core.scan.plan import FindNodes, OrderBy
from cluster_core.storage import keys, mvcc
from tests.held import hold_back
from tests.simulation.harness.pair import Pair
from tests.simulation.runs import run
from tests.simulation.schedules import restoring
from tests.simulation.schedules.column_cache import cached, play_cached, populated, stored_or_cached
from tests.simulation.schedules.standby import caught_up, insist
from tests.simulation.schedules.steps import (
    CLOSED_S,
    IDLE,
    execute,
    replica_of,
    settle,
    transact,
    update,
)

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

WORKLOAD = {"clients": 1, "bank_clients": 0, "cypher_clients": 2, "cached_readers": 2}


def metrics_of(node):
    return node.cluster.node.column_metrics


def with_budget(size):
    return replace(IDLE, storage=replace(IDLE.storage, column_cache_bytes_max=size))


@pytest.mark.parametrize(("seed", "nodes"), [(2, 3), (1, 5)])
def test_cached_reads_are_strictly_serializable_whatever_fails(seed, nodes):
    done = run(seed, nodes=nodes, seconds=2, detach_clients=1, **WORKLOAD)
    assert done.cypher_history.cached > 10
    assert done.columns.compared > 20
    assert done.columns.generations > nodes


def test_a_seed_determines_a_run_with_the_cache():
    first, second = (run(3, seconds=0.3, **WORKLOAD) for _ in range(2))
    assert first.cypher_history.cached > 0
    assert first.world.fingerprint() == second.world.fingerprint()


def test_peers_that_fail_to_send_versions_leave_the_reads_to_the_store(monkeypatch):
    async def scenario(world):
        await populated(world)
        node = next(it for it in world.nodes if len(it.cluster.node.host.replicas) in (2, 3, 4))
        handlers = [it.cluster.node.rpc._handlers for it in world.nodes]
        with monkeypatch.context() as patch:
            for known in handlers:
                patch.delitem(known, "versions")
            patch.setattr(VersionSource, "_scan", None)  # no local work is done in vain
            assert await stored_or_cached(node) == [0] * 4
        assert (metrics_of(node).hits, metrics_of(node).misses) == (0, 1)
        await asyncio.sleep(1.5)
        assert await cached(node) == [0] * 4

    play_cached(scenario, 0, nodes=5)


def test_statements_wait_for_a_young_advance_but_not_for_a_stuck_one(monkeypatch):
    async def scenario(world):
        node, (vertex, *_) = world.nodes[0], (await populated(world)).values()
        await cached(node)
        await update(node, vertex, n=1)
        go_on = hold_back(monkeypatch, cache_advance.Advancer, "_changes")
        waits = []
        for _ in range(2):
            began = world.loop.time()
            assert await stored_or_cached(node) == [0, 0, 0, 1]
            waits.append(round(world.loop.time() - began))
        assert (waits, metrics_of(node).misses) == ([cache_access.PATIENCE_S_MIN, 0], 2)
        go_on.set()
        await asyncio.sleep(0.1)
        assert await cached(node) == [0, 0, 0, 1]

    play_cached(scenario, 0)


def test_statements_wait_longer_for_an_advance_over_slow_links():
    async def scenario(world):
        vertices = await populated(world)
        node = next(it for it in world.nodes if len(it.cluster.node.host.replicas) in (2, 3, 4))
        await cached(node)
        cache_access.PATIENCE_S_MIN = 0.05  # play_cached restores it
        world.network.distance = lambda source, target: 0.04
        for vertex in vertices.values():
            await update(node, vertex, n=1)
        assert await cached(node) == [1] * 4

    play_cached(scenario, 0, nodes=5)


def test_an_advance_asks_few_peers_but_only_leaders_after_a_follower_has_lagged(monkeypatch):
    asked, is_lagging, serve = [], False, VersionSource._page

    async def recording(self, request):
        replicas = [self._replica(group_of(it)) for it in request.partitions]
        if self._reads.node_id != "node1":
            asked.append(all(it.is_leader for it in replicas))
            await asyncio.sleep(5 if is_lagging and not asked[-1] else 0)
        return await serve(self, request)

    async def scenario(world):
        nonlocal is_lagging
        vertices, node = (await populated(world)).values(), world.nodes[0]
        await cached(node)
        monkeypatch.setattr(VersionSource, "_page", recording)
        requests = []
        for n in (1, 2, 3):
            is_lagging = n > 1
            asked.clear()
            for vertex in vertices:
                await update(node, vertex, n=n)
            assert await (stored_or_cached if n == 2 else cached)(node) == [n] * len(vertices)
            requests.append(asked.copy())
        assert len(requests[0]) < len(requests[2])
        assert all(requests[2])

    play_cached(scenario, 0, nodes=5, config=replace(IDLE, partition_count=12))


def test_a_json_find_on_the_cache_loads_its_rows_from_other_servers(monkeypatch):
    async def scenario(world):
        await populated(world)
        node = next(it for it in world.nodes if len(it.cluster.node.host.replicas) in (2, 3, 4))
        query = FindNodes(order_by=(OrderBy("n"),), limit=3)
        await cached(node)
        stored = await node.ask(lambda cluster: cluster.execute_query(query))
        monkeypatch.setattr(cached_scans, "TRIAL_PAIRS", 1)
        found = await node.ask(lambda cluster: cluster.execute_query(query, as_of=stored.timestamp))
        assert metrics_of(node).hits == 2
        assert (found.rows, found.cursor) == (stored.rows, stored.cursor)

    play_cached(scenario, 0, nodes=5)


def test_a_partition_whose_mode_changes_between_pages_is_refused():
    async def scenario(world):
        await settle(world)
        node = world.nodes[0]
        await transact(node, *(CreateNode((), {"n": n}) for n in range(5)))

        async def read(cluster):
            point = (await cluster.node.default.reads.snapshot(world.loop.time() + 5)).point
            pages = cluster.node.default._versions.pages(node.name, [0], point, None, {})
            assert (await anext(pages)).after
            replica = replica_of(node, 1)
            replica.mode = replica.mode.next("open")
            await anext(pages)

        with pytest.raises(NoLeader, match="mode"):
            await node.ask(read)

    play_cached(scenario, 0, nodes=1, config=replace(IDLE, partition_count=1))


@pytest.mark.parametrize("page_bytes", [1, 300, 1 << 20])
def test_a_build_takes_the_visible_version_wherever_pages_split_a_history(page_bytes):
    async def scenario(world):
        await settle(world)
        node = world.nodes[0]

        async def write(statement):
            await node.ask(lambda cluster: cluster.execute_cypher(statement))

        async def snapshot(cluster):
            return (await cluster.node.default.reads.snapshot(world.loop.time() + 5)).point

        await write("UNWIND range(0, 3) AS k CREATE ({k: k, n: 0})")
        for _ in range(4):
            await write("MATCH (v) SET v.n = v.n + 1")
        await write("MATCH (v {k: 0}) DELETE v")
        point = await node.ask(snapshot)
        for _ in range(4):
            await write("MATCH (v) SET v.n = v.n + 1")
        await write("MATCH (v {k: 1}) DELETE v CREATE ({k: 4, n: 0})")

        async def visible(cluster):
            pages = cluster.node.default._versions.pages(node.name, [0], point, None, {})
            found = [visible_in(page, point.timestamp) async for page in pages]
            return [record for _, _, records in found for record in records]

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(version_source, "PAGE_BYTES", page_bytes)
            records = await node.ask(visible)
        prefix = keys.table_prefix(1, keys.ENTITY)
        stored = node.cluster.node.default.reads.engine.scan(DATA, prefix, keys.after(prefix))
        batches = mvcc.visible_batches(stored, point.timestamp)
        assert records == [record for _, batch in batches for _, record in batch]
        assert len(records) == 3

    play_cached(scenario, 0, nodes=1, config=replace(IDLE, partition_count=1))


def test_a_restarted_standby_builds_its_cache_unasked(monkeypatch):
    monkeypatch.setattr(version_source, "LARGE_GRAPH_VERSIONS", 0)

    async def scenario(world):
        pair = Pair(world)
        standby, node = pair.second, pair.second.nodes[0]
        await settle(standby)
        await populated(world)
        await insist(standby, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
        await caught_up(world, standby)
        await node.crash()
        await settle(standby)
        await world.until(lambda: metrics_of(node).builds == 1, 5, "a build")
        assert await cached(node) == [0]

    play_cached(scenario, 0, nodes=1, config=replace(IDLE, partition_count=1))


def test_the_cache_of_a_restored_graph_is_built_unasked(monkeypatch):
    monkeypatch.setattr(version_source, "LARGE_GRAPH_VERSIONS", 0)

    async def scenario(world):
        await restoring.backed_up(world)
        (node,) = world.nodes
        await restoring.begin(node)
        await restoring.come_to(world, "done")
        await asyncio.sleep(3)
        assert metrics_of(node).builds == 1
        assert node.cluster.node.default.statements.columns.latest.edges.base_end > 1

    play_cached(scenario, 0, nodes=1)


@pytest.mark.parametrize("nodes", [1, 5])
def test_a_cache_of_the_empty_cluster_gives_way_to_a_restored_graph(nodes):
    async def scenario(world):
        past = await restoring.backed_up(world)
        everything = "MATCH (v) OPTIONAL MATCH (v)-[e]->() RETURN count(DISTINCT v) + count(e)"
        for node in world.nodes:
            assert await cached(node, everything) == [0]
        await restoring.begin(world.nodes[0])
        await restoring.come_to(world, "loading", "checking")
        with pytest.raises(Unavailable):
            await stored_or_cached(world.nodes[0], everything)
        await restoring.come_to(world, "done")
        await asyncio.sleep(1.5)
        for node in world.nodes:
            assert await cached(node, everything) == [len(past.graph(past.times[-1]))]

    play_cached(scenario, 0, nodes=nodes)


def test_a_graph_that_outgrows_the_budget_is_still_read_from_the_cache(monkeypatch):
    monkeypatch.setattr(cache_advance, "TAIL_BYTES_MIN", 0)

    async def scenario(world):
        await settle(world)
        node = world.nodes[0]
        for n in range(100):
            await execute(node, CreateNode((), {"n": n, "text": "x" * 50}))
            assert await cached(node) == list(range(n + 1))
            await asyncio.sleep(0.01)
            assert metrics_of(node).size_bytes <= 3_000
        assert node.cluster.node.default.statements.columns.latest.saved.base.size_bytes > 4 * 3_000
        assert metrics_of(node).is_too_large
        await asyncio.sleep(budget.SHORTAGE_S + 2)
        assert not metrics_of(node).is_too_large

    monkeypatch.setattr(budget, "SHORTAGE_S", 3)
    play_cached(scenario, 0, nodes=1, config=with_budget(3_000))


def test_replaced_generations_count_while_statements_read_them():
    async def scenario(world):
        await populated(world)
        node = world.nodes[0]
        await cached(node)
        columns = node.cluster.node.default.statements.columns
        view = GraphView(columns.latest, columns.latest.floor, (), None, None)
        await view.hold_vertices()
        columns._discard()
        await cached(node)
        columns.budget.trim()
        assert metrics_of(node).size_bytes > columns.latest.size_bytes
        view.close()
        columns.budget.trim()
        assert metrics_of(node).size_bytes == columns.latest.size_bytes

    play_cached(scenario, 0, nodes=1)


def test_property_names_do_not_accumulate(monkeypatch):
    monkeypatch.setattr(generation, "DERIVED_MAX", 4)

    async def scenario(world):
        await populated(world)
        node = world.nodes[0]
        for number in range(10):
            assert await cached(node, f"MATCH (v) RETURN count(v.p{number})") == [0]
        assert len(node.cluster.node.default.statements.columns.latest._derived) <= 5

    play_cached(scenario, 0, nodes=1)


def test_the_statements_of_a_transaction_share_one_read_log():
    async def scenario(world):
        await populated(world)

        async def transaction(cluster):
            opened = cluster.begin_cypher()
            for _ in range(5):
                await opened.run("MATCH (v) RETURN sum(v.n)")
            assert cluster.node.column_metrics.hits == 5
            assert len(opened._isolation.store.snapshot_reader.read_tracker._deferred) == 1

        await world.nodes[0].ask(transaction)

    play_cached(scenario, 0, nodes=1)


def test_finished_statements_release_their_generation_without_the_garbage_collector():
    async def scenario(world):
        await populated(world)

        async def statements(cluster):
            await cluster.execute_cypher("MATCH (v) RETURN v.n, count(*) ORDER BY v.n LIMIT 1")
            with suppress(KotobaError):
                await cluster.execute_cypher("MATCH (v) RETURN 1 / v.n")
            opened = cluster.begin_cypher()
            await opened.run("MATCH (v) OPTIONAL MATCH (v)-->(w) RETURN sum(v.n), count(w)")
            assert cluster.node.column_metrics.hits == 3
            columns = cluster.node.default.statements.columns
            released = [weakref.ref(it) for it in (columns.latest, columns.latest.vertices)]
            columns._replace(None)
            assert [it() for it in released] == [None, None]
            assert cluster.node.column_metrics.size_bytes == 0

        gc.disable()
        try:
            await world.nodes[0].ask(statements)
        finally:
            gc.enable()

    play_cached(scenario, 0, nodes=1)


def test_a_stalled_update_delays_neither_an_answer_for_good_nor_a_stop(monkeypatch):
    async def scenario(world):
        node, vertex = world.nodes[0], next(iter((await populated(world)).values()))
        await cached(node)
        await update(node, vertex, n=1)
        with monkeypatch.context() as patch:
            go_on = hold_back(patch, VersionSource, "_settle")
            assert await stored_or_cached(node, timeout_ms=200) == [0, 0, 0, 1]
            go_on.set()
        assert await cached(node) == [0, 0, 0, 1]
        await update(node, vertex, n=2)
        hold_back(monkeypatch, VersionSource, "_settle")
        assert await stored_or_cached(node, timeout_ms=200) == [0, 0, 0, 2]
        began = world.loop.time()
        await node.stop()
        assert world.loop.time() < began + CLOSED_S

    play_cached(scenario, 0, nodes=1)


def test_the_cache_outlives_a_replica_that_catches_up_by_snapshot():
    async def scenario(world):
        (vertex,) = (await populated(world)).values()
        node = next(it for it in world.nodes if not replica_of(it, 1).is_leader)
        other, before = next(it for it in world.nodes if it is not node), replica_of(node, 1)
        assert await cached(node) == [0]
        paused = asyncio.create_task(node.pause(20))
        await asyncio.sleep(5)
        for n in range(1, 21):
            await update(other, vertex, n=n, filler=list(range(999)))
        await paused
        await settle(world, 2)
        assert replica_of(node, 1) is not before
        node.cluster.node.default.statements.columns._builds._built = None  # no second scan
        assert await cached(node) == [20]

    play_cached(scenario, 0, config=replace(IDLE, partition_count=1))
