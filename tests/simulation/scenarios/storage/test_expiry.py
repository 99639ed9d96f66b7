"""Tests on three servers that expiry deletes all due elements, and no others."""

from functools import partial

import pytest

from tests.simulation.harness.pair import in_pair
from tests.simulation.harness.world import play
from tests.simulation.schedules import expiry

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    "schedule",
    [
        expiry.renew_during_a_batch,
        expiry.end_a_policy_during_a_sweep,
    ],
)
def test_only_due_elements_are_deleted(schedule):
    play(0, schedule, config=expiry.CONFIG)


@pytest.mark.full
@pytest.mark.parametrize(
    "schedule",
    [
        expiry.restore_what_has_expired,
        expiry.label_without_a_policy,
        expiry.renew_slowly,
        expiry.renew_in_seconds,
        expiry.set_the_clock_ahead,
        partial(expiry.renew_during_a_batch, label="VISIT"),
        partial(expiry.end_a_policy_during_a_sweep, ending="DROP INDEX Session"),
        partial(expiry.end_a_policy_during_a_sweep, ending="CALL kotoba.expiry.remove('Session')"),
    ],
)
def test_only_due_elements_are_deleted_in_rarer_schedules(schedule):
    play(0, schedule, config=expiry.CONFIG)


@pytest.mark.full
@pytest.mark.parametrize("seed", range(4))
def test_renewals_survive_leader_changes(seed):
    play(seed, expiry.renew_across_leader_changes, config=expiry.CONFIG)


@pytest.mark.full
@pytest.mark.parametrize("database", ["neo4j", "shop"])
def test_a_standby_sweeps_only_after_it_takes_over(database):
    play(0, in_pair(partial(expiry.follow_and_take_over, database=database)), config=expiry.CONFIG)


@pytest.mark.full
@pytest.mark.parametrize(("database", "is_stopped"), [("neo4j", True), ("shop", False)])
def test_a_promotion_leaves_the_policies_off(database, is_stopped):
    schedule = partial(expiry.promote_without_a_renewal, database=database, is_stopped=is_stopped)
    play(0, in_pair(schedule), config=expiry.CONFIG)
