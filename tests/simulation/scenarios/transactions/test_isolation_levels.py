"""Tests of both isolation levels together. The mutants' control runs play the other schedules."""

import pytest

from tests.simulation.checks.isolation_levels import Transaction
from tests.simulation.harness.world import play
from tests.simulation.runs import run
from tests.simulation.schedules import lost_locks, read_committed
from tests.simulation.schedules.lock_waits import YIELD

pytestmark = pytest.mark.simulation


def levels_of(made):
    """Return whether each explicit transaction that has committed was read committed."""
    committed = made.isolation_history.happened
    return [past.is_read_committed for past in committed if isinstance(past, Transaction)]


def test_both_levels_keep_their_guarantees_while_locks_are_dropped():
    made = run(1, seconds=3, clients=0, bank_clients=0, isolation_clients=2, only=("pause",))
    assert any(line.endswith("are dropped") for line in made.world.trace)
    assert set(levels_of(made)) == {False, True}


def test_a_deletion_that_lost_its_locks_leaves_no_dangling_relationship():
    play(0, lost_locks.delete_a_node_that_gets_a_link, config=YIELD)


def test_the_next_holder_of_a_lock_sees_a_commit_that_is_not_yet_acknowledged():
    play(0, read_committed.follow_a_commit_in_flight)
