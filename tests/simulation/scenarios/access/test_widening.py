"""Tests with generated histories that no ordinary operation gives anybody more access."""

from typing import Final

import pytest

from tests.simulation.schedules import access_steps
from tests.simulation.schedules.access_histories import History, run, run_seed

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

GATE_SEEDS: Final = (8, 10, 39)


def test_nobody_gains_access_by_any_kind_of_step():
    accepted = {type(step) for seed in GATE_SEEDS for step in run_seed(seed)}
    assert accepted == {*access_steps.Step.__subclasses__()}, "choose seeds that take every step"


@pytest.mark.full
@pytest.mark.parametrize("seed", sorted({*range(100)} - {*GATE_SEEDS}))
def test_nobody_gains_access_in_a_generated_history(seed):
    run_seed(seed)


def test_a_denial_that_follows_an_alias_wakes_no_grant_before_the_upgrade():
    rules = (
        access_steps.CreateUser("ada", "live", "editor"),
        access_steps.Restrict("DENY DELETE ON GRAPH shop TO editor"),
        access_steps.Restrict("DENY DELETE ON HOME GRAPH TO editor"),
        access_steps.Restrict("DENY MATCH {salary} ON GRAPH neo4j TO editor"),
    )
    switch, upgrade = access_steps.SwitchAlias("neo4j"), access_steps.Upgrade()
    accepted = run(History(0, True, (*rules, switch, upgrade, switch)))
    assert accepted == [*rules, upgrade, switch]
