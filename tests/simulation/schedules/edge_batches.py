"""Fault schedules for edge batches: the failure of some edges does not affect the others."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from itertools import permutations
from typing import Any

from cluster_core.common.types import Digest
from cluster_core.errors import KotobaError, NotFound, OutcomeUnknown
from cluster_core.graph.requests.operations import BatchOperation, CreateEdge, OperationResult
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.id_collisions import few_ids
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.names import namesake
from tests.simulation.schedules.steps import are_there, at_home, at_rest, leading, silence

__all__ = [
    "bundle_namesakes",
    "bundle_what_fails",
    "commit_and_hear_nothing",
    "lose_a_participant",
]


async def bundle_what_fails(world: World) -> None:
    """In each partition one edge lacks its source and one its target. The rest commit together."""
    watch = Watch(world)
    vertices = await at_home(world)
    good = _between(vertices.values())
    bad = [edge for one in vertices.values() for edge in _between([one, namesake(one)])]
    outcomes = await _send(leading(world, 1)[0], bad + good)
    assert all(isinstance(one, NotFound) for one in outcomes[: len(bad)]), outcomes
    assert len({one.timestamp for one in _results(outcomes[len(bad) :])}) == 1, "they went alone"
    await at_rest(world, watch, History())


async def bundle_namesakes(world: World) -> None:
    """Edges of one batch have colliding ids."""
    with few_ids(100):
        watch = Watch(world)
        edges = 6 * _between((await at_home(world)).values())
        node, _ = leading(world, 1)
        made = _results(await _send(node, edges))
        assert await are_there(node, *(one.digest for one in made)), "one took another's place"
        await at_rest(world, watch, History())


async def lose_a_participant(world: World) -> None:
    """A partition's leader proposes a prepare, but its entries reach no follower."""
    watch = Watch(world)
    vertices = await at_home(world)
    node, _ = leading(world, 1)
    lost = next(group for group in vertices if leading(world, group)[0] is not node)
    edges, silent = _between(vertices.values()), silence(world)
    silent.add(lost)
    for edge, outcome in zip(edges, await _send(node, edges, timeout_ms=3_000), strict=True):
        is_concerned = vertices[lost] in (edge.source, edge.target)
        assert isinstance(outcome, KotobaError) == is_concerned, outcome
    silent.clear()
    await at_rest(world, watch, History())


async def commit_and_hear_nothing(world: World) -> None:
    """A bundle's transaction record reaches the followers only after its deadline."""
    watch = Watch(world)
    vertices = await at_home(world)
    home = next(iter(vertices))
    silent = silence(world)
    silent.add(home)
    outcomes = await _send(leading(world, home)[0], _between(vertices.values()), timeout_ms=150)
    assert all(isinstance(one, OutcomeUnknown) for one in outcomes), outcomes
    silent.clear()
    await asyncio.sleep(1.0)
    await at_rest(world, watch, History())


def _between(vertices: Collection[Digest]) -> list[CreateEdge]:
    return [CreateEdge("KNOWS", source, target) for source, target in permutations(vertices, 2)]


async def _send(
    node: SimNode, edges: list[CreateEdge], **how: Any
) -> list[OperationResult | KotobaError]:
    batch = [BatchOperation(edge) for edge in edges]
    return await node.ask(lambda cluster: cluster.execute_batch(batch, **how))


def _results(outcomes: list[OperationResult | KotobaError]) -> list[OperationResult]:
    results = [one for one in outcomes if isinstance(one, OperationResult)]
    assert results == outcomes
    return results
