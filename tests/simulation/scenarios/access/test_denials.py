"""Tests on three servers that denials survive drops, backups, restores and switchovers."""

from functools import partial

import pytest

from tests.simulation.harness.pair import in_pair
from tests.simulation.harness.world import play
from tests.simulation.schedules import denials

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize(
        "denied",
        [denials.READING, pytest.param(denials.WRITING, marks=pytest.mark.full)],
        ids=["reading", "writing"],
    ),
]


@pytest.mark.parametrize(
    "schedule",
    [
        denials.drop_and_create,
        denials.clone_an_earlier_backup,
        denials.clone_a_live_database,
        denials.restore_elsewhere_under_another_name,
        denials.restore_over_namesakes,
        denials.restore_all_rules,
        denials.restore_a_moment_before_the_denial,
    ],
)
def test_no_denial_is_lost(schedule, denied):
    play(0, partial(schedule, denied=denied), config=denials.CONFIG)


@pytest.mark.full
def test_a_standby_opens_a_clone_only_with_its_denials(denied):
    schedule = partial(denials.clone_while_the_standby_is_stalled, denied=denied)
    play(0, in_pair(schedule), config=denials.CONFIG)


@pytest.mark.full
def test_only_a_standby_that_knows_denials_follows_and_takes_over(denied):
    schedule = partial(denials.follow_upgrade_and_switch, denied=denied)
    play(0, in_pair(schedule), config=denials.CONFIG)
