"""Schedules for id collisions: CIDs that share their prefix with another entity's CID.

With a reduced id space (``harness/id_collisions.py``), ordinary runs hit collisions constantly.
These schedules cover what such runs rarely do, such as referring to a CID that never existed.
"""

import asyncio
from contextlib import suppress

from cluster_core.common.types import ID_BYTES, Digest
from cluster_core.errors import Conflict, KotobaError, NotFound, OutcomeUnknown
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    OperationResult,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.scan.plan import Neighbours, ShortestPath, Traverse
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.id_collisions import few_ids
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import are_there, ask, at_home, at_rest, execute

__all__ = ["create_under_taken_names", "create_until_no_name_is_free", "name_what_never_was"]

IDS = 400
CREATIONS = 40
IDS_OF_A_SMALL_WORLD = 12


def namesake(digest: Digest) -> Digest:
    return digest[:ID_BYTES] + bytes(len(digest) - ID_BYTES)


async def name_what_never_was(world: World) -> None:
    """Every kind of request refers to an unused CID that shares its prefix with an entity."""
    watch = Watch(world)
    source, target, *_ = (await at_home(world)).values()
    edge = (await execute(world.nodes[0], CreateEdge("KNOWS", source, target))).digest
    nobody, nothing = namesake(source), namesake(edge)
    for node in world.nodes:
        assert not await are_there(node, nobody), "a vertex answers to another name"
        assert not await are_there(node, nothing), "an edge answers to another name"
        operations: list[Operation] = [
            UpdateNode(nobody, {"n": 9}),
            DeleteNode(nobody, detach=True),
            CreateEdge("KNOWS", nobody, target),
            CreateEdge("KNOWS", source, nobody),
            UpdateEdge(nothing, {"n": 9}, source),
            DeleteEdge(nothing, source),
            DeleteEdge(nothing),
        ]
        for operation in operations:
            try:
                await execute(node, operation)
            except NotFound:
                continue
            raise AssertionError(f"{operation} did something to a namesake")
        assert not (await ask(node, Traverse(start=(nobody,)))).rows
        assert not (await ask(node, ShortestPath(source=nobody, target=target))).rows
        with suppress(NotFound):
            await ask(node, Neighbours(vertex=nobody))
            raise AssertionError("the edges of a namesake")
    await at_rest(world, watch, History())


async def create_under_taken_names(world: World) -> None:
    """All servers send the same imports concurrently while most ids are taken.

    Each import must create its entities exactly once.
    """
    with few_ids(IDS):
        watch = Watch(world)
        await at_home(world)
        steps = [
            BatchOperation(CreateNode(("Thing",), {"n": n}), f"v{n}") for n in range(CREATIONS)
        ]
        for n in range(CREATIONS - 1):
            ends = {"source_cid": f"v{n}", "target_cid": f"v{n + 1}"}
            steps.append(BatchOperation(CreateEdge("NEXT", b"", b""), None, ends))
        made: set[tuple[Digest, ...]] = set()
        for key in ("first", "second", "third"):
            tries = await asyncio.gather(*(_send(node, steps, key) for node in world.nodes))
            tries.append(await _send(world.nodes[0], steps, key))
            assert len(set(tries)) == 1, "one import has made two of something"
            made.add(tries[0])
        everything = [digest for digests in made for digest in digests]
        assert len(set(everything)) == len(everything) == 3 * (2 * CREATIONS - 1)
        assert await are_there(world.nodes[-1], *everything)
        await at_rest(world, watch, History())


async def create_until_no_name_is_free(world: World) -> None:
    """A creation that finds no free id in time gets a retryable error on every write path."""
    await at_home(world)
    with few_ids(IDS_OF_A_SMALL_WORLD):
        told: set[type[KotobaError]] = set()
        for number in range(2 * IDS_OF_A_SMALL_WORLD):
            node = world.nodes[number % len(world.nodes)]
            steps = [BatchOperation(CreateNode(("Thing",), {"n": number}))]
            for way in ("alone", "batch", "transaction"):
                try:
                    await _create(node, steps, way)
                except KotobaError as error:
                    told.add(type(error))
        assert Conflict in told
        assert told <= {Conflict, OutcomeUnknown}, told


async def _create(node: SimNode, steps: list[BatchOperation], way: str) -> None:
    if way == "alone":
        await execute(node, steps[0].operation, timeout_ms=100)
    elif way == "transaction":
        await node.ask(lambda cluster: cluster.execute_transaction(steps, timeout_ms=100))
    else:
        (outcome,) = await node.ask(lambda cluster: cluster.execute_batch(steps, timeout_ms=100))
        if isinstance(outcome, KotobaError):
            raise outcome


async def _send(node: SimNode, steps: list[BatchOperation], key: str) -> tuple[Digest, ...]:
    results = await node.ask(lambda cluster: cluster.execute_batch(steps, idempotency_key=key))
    assert all(isinstance(one, OperationResult) for one in results), results
    return tuple(one.digest for one in results if isinstance(one, OperationResult))
