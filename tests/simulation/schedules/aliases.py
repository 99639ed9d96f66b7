"""Schedules that switch the alias ``app``. Their mutants are in ``of_aliases.py``."""

import asyncio
from contextlib import suppress
from typing import Any

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import META_GROUP
from cluster_core.errors import KotobaError, NotFound
from tests.simulation.checks.invariants.alias_contents import AliasContents
from tests.simulation.checks.invariants.alias_order import AliasOrder
from tests.simulation.clients.tenants import UNSURE
from tests.simulation.harness.chaos import Chaos
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.databases import create
from tests.simulation.schedules.steps import leading, settle, silence


async def _run(node: SimNode, statement: str) -> None:
    await node.ask(lambda cluster: cluster.execute_cypher(statement))


async def _switch(node: SimNode, target: str) -> str:
    await _run(node, f"CREATE OR REPLACE ALIAS app FOR DATABASE {target}")
    return target


async def _look_up(node: SimNode) -> str:
    """Find the database as a session does."""

    async def look_up(cluster: KotobaCluster) -> str:
        name = await cluster.resolve_for_session("app")
        with suppress(NotFound):
            await cluster.find_database(name)
        return name

    return await node.ask(look_up)


async def _leader_with(world: World, *databases: str) -> SimNode:
    await settle(world, 1)
    for name in databases:
        await create(world.nodes[0], name)
    return leading(world, META_GROUP)[0]


async def switch_beside_a_lagging_server(world: World) -> None:
    """The server misses the creation of the alias, and then its switch."""
    leader, order = await _leader_with(world, "blue", "green"), AliasOrder()
    late = next(node for node in world.nodes if node is not leader)
    silenced = silence(world, towards=late)
    for target in ("blue", "green"):
        silenced.add(META_GROUP)
        await order.check(_switch(leader, target))
        assert late.cluster.node.aliases.target_of("app") != target
        world.loop.call_later(0.2, silenced.clear)
        await order.check(_look_up(late))


async def switch_under_faults(world: World) -> None:
    targets, order = [f"db{number}" for number in range(8)], AliasOrder()
    await _leader_with(world, *targets)
    chaos, until = Chaos(world, turnover=False), world.loop.time() + 16

    async def keep_looking(node: SimNode) -> None:
        while world.loop.time() < until:
            with suppress(*UNSURE):
                await order.check(_look_up(node))
            await asyncio.sleep(0.05)

    async def keep_switching() -> None:
        for target in targets:
            with suppress(*UNSURE):
                await order.check(_switch(world.random.choice(world.nodes), target))
            await asyncio.sleep(2)

    await asyncio.gather(chaos.run(until), keep_switching(), *map(keep_looking, world.nodes))
    await chaos.end()
    assert len(order.seen) > 2


async def race_with_database_commands(world: World) -> None:
    """Of two conflicting commands exactly one succeeds, also if the first is only proposed."""
    leader = await _leader_with(world)

    async def succeeds(statement: str, delay_s: float) -> bool:
        await asyncio.sleep(delay_s)
        with suppress(KotobaError):
            await _run(leader, statement)
            return True
        return False

    for number, delay_s in enumerate((0, 0.001, 0.003, 0.01, 0.03)):
        await create(leader, f"old{number}")
        for alias, other in (
            (f"app{number} FOR DATABASE old{number}", f"DROP DATABASE old{number}"),
            (f"new{number} FOR DATABASE neo4j", f"CREATE DATABASE new{number}"),
        ):
            racing = succeeds(f"CREATE ALIAS {alias}", 0), succeeds(other, delay_s)
            assert sum(await asyncio.gather(*racing)) == 1, f"an alias conflicts with {other}"


async def _publish(node: SimNode, target: str, contents: AliasContents, edition: int) -> None:
    """Write an edition to ``target``, and switch the alias to it at once."""
    await _run(node, f"USE {target} CREATE (:Catalog {{edition: {edition}}})")
    await _switch(node, target)
    contents.switched = edition


async def _read_edition(node: SimNode, **freshness: Any) -> int:
    statement = "USE app MATCH (c:Catalog) RETURN coalesce(max(c.edition), 0)"
    result = await node.ask(lambda cluster: cluster.execute_cypher(statement, **freshness))
    return int(result.rows[0][0])


async def read_after_a_switch(world: World) -> None:
    """The reader misses the second switch, so the third leaves the alias as it has known it."""
    leader, contents = await _leader_with(world, "blue", "green"), AliasContents()
    reader = next(node for node in world.nodes if node is not leader)
    silenced = silence(world, towards=reader)

    async def read() -> None:
        await contents.check(_read_edition(reader, consistency="eventual", max_staleness_ms=2_000))

    await asyncio.sleep(1)
    await _publish(leader, "blue", contents, 1)
    await read()
    await asyncio.sleep(1)
    silenced.add(META_GROUP)
    await _publish(leader, "green", contents, 2)
    await _publish(leader, "blue", contents, 3)
    silenced.clear()
    await read()


async def read_beside_switches_and_faults(world: World) -> None:
    """Every server reads at each weak level, also just after its restart."""
    await _leader_with(world, "blue", "green")
    contents = AliasContents()
    await _publish(world.nodes[0], "blue", contents, 1)
    chaos, until = Chaos(world, turnover=False), world.loop.time() + 16
    levels: list[dict[str, Any]] = [
        {"consistency": "eventual"},
        {"consistency": "eventual", "max_staleness_ms": 2_000},
        {"consistency": "read_your_writes", "session": world.nodes[0].cluster.now()},
    ]

    async def keep_reading(node: SimNode) -> None:
        while world.loop.time() < until:
            with suppress(*UNSURE):
                await contents.check(_read_edition(node, **world.random.choice(levels)))
            await asyncio.sleep(0.05)

    async def keep_publishing() -> None:
        while world.loop.time() < until:
            edition = contents.switched + 1  # after a failure, the other target may still be named
            node, target = world.random.choice(world.nodes), ("green", "blue")[edition % 2]
            with suppress(*UNSURE):
                await _publish(node, target, contents, edition)
            await asyncio.sleep(1)

    await asyncio.gather(chaos.run(until), keep_publishing(), *map(keep_reading, world.nodes))
    await chaos.end()
    assert contents.switched > 2
