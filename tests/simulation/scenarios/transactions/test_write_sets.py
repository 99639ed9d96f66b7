"""Tests of write sets under targeted schedules and random faults."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.runs import run
from tests.simulation.schedules import write_sets as schedules
from tests.simulation.schedules.lock_waits import YIELD

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


@pytest.mark.parametrize("name", schedules.__all__)
def test_a_write_set_commits_only_while_its_assumptions_hold(name: str) -> None:
    """Only under ``yield`` can a write overtake a statement that has locked its targets."""
    play(1, getattr(schedules, name), config=YIELD)


def test_write_sets_are_strictly_serializable_under_faults() -> None:
    cypher_history = run(0, seconds=3, clients=0, bank_clients=0, cypher_clients=4).cypher_history
    assert len(cypher_history.happened) > 20
