"""Tests that the point-read fast path gives the same guarantees as ordinary reads."""

from functools import partial

import pytest

from tests.simulation.harness.point_reads import PointReader
from tests.simulation.mutants.hunt import Everywhere, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules import strict_reads
from tests.simulation.schedules.steps import IDLE

pytestmark = pytest.mark.simulation


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [0, *map(partial(pytest.param, marks=pytest.mark.slow), range(1, 4))]
)
def test_point_reads_are_linearizable_under_all_faults(seed: int) -> None:
    assert PointReader(Whole(Plan(seconds=3)))(seed) > 20


@pytest.mark.slow
@pytest.mark.parametrize(
    "scenario",
    [
        Everywhere(strict_reads.read_what_is_being_resolved),
        Everywhere(strict_reads.read_above_a_snapshot),
        Everywhere(strict_reads.read_what_was_promised, IDLE),
    ],
    ids=lambda scenario: scenario.live.__name__,
)
def test_point_reads_follow_the_rules_of_strict_reads(scenario: Everywhere) -> None:
    PointReader(scenario)(0)
