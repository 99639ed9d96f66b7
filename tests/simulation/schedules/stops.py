"""Schedules in which servers are told to stop while a majority needs them."""

import asyncio
from typing import Final

from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import at_home, settle, silence, update

__all__ = ["WAIT_S", "stop_beside_a_restart", "stop_together", "terminate"]

WAIT_S: Final = 60.0


def terminate(node: SimNode, *, after_s: float = 0, wait_s: float = WAIT_S) -> asyncio.Future[None]:
    """Stop ``node`` as SIGTERM does with ``--stop-wait-ms``."""

    async def stop() -> None:
        await asyncio.sleep(after_s)
        await node.ask(lambda cluster: cluster.lifecycle.wait_until_dispensable(wait_s))
        await node.stop()

    return asyncio.ensure_future(stop())


def _check_majorities(world: World) -> None:
    running = [node.founded for node in world.nodes if node.founded is not None]
    for group, table in running[0].tables.items():
        voting = sum(server.node_id in table.voter_nodes for server in running)
        assert 2 * voting > len(table.voters), f"group {group} has lost its majority"


async def stop_together(world: World) -> None:
    """All servers but one are told to stop within a round trip. Each is restarted later."""
    await settle(world, 2)
    stops = {
        node: terminate(node, after_s=world.random.uniform(0, 0.002))
        for node in world.random.sample(world.nodes, len(world.nodes) - 1)
    }
    while stops:
        await world.until(lambda: any(stop.done() for stop in stops.values()), 10, "one stops")
        await asyncio.sleep(2)
        _check_majorities(world)
        for node in [node for node, stop in stops.items() if stop.done()]:
            await stops.pop(node)
            node.start()


async def stop_beside_a_restart(world: World) -> None:
    """A server is told to stop while another is down, and then lags in a second database."""
    _, vertex = max((await at_home(world)).items())
    restarted, stopping, staying = world.nodes
    await staying.ask(lambda cluster: cluster.create_database("shop", 1))
    await settle(world, 2)
    silenced = silence(world, towards=restarted)
    await terminate(restarted)
    stop = terminate(stopping)
    await asyncio.sleep(2)
    _check_majorities(world)
    await update(stopping, vertex, n=1)
    silenced.add(max(staying.cluster.node.tables))
    restarted.start()
    await asyncio.sleep(4)
    assert not stop.done(), "a replica counts before it has caught up"
    silenced.clear()
    await world.until(stop.done, 10, "it stops")
    await update(staying, vertex, n=2)
