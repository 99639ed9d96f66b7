"""Tests that slow servers add no work, and that a server without replicas plans with statistics."""

import asyncio
from contextlib import suppress
from dataclasses import replace

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.common.scheduling.deadlines import within
from cluster_core.errors import KotobaError
from cluster_core.graph.model.records import VERTEX
from cluster_core.graph.requests.operations import CreateNode
from tests.simulation.harness.overload import Overload, check_overload
from tests.simulation.harness.world import play
from tests.simulation.schedules.column_cache import stored_or_cached
from tests.simulation.schedules.steps import IDLE, set_links, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


def test_twelve_slow_servers_send_no_more_messages_for_a_commit():
    check_overload(Overload())


@pytest.mark.full
@pytest.mark.parametrize(
    "how",
    [
        Overload(callback_us=400, seed=2),
        Overload(servers=24, partitions=24),
        Overload(servers=3, rivals=12, seed=3),
        Overload(workload="five hot nodes", transactions=100, seed=4),
    ],
    ids=["very slow", "24 servers", "3 servers", "hot nodes"],
)
def test_other_overloads_add_no_work_either(how):
    check_overload(how)


def _by_name(world):
    return sorted(world.nodes, key=lambda node: node.database.router.node_id)


def _repeat(world, node, request, durations):
    async def repeatedly():
        while True:
            began = world.loop.time()
            with suppress(KotobaError):
                await node.ask(request)
            durations.append(world.loop.time() - began)
            await asyncio.sleep(0.01)

    return asyncio.create_task(repeatedly())


def _snapshot(cluster):
    return cluster.node.default.reads.rounds.now(within(5))


def _write(cluster):
    return cluster.execute_operation(CreateNode(("A",), {}))


def test_a_runner_whose_rounds_fail_holds_up_no_other_reader():
    async def scenario(world):
        await settle(world, 5)
        (runner, reader, far), durations = _by_name(world), []
        tasks = [
            _repeat(world, runner, _snapshot, []),
            _repeat(world, reader, _snapshot, durations),
            _repeat(world, reader, _write, []),
        ]
        await asyncio.sleep(0.5)
        set_links(world, runner, far, cut=True)
        await asyncio.sleep(4)
        for task in tasks:
            task.cancel()
        assert max(durations) < 0.5

    play(1, scenario, nodes=3, config=ClusterConfig(partition_count=6))


def test_one_stall_gives_no_slack():
    async def scenario(world):
        await settle(world)
        (node,) = world.nodes
        await node.pause(0.5)
        for _ in range(10):
            await asyncio.sleep(0.05)
            assert node.database.router.host.slack_s == 0

    play(0, scenario, nodes=1, config=IDLE)


def test_a_server_without_a_replica_gets_statistics_from_a_holder():
    async def scenario(world):
        await settle(world)
        node = next(it for it in world.nodes if not it.database.router.replicas)
        await stored_or_cached(node, "UNWIND range(1, 12) AS n CREATE (:A {n: n % 2})")
        sample = await node.ask(lambda cluster: cluster.node.default._sampler.of(VERTEX, "A"))
        assert (sample.count, sample.per_value("n")) == (12, 6)

    play(0, scenario, nodes=5, config=replace(IDLE, partition_count=1))
