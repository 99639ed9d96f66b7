"""Fault schedules for the replica consistency check. Some corrupt a store on purpose.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import replace
from typing import Any, Final

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.common.ports import DATA, Engine
from cluster_core.common.types import group_of, partition_of
from cluster_core.replication import consistency_check
from cluster_core.storage import keys
from cluster_core.txn.resolution import IntentResolver
from tests.held import hold_back
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import Client, History
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World, simulate
from tests.simulation.schedules.steps import at_home, at_rest, leading, replica_of, settle, write

__all__ = [
    "COLLECTING",
    "GROUP",
    "SEVERAL",
    "Damage",
    "a_changed_byte",
    "a_lost_pair",
    "a_surplus_pair",
    "collect_at_different_times",
    "damage",
    "differ_in_a_late_range",
    "differ_without_a_quorum",
    "distrusted",
    "followers",
    "lack_an_intent",
    "miss_the_repair",
    "play_compared",
    "restart_who_differs",
    "serves",
]

CONFIG: Final = replace(
    SIM_CONFIG,
    partition_count=1,
    replication=replace(SIM_CONFIG.replication, consistency_check_interval_ms=1_000),
)

SELDOM: Final = replace(
    CONFIG, replication=replace(CONFIG.replication, consistency_check_interval_ms=20_000)
)
"""Derived data is saved before the first check."""

SEVERAL: Final = replace(CONFIG, partition_count=2)

COLLECTING: Final = replace(
    CONFIG, replication=replace(CONFIG.replication, history_retention_ms=1_000)
)

GROUP: Final = 1

ACCUSATION: Final = "differs from the others and will be rebuilt"

Damage = Callable[[Engine], tuple[bytes, bytes | None]]
"""Returns the key to corrupt and its new value, or None to delete it."""


def first_of(engine: Engine, table: bytes) -> tuple[bytes, bytes]:
    """Return the table's first pair that is not a tombstone."""
    prefix = keys.table_prefix(GROUP, table)
    return next(pair for pair in engine.scan(DATA, prefix, keys.after(prefix)) if pair[1])


def a_changed_byte(engine: Engine) -> tuple[bytes, bytes | None]:
    key, value = first_of(engine, keys.ENTITY)
    return key, value[:-1] + bytes([value[-1] ^ 1])


def a_lost_pair(engine: Engine) -> tuple[bytes, bytes | None]:
    return first_of(engine, keys.LABEL)[0], None


def a_surplus_pair(engine: Engine) -> tuple[bytes, bytes | None]:
    return keys.versioned(keys.entity(GROUP, b"\7" * 32), 1 << 60), b""


def damage(node: SimNode, what: Damage) -> None:
    key, value = what(node.engine)
    batch = node.engine.batch()
    if value is None:
        batch.delete(DATA, key)
    else:
        batch.put(DATA, key, value)
    node.engine.write(batch)
    if node.founded is not None:  # or the record cache would hide the damage
        node.founded.host.record_cache.forget(GROUP, [key])


def serves(node: SimNode) -> bool:
    return node.founded is not None and GROUP in node.founded.host.replicas


def distrusted(world: World) -> set[str]:
    """Return the servers whose replica any server knows to have diverged."""
    return {
        name
        for node in world.nodes
        if node.founded is not None
        for name, groups in node.founded.comparison.distrusted().items()
        if GROUP in groups
    }


async def miss_the_repair(world: World, node: SimNode) -> None:
    """Keep a server down while the damaged replica of another is found and rebuilt."""
    assert not distrusted(world), "the verdict has come too early"
    await node.crash()
    await world.until(lambda: bool(distrusted(world)), 30, "a verdict", every=0.005)
    await world.until(lambda: not distrusted(world), 30, "repair")
    await settle(world)
    world.failures[:] = [it for it in world.failures if ACCUSATION not in it]


def play_compared(
    seed: int,
    scenario: Callable[[World], Coroutine[Any, Any, None]],
    *,
    config: ClusterConfig = CONFIG,
    accused: bool = True,
) -> None:
    """Run the scenario while clients write.

    ``accused`` says whether a divergence must be reported. No replica may be distrusted at the end.
    """

    async def whole(world: World) -> None:
        watch = Watch(world)
        await settle(world)
        history = History()
        until = world.loop.time() + 6
        clients = [
            Client(world, history, f"client{number}", home=world.nodes[number]).run(until)
            for number in range(3)
        ]
        work = [asyncio.ensure_future(client) for client in clients]
        await asyncio.sleep(1)
        await scenario(world)
        await asyncio.gather(*work)
        await world.until(lambda: all(map(serves, world.nodes)), 30, "all serve")
        await world.until(lambda: not distrusted(world), 30, "nobody is distrusted")
        await at_rest(world, watch, history)

    world = simulate(seed, whole, config=config)
    accusations = [one for one in world.failures if ACCUSATION in one]
    assert len(accusations) == accused
    others = [one for one in world.failures if one not in accusations]
    assert not others, "\n".join(others)


def followers(world: World) -> list[SimNode]:
    leader, _ = leading(world, GROUP)
    return [node for node in world.nodes if node is not leader]


async def lack_an_intent(world: World) -> None:
    """A follower that lost a committed intent stops serving, or it would show a partial commit."""
    vertices = list((await at_home(world)).values())
    victim = followers(world)[0]
    replica = replica_of(victim, GROUP)
    with pytest.MonkeyPatch.context() as patch:
        told = hold_back(patch, IntentResolver, "_finish")
        home, _ = leading(world, group_of(partition_of(vertices[-1], len(vertices))))
        writing = write(home, *reversed(vertices))
        await world.until(lambda: bool(replica.intents), 5, "it is prepared", every=0.001)
        for intent in replica.intents.all():
            replica.intents.remove(intent.transaction, 0)
        told.set()
        await writing
    await world.until(lambda: not serves(victim), 0.2, "it is withdrawn", every=0.001)
    await world.until(lambda: serves(victim), 20, "it is back")


async def restart_who_differs(world: World) -> None:
    """A diverged replica stays quarantined after a restart."""
    victim, _ = followers(world)
    damage(victim, a_changed_byte)
    await world.until(lambda: not serves(victim), 10, "it is withdrawn", every=0.001)
    await asyncio.sleep(0.05)
    await victim.crash()
    victim.start()
    await world.until(lambda: victim.founded is not None, 5, "it runs", every=0.001)
    assert not serves(victim)
    await world.until(lambda: serves(victim), 20, "it is back")


async def differ_without_a_quorum(world: World) -> None:
    """With one of three replicas down, the other two differ and neither can be blamed."""
    away, other = followers(world)
    await away.crash()
    damage(other, a_changed_byte)
    await asyncio.sleep(4)
    assert serves(other)
    assert not distrusted(world)
    away.start()
    await world.until(lambda: not serves(other), 10, "now it is known who differs")


async def collect_at_different_times(world: World) -> None:
    """Replicas that collect garbage at different times do not count as diverged."""
    await asyncio.sleep(6)
    for node in world.nodes:
        assert node.cluster.node.comparison.compared > 3
        assert replica_of(node, GROUP).horizon > 0


async def differ_in_a_late_range(world: World) -> None:
    """The checks of a partition with many ranges reach its last table."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(consistency_check, "RANGE_BYTES", 300_000)
        await asyncio.sleep(1)
        victim = followers(world)[0]
        damage(victim, lambda _: (keys.state(GROUP, b"surplus"), b"pair"))
        await world.until(lambda: not serves(victim), 60, "the last range is checked")
