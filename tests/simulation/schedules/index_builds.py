"""Schedules for bulk key claims, for indexes that are ready without a backfill, and for drops.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. The invariants
compare every index with a full scan in the end.
"""

import asyncio
from contextlib import suppress
from unittest.mock import AsyncMock

import pytest

from cluster_core.catalog.schema import unique_backfill
from cluster_core.catalog.schema.index_progress import ASKED_MAX, IndexProgress
from cluster_core.catalog.schema.key_assignment import KeyAssigner
from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.common.types import Digest
from cluster_core.errors import AlreadyExists, KotobaError, RequestError
from cluster_core.graph.requests.operations import DeleteNode, UpdateNode
from cluster_core.txn.resolution import IntentResolver
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    at_home,
    at_rest,
    execute,
    held,
    leading,
    settle,
    transact,
)
from tests.simulation.schedules.unique_keys import READY_S, declare, person, until_index_is

__all__ = [
    "claim_after_a_drop",
    "claim_after_garbage_collection",
    "claim_locked_keys",
    "claim_released_keys",
    "crash_between_claims",
    "declare_over_an_intent",
    "drop_beside_a_backfill",
    "drop_many_through_crashes",
    "index_existing_vertices",
    "write_behind_a_backfill",
]

PEOPLE = 12


async def claim_released_keys(world: World) -> None:
    """Vertices give up their keys in every way between the read and the claim."""
    watch, node = Watch(world), world.nodes[0]
    made = await _populate(world, PEOPLE + 8)
    with held(KeyAssigner, "send") as senders:
        await _declare_and_read(world, senders)
        await execute(node, DeleteNode(made[0]))
        await execute(node, UpdateNode(made[1], {"email": "new"}))
        await transact(
            node, UpdateNode(made[2], {"email": "3"}), UpdateNode(made[3], {"email": "2"})
        )
        await execute(node, UpdateNode(made[4], {"email": "away"}))
        await execute(node, UpdateNode(made[4], {"email": "4"}))
        await _cypher(node, "MATCH (p:Person {email: '5'}) DETACH DELETE p")
        await _cypher(node, "MATCH (p:Person {email: '6'}) REMOVE p:Person")
        await _cypher(node, "MATCH (p:Person {email: '7'}) REMOVE p.email")
        await _cypher(node, f"MATCH (p:Person) WHERE toInteger(p.email) >= {PEOPLE} DELETE p")
        await asyncio.sleep(0.5)
    await until_index_is(node, "ready")
    await at_rest(world, watch, History())


async def claim_locked_keys(world: World) -> None:
    """Claims arrive when the deletion of their vertices is committed but not resolved."""
    watch, node = Watch(world), world.nodes[0]
    made = await _populate(world)
    with held(IntentResolver, "finish"):
        with held(KeyAssigner, "send") as senders:
            await _declare_and_read(world, senders)
            await transact(node, *map(DeleteNode, made))
        await asyncio.sleep(0.2)
    await until_index_is(node, "ready")
    await at_rest(world, watch, History())


async def claim_after_garbage_collection(world: World) -> None:
    """Claims arrive after the tombstones of their keys have expired. Needs a short retention."""
    watch, node = Watch(world), world.nodes[0]
    made = await _populate(world)
    with held(KeyAssigner, "send") as senders:
        await _declare_and_read(world, senders)
        deleted = (await transact(node, *map(DeleteNode, made[::2]))).timestamp
        await world.until(
            lambda: all(leading(world, it)[1].horizon > deleted for it in world.groups if it),
            READY_S,
            "the GC threshold has passed the deletions",
        )
    await until_index_is(node, "ready")
    await at_rest(world, watch, History())


async def claim_after_a_drop(world: World) -> None:
    """One server's claims arrive after the other servers have cleared the dropped index."""
    watch, node = Watch(world), world.nodes[0]
    await _populate(world)
    with held(KeyAssigner, "send") as senders:
        await _declare_and_read(world, senders)
        await node.ask(lambda cluster: cluster.drop_index("Person", "email", unique=True))
        for sender in senders[1:]:
            sender.set()
        await asyncio.sleep(1.0)
    await world.until(
        lambda: not node.cluster.node.default.indexes.known(), READY_S, "the index is gone"
    )
    await at_rest(world, watch, History())


async def declare_over_an_intent(world: World) -> None:
    """An index is declared while the only vertices with its label are in unresolved intents."""
    watch, node = Watch(world), world.nodes[0]
    home, *others = (await at_home(world)).values()
    labelled = [UpdateNode(it, {"email": it.hex()}, ("Person",)) for it in others]
    with held(IntentResolver, "finish"):
        await transact(node, UpdateNode(home, {"n": 1}), *labelled)
        await declare(node)
        await asyncio.sleep(0.3)
    await until_index_is(node, "ready")
    await at_rest(world, watch, History())


