"""Tests that rebalancing reports the copy to a learner, for which no promotion waits."""

import asyncio
import logging

import pytest

from cluster_core.common.types import META_GROUP
from cluster_core.replication.snapshots import Sender
from cluster_core.server.health import status_of
from tests.simulation.harness.world import play
from tests.simulation.schedules.members import join
from tests.simulation.schedules.steps import TWO_PARTITIONS, at_home, update

pytestmark = pytest.mark.simulation


@pytest.mark.parametrize("ending", ["copied", "crashed"])
def test_replicas_of_a_second_server_are_moving_while_they_are_copied(monkeypatch, caplog, ending):
    caplog.set_level(logging.INFO, "kotoba.rebalancer")
    transfer, released = Sender._transfer, asyncio.Event()

    async def held_up(self, replica, target, node):
        if replica.group != META_GROUP:
            await released.wait()
        return await transfer(self, replica, target, node)

    monkeypatch.setattr(Sender, "_transfer", held_up)

    async def check(nodes, left):
        await asyncio.sleep(5)
        assert len(nodes) == 1 or len(nodes[1].cluster.node.host.joining) == left
        for node in nodes:
            status = await node.ask(lambda cluster: cluster.rebalancing())
            assert status.replicas_left == left
            assert [move.targets for move in status.moving] == [["node2"]] * left
            assert status_of(node.cluster.observed).partitions.moving == left
        assert ("every replica is where it belongs" in caplog.text) == (left == 0)

    async def scenario(world):
        for vertex in (await at_home(world)).values():
            for number in range(30):  # the log is compacted, so the copy needs a snapshot
                await update(world.nodes[0], vertex, text=f"{number:1000}")
        await asyncio.sleep(2)
        first, second = world.nodes[0], await join(world)
        await check([first, second], left=2)
        if ending == "copied":
            released.set()
            await check([first, second], left=0)
            assert len(second.cluster.node.host.replicas) == 3
        else:  # a script must not wait for a server that is down
            await second.crash()
            await check([first], left=0)

    play(0, scenario, nodes=1, config=TWO_PARTITIONS)
