"""A transaction conflicts after a compiled read as it does after the operators."""

import pytest

from tests.seeds import SEED
from tests.simulation.schedules.column_cache import play_cached
from tests.simulation.schedules.compiled_reads import write_after_a_compiled_read

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


def test_a_write_after_a_compiled_read_conflicts_only_if_its_result_has_changed():
    play_cached(write_after_a_compiled_read, SEED)
