"""Tests that strict serializability holds. Its mutants are in ``mutants/of_strict_reads.py``."""

import pytest

from tests.simulation.strict import run_strict

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


@pytest.mark.parametrize("seed", [2, 6])
def test_snapshots_respect_real_time(seed: int) -> None:
    run_strict(seed)
