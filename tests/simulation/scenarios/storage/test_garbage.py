"""Garbage collection leaves nothing, and its work follows the changes, not the graph's size."""

import asyncio

import pytest

from cluster_core.replication.evaluation import Draft
from cluster_core.replication.mvcc_gc import GcPass
from tests.simulation.harness.world import World, play
from tests.simulation.schedules import garbage
from tests.simulation.schedules.garbage import CONFIG, RETENTION_S, cypher
from tests.simulation.schedules.restoring import backed_up, begin, come_to
from tests.simulation.schedules.steps import settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

NODES = 1_000
PAIRS = 2 * NODES
"""What one full pass over all partitions reads: a record and a label entry for each node."""


@pytest.fixture
def examined(monkeypatch: pytest.MonkeyPatch) -> list[tuple[bool, int, bool]]:
    """For each step: whether its pass is full, the pairs examined, and whether more follow."""
    step, steps = GcPass.step, []

    def counted(self: GcPass) -> bool:
        has_more = step(self)
        steps.append((self._is_full, self.looked_at, has_more))
        return has_more

    monkeypatch.setattr(GcPass, "step", counted)
    return steps


async def populate(world: World) -> None:
    await settle(world)
    await cypher(world.nodes[0], f"UNWIND range(1, {NODES}) AS i CREATE (:N {{id: i}})")
    await asyncio.sleep(RETENTION_S + 2)


@pytest.mark.parametrize("way", ["log", "snapshot", "load"])
def test_no_garbage_is_left(way: str) -> None:
    play(1, getattr(garbage, f"garbage_by_{way}"), config=CONFIG)


@pytest.mark.full
@pytest.mark.parametrize("way", ["snapshot", "load"])
def test_no_garbage_from_an_earlier_release_is_left(way: str) -> None:
    play(1, getattr(garbage, f"garbage_by_older_{way}"), config=CONFIG)


@pytest.mark.full
def test_no_full_pass_follows_a_snapshot(examined) -> None:
    play(1, garbage.garbage_by_snapshot, config=CONFIG)
    assert sum(pairs for is_full, pairs, _ in examined if not is_full) > 0
    assert sum(pairs for is_full, pairs, _ in examined if is_full) == 0


def test_collection_reads_only_what_has_changed_also_after_a_restart(examined) -> None:
    async def scenario(world: World) -> None:
        await populate(world)
        await world.nodes[0].crash()
        examined.clear()
        await settle(world, RETENTION_S)
        assert len(examined) > 4 * len(world.partitions), "the GC thresholds have moved"
        assert sum(pairs for _, pairs, _ in examined) == 0
        await cypher(world.nodes[0], "MATCH (n:N) WHERE n.id <= 12 SET n.seen = true")
        await asyncio.sleep(RETENTION_S + 2)
        assert 2 * 12 <= sum(pairs for _, pairs, _ in examined) <= 12 * 12

    play(1, scenario, nodes=1, config=CONFIG)


@pytest.mark.full
def test_collection_does_not_visit_the_entries_of_a_backfill(examined) -> None:
    async def scenario(world: World) -> None:
        await populate(world)
        examined.clear()
        await cypher(world.nodes[0], "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE")
        await cypher(world.nodes[0], "CREATE INDEX FOR (n:N) ON (n.rank)")
        await cypher(world.nodes[0], "CALL db.awaitIndexes()")
        await asyncio.sleep(RETENTION_S + 2)
        assert examined
        assert sum(pairs for _, pairs, _ in examined) == 0

    play(1, scenario, nodes=1, config=CONFIG)


@pytest.mark.full
def test_no_full_pass_follows_a_load(examined) -> None:
    async def scenario(world: World) -> None:
        await backed_up(world)
        await begin(world.nodes[0])
        await come_to(world, "done")
        await world.nodes[0].crash()
        examined.clear()
        await settle(world, 2 * RETENTION_S)
        assert examined
        assert not any(is_full for is_full, _, _ in examined)

    play(1, scenario, config=CONFIG)


def test_a_load_that_an_earlier_release_began_is_read_once_after_the_retention(
    examined, monkeypatch
) -> None:
    monkeypatch.setattr(Draft, "declare_no_garbage", lambda _: None)

    async def scenario(world: World) -> None:
        await backed_up(world)
        await begin(world.nodes[0])
        await come_to(world, "done")
        examined.clear()
        await asyncio.sleep(RETENTION_S / 2)
        assert examined
        assert not any(is_full for is_full, _, _ in examined)
        await asyncio.sleep(2 * RETENTION_S)
        assert sum(is_full and not has_more for is_full, _, has_more in examined) == len(
            world.partitions
        )

    play(1, scenario, nodes=1, config=CONFIG)
