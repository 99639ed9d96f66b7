"""Tests that the schema or administration commands of a transaction are atomic."""

from functools import partial

import pytest

from tests.simulation.harness.pair import in_pair
from tests.simulation.harness.world import play
from tests.simulation.schedules import commands, provisional_constraints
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


@pytest.mark.slow
@pytest.mark.parametrize("commits", [True, False])
@pytest.mark.parametrize(
    "schedule",
    [
        provisional_constraints.back_up_during_the_build,
        provisional_constraints.commit_during_a_backup,
        provisional_constraints.clone_during_the_build,
    ],
)
def test_a_copy_has_the_constraints_of_before_or_after_a_commit(schedule, commits):
    play(0, partial(schedule, commits=commits), config=ONE_PARTITION)


@pytest.mark.slow
@pytest.mark.parametrize("commits", [True, False])
def test_a_standby_replaces_its_constraints_in_one_step(commits):
    schedule = partial(provisional_constraints.follow_during_the_build, commits=commits)
    play(0, in_pair(schedule), config=ONE_PARTITION)
