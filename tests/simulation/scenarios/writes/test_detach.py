"""Tests that chunked detach-delete of a high-degree vertex is atomic under faults."""

import pytest

from tests.simulation.runs import run

pytestmark = pytest.mark.simulation


@pytest.mark.slow
@pytest.mark.parametrize("seed", [9, 10])
def test_a_hub_and_its_edges_are_deleted_atomically(seed: int) -> None:
    """Seed 9 showed that the two halves of an edge must be deleted in a fixed order."""
    made = run(seed, seconds=8, clients=2, bank_clients=1, detach_clients=2)
    assert made.hubs.seen_whole > 10
    assert made.hubs.seen_gone > 5
    assert sum(1 for hub in made.hubs.hubs if hub.gone) > 3
