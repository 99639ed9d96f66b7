"""Tests that a server regains readiness without client requests, since an unready one gets none."""

from __future__ import annotations

import pytest

from tests.simulation.harness.world import World, play
from tests.simulation.schedules.steps import AT_HOME_S, IDLE, settle

pytestmark = pytest.mark.simulation


async def doubt_all_leaders(world: World) -> None:
    """Make servers forget all leaders, as after timeouts of leaders that remain in office."""
    await settle(world, AT_HOME_S)
    for node in world.nodes:
        for group in node.cluster.node.tables:
            node.cluster.node.router.forget(group)
    await world.until_ready(2.0)


def test_a_failed_request_leaves_no_server_unready() -> None:
    play(0, doubt_all_leaders, nodes=5, config=IDLE)
