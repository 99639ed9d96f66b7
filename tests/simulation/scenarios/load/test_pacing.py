"""Tests that every server paces its bulk work beside clients, and that the work stays right."""

import asyncio
from itertools import pairwise

import pytest

from cluster_core.common.scheduling.pacer import SHARE, Pacer
from cluster_core.coordinator.derived.search.local_index import LocalIndex
from cluster_core.coordinator.derived.search.pacing import BuildPacing
from cluster_core.coordinator.write import writes
from cluster_core.graph.requests.operations import BatchOperation, CreateEdge, CreateNode
from cluster_core.scan.plan import Get
from cluster_core.search import vector_space
from cluster_core.txn import edge_batches, executor
from tests.simulation.clients.search import INDEXES
from tests.simulation.harness.world import play
from tests.simulation.schedules.column_cache import stored_or_cached
from tests.simulation.schedules.search import (
    SAVED_S,
    builds,
    cypher,
    indexed,
    play_searched,
    searched,
)
from tests.simulation.schedules.steps import IDLE, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

NODES = 200


@pytest.mark.parametrize("client", ["strong read", "causal read", "get", "update", None])
def test_batches_and_index_builds_are_paced_for_clients_of_any_server(monkeypatch, client):
    turns, charge, has_clients = [], Pacer._paid_after, client is not None
    monkeypatch.setattr(Pacer, "_paid_after", lambda *given: turns.append(1) or charge(*given))
    monkeypatch.setattr(executor, "BULK_JOBS_MIN", 20)
    monkeypatch.setattr(writes, "FEW_EDGES", 19)
    monkeypatch.setattr(edge_batches, "PACED_EDGES", 80)

    async def read(cluster):
        if client == "update":
            await cluster.execute_operation(CreateNode(("Other",), {}))
        elif client == "get":
            await cluster.execute_query(Get(cids=(bytes(32),)))
        elif has_clients:
            consistency = "strong" if client == "strong read" else "read_your_writes"
            await cluster.execute_cypher("MATCH (n:Other) RETURN n", consistency=consistency)
        else:
            await cluster.node.default.statements.columns.read_point()

    async def scenario(world):
        await settle(world)
        reader, writer, _ = world.nodes

        async def paced(work):
            for _ in range(4):
                await reader.ask(read)
            await asyncio.sleep(0.25)
            assert {node.cluster.node.host.pacer.is_active for node in world.nodes} == {has_clients}
            turns.clear()
            result = await writer.ask(work)
            assert (len(turns) > 1) == has_clients
            return result

        async def index(cluster):
            await cluster.execute_cypher("CREATE INDEX FOR (n:N) ON (n.k)")
            await cluster.execute_cypher("CALL db.awaitIndexes()")

        nodes = [BatchOperation(CreateNode(("N",), {"k": k})) for k in range(NODES)]
        made = await paced(lambda cluster: cluster.execute_batch(nodes, timeout_ms=30_000))
        edges = [BatchOperation(CreateEdge("T", a.digest, b.digest)) for a, b in pairwise(made)]
        await paced(lambda cluster: cluster.execute_batch(edges, timeout_ms=30_000))
        await paced(index)
        seek = "MATCH (a:N)-->() USING INDEX a:N(k) WHERE a.k >= 0 SET a.seen = true RETURN a.k"
        assert await stored_or_cached(reader, seek) == list(range(NODES - 1))

    play(0, scenario, config=IDLE)


@pytest.mark.parametrize(
    ("has_clients", "waiter"),
    [
        (True, None),
        (True, "search"),
        (True, "db.awaitIndexes()"),
        (True, "db.awaitIndex('near')"),
        (False, None),
    ],
)
def test_a_search_index_build_is_paced_unless_a_statement_waits(monkeypatch, has_clients, waiter):
    apply = LocalIndex._apply

    async def slow_apply(*arguments):
        await asyncio.sleep(0.05)
        await apply(*arguments)

    monkeypatch.setattr(LocalIndex, "_apply", slow_apply)
    monkeypatch.setattr(Pacer, "is_active", has_clients)
    monkeypatch.setattr(Pacer, "share", SHARE)

    async def scenario(world):
        await settle(world)
        node = world.nodes[0]
        await cypher(node, "UNWIND range(1, 120) AS x CREATE (:Doc {v: [x]})")
        await cypher(node, INDEXES["near"])
        if waiter not in (None, "search"):
            await cypher(node, f"CALL {waiter}")
        while not (waiter or builds(node)):  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        assert await searched(node) == list(range(1, 10))
        pacer = node.cluster.node.host.pacer
        rests = pacer.waited_s["search_builds"] / pacer.ran_s["search_builds"]
        assert rests > 3 if has_clients and not waiter else rests < 1

    play_searched(scenario, 0)


def test_the_vector_graph_is_paced_for_a_build_but_not_for_later_writes(monkeypatch):
    steps, run = [], BuildPacing.run
    monkeypatch.setattr(BuildPacing, "run", lambda *given: steps.append(1) or run(*given))
    monkeypatch.setattr(vector_space, "_GRAPH_FROM_US", -1)

    async def scenario(world):
        node, *_ = await indexed(world)
        assert len(steps) == len(world.nodes)
        await cypher(node, "CREATE (:Doc {v: [4]})")
        await asyncio.sleep(SAVED_S)
        (index,) = node.cluster.node.default.searches.local.values()
        assert (index.current.rows.count, index.current.structure.backlog) == (4, 0)
        assert len(steps) == len(world.nodes)

    play_searched(scenario, 0)
