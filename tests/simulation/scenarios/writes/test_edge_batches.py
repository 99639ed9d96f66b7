"""Tests of edge batches under random faults and targeted schedules."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.runs import run
from tests.simulation.schedules import edge_batches

pytestmark = pytest.mark.simulation


@pytest.mark.slow
@pytest.mark.parametrize("name", edge_batches.__all__)
def test_each_edge_of_a_batch_has_its_own_outcome(name: str) -> None:
    play(1, getattr(edge_batches, name))


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "nodes", "ids"), [(0, 3, 0), (1, 5, 0), (4, 3, 2_000)])
def test_stored_edges_match_their_responses_under_faults(seed: int, nodes: int, ids: int) -> None:
    made = run(
        seed, nodes=nodes, seconds=5, clients=0, bank_clients=0, edge_batch_clients=3, ids=ids
    )
    assert made.edge_history.bundled


@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize("seed", range(4))
def test_postponed_edges_match_their_responses_under_faults(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cluster_core.txn.edge_batches.FEW_EDGES", 8)
    made = run(seed, seconds=5, clients=0, bank_clients=0, edge_batch_clients=3)
    assert made.edge_history.bundled
