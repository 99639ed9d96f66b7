"""Tests of the execution of JSON queries: deadlines, statistics and traversal rows."""

import asyncio
from typing import cast

import pytest

from cluster_core.errors import (
    OutcomeUnknown,
)
from cluster_core.scan.plan import (
    Comparison,
    FindNodes,
    OrderBy,
    Traverse,
)
from cluster_core.scan.results import (
    TraversedVertex,
)
from cluster_core.scan.task_context import PAUSE_AFTER
from tests.cluster_core.query.shapes import SMALL_ANSWERS, star
from tests.cluster_core.query.two_nodes import PARTITIONS, TwoNodes


@pytest.fixture
def cluster() -> TwoNodes:
    return TwoNodes()


async def test_the_deadline_is_an_error_that_names_its_bound(cluster: TwoNodes) -> None:
    star(cluster, 5)
    cluster.alpha.delay = 30
    with pytest.raises(OutcomeUnknown) as late:
        await cluster.ask(FindNodes(), timeout=0.05)
    assert late.value.extra == {"bound": "timeout_ms"}


@pytest.mark.slow
async def test_a_long_scan_yields_the_event_loop_and_can_be_cancelled() -> None:
    cluster = TwoNodes(nodes=1)
    star(cluster, 4 * PAUSE_AFTER)
    turns = 0

    async def count_turns() -> None:
        nonlocal turns
        while True:
            await asyncio.sleep(0)
            turns += 1

    other = asyncio.create_task(count_turns())
    await cluster.ask(FindNodes(where=Comparison("n", "eq", -1)))
    assert turns >= 5
    scan = asyncio.create_task(cluster.ask(FindNodes(where=Comparison("n", "eq", -1))))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert not scan.done()
    scan.cancel()
    with pytest.raises(asyncio.CancelledError):
        await scan
    other.cancel()


@pytest.mark.parametrize("order_by", [(), (OrderBy("n"),), (OrderBy("n", descending=True),)])
async def test_index_lookups_that_find_nothing_yield_the_event_loop(order_by) -> None:
    cluster = TwoNodes(nodes=1)
    cluster.finish_index(cluster.begin_index("Host", "n"))
    absent = Comparison("n", "in", list(range(0, 500, 2)))
    query = FindNodes(labels=("Host",), where=absent, order_by=order_by)
    turns = 0

    async def count_turns() -> None:
        nonlocal turns
        while True:
            await asyncio.sleep(0)
            turns += 1

    other = asyncio.create_task(count_turns())
    await cluster.ask(FindNodes(labels=("Host",), where=Comparison("n", "eq", 0)))
    baseline, turns = turns, 0
    assert not (await cluster.ask(query)).rows
    other.cancel()
    assert turns >= baseline + 250 * PARTITIONS // PAUSE_AFTER - 1


async def test_statistics_say_what_was_read_where(cluster: TwoNodes) -> None:
    star(cluster, 5)
    statistics = (await cluster.ask(FindNodes())).statistics
    assert (statistics.partitions, statistics.cluster_nodes) == (PARTITIONS, 2)
    assert statistics.scanned == 11
    assert statistics.elapsed_ms > 0
    assert statistics.index is None


async def test_via_is_the_smallest_edge_from_the_previous_depth(cluster: TwoNodes) -> None:
    start, far = [cluster.add_vertex() for _ in range(6)], cluster.add_vertex()
    edges = [cluster.add_edge(label, each, far) for each in start for label in ("K", "L")]
    for first in (start, start[::-1]):
        (row,) = (await cluster.ask(Traverse(start=tuple(first), via=True))).rows
        assert cast("TraversedVertex", row).via == min(edges)


async def test_via_is_reported_regardless_of_edge_size(cluster: TwoNodes) -> None:
    hub = cluster.add_vertex()
    edges = [cluster.add_edge("K", hub, cluster.add_vertex(), text="x" * 1_000) for _ in range(20)]
    result = await cluster.ask(Traverse(start=(hub,), via=True), limits=SMALL_ANSWERS)
    assert {cast("TraversedVertex", row).via for row in result.rows} == set(edges)


async def test_rows_at_depth_zero_are_the_start(cluster: TwoNodes) -> None:
    vertex, gone = cluster.add_vertex("A"), cluster.add_vertex()
    cluster.delete(gone)
    query = Traverse(start=(gone, vertex, vertex, b"?" * 32), min_depth=0, max_depth=0)
    (row,) = (await cluster.ask(query)).rows
    node = cluster.graph.vertices[vertex]
    assert row == TraversedVertex(node=node, depth=0, via=None)
