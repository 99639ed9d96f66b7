"""Tests that the record cache never changes the result of a read."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.schedules.cache import IN_CHUNKS, change_what_was_read, replace_what_was_read

pytestmark = pytest.mark.simulation


@pytest.mark.slow
def test_each_kind_of_write_is_visible_and_historical_reads_are_unchanged() -> None:
    play(1, change_what_was_read, config=IN_CHUNKS)


@pytest.mark.slow
def test_data_from_an_installed_snapshot_is_visible() -> None:
    play(1, replace_what_was_read)
