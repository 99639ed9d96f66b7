"""Tests of commits whose predicate reads are checked by a validation round."""

from __future__ import annotations

import pytest

from cluster_core.errors import Conflict, NoLeader, Outdated
from cluster_core.txn.atomic import UNLOCKED_ATTEMPTS
from cluster_core.txn.validation_round import ValidationRounds
from tests.simulation.harness.world import World, play
from tests.simulation.schedules.predicates import merge_equal_values, searching
from tests.simulation.schedules.steps import FIVE_PARTITIONS, leading

pytestmark = pytest.mark.simulation


def commands(world: World) -> dict[int, int]:
    return {group: leading(world, group)[1].commands_applied for group in world.groups if group}


def test_a_search_logs_nothing_outside_the_written_partition() -> None:
    async def scenario(world: World) -> None:
        async with searching(world) as search:
            before = commands(world)
            assert await search.commit()
        assert commands(world) == before | {search.home: before[search.home] + 2}

    play(1, scenario, config=FIVE_PARTITIONS)


@pytest.mark.parametrize("error", [Conflict, NoLeader, Outdated])
def test_predicates_are_locked_after_failed_rounds(monkeypatch, error) -> None:
    rounds = []

    def fail(self, read_sets, deadline, **how):
        rounds.append(how["commit"])
        raise error("on purpose")

    async def scenario(world: World) -> None:
        async with searching(world) as search:
            monkeypatch.setattr(ValidationRounds, "validate", fail)
            assert await search.commit()

    play(1, scenario, config=FIVE_PARTITIONS)
    assert len(rounds) == UNLOCKED_ATTEMPTS


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [3, 5])
def test_concurrent_merges_of_a_value_all_succeed_and_create_one_node(nodes: int) -> None:
    play(2, merge_equal_values, nodes=nodes, config=FIVE_PARTITIONS)
