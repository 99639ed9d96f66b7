"""Tests that one server reports the resource usage of all, and waits little for a silent one."""

import asyncio

import pytest

from cluster_core.common.reports.usage import ClusterUsage
from cluster_core.cypher.errors import CypherError
from cluster_core.server.diagnose import USAGE_S
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules.steps import settle

pytestmark = pytest.mark.simulation


async def usage_at(server: SimNode) -> ClusterUsage:
    return await server.ask(lambda cluster: cluster.usage())


def test_each_server_counts_its_statements_and_a_reset_of_the_statistics_keeps_them() -> None:
    async def scenario(world: World) -> None:
        await settle(world, 1)
        first, second, _ = world.nodes
        await second.ask(lambda cluster: cluster.execute_cypher("CREATE ()"))
        with pytest.raises(CypherError):
            await second.ask(lambda cluster: cluster.execute_cypher("RETURN 1 / 0"))
        await first.ask(lambda cluster: cluster.reset_statement_statistics())
        servers = (await usage_at(first)).servers
        counts = [(server.statements, server.statement_errors) for server in servers]
        assert counts == [(0, 0), (2, 1), (0, 0)]
        assert sum(bucket.count for bucket in servers[1].statement_durations) == 2

    play(1, scenario)


def test_a_silent_server_is_named_within_the_timeout_and_a_restart_resets_its_uptime() -> None:
    async def scenario(world: World) -> None:
        await settle(world, 5)
        first, _, third = world.nodes
        pause = asyncio.create_task(third.pause(2))
        await asyncio.sleep(0)
        began = world.loop.time()
        assert (await usage_at(first)).unreachable == [third.name]
        assert world.loop.time() - began < 1.1 * USAGE_S
        await pause
        await third.crash()
        third.start()
        await settle(world, 1)
        older, _, restarted = (server.uptime_s or 0 for server in (await usage_at(first)).servers)
        assert 0 < restarted < older - 7

    play(1, scenario)


def test_a_disk_is_nearly_full_exactly_where_the_issue_says_so() -> None:
    async def scenario(world: World) -> None:
        await settle(world, 1)
        first, second, _ = world.nodes
        second.fill_disk(2 * second.engine.reserve_bytes, with_reserve=False)
        servers = (await usage_at(first)).servers
        assert [server.disk_state for server in servers] == ["ok", "nearly_full", "ok"]
        assert servers[1].disk_capacity_bytes == second.disk.capacity_bytes
        (issue,) = await first.ask(lambda cluster: cluster.issues())
        assert (issue.code, issue.nodes) == ("disk_nearly_full", [second.name])
        second.empty_disk()

    play(1, scenario)
