"""Tests that reads and searches wait for exactly the intents that could change their answers."""

from functools import partial

import pytest

from tests.simulation.harness.world import play
from tests.simulation.schedules.footprints import WRITES, read_beside, search_beside_segments
from tests.simulation.schedules.large_transactions import SEGMENTED

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


@pytest.mark.parametrize(("seed", "write"), list(enumerate(WRITES)))
def test_skipped_intents_cannot_change_the_answer(seed, write):
    play(seed, partial(read_beside, write), config=SEGMENTED)


def test_the_column_cache_skips_no_intent():
    play(0, partial(read_beside, "link", from_cache=True), config=SEGMENTED)


def test_a_search_conflicts_only_with_segments_of_its_labels():
    play(0, search_beside_segments, config=SEGMENTED)
