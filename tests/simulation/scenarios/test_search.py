"""Tests of search indexes under random faults, and of their saved copies and memory budget.

The schedules for their rules run with their mutants (``mutants/of_search.py``).
"""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.coordinator.read.version_source import VersionSource
from cluster_core.cypher.errors import ProcedureCallFailed
from cluster_core.errors import TooLarge
from tests.simulation.clients.search import INDEXES
from tests.simulation.harness.pair import Pair
from tests.simulation.runs import run
from tests.simulation.schedules.search import (
    SAVED_S,
    builds,
    cypher,
    indexed,
    play_searched,
    restart,
    searched,
)
from tests.simulation.schedules.standby import caught_up, come_to, insist
from tests.simulation.schedules.steps import IDLE, held

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

WORKLOAD = {"clients": 1, "bank_clients": 0, "search_clients": 3}


@pytest.mark.parametrize(("seed", "nodes"), [(2, 3), (1, 5)])
def test_searches_agree_with_scans_whatever_fails(seed, nodes):
    assert run(seed, nodes=nodes, seconds=2, **WORKLOAD).searches > 5


def test_a_seed_determines_a_run_with_searches():
    first, second = (run(3, seconds=0.7, **WORKLOAD) for _ in range(2))
    assert first.searches > 0
    assert first.world.fingerprint() == second.world.fingerprint()


def test_a_restarted_server_advances_its_saved_copy_and_a_drop_removes_it():
    async def scenario(world):
        node, other, _ = await indexed(world)
        await node.crash()
        await cypher(other, "MATCH (d {v: [1]}) SET d.v = [4]")
        await restart(world, node)
        assert (await searched(node), builds(node)) == ([2, 3, 4], 0)
        await cypher(other, "DROP INDEX near")
        with pytest.raises(ProcedureCallFailed):
            await searched(node)
        await asyncio.sleep(SAVED_S)
        assert not any(it.search_folder.exists() for it in world.nodes)
        assert not node.cluster.node.searches.local

    play_searched(scenario, 0)


def test_an_idle_server_reads_no_versions_and_a_busy_one_follows_unasked():
    async def scenario(world):
        node, other, _ = await indexed(world)
        with held(VersionSource, "_read") as calls:
            await asyncio.sleep(SAVED_S)
            assert (await searched(node), calls) == ([1, 2, 3], [])
        await cypher(other, "CREATE (:Doc {v: [4]})")
        await asyncio.sleep(SAVED_S)
        with held(VersionSource, "_read") as calls:
            assert (await searched(node), calls) == ([1, 2, 3, 4], [])

    play_searched(scenario, 0)


def test_an_index_beyond_the_budget_fails_until_there_is_room():
    async def scenario(world):
        (node,) = await indexed(world)
        await cypher(node, "UNWIND range(1, 150) AS x CREATE (:Big {v: range(x, x + 999)})")
        await cypher(node, "CREATE VECTOR INDEX big FOR (n:Big) ON n.v")
        search = "CALL db.index.vector.queryNodes('big', 1, range(1, 1000))"
        with pytest.raises(TooLarge, match="search_index_bytes_max"):
            await cypher(node, search)
        shown = await cypher(node, "SHOW INDEXES YIELD state, failureMessage")
        assert [state for state, _ in shown.rows] == ["FAILED", "ONLINE"]
        assert "does not fit" in shown.rows[0][1]
        await asyncio.sleep(SAVED_S)
        assert "search_index_too_large" in [it.code for it in await node.ask(KotobaCluster.issues)]
        assert await searched(node) == [1, 2, 3]
        await cypher(node, "MATCH (n:Big) WHERE n.v[0] > 1 DELETE n")
        await asyncio.sleep(2 * SAVED_S)
        assert len((await cypher(node, search)).rows) == 1
        assert node.cluster.node.search_metrics.too_large == 0

    storage = replace(IDLE.storage, search_index_bytes_max=500_000)
    play_searched(scenario, 0, nodes=1, config=replace(IDLE, storage=storage))


def test_a_standby_copies_the_definitions_and_searches_before_and_after_its_promotion():
    async def scenario(world):
        pair = Pair(world)
        standby, node = pair.second, pair.second.nodes[0]
        standby.start_all()
        primary, *_ = await indexed(world)
        await standby.until_ready()
        await insist(standby, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
        await caught_up(world, standby)
        await cypher(primary, INDEXES["quotes"])
        await cypher(primary, "CREATE (:Doc {v: [4]})")
        await asyncio.sleep(SAVED_S)
        await caught_up(world, standby)
        await asyncio.sleep(SAVED_S)
        assert await searched(node) == [1, 2, 3, 4]
        await insist(standby, KotobaCluster.promote)
        await come_to(standby, "open")
        await cypher(node, "MATCH (d {v: [1]}) DELETE d")
        assert await searched(node) == [2, 3, 4]
        shown = "SHOW INDEXES YIELD createStatement"
        assert (await cypher(node, shown)).rows == (await cypher(primary, shown)).rows

    play_searched(scenario, 0, config=replace(IDLE, partition_count=2))
