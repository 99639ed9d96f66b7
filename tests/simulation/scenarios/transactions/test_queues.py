"""Tests of queues under read committed: clients that never retry all get their items."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.schedules.read_committed import (
    OLDEST,
    TAKE_OLDEST,
    drain_a_queue,
    follow_many_holders_through_a_queue,
)

pytestmark = pytest.mark.simulation

TAKEN = "MATCH (j:Job) WHERE j.id IN $ids"
PROGRAMS = {
    "update": [TAKE_OLDEST],
    "delete": [f"{OLDEST} DELETE j RETURN id"],
    "update twice": [TAKE_OLDEST, f"{TAKEN} SET j.done = true"],
    "update, then delete": [TAKE_OLDEST, f"{TAKEN} DETACH DELETE j"],
    "take twice": [TAKE_OLDEST, TAKE_OLDEST],
}


@pytest.mark.parametrize(
    ("program", "items", "is_indexed", "servers"),
    [("delete", 2, True, 3), ("take twice", 1, False, 1)],
)
def test_ten_clients_drain_a_queue(program, items, is_indexed, servers):
    def scenario(world):
        return drain_a_queue(world, PROGRAMS[program], items, is_indexed=is_indexed)

    play(items, scenario, nodes=servers)


@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize("servers", [1, 3])
@pytest.mark.parametrize("is_indexed", [False, True])
@pytest.mark.parametrize("items", [1, 3, 10])
@pytest.mark.parametrize("program", PROGRAMS)
def test_every_form_of_a_queue_is_drained(program, items, is_indexed, servers):
    test_ten_clients_drain_a_queue(program, items, is_indexed, servers)


def test_a_statement_runs_again_after_each_of_many_holders():
    play(1, follow_many_holders_through_a_queue)
