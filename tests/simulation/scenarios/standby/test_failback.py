"""Tests that removed credentials stay removed when two clusters change roles."""

import pytest

from tests.simulation.harness.pair import in_pair
from tests.simulation.harness.world import play
from tests.simulation.schedules import failback

pytestmark = pytest.mark.simulation


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.full)])
@pytest.mark.parametrize(
    "schedule",
    [
        failback.fail_over_and_back,
        failback.remove_beside_a_fenced_cluster,
        failback.follow_with_removed_credentials,
        failback.revoke_during_a_switch,
    ],
)
def test_what_was_removed_stays_removed(schedule, nodes):
    play(0, in_pair(schedule), nodes=nodes, config=failback.CONFIG)


def test_an_emptied_primary_is_not_fenced_again():
    play(0, in_pair(failback.empty_before_the_fence_is_seen), nodes=1, config=failback.CONFIG)
