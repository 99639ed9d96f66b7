"""Tests of id collisions between entities whose digests share a prefix."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.runs import run
from tests.simulation.schedules.names import (
    create_under_taken_names,
    create_until_no_name_is_free,
    name_what_never_was,
)

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


def test_a_cid_with_a_colliding_id_does_not_resolve_to_another_entity() -> None:
    play(1, name_what_never_was)


@pytest.mark.parametrize("seed", range(2))
def test_a_creation_whose_cid_is_taken_gets_another_once(seed: int) -> None:
    play(seed, create_under_taken_names)


def test_a_creation_without_a_free_cid_may_be_retried() -> None:
    play(1, create_until_no_name_is_free)


@pytest.mark.parametrize("seed", range(3))
def test_invariants_hold_when_most_ids_collide(seed: int) -> None:
    run(seed, seconds=4, ids=600, detach_clients=seed)
