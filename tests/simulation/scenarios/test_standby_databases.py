"""Tests of a standby whose primary has several databases."""

from __future__ import annotations

import pytest

from tests.simulation.harness.pair import in_pair
from tests.simulation.harness.world import play
from tests.simulation.schedules import standby_databases as schedules
from tests.simulation.schedules.steps import TWO_PARTITIONS

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

SCHEDULES = [
    schedules.follow_changing_databases,
    schedules.follow_a_restore,
    schedules.follow_quiet_and_stalled_databases,
    schedules.switch_while_a_database_is_behind,
    schedules.cancel_a_switch,
    schedules.promote_during_a_copy,
    schedules.follow_with_an_old_standby,
]


@pytest.mark.parametrize("schedule", SCHEDULES)
def test_a_standby_of_one_server_covers_all_databases(schedule) -> None:
    play(1, in_pair(schedule), config=TWO_PARTITIONS, nodes=1)


@pytest.mark.full
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("schedule", SCHEDULES)
def test_a_standby_cluster_covers_all_databases(schedule, seed: int) -> None:
    play(seed, in_pair(schedule), config=TWO_PARTITIONS)
