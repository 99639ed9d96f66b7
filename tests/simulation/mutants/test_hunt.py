"""Tests of what counts as the detection of a mutant."""

import gc
from dataclasses import replace
from functools import partial

import pytest

from cluster_core.txn.recovery import Recovery
from tests.simulation.harness.broken import BROKEN_RUNS
from tests.simulation.mutants.catalogue import CATALOGUE
from tests.simulation.mutants.guards import FaultyMutant
from tests.simulation.mutants.hunt import Mutant, Undetected, hunt

pytestmark = BROKEN_RUNS


class Scenario:
    """Fails for the seeds from 2 while it is mutated, and records its runs."""

    def __init__(self):
        self.is_mutated = False
        self.has_bug = False
        self.runs = []

    def mutate(self, patch):
        patch.setattr(self, "is_mutated", True)

    def __call__(self, seed):
        self.runs.append((seed, self.is_mutated))
        assert seed < 2 or not (self.is_mutated or self.has_bug), f"lost write {seed}"


@pytest.fixture
def mutant():
    scenario = Scenario()
    return Mutant(
        broken=scenario.mutate, area="", rule="", scenario=scenario, checker="test hunt", within=4
    )


def test_the_first_detecting_seed_is_replayed_without_the_mutant(mutant):
    assert hunt(mutant).seed == 2
    assert mutant.scenario.runs == [(0, True), (1, True), (2, True), (2, False)]


def test_mutants_of_one_scenario_and_seed_share_the_control_run(mutant):
    for first in (2, 2, 3):
        hunt(replace(mutant, first=first))
    assert [seed for seed, is_mutated in mutant.scenario.runs if not is_mutated] == [2, 3]


def test_equal_partial_scenarios_share_the_control_run(mutant):
    for _ in range(2):
        hunt(replace(mutant, scenario=partial(mutant.scenario), first=2))
    assert mutant.scenario.runs == [(2, True), (2, False), (2, True)]


def test_a_run_that_also_fails_without_the_mutant_detects_nothing(mutant):
    mutant.scenario.has_bug = True
    for _ in range(2):
        with pytest.raises(AssertionError, match="lost write 2"):
            hunt(mutant)


def test_the_failure_of_another_checker_does_not_count(mutant):
    with pytest.raises(Undetected, match="seed 3 fails 'test hunt': lost write 3"):
        hunt(replace(mutant, checker="linearizability"))


def test_a_failure_with_another_message_does_not_count(mutant):
    assert hunt(replace(mutant, message="lost write 3")).seed == 3


@pytest.mark.parametrize("checker", ["liveness", "background error", "exception"])
def test_an_unspecific_checker_needs_a_message(mutant, checker):
    with pytest.raises(ValueError, match="must state the message"):
        replace(mutant, checker=checker)


def test_a_crash_that_a_server_survives_is_not_a_liveness_failure():
    async def crash(*_):
        raise TypeError("a drifted mutant")

    (sound,) = (mutant for mutant in CATALOGUE if mutant.name == "writes_no_abort_record")
    drifted = replace(
        sound,
        broken=lambda patch: patch.setattr(Recovery, "_abort_missing", crash),
        checker="liveness",
        message="not within",
    )
    with pytest.raises(FaultyMutant, match="a drifted mutant"):
        hunt(drifted)
    gc.collect()  # the exception kept the aborted run alive
