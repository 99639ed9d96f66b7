"""Availability: a liveness invariant that holds *during* a lasting network fault.

From ``GRACE_S`` after the fault on, every request succeeds at each server that reaches a majority
by any path, and no leadership changes. Every other server refuses at once, with an error that says
that nothing was executed.
"""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import Digest
from cluster_core.errors import KotobaError, Unavailable
from cluster_core.graph.requests.operations import BatchOperation, UpdateNode
from cluster_core.scan.plan import Get
from cluster_core.server.health import readiness_of
from tests.simulation.harness.world import SimNode, World

__all__ = ["GRACE_S", "majority_of", "refuse_requests", "require_service", "serve_requests"]

GRACE_S: Final = 10.0

_AT_ONCE_S: Final = 0.1
_EVERY_S: Final = 0.3


def majority_of(world: World) -> list[SimNode]:
    """Return the live servers that intact links connect to a majority, if there is one."""
    cut, alive = world.network.is_cut, [node for node in world.nodes if node.alive]
    for first in alive:
        reached = [first]
        for node in reached:
            reached += [
                other
                for other in alive
                if other not in reached
                and not cut(node.address, other.address)
                and not cut(other.address, node.address)
            ]
        if 2 * len(reached) > len(world.nodes):
            return reached
    return []


def _requests(vertices: Sequence[Digest]):
    """A read and a write of each API, over all partitions."""
    updates = [BatchOperation(UpdateNode(digest, {"probe": 1})) for digest in vertices]

    async def json_read(cluster: KotobaCluster) -> None:
        assert len((await cluster.execute_query(Get(cids=vertices))).rows) == len(vertices)

    return {
        "a JSON query": json_read,
        "a transaction": lambda cluster: cluster.execute_transaction(updates),
        "a Cypher read": lambda cluster: cluster.execute_cypher("MATCH (n) RETURN count(n.n)"),
        "a Cypher write": lambda cluster: cluster.execute_cypher("MATCH (n) SET n.probe = 2"),
    }


async def serve_requests(world: World, vertices: Sequence[Digest], at: Collection[SimNode]) -> None:
    for node in at:
        for name, request in _requests(vertices).items():
            try:
                await node.ask(request)
            except KotobaError as error:
                raise AssertionError(f"{node.name} does not serve {name}: {error}") from None
        assert readiness_of(node.cluster.observed).is_ready, f"{node.name} is not ready"


async def refuse_requests(world: World, requests: Mapping[str, Any], node: SimNode) -> None:
    faults = []
    for name, request in requests.items():
        began, outcome = world.loop.time(), None
        try:
            await node.ask(request)
        except KotobaError as error:
            outcome = error
        if not isinstance(outcome, Unavailable):
            faults.append(f"{node.name} answers {name} with {outcome!r}")
        if world.loop.time() - began >= _AT_ONCE_S:
            faults.append(f"{node.name} keeps {name} waiting")
    assert not faults, "\n".join(faults)


async def require_service(world: World, vertices: Sequence[Digest], seconds: float) -> None:
    """Check the invariant for ``seconds``. The fault must have begun ``GRACE_S`` ago."""
    serving, end = majority_of(world), world.loop.time() + seconds
    before = _terms(serving)
    while world.loop.time() < end:
        await serve_requests(world, vertices, serving)
        for node in world.nodes:
            if node.alive and node not in serving:
                await refuse_requests(world, _requests(vertices), node)
        await asyncio.sleep(_EVERY_S)
    assert _terms(serving) == before, "leaderships are flapping"


def _terms(nodes: Collection[SimNode]) -> list[dict[int, int]]:
    hosts = (node.cluster.node.host for node in nodes)
    return [
        {group: replica.raft.term for group, replica in host.replicas.items()} for host in hosts
    ]
