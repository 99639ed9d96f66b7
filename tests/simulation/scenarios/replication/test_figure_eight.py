"""Tests of Figure 8 of the Raft paper (§5.4.2) with complete servers."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.schedules.figure_eight import EACH_ALONE, figure_eight

pytestmark = pytest.mark.simulation


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_an_entry_of_an_old_term_is_not_committed_by_counting(seed: int) -> None:
    play(seed, figure_eight, config=EACH_ALONE)
