"""Mutation tests of the simulator: each mutant is detected within a bounded number of seeds."""

import pytest

from tests.simulation.harness.broken import BROKEN_RUNS
from tests.simulation.mutants.__main__ import listing
from tests.simulation.mutants.catalogue import CATALOGUE
from tests.simulation.mutants.guards import FaultyMutant, guarded
from tests.simulation.mutants.hunt import Mutant, hunt

pytestmark = [*BROKEN_RUNS]


@pytest.mark.slow
@pytest.mark.parametrize("mutant", CATALOGUE, ids=lambda mutant: mutant.name)
def test_each_mutant_is_detected_by_its_checker(mutant: Mutant) -> None:
    assert hunt(mutant).checker == mutant.checker


def test_each_mutant_fits_the_code_that_it_patches() -> None:
    """Applies the patches without a run, so that the default tests notice a drifted mutant."""
    problems = []
    for mutant in CATALOGUE:
        try:
            with guarded(mutant.broken):
                pass
        except (FaultyMutant, AttributeError, KeyError) as error:
            problems.append(f"{mutant.name}: {error}")
    assert not problems, "\n".join(problems)


def test_each_mutant_has_a_name_and_a_rule_of_its_own() -> None:
    assert len({mutant.name for mutant in CATALOGUE}) == len(CATALOGUE)
    assert len({mutant.rule for mutant in CATALOGUE}) == len(CATALOGUE)
    assert all(mutant.broken.__doc__ for mutant in CATALOGUE)


def test_the_listing_has_each_mutant_with_its_rule() -> None:
    lines = listing(list(CATALOGUE)).splitlines()
    for mutant in CATALOGUE:
        assert f"  {mutant.name}: {mutant.rule}" in lines
