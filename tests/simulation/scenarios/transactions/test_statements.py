"""Tests of Cypher write statements under random faults and targeted schedules."""

from dataclasses import replace

import pytest

from tests.simulation.clients.detach import HUB_LIMITS
from tests.simulation.harness.world import SIM_CONFIG, play
from tests.simulation.runs import FORGETFUL, run
from tests.simulation.schedules import statements, termination

pytestmark = pytest.mark.simulation

CONFIGS = {
    "commit_when_the_past_is_gone": FORGETFUL,
    "detach_what_is_held": replace(SIM_CONFIG, limits=HUB_LIMITS),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", statements.__all__)
def test_a_statement_commits_only_while_its_read_set_is_valid(name: str) -> None:
    play(1, getattr(statements, name), config=CONFIGS.get(name, SIM_CONFIG))


@pytest.mark.slow
def test_statements_are_strictly_serializable_under_faults() -> None:
    cypher_history = run(0, seconds=3, clients=0, bank_clients=0, cypher_clients=4).cypher_history
    assert len(cypher_history.happened) > 20


@pytest.mark.slow
@pytest.mark.parametrize("name", termination.__all__)
def test_terminations_and_batches_report_what_was_committed(name: str) -> None:
    play(1, getattr(termination, name))
