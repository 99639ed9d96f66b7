"""Tests that reads and writes continue after the loss of a region."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.schedules.zones import lose_a_region, lose_the_largest_region

pytestmark = pytest.mark.simulation


@pytest.mark.slow
def test_reads_and_writes_continue_after_a_region_is_lost() -> None:
    play(1, lose_a_region, nodes=6)


@pytest.mark.slow
def test_reads_and_writes_continue_after_the_largest_region_is_lost() -> None:
    play(1, lose_the_largest_region, nodes=6)