async def index_existing_vertices(world: World) -> None:
    """An index is built while nothing is written."""
    watch = Watch(world)
    await _populate(world)
    await world.nodes[0].ask(lambda cluster: cluster.declare_index("Person", "email"))
    await world.until(watch.is_level, READY_S, "every server knows the index")
    await world.until(watch.indexes_are_settled, READY_S, "the index is ready")
    await at_rest(world, watch, History())


async def write_behind_a_backfill(world: World) -> None:
    """Vertices change when the backfill has passed them, and the index is not ready yet."""
    watch, node = Watch(world), world.nodes[0]
    made = await _populate(world)
    with held(PartitionIndexes, "_enter", after=True) as backfills:
        await node.ask(lambda cluster: cluster.declare_index("Person", "email"))
        await world.until(lambda: bool(backfills), READY_S, "a backfill has logged its entries")
        changes = [UpdateNode(vertex, {"email": vertex.hex()}) for vertex in made]
        await transact(node, *changes)
        await world.until(watch.is_level, READY_S, "the changes are applied")
    await world.until(watch.indexes_are_settled, READY_S, "the index is ready")
    await at_rest(world, watch, History())


async def crash_between_claims(world: World) -> None:
    """Servers crash at random moments of a build in small batches, while keys change."""
    watch, random = Watch(world), world.random
    made = await _populate(world, 5 * PEOPLE)

    async def change() -> None:
        for vertex in made[::2]:
            write = random.choice([DeleteNode(vertex), UpdateNode(vertex, {"email": vertex.hex()})])
            with suppress(KotobaError, ProcessDied):
                await execute(random.choice(world.nodes), write)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(unique_backfill, "BATCH_MAX", 3)
        with held(KeyAssigner, "send") as senders:
            await _declare_and_read(world, senders)
        changing = asyncio.ensure_future(change())
        for pause_s in (0.05, 1.0, 1.0):
            await asyncio.sleep(random.random() * pause_s)
            victims = random.sample(world.nodes, random.choice([1, 1, len(world.nodes)]))
            for victim in victims:
                await victim.crash()
            for victim in victims:
                victim.start()
        await changing
        await world.until_ready()
        await until_index_is(world.nodes[0], "ready")
    await at_rest(world, watch, History())


async def drop_beside_a_backfill(world: World) -> None:
    """A constraint is dropped while another index takes long to backfill."""
    watch, node = Watch(world), world.nodes[0]
    await _populate(world)
    await _cypher(node, "CREATE CONSTRAINT one FOR (p:Person) REQUIRE p.email IS NODE KEY")
    await _cypher(node, "CREATE CONSTRAINT two FOR (p:Person) REQUIRE p.email IS :: STRING")
    with held(PartitionIndexes, "backfill") as backfills:
        await node.ask(lambda cluster: cluster.declare_index("Person", "name"))
        await world.until(lambda: bool(backfills), READY_S, "a backfill has begun")
        await _cypher(node, "DROP CONSTRAINT one")
        await _cypher(node, "DROP CONSTRAINT two")
        try:
            await _cypher(node, "MATCH (p:Person) SET p.email = 0")
        except RequestError:
            raise AssertionError("a dropped constraint is still enforced") from None
    await world.until(watch.indexes_are_settled, READY_S, "the constraints are gone")
    await at_rest(world, watch, History())


async def drop_many_through_crashes(world: World) -> None:
    """More constraints than one request names are dropped, and one is declared again at once.

    Every server crashes after the partitions have retired them, and before any is lifted.
    """
    watch, node = Watch(world), world.nodes[0]
    await _populate(world, 3)
    names = [f"p{number}" for number in range(ASKED_MAX + 1)] + ["email"]

    async def for_all(method: str) -> None:
        for name in names:
            await node.ask(lambda it: getattr(it, method)("Person", name, unique=True))  # noqa: B023

    await for_all("declare_index")
    await world.until(watch.indexes_are_settled, READY_S, "the constraints are ready")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(IndexProgress, "retired", AsyncMock(return_value=set()))
        await for_all("drop_index")
        await declare(node)
        await asyncio.sleep(0.5)
        for one in world.nodes:
            await one.crash()
    await settle(world, 1.0)
    await world.until(watch.indexes_are_settled, READY_S, "the old constraints are gone")
    assert [one.unique for one in node.cluster.node.default.indexes.known()] == [("email",)]
    with pytest.raises(AlreadyExists):
        await execute(node, person("0"))
    await at_rest(world, watch, History())


async def _populate(world: World, count: int = PEOPLE) -> list[Digest]:
    """Create people at all servers. Their emails are their positions in the result."""
    await at_home(world)
    nodes = world.nodes
    return [(await execute(nodes[it % len(nodes)], person(str(it)))).digest for it in range(count)]


async def _declare_and_read(world: World, senders: list[asyncio.Event]) -> None:
    await declare(world.nodes[0])
    await world.until(lambda: len(senders) == len(world.nodes), READY_S, "all servers have read")


async def _cypher(node: SimNode, statement: str) -> None:
    await node.ask(lambda cluster: cluster.execute_cypher(statement))
