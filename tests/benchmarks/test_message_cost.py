"""Tests the cluster size benchmark on small simulated clusters."""

import pytest

from tests.simulation.measurements.message_cost import Idle, idle_lines, simulate, simulated_lines

pytestmark = pytest.mark.simulation


@pytest.mark.slow
def test_a_read_costs_the_same_in_a_larger_cluster() -> None:
    small, large = simulate(3, partitions=1), simulate(6, partitions=1)
    assert 2 < small.read < 3, "a follower asks its leader, a leader both followers"
    assert large.read < 7, "and a node with a replica, where the one that was asked has none"
    assert large.idle_frames < 2.5 * small.idle_frames
    assert len(simulated_lines([small, large])) == 3


def test_idle_server_measurements_are_reported() -> None:
    assert idle_lines(Idle([1.0, 2.0], [4.0])) == [
        "an idle server of three takes 1.5 % of a core, and 4.0 % while another one is dead"
    ]
