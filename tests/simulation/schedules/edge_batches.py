"""Fault schedules for edge batches: the failure of some edges does not affect the others."""

import asyncio
from collections.abc import Collection, Sequence
from itertools import permutations
from typing import Any
from unittest.mock import patch

from cluster_core.common.types import Digest
from cluster_core.errors import KotobaError, NotFound, OutcomeUnknown
from cluster_core.graph.evaluation.keyed_operations import FindingOperation, MergeEdge
from cluster_core.graph.model.entities import Edge
from cluster_core.graph.requests.operations import BatchOperation, CreateEdge, OperationResult
from cluster_core.scan.plan import FindEdges
from cluster_core.txn.edge_batches import EDGES_MIN
from cluster_core.txn.participant import Participant
from cluster_core.txn.records import Prepared, PrepareItem
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.id_collisions import few_ids
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.names import namesake
from tests.simulation.schedules.steps import are_there, at_home, at_rest, leading, silence

__all__ = [
    "bundle_namesakes",
    "bundle_overlapping_merges",
    "bundle_what_fails",
    "commit_and_hear_nothing",
    "import_during_an_election",
    "import_on_slow_servers",
    "import_past_a_lost_participant",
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


async def bundle_overlapping_merges(world: World) -> None:
    """A merge without a key finds the edge that one with a key has created earlier in the batch.

    Their subjects differ, so nothing but the bundle's own check keeps them apart.
    """
    watch = Watch(world)
    edges = _between((await at_home(world)).values())
    merges = [
        FindingOperation(MergeEdge(label="TIED", source=one.source, target=one.target, key=key))
        for key in ({"since": 2020}, {})
        for one in edges
    ]
    outcomes = await leading(world, 1)[0].ask(lambda cluster: cluster.execute_batch(merges))
    merged = [one.digest for one in _results(outcomes)]
    assert merged[: len(edges)] == merged[len(edges) :], "merges have made an edge twice"
    await at_rest(world, watch, History())


async def lose_a_participant(world: World, copies: int = 1) -> None:
    """A partition's leader proposes a prepare, but its entries reach no follower."""
    watch = Watch(world)
    vertices = await at_home(world)
    node, _ = leading(world, 1)
    lost = next(group for group in vertices if leading(world, group)[0] is not node)
    edges, silent = copies * _between(vertices.values()), silence(world)
    silent.add(lost)
    for edge, outcome in zip(edges, await _send(node, edges, timeout_ms=3_000), strict=True):
        is_concerned = vertices[lost] in (edge.source, edge.target)
        assert isinstance(outcome, KotobaError) == is_concerned, outcome
    silent.clear()
    await at_rest(world, watch, History())


async def import_past_a_lost_participant(world: World) -> None:
    """The batch is long enough to be postponed."""
    await lose_a_participant(world, copies=15)


async def import_during_an_election(world: World) -> None:
    """A partition has no leader when a long batch arrives."""
    watch = Watch(world)
    vertices = await at_home(world)
    node, _ = leading(world, 1)
    lost = next(group for group in vertices if leading(world, group)[0] is not node)
    silent = silence(world)
    silent.add(lost)
    router = node.cluster.node.router
    await world.until(lambda: router.ready_leader(lost) is None, 10, "a lost leader")
    world.loop.call_later(3.5, silent.clear)
    made = _results(await _send(node, 25 * _between(vertices.values()), timeout_ms=10_000))
    assert len({result.timestamp for result in made}) <= 3, "they went alone"
    await at_rest(world, watch, History())


async def import_on_slow_servers(world: World) -> None:
    """A whole batch cannot be prepared in time, and intents outlast their abort. The client repeats
    the batch at one server after another.
    """
    watch = Watch(world)
    edges = 50 * _between((await at_home(world)).values())
    prepare, resolve, individual = Participant.prepare, Participant.resolve, set[bytes]()

    async def prepare_slowly(
        self: Participant, items: Sequence[PrepareItem], deadline: float
    ) -> list[Prepared]:
        individual.update(item.transaction for item in items if not item.bundle)
        answers = await prepare(self, items, deadline)
        if not any(answer.refused for answer in answers):
            await asyncio.sleep(0.003 * max(len(item.parts) for item in items))
        return answers

    async def resolve_slowly(*arguments: Any, **options: Any) -> Any:
        await asyncio.sleep(0.6)
        return await resolve(*arguments, **options)

    with patch.multiple(Participant, prepare=prepare_slowly, resolve=resolve_slowly):
        for node in 4 * world.nodes:
            outcomes = await _send(node, edges, idempotency_key="chunk", timeout_ms=2_000)
            if all(isinstance(outcome, OperationResult) for outcome in outcomes):
                break
    assert len(individual) < 3 * EDGES_MIN, f"{len(individual)} individual transactions"
    await at_rest(world, watch, History())
    found = await node.ask(lambda cluster: cluster.execute_query(FindEdges(limit=2 * len(edges))))
    stored = sorted(row.digest for row in found.rows if isinstance(row, Edge))
    assert stored == sorted(result.digest for result in _results(outcomes)), "not exactly once"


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
