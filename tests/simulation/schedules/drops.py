"""Schedules for dropping constraints: unfinished builds, stale catalogs and successors.

Each schedule runs one seed and raises AssertionError if a guarantee is violated.
"""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from typing import Final

import pytest

from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.cluster import KotobaCluster
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import META_GROUP, group_of
from cluster_core.cypher.errors import SchemaError
from cluster_core.errors import AlreadyExists, ConstraintViolated
from cluster_core.graph.indexes.unique import partition_of_key, unique_key
from cluster_core.graph.requests.operations import UpdateNode
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.constraints import cypher
from tests.simulation.schedules.steps import (
    HeldUp,
    at_home,
    at_rest,
    execute,
    held,
    led_by,
    one_in_each_partition,
    settle,
    skipped_in,
    update,
)
from tests.simulation.schedules.unique_keys import READY_S, declare, until_index_is

__all__ = [
    "drop_a_name_that_is_gone",
    "drop_before_a_server_hears",
    "drop_during_a_conflicted_build",
    "drop_what_waits_for_a_backfill",
    "fail_a_creation_that_is_repaired",
]

_UNIQUE: Final = "FOR (p:Person) REQUIRE p.email IS UNIQUE"
_EXISTS: Final = "FOR (p:Person) REQUIRE p.email IS NOT NULL"


async def drop_during_a_conflicted_build(world: World) -> None:
    """A node gives up its key in a partition that has not finished the dropped index. The key's
    partition has not heard of the drop, and another node takes the key.
    """
    watch, node = Watch(world), world.nodes[0]
    firsts = await at_home(world)
    seconds, thirds = await one_in_each_partition(world), await one_in_each_partition(world)
    key = unique_key(1, ["ann"])
    assert key is not None
    late = group_of(partition_of_key(key, Partitions(0, world.config.partition_count)))
    conflicted = next(group for group in firsts if group != late)
    for vertices, email in ((firsts, "ann"), (seconds, "twin"), (thirds, "twin")):
        await execute(node, UpdateNode(vertices[conflicted], {"email": email}, ("Person",)))
    await declare(node)
    await until_index_is(node, "conflicted")
    with skipped_in(late, "retire", "lift", "drop"):
        await node.ask(lambda cluster: cluster.drop_index("Person", "email", unique=True))
        await asyncio.sleep(0.5)
        await update(node, firsts[conflicted], email="bob")
        taking = execute(node, UpdateNode(firsts[late], {"email": "ann"}, ("Person",)))
        await _require_accepted(taking, "a node is reported to own a key that it has given up")
    await _until_gone(world, watch)


async def drop_what_waits_for_a_backfill(world: World) -> None:
    """Constraints are dropped while their builds wait for the long backfill of another index.

    One partition has not even started them.
    """
    watch, node = Watch(world), world.nodes[0]
    vertices = await at_home(world)
    await cypher(node, "MATCH (p) SET p:Person, p.email = elementId(p)")
    with held(PartitionIndexes, "backfill") as backfills:
        await node.ask(lambda cluster: cluster.declare_index("Person", "name"))
        await world.until(lambda: len(backfills) == len(vertices), READY_S, "all are backfilling")
        with skipped_in(min(vertices), "begin"):
            for rule, email in ((_UNIQUE, "'same'"), (_EXISTS, "null")):
                creating = asyncio.ensure_future(cypher(node, f"CREATE CONSTRAINT queued {rule}"))
                await asyncio.sleep(0.5)
                await cypher(world.nodes[1], "DROP CONSTRAINT queued")
                with pytest.raises(SchemaError, match="dropped while it was being built"):
                    await creating
                violating = cypher(node, f"MATCH (p:Person) SET p.email = {email}")
                await _require_accepted(violating, "a dropped constraint is still enforced")
    await _until_gone(world, watch)


async def drop_before_a_server_hears(world: World) -> None:
    """A server that leads nothing gets the meta group's log a second late. Needs five servers."""
    watch, node = Watch(world), world.nodes[0]
    await at_home(world)
    await cypher(node, f"CREATE CONSTRAINT old {_UNIQUE}")
    await asyncio.sleep(0.5)
    late = next(one for one in world.nodes if not led_by(one))
    host = late.cluster.node.host
    find, heals_at = host.find, asyncio.get_running_loop().time() + 1.0

    def find_unless_meta(group: int) -> object:
        is_lost = group == META_GROUP and asyncio.get_running_loop().time() < heals_at
        return None if is_lost else find(group)

    async def create_twins(cluster: KotobaCluster) -> None:
        transaction = cluster.begin_cypher(eager_constraints=True)
        await transaction.run("CREATE (:Person {email: 'twin'}), (:Person {email: 'twin'})")
        await transaction.commit()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(host, "find", find_unless_meta)
        await cypher(next(one for one in world.nodes if led_by(one)), "DROP CONSTRAINT old")
        await _require_accepted(late.ask(create_twins), "a stale catalog refuses a write")
    await _until_gone(world, watch)


async def drop_a_name_that_is_gone(world: World) -> None:
    """A DROP has resolved its name when another client replaces the constraint under a new one."""
    watch, (slow, quick, _) = Watch(world), world.nodes
    await settle(world)
    await cypher(quick, f"CREATE CONSTRAINT old {_UNIQUE}")
    request = HeldUp(slow.cluster.node.default.indexes, "_change")
    dropping = asyncio.ensure_future(cypher(slow, "DROP CONSTRAINT old IF EXISTS"))
    await request.begun()
    await cypher(quick, "DROP CONSTRAINT old")
    await cypher(quick, f"CREATE CONSTRAINT new {_UNIQUE}")
    request.release()
    await dropping
    assert await _names(quick) == ["new"], "a constraint is dropped by the name of another"
    await at_rest(world, watch, History())


async def fail_a_creation_that_is_repaired(world: World) -> None:
    """A CREATE has found a violation. Before it drops its constraint, another client corrects
    the data and is told that the constraint holds.
    """
    watch, (slow, quick, _) = Watch(world), world.nodes
    await settle(world)
    await cypher(quick, "CREATE (:Person)")
    create, catalog = (
        f"CREATE CONSTRAINT kept IF NOT EXISTS {_EXISTS}",
        slow.cluster.node.default.indexes,
    )
    creating = asyncio.ensure_future(cypher(slow, create))
    await world.until(lambda: bool(catalog.known()), READY_S, "it is declared", every=0.001)
    request = HeldUp(catalog, "_change")
    await request.begun()
    await cypher(quick, "MATCH (p:Person) SET p.email = 'ann'")
    await world.until(watch.indexes_are_settled, READY_S, "the constraint is ready")
    await cypher(quick, create)
    request.release()
    with suppress(SchemaError):
        await creating
    assert await _names(quick) == ["kept"], "a constraint is gone that nobody has dropped"
    assert creating.exception() is None, "a failed CREATE has left its constraint"
    await at_rest(world, watch, History())


async def _require_accepted(write: Awaitable[object], otherwise: str) -> None:
    try:
        await write
    except AlreadyExists, ConstraintViolated:
        raise AssertionError(otherwise) from None


async def _names(node: SimNode) -> list[str]:
    return [name for (name,) in await cypher(node, "SHOW CONSTRAINTS YIELD name")]


async def _until_gone(world: World, watch: Watch) -> None:
    await world.until(watch.indexes_are_settled, READY_S, "the dropped constraints are gone")
    await at_rest(world, watch, History())
