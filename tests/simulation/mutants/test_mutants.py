"""Mutation tests of the simulator: each mutant is detected within a bounded number of seeds.

Slow mutants run only in ``make sim-mutants``.
"""

from __future__ import annotations

import pytest

from tests.simulation.harness.broken import BROKEN_RUNS
from tests.simulation.mutants.__main__ import listing
from tests.simulation.mutants.catalogue import CATALOGUE
from tests.simulation.mutants.hunt import Mutant, hunt

pytestmark = [*BROKEN_RUNS]


@pytest.mark.slow
@pytest.mark.parametrize(
    "mutant", [one for one in CATALOGUE if one.quick], ids=lambda mutant: mutant.name
)
def test_each_mutant_is_detected(mutant: Mutant) -> None:
    found = hunt(mutant, print)
    assert found.sighting is not None, f"no run of {found.runs} noticed"


def test_each_mutant_has_a_name_and_a_rule_of_its_own() -> None:
    assert len({mutant.name for mutant in CATALOGUE}) == len(CATALOGUE)
    assert len({mutant.rule for mutant in CATALOGUE}) == len(CATALOGUE)
    assert all(mutant.broken.__doc__ for mutant in CATALOGUE)


def test_the_listing_has_each_mutant_with_its_rule() -> None:
    lines = listing(list(CATALOGUE)).splitlines()
    for mutant in CATALOGUE:
        assert f"  {mutant.name}: {mutant.rule}" in lines
