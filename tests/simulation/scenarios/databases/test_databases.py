"""Tests of the life cycle of databases under faults."""

import pytest

from tests.simulation.harness.world import World, play
from tests.simulation.schedules import databases
from tests.simulation.schedules.databases import ONE_PARTITION

pytestmark = pytest.mark.simulation

SCHEDULES = [
    (databases.recreate, 4),
    (databases.drop_beside_a_quorum_that_is_cut_off, 5),
    (databases.drop_while_a_server_is_down, 3),
    (databases.drop_after_a_server_is_lost, 4),
    (databases.wipe_a_founder, 3),
    (databases.restart_with_a_catalog_from_before_the_drop, 3),
    (databases.ask_a_server_whose_catalog_lags, 3),
    (databases.lose_the_responses, 3),
    (databases.move_during_the_drop, 3),
]


@pytest.mark.slow
@pytest.mark.parametrize(("schedule", "nodes"), SCHEDULES)
def test_a_schedule_loses_and_leaves_nothing(schedule, nodes):
    play(0, schedule, nodes=nodes, config=ONE_PARTITION)


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(n, marks=pytest.mark.full) for n in range(1, 8))]
)
def test_a_drop_that_a_power_cut_interrupts_is_whole_or_absent(seed):
    play(seed, databases.crash_during_the_drop, config=ONE_PARTITION)


@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize("seed", range(8))
def test_databases_come_and_go_under_random_faults(seed):
    async def scenario(world: World) -> None:
        watch = await databases.come_and_go(world)
        assert len(set().union(*watch.life_cycle.databases_of.values())) > 2

    play(seed, scenario, nodes=3 + seed % 2, config=ONE_PARTITION)
