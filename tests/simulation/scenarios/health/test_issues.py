"""Tests of cluster diagnostics: the issues that servers detect and report."""

import asyncio
from functools import partial
from math import inf

import pytest

from cluster_core import CreateNode
from cluster_core.server import diagnose
from cluster_core.server.diagnose import ANSWERS_S
from cluster_core.server.diagnostics import Surroundings
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules.steps import settle

pytestmark = pytest.mark.simulation


async def codes(node: SimNode) -> set[str]:
    """Return the issue codes that ``node`` reports, and assert that it responds in time."""
    began = asyncio.get_running_loop().time()
    found: set[str] = {issue.code for issue in await node.cluster.issues()}
    assert asyncio.get_running_loop().time() - began <= ANSWERS_S + 0.1
    return found


@pytest.mark.slow
def test_a_dead_server_is_reported_until_it_returns() -> None:
    async def scenario(world: World) -> None:
        await settle(world, 2)
        first, _, third = world.nodes
        assert await codes(first) == set()
        await third.crash()
        assert await codes(first)
        await asyncio.sleep(20)
        (silent, copies) = await first.cluster.issues()
        assert silent.command == "kotoba members remove node3 --force"
        assert (silent.nodes, copies.nodes) == (["node3"], ["node3"])
        third.start()
        await world.until_ready()
        await settle(world, 2)
        assert await codes(first) == set()

    play(1, scenario)


@pytest.mark.slow
def test_issues_are_reported_without_a_majority() -> None:
    async def scenario(world: World) -> None:
        await settle(world, 2)
        for node in world.nodes[1:]:
            await node.crash()
        await asyncio.sleep(20)
        assert await codes(world.nodes[0]) >= {
            "no_cluster_leader",
            "partition_without_leader",
            "member_silent",
        }

    play(2, scenario)


@pytest.mark.slow
def test_duplicates_in_a_unique_index_are_reported() -> None:
    async def scenario(world: World) -> None:
        await settle(world, 2)
        first = world.nodes[0]
        for _ in range(2):
            node = CreateNode(labels=("Person",), properties={"email": "ann@example.org"})
            await first.cluster.execute_operation(node)
        await first.cluster.declare_index("Person", "email", unique=True)
        await asyncio.sleep(5)
        (issue,) = await first.cluster.issues()
        assert (issue.code, issue.indexes) == ("index_conflicted", ["Person.email"])

    play(3, scenario)


def test_lock_waits_is_compared_only_after_an_upgrade(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(world: World) -> None:
        await settle(world, 2)
        for node, policy in zip(world.nodes, ("hold", "yield", "yield"), strict=True):
            host = partial(Surroundings, uniform_settings={"--lock-waits": policy})
            node.cluster.lifecycle._diagnostics._surroundings = host
        assert await codes(world.nodes[0]) == {"settings_differ"}
        monkeypatch.setattr(diagnose, "V0_10_HELD_LOCKS", inf)
        await asyncio.sleep(5)
        assert await codes(world.nodes[0]) == set()

    play(1, scenario)
