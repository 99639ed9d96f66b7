"""Schedules for batches that look up unique keys without loading the nodes.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from typing import Any, Final
from unittest.mock import patch

from cluster_core.cluster import KotobaCluster
from cluster_core.errors import Conflict
from cluster_core.scan import local_lookup
from cluster_core.txn.resolution import IntentResolver
from tests.simulation.harness.lost_claims import leave_to_validation
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import settle

__all__ = ["commit_a_batch_after", "look_up_unresolved_keys"]

_BATCH: Final = (
    "UNWIND range(1, 41) AS k MATCH (a:P {k: k}) MATCH (b:P {k: k % 2}) "
    "MERGE (a)-[t:T]->(b) RETURN count(*), count(t.by)"
)


async def _cypher(node: SimNode, statement: str) -> Any:
    return (await node.ask(lambda cluster: cluster.execute_cypher(statement))).rows


async def _keyed(world: World) -> SimNode:
    await settle(world)
    await _cypher(node := world.nodes[0], "CREATE CONSTRAINT keyed FOR (p:P) REQUIRE p.k IS UNIQUE")
    await _cypher(node, "UNWIND range(0, 40) AS k CREATE (:P {k: k})")
    await asyncio.sleep(1)
    return node


async def _begin(cluster: KotobaCluster) -> Any:
    transaction = cluster.begin_cypher(timeout_ms=60_000)
    with patch.object(local_lookup, "UNCACHED_MIN", 1):
        return transaction, (await transaction.run(_BATCH)).rows


async def commit_a_batch_after(world: World, *rivals: str) -> None:
    """The ``rivals`` change the batch's result between its response and its commit."""
    node = await _keyed(world)
    transaction, _ = await node.ask(_begin)
    for rival in rivals:
        leave_to_validation(world)
        await _cypher(world.nodes[1], rival)
        await asyncio.sleep(2)
    try:
        await node.ask(lambda _: transaction.commit())
    except Conflict:
        return
    raise AssertionError(f"committed after a write unseen: {rivals}")


async def look_up_unresolved_keys(world: World) -> None:
    """New owners of keys are acknowledged, but their entries are still intents."""
    node = await _keyed(world)
    with patch.object(IntentResolver, "finish_later", lambda *_: None):
        await _cypher(world.nodes[1], "MATCH (p:P) WHERE p.k > 1 SET p.k = p.k + 100")
        transaction, rows = await node.ask(_begin)
    transaction.rollback()
    assert rows == [[1, 0]], f"a lookup lacks a write: {rows}"
