"""Tests that the schema or administration commands of a transaction are atomic."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.schedules import commands
from tests.simulation.schedules.databases import ONE_PARTITION

pytestmark = pytest.mark.simulation


@pytest.mark.parametrize(
    "schedule",
    [
        commands.commit_and_roll_back,
        commands.violate_before_the_commit,
        commands.crash_after_building,
    ],
)
def test_all_commands_of_a_transaction_take_effect_or_none(schedule):
    play(0, schedule, config=ONE_PARTITION)


@pytest.mark.full
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(
    "schedule",
    [commands.race_with_other_commands, commands.commit_under_faults, commands.commit_in_chaos],
)
def test_commands_are_atomic_under_races_and_faults(schedule, seed):
    play(seed, schedule, config=ONE_PARTITION)
