"""Tests edge expansion on local replicas."""

import asyncio
import random

import pytest

from cluster_core.common.types import id_of
from cluster_core.scan import local_expand, task_context
from cluster_core.scan.host import ReadPoint
from cluster_core.scan.local import run_task
from cluster_core.scan.tasks import Budget, ExpandResult, ExpandTask
from cluster_core.storage import cache
from tests.cluster_core.query.two_nodes import TwoNodes


async def expand(cluster: TwoNodes, task: ExpandTask, at: int) -> ExpandResult:
    result = await run_task(task, cluster.alpha, ReadPoint(at), Budget(10_000, 10_000))
    assert isinstance(result, ExpandResult)
    result.scanned = 0
    return result


def tangle() -> TwoNodes:
    """With loops, parallel edges and deleted ones; always the same."""
    cluster, draw = TwoNodes(nodes=1), random.Random(1)
    vertices = [cluster.add_vertex() for _ in range(5)]
    for _ in range(60):
        edge = cluster.add_edge(draw.choice(["A", "AB", "B"]), *draw.choices(vertices, k=2))
        if draw.random() < 0.2:
            cluster.delete(edge)
    return cluster


@pytest.mark.parametrize("limit", [1, 2, 7, 500])
@pytest.mark.parametrize("labels", [None, ["B", "A"]])
@pytest.mark.parametrize("ways", [(True, False), (False, True), (True, True)])
async def test_cached_and_engine_expansions_return_the_same_chunks(
    monkeypatch: pytest.MonkeyPatch, ways: tuple[bool, bool], labels: list[str] | None, limit: int
) -> None:
    monkeypatch.setattr(local_expand, "CACHE_LIMIT_MIN", 1)
    monkeypatch.setattr(cache, "PAIRS_MAX", 15)  # some are hubs
    cluster, cold = tangle(), tangle()
    cold.alpha.keep_cached(0)
    for at in (sorted(cluster.snapshots)[-5], cluster.now):
        vertices, after = list(map(id_of, cluster.graph.vertices)), b""
        while vertices:
            task = ExpandTask(
                list(map(cluster.home, vertices)), vertices, *ways, labels, limit, after
            )
            piece = await expand(cluster, task, at)
            assert piece == await expand(cold, task, at)
            vertices, after = [] if piece.next is None else vertices[piece.next :], piece.after
    assert cluster.alpha.record_cache.hits


async def test_an_edge_whose_deletion_completes_during_a_yield_is_not_returned(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A deletion in chunks has committed below the read; its last chunk and its end come late."""
    cluster = TwoNodes(nodes=1)
    leaf, hub = cluster.add_vertex(), cluster.add_vertex()
    for _ in range(task_context.PAUSE_AFTER):
        cluster.add_edge("K", leaf, hub)
    held = {id_of(hub)}
    monkeypatch.setattr(cluster.alpha, "detaching", lambda _: held)
    asyncio.get_running_loop().call_soon(cluster.delete, hub)
    asyncio.get_running_loop().call_soon(held.clear)
    task = ExpandTask([cluster.home(leaf)], [id_of(leaf)], False, True, None, 1_000)
    assert (await expand(cluster, task, 1 << 60)).outs.fars == []
