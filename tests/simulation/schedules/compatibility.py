"""Schedules for the compatibility level."""

import asyncio
from typing import Any, Final

import pytest

from cluster_core.common.ports import Protocols
from cluster_core.cypher.errors import CypherError
from cluster_core.topology.membership.handshake import SPOKEN
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.members import serves
from tests.simulation.schedules.steps import settle
from tests.simulation.schedules.upgrades import PATIENCE_S, restart_with, versions

CLUSTER_VERSIONS: Final = {"0.2": 7, "0.3": 8, "0.4": 9, "0.5": 10, "0.6": 11, "0.7": 12, "0.8": 13}
CURRENT: Final = "0.8"
RAISE: Final = "ALTER DBMS SET COMPATIBILITY LEVEL '0.5'"
CREATE_USER: Final = "CREATE USER ada IF NOT EXISTS SET PASSWORD 'long enough'"


async def cypher(node: SimNode, statement: str) -> Any:
    return (await node.ask(lambda cluster: cluster.execute_cypher(statement))).rows


async def behaviour(node: SimNode) -> tuple[str | None, str]:
    """Return the level and the edition that ``node`` reports."""
    ((edition,),) = await cypher(node, "CALL dbms.components() YIELD edition")
    status = await node.ask(lambda cluster: cluster.get_status())
    return status.upgrade.compatibility_level, edition


async def require_refusal(node: SimNode, statement: str = "CREATE DATABASE own") -> None:
    with pytest.raises(CypherError, match=RAISE) as refusal:
        await cypher(node, statement)
    assert refusal.value.type == "SyntaxError"


async def run_release(world: World, release: str) -> None:
    """Start or restart all servers with the protocols of ``release``."""
    version = CLUSTER_VERSIONS[release]
    for node in world.nodes:
        await restart_with(node, Protocols(SPOKEN.oldest, version))
    await world.until(lambda: versions(world) == {version}, PATIENCE_S, "the version")
    await settle(world)


async def upgrade_from(world: World, release: str) -> None:
    await run_release(world, release)
    await run_release(world, CURRENT)


async def keep_refusals_until_raised(world: World) -> None:
    """Refusals outlast a power failure during the upgrade, a restart and a join."""
    Watch(world)
    await run_release(world, "0.3")
    for node in world.nodes:
        await restart_with(node, SPOKEN)
    await asyncio.sleep(world.random.uniform(0, 3))
    for node in world.nodes:
        await node.crash()
    await upgrade_from(world, CURRENT)
    newcomer = world.add(peers=world.nodes[:1])
    newcomer.start()
    await world.until(lambda: serves(newcomer), PATIENCE_S, "the newcomer to serve")
    for node in world.nodes:
        await require_refusal(node)
        await require_refusal(node, CREATE_USER)
        assert await behaviour(node) == ("0.3", "community")
    await cypher(world.nodes[0], RAISE)
    for node in reversed(world.nodes):
        assert await behaviour(node) == ("0.5", "enterprise")
    await cypher(newcomer, "CREATE DATABASE own")
    await cypher(newcomer, CREATE_USER)
