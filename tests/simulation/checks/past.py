"""Checker for historical reads.

A read as of a write's timestamp must see that write, or be refused as below the GC threshold.
"""

import random
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import Timestamp
from cluster_core.errors import HistoryCollected
from cluster_core.graph.requests.operations import OperationResult
from cluster_core.scan.plan import Get
from tests.simulation.checks import models
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SimNode, World

__all__ = ["compare_past"]

_SAMPLES: Final = 40


async def compare_past(world: World, history: History) -> int:
    """Read sampled writes as of their timestamps. Return how many were still retained."""
    source = random.Random(f"{world.seed}/past")
    count = min(_SAMPLES, len(history.acknowledged))
    kept = 0
    for action, result in source.sample(history.acknowledged, count):
        kept += await _compare(source.choice(world.nodes), action, result)
    return kept


async def _compare(node: SimNode, action: Any, result: OperationResult) -> bool:
    async def ask(cluster: KotobaCluster) -> Any:
        return await cluster.execute_query(Get(cids=(result.digest,)), as_of=result.timestamp)

    name = f"{action} {result.digest[:4].hex()}, asked of {node.name} as of its time"
    try:
        rows = (await node.ask(ask)).rows
    except HistoryCollected:
        assert result.timestamp < _highest_horizon(node.world), f"{name}: refused, but kept"
        return False
    if isinstance(action, models.Delete):
        assert not rows, f"{name}: is still there"
    else:
        assert [row.version for row in rows] == [result.version], f"{name}: {rows}"
    return True


def _highest_horizon(world: World) -> Timestamp:
    """Return the highest GC threshold of any replica, because a read may have been forwarded."""
    founded = [node.founded for node in world.nodes]
    replicas = [one for node in founded if node for one in node.host.replicas.values()]
    return max(replica.horizon for replica in replicas)
