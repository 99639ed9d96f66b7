"""Tests that two transactions never both commit after holding one lock at once."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.schedules.lock_waits import LOCK
from tests.simulation.schedules.mutual_exclusion import (
    LOSSES,
    keep_a_lock_while_idle,
    lock_a_label_among_busy_holders,
    lock_a_label_over_a_held_element,
    lock_a_label_that_a_held_element_has_just_got,
    locking_labels,
    lose_a_lock_at_a_deposed_leader,
    lose_a_lock_before_the_response,
    lose_a_lock_without_notice,
    retry_a_large_statement_beside_a_holder,
)
from tests.simulation.schedules.open_transactions import INCREMENT

pytestmark = pytest.mark.simulation

every_schedule = pytest.mark.parametrize("schedule", [keep_a_lock_while_idle, *LOSSES])
either_level = pytest.mark.parametrize("isolation", ["serializable", "read-committed"])
X = "MATCH (x) WHERE elementId(x) = $x"


@every_schedule
def test_only_one_holder_of_a_lock_commits(schedule):
    play(1, schedule)


@either_level
def test_a_commit_with_changes_proves_its_locks_as_it_prepares(isolation):
    play(1, lambda world: lose_a_lock_without_notice(world, INCREMENT, isolation=isolation))


@pytest.mark.slow
@pytest.mark.full
@every_schedule
@either_level
@pytest.mark.parametrize(
    "lock", [LOCK, f"{X} SET x.n = 1", f"{X} CALL apoc.lock.read.nodes([x]) RETURN 1"]
)
def test_every_kind_of_lock_excludes(schedule, isolation, lock):
    play(2, lambda world: schedule(world, lock, isolation=isolation))


@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize(
    "schedule",
    [
        keep_a_lock_while_idle,
        lose_a_lock_without_notice,
        lose_a_lock_at_a_deposed_leader,
        lose_a_lock_before_the_response,
    ],
)
@either_level
def test_a_lock_on_a_label_excludes(schedule, isolation):
    """Every server has such a lock, so a change of leader alone does not let the rival in."""
    lock = "MATCH (n) WITH collect(n) AS all CALL apoc.lock.nodes(all) RETURN 1"
    with locking_labels(1):
        play(3, lambda world: schedule(world, lock, isolation=isolation))


@pytest.mark.slow
@pytest.mark.parametrize(
    "schedule",
    [
        lock_a_label_over_a_held_element,
        lock_a_label_that_a_held_element_has_just_got,
        lock_a_label_among_busy_holders,
    ],
)
@either_level
def test_a_lock_on_a_label_takes_turns_with_the_locks_on_its_elements(schedule, isolation):
    play(3, lambda world: schedule(world, isolation=isolation))


def test_a_large_statement_waits_only_for_the_locks_on_its_targets():
    play(3, retry_a_large_statement_beside_a_holder)
