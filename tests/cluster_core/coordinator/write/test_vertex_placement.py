"""Tests of the placement of new vertices that have no Idempotency-Key."""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator
from itertools import groupby
from random import Random
from typing import cast

import pytest

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import GroupId, group_of
from cluster_core.coordinator.write.vertex_placement import (
    RUN_MAX,
    WINDOW_S,
    StickyPlacement,
    window_of,
)
from cluster_core.graph.requests.nonces import Creation, create
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.replication.router import Router
from tests.simulation.harness.loop import SimLoop

PARTITIONS = 64
NODES = ("node1", "node2", "node3")
VERTEX = CreateNode(("Person",), {"name": "Ann"})


class Leaders:
    """As much of a router as the placement asks: three nodes lead in turn."""

    node_id = "node1"
    partitions = Partitions(0, PARTITIONS)

    def __init__(self) -> None:
        self.lost: set[GroupId] = set()

    def ready_leader(self, group: GroupId) -> str | None:
        return None if group in self.lost else NODES[group % len(NODES)]

    def led_here(self) -> list[GroupId]:
        groups = map(group_of, range(PARTITIONS))
        return [group for group in groups if self.ready_leader(group) == self.node_id]


@pytest.fixture
def loop() -> Iterator[SimLoop]:
    loop = SimLoop()
    yield loop
    loop.close()


def placement_of(leaders: Leaders) -> StickyPlacement:
    return StickyPlacement(cast("Router", leaders), Random(1))


def placed_over(
    loop: SimLoop, place: Callable[[CreateNode], Creation | None], moments: int, times: int
) -> list[list[int]]:
    """The partitions of ``times`` creations in each of ``moments``."""

    async def run() -> list[list[int]]:
        seen = []
        for _ in range(moments):
            made = [place(VERTEX) for _ in range(times)]
            seen.append([one.partition for one in made if one is not None])
            await asyncio.sleep(WINDOW_S)
        return seen

    return loop.run_until_complete(run())


def test_a_placed_creation_is_determined_by_its_nonce(loop: SimLoop) -> None:
    async def run() -> None:
        made = placement_of(Leaders()).place(VERTEX)
        assert made is not None
        assert made == create(VERTEX, made.nonce, Leaders.partitions)

    loop.run_until_complete(run())


def test_a_single_creation_goes_to_a_locally_led_partition(loop: SimLoop) -> None:
    leaders = Leaders()
    moments = placed_over(loop, placement_of(leaders).place, 20, 40)
    used = {partition for moment in moments for partition in moment}
    led = {one for one in range(PARTITIONS) if leaders.ready_leader(group_of(one)) == "node1"}
    assert used == led


@pytest.mark.slow
def test_single_creations_go_in_runs_that_grow_with_the_graph(loop: SimLoop) -> None:
    (placed,) = placed_over(loop, placement_of(Leaders()).place, 1, 6_000)
    runs = [len(list(run)) for _, run in groupby(placed)]
    assert runs[:10] == [1] * 10
    assert runs[-2] == max(runs) == RUN_MAX


def test_a_run_ends_with_the_leadership_of_its_partition(loop: SimLoop) -> None:
    leaders = Leaders()
    placement = placement_of(leaders)
    (before,) = placed_over(loop, placement.place, 1, 500)
    leaders.lost = {group_of(before[-1])}
    assert before[-1] not in placed_over(loop, placement.place, 1, 10)[0]


def test_a_large_vertex_goes_to_any_locally_led_partition(loop: SimLoop) -> None:
    placement, large = placement_of(Leaders()), CreateNode((), {"text": "x" * 100_000})
    placed_over(loop, placement.place, 1, 1_000)
    (placed,) = placed_over(loop, lambda _: placement.place(large), 1, 20)
    assert len(set(placed)) > 5


def in_batches(placement: StickyPlacement, size: int) -> Callable[[CreateNode], Creation | None]:
    """Creates as a batch of ``size`` does."""
    return lambda vertex: placement.place_in(placement.for_batch(size), vertex)


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 32, 1_000])
def test_batch_creations_are_grouped_and_spread_evenly_over_partitions(
    loop: SimLoop, size: int
) -> None:
    moments = placed_over(loop, in_batches(placement_of(Leaders()), size), 640, 20)
    assert all(len(set(moment)) <= window_of(size) for moment in moments)
    counts = Counter(partition for moment in moments for partition in moment)
    assert set(counts) == set(range(PARTITIONS))
    mean = 640 * 20 / PARTITIONS
    assert all(mean / 2 < count < 2 * mean for count in counts.values()), counts


def test_simultaneous_batch_creations_go_to_at_most_two_servers(loop: SimLoop) -> None:
    leaders = Leaders()
    moments = placed_over(loop, in_batches(placement_of(leaders), 100), 12, 100)
    nodes = [{leaders.ready_leader(group_of(one)) for one in moment} for moment in moments]
    assert all(len(node) <= 2 for node in nodes)
    assert all({node} in nodes for node in NODES)


def test_partitions_without_a_leader_are_left_out(loop: SimLoop) -> None:
    leaders = Leaders()
    leaders.lost = {group_of(partition) for partition in range(0, PARTITIONS, 2)}
    placement = placement_of(leaders)
    moments = placed_over(loop, in_batches(placement, 40), 20, 40)
    assert all(partition % 2 for moment in moments for partition in moment)
    leaders.lost = {group_of(partition) for partition in range(PARTITIONS)}
    assert placed_over(loop, in_batches(placement, 1), 1, 1) == [[]]
    assert placed_over(loop, placement.place, 1, 1) == [[]]
