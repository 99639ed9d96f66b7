"""Tests of segmented transactions under crashes and targeted schedules."""

import pytest

from cluster_core.coordinator.statements.execution import retry
from cluster_core.coordinator.write import paged_items
from cluster_core.txn import read_validation
from tests.simulation.harness.world import play
from tests.simulation.runs import run
from tests.simulation.schedules import large_transactions as schedules
from tests.simulation.schedules import statements

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(paged_items, "PAGE_BYTES", 1_000)
    monkeypatch.setattr(read_validation, "WALKED_PER_TURN", 2)


@pytest.fixture
def all_segmented(monkeypatch):
    monkeypatch.setattr(retry, "needs_segments", lambda *_: True)


@pytest.mark.parametrize("seed", range(8))
def test_a_crash_at_any_step_leaves_all_or_nothing(seed):
    play(seed, schedules.crash_at_each_step, config=schedules.SEGMENTED)


@pytest.mark.parametrize(
    "name", ["commit_after_a_new_edge", "finish_without_the_coordinator", "prepare_slowly"]
)
def test_a_segmented_transaction_is_atomic_and_isolated(name):
    play(1, getattr(schedules, name), config=schedules.SEGMENTED)


def test_a_commit_may_be_retried_for_longer_than_the_transaction_horizon():
    play(1, schedules.retry_beyond_the_horizon, config=schedules.SHORT_HORIZON)


@pytest.mark.usefixtures("all_segmented")
@pytest.mark.parametrize(
    "name", ["commit_after_a_write", "commit_beside_a_write_in_flight", "write_at_a_new_leader"]
)
def test_segments_validate_and_lock_every_kind_of_read(name):
    play(1, getattr(statements, name))


def test_segmented_statements_are_strictly_serializable_under_faults():
    done = run(
        0,
        seconds=4,
        clients=0,
        bank_clients=0,
        detach_clients=1,
        cypher_clients=3,
        large_statements=True,
    )
    assert len(done.cypher_history.happened) > 20
    assert done.segmented > 5
