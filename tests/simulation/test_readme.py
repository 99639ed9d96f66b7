"""Tests of the examples in the simulator's README: the scenario passes and detects the mutant."""

from typing import Any

import pytest

from tests.documents import ROOT, blocks_of
from tests.simulation.harness.broken import BROKEN_RUNS
from tests.simulation.mutants.hunt import hunt

pytestmark = BROKEN_RUNS


@pytest.fixture(scope="module")
def page() -> dict[str, Any]:
    """Execute the README's Python blocks in order and return the names that they define."""
    defined: dict[str, Any] = {}
    for program in blocks_of(ROOT / "tests/simulation/README.md", "python"):
        exec(program, defined)
    return defined


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_the_readme_scenario_passes(page: dict[str, Any], seed: int) -> None:
    page["test_a_dead_leader_takes_no_acknowledged_write_along"](seed)


@pytest.mark.slow
def test_the_readme_mutant_is_detected(page: dict[str, Any]) -> None:
    (mutant,) = page["MUTANTS"]
    assert "an acknowledged write is lost" in hunt(mutant).message
