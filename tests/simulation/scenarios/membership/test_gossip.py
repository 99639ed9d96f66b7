"""Tests of gossip failure detection: one broken link does not make a server count as dead."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.schedules.failure_detection import (
    HASTY,
    be_deaf_to_a_node,
    cut_a_pair,
    replace_the_dead,
)

pytestmark = pytest.mark.simulation


@pytest.mark.slow
def test_a_broken_link_between_two_servers_fails_neither() -> None:
    play(1, cut_a_pair, nodes=5, config=HASTY)


@pytest.mark.slow
def test_a_meta_leader_that_cannot_hear_a_server_replaces_nothing() -> None:
    play(2, be_deaf_to_a_node, nodes=5, config=HASTY)


@pytest.mark.slow
def test_only_the_dead_server_is_replaced() -> None:
    play(3, replace_the_dead, nodes=5, config=HASTY)
