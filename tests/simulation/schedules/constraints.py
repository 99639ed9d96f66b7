"""Schedules for existence, type and key constraints, and for unique relationships.

Each schedule attempts violations, and ignores their refusal. The invariants find any that succeed.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.common.types import Digest
from cluster_core.cypher.errors import SchemaError
from cluster_core.errors import Conflict, ConstraintViolated, KotobaError
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteNode,
    Operation,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.txn.resolution import IntentResolver
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import at_home, at_rest, execute, held, transact

__all__ = [
    "claim_the_keys_of_an_intent",
    "create_during_writes_and_a_crash",
    "create_over_a_violation",
    "create_over_an_intent",
    "violate_behind_the_validation",
    "violate_on_every_path",
]

EXISTS: Final = "CREATE CONSTRAINT IF NOT EXISTS FOR (p:Part) REQUIRE p.n IS NOT NULL"
UNIQUE_EDGES: Final = "CREATE CONSTRAINT IF NOT EXISTS FOR ()-[f:FITS]-() REQUIRE f.k IS UNIQUE"
CONSTRAINTS: Final = (
    EXISTS,
    "CREATE CONSTRAINT IF NOT EXISTS FOR (p:Part) REQUIRE p.n IS :: INTEGER",
    "CREATE CONSTRAINT IF NOT EXISTS FOR (b:Bin) REQUIRE (b.row, b.slot) IS NODE KEY",
    "CREATE CONSTRAINT IF NOT EXISTS FOR ()-[h:HOLDS]-() REQUIRE h.n IS NOT NULL",
    UNIQUE_EDGES,
)
_REPAIRS: Final = (
    "MATCH (p:Part) SET p.n = 0",
    "MATCH (b:Bin) WHERE b.slot IS NULL DELETE b",
    "MATCH ()-[h:HOLDS]->() SET h.n = 0",
    "MATCH ()-[f:FITS]->() WITH f.k AS k, collect(f) AS same UNWIND tail(same) AS f DELETE f",
)
_MANY: Final = 40
"""Enough for a bundle, and for write sets."""


async def cypher(node: SimNode, statement: str) -> list[list[Any]]:
    return (await node.ask(lambda cluster: cluster.execute_cypher(statement))).rows


async def _batch(node: SimNode, *operations: Operation) -> None:
    steps = list(map(BatchOperation, operations))
    await node.ask(lambda cluster: cluster.execute_batch(steps))


async def _violations(node: SimNode, ends: list[Digest]) -> list[Callable[[], Awaitable[object]]]:
    """Create valid entities, and return writes that each violate one of ``CONSTRAINTS``."""
    first, *_, last = ends
    part = (await execute(node, CreateNode(("Part",), {"n": 1}))).digest
    await execute(node, CreateEdge("FITS", first, last, {"k": 0}))
    other = (await execute(node, CreateEdge("FITS", last, first, {"k": -1}))).digest
    many = f"MATCH (a {{n: 0}}) WITH a LIMIT 1 UNWIND range(0, {_MANY}) AS k"
    operations: list[Operation] = [
        CreateNode(("Part",), {}),
        CreateNode(("Bin",), {"row": 1}),
        UpdateNode(part, {"n": "one"}),
        CreateEdge("HOLDS", first, last, {}),
        CreateEdge("FITS", last, last, {"k": 0}),
        UpdateEdge(other, {"k": 0}),
    ]
    return [
        *(partial(execute, node, one) for one in operations),
        *(partial(transact, node, UpdateNode(first, {"m": 1}), one) for one in operations),
        partial(_batch, node, *[CreateEdge("HOLDS", first, last, {})] * _MANY),
        partial(_batch, node, *[CreateEdge("FITS", first, last, {"k": 0})] * _MANY),
        partial(cypher, node, "MATCH (p:Part) REMOVE p.n"),
        partial(cypher, node, f"UNWIND range(0, {_MANY}) AS k CREATE (:Part {{n: nullIf(k, 3)}})"),
        partial(cypher, node, f"{many} CREATE (a)-[:FITS {{k: k}}]->(a)"),
    ]


async def violate_on_every_path(world: World) -> None:
    """Operations, transactions, bundles and write sets meet ready constraints."""
    watch, node = Watch(world), world.nodes[0]
    violations = await _violations(node, list((await at_home(world)).values()))
    for statement in CONSTRAINTS:
        await cypher(node, statement)
    for violate in violations:
        with suppress(ConstraintViolated):
            await violate()
    await at_rest(world, watch, History())


async def create_during_writes_and_a_crash(world: World) -> None:
    """Constraints are created while clients violate and repair them, and a server crashes."""
    watch, random = Watch(world), world.random
    writer, creator, victim = random.sample(world.nodes, 3)
    ends = list((await at_home(world)).values())
    violations = await _violations(writer, ends)

    async def write() -> None:
        for violate in random.sample(violations, 8):
            for step in (violate, *(partial(cypher, writer, one) for one in _REPAIRS)):
                with suppress(KotobaError, ProcessDied):
                    await step()

    async def create(statement: str) -> None:
        while not writing.done():
            with suppress(KotobaError):
                await cypher(creator, statement)
                return

    writing = asyncio.ensure_future(write())
    creating = asyncio.gather(*map(create, CONSTRAINTS))
    await asyncio.sleep(random.uniform(0.05, 0.4))
    await victim.crash()
    await asyncio.sleep(random.uniform(0.0, 2.0))
    victim.start()
    await asyncio.gather(writing, creating)
    await world.until_ready()
    for statement in _REPAIRS:
        await cypher(creator, statement)
    await asyncio.sleep(3.0)  # a conflicted constraint is validated again
    for statement in CONSTRAINTS:
        await cypher(creator, statement)
    await at_rest(world, watch, History())


async def create_over_a_violation(world: World) -> None:
    """The violating entities exist before their constraints."""
    watch, node = Watch(world), world.nodes[0]
    first, *_, last = (await at_home(world)).values()
    await execute(node, CreateNode(("Part",), {}))
    for ends in ((first, last), (last, first)):
        await execute(node, CreateEdge("FITS", *ends, {"k": 0}))
    for statement in (EXISTS, UNIQUE_EDGES):
        with suppress(SchemaError):
            await cypher(node, statement)
    await at_rest(world, watch, History())
    assert not await cypher(node, "SHOW CONSTRAINTS")


async def create_over_an_intent(world: World) -> None:
    """The violating entity is in a committed transaction that its partition has not resolved."""
    watch, node = Watch(world), world.nodes[0]
    first, *_, last = (await at_home(world)).values()
    with held(IntentResolver, "finish"):
        await transact(node, UpdateNode(first, {"n": 1}), UpdateNode(last, {"n": None}, ("Part",)))
        creating = asyncio.ensure_future(cypher(node, EXISTS))
        await asyncio.sleep(0.5)
    with suppress(SchemaError):
        await creating
    await at_rest(world, watch, History())


async def violate_behind_the_validation(world: World) -> None:
    """Violating writes arrive when the partitions are validated, but have not logged READY."""
    watch, node = Watch(world), world.nodes[0]
    vertices = list((await at_home(world)).values())
    await transact(node, *(UpdateNode(one, {}, ("Part",)) for one in vertices))
    with held(PartitionIndexes, "_log_valid") as validated:
        creating = asyncio.ensure_future(cypher(node, EXISTS))
        await world.until(lambda: len(validated) == len(vertices), 5, "all are validated")
        for vertex in vertices:
            with suppress(ConstraintViolated):
                await execute(node, UpdateNode(vertex, {"n": None}))
    await creating
    await at_rest(world, watch, History())


async def claim_the_keys_of_an_intent(world: World) -> None:
    """Keys name edges that are committed but not yet stored, and later edges that are deleted."""
    watch, node = Watch(world), world.nodes[0]
    home, source, *_, other = (await at_home(world)).values()
    await cypher(node, UNIQUE_EDGES)

    def edges(end: Digest) -> list[Operation]:
        return [CreateEdge("FITS", end, end, {"k": k}) for k in range(12)]

    async def attempt(edge: Operation) -> None:
        with suppress(Conflict, ConstraintViolated):
            await execute(node, edge)

    with held(IntentResolver, "resolve"):  # only the home partition resolves its keys
        await transact(node, UpdateNode(home, {"n": 1}), *edges(source))
        attempts = asyncio.gather(*map(attempt, edges(other)))
        await asyncio.sleep(0.5)
    await attempts
    await at_rest(world, watch, History())
    await execute(node, DeleteNode(source, detach=True))
    await transact(node, *edges(other))
    await at_rest(world, watch, History())
