"""Tests of dropping constraints under targeted schedules."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.schedules import drops

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


@pytest.mark.parametrize("name", drops.__all__)
def test_a_drop_ends_its_own_constraint_everywhere(name: str) -> None:
    schedule = getattr(drops, name)
    play(1, schedule, nodes=5 if schedule is drops.drop_before_a_server_hears else 3)
