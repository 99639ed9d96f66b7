"""Fault schedules for failure detection when a link fails between two healthy servers.

Each schedule runs one seed with five servers and raises AssertionError if a live server is declared
dead. It must fail with its mutant (``mutants/``) and pass without it. Nothing is relayed, as
before a tunnel has opened.
"""

import asyncio
from dataclasses import replace
from typing import Final

from cluster_core.common.types import META_GROUP, GroupId, NodeId
from cluster_core.server.health import health_of
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World
from tests.simulation.schedules.steps import (
    AT_HOME_S,
    Events,
    at_rest,
    leading,
    set_links,
    settle,
    table_of,
)

__all__ = ["HASTY", "be_deaf_to_a_node", "cut_a_pair", "replace_the_dead"]

FAILURE_TIMEOUT_S: Final = 6.0

HASTY: Final = replace(
    SIM_CONFIG,
    membership=replace(SIM_CONFIG.membership, failure_timeout_ms=5_000),
    replication=replace(
        SIM_CONFIG.replication, node_failure_timeout_ms=int(FAILURE_TIMEOUT_S * 1000)
    ),
)
"""Short failure timeouts, so that re-replication starts soon."""

LONG_S: Final = 2.5 * FAILURE_TIMEOUT_S


def _places(world: World) -> dict[GroupId, set[NodeId]]:
    """Return the target placement of each partition according to the meta leader."""
    leader, _ = leading(world, META_GROUP)
    return {group: set(table_of(leader, group).nodes) for group in world.groups[1:]}


async def _begin(world: World) -> tuple[Watch, SimNode, SimNode]:
    """Return the invariant checker, the meta leader and another server with replicas."""
    watch = Watch(world)
    world.network.relays = False
    await settle(world, AT_HOME_S)
    leader, _ = leading(world, META_GROUP)
    others = [node for node in world.nodes if node is not leader]
    return watch, leader, world.random.choice(others)


async def _miss_nobody(world: World, *, accused: SimNode, by: SimNode) -> None:
    """Wait well past the failure timeout, and assert that no server was declared dead."""
    before = _places(world)
    events = [Events(node.cluster, "NodeFailed") for node in world.nodes]
    await asyncio.sleep(LONG_S)
    assert _places(world) == before, "replicas of a node that is well are replaced"
    assert not any(one.seen for one in events), "a node that is well is called failed"
    assert (
        f"{by.name} has no connection with {accused.name}" in health_of(by.cluster.observed).reasons
    )


async def cut_a_pair(world: World) -> None:
    """The link between the meta leader and another server fails in both directions."""
    watch, leader, other = await _begin(world)
    set_links(world, leader, other, cut=True)
    await _miss_nobody(world, accused=other, by=leader)
    await at_rest(world, watch)


async def be_deaf_to_a_node(world: World) -> None:
    """Another server's messages do not reach the meta leader."""
    watch, leader, other = await _begin(world)
    world.network.cut(other.address, leader.address)
    await _miss_nobody(world, accused=other, by=leader)
    await at_rest(world, watch)


async def replace_the_dead(world: World) -> None:
    """Only a dead server is replaced, although the meta leader cannot reach a live one either."""
    _, leader, dead = await _begin(world)
    deaf_to = next(node for node in world.nodes if node not in (leader, dead))
    events = [Events(node.cluster, "NodeFailed") for node in world.nodes if node is not dead]
    set_links(world, leader, deaf_to, cut=True)
    await dead.crash()

    def is_replaced() -> bool:
        places = _places(world).values()
        return not any(dead.name in nodes for nodes in places)

    await asyncio.sleep(FAILURE_TIMEOUT_S - 0.5)
    assert not is_replaced(), "it may only have restarted"
    await world.until(is_replaced, LONG_S, f"{dead.name} is replaced")
    assert all([name for _, name, _ in one.seen] == [dead.name] for one in events)
