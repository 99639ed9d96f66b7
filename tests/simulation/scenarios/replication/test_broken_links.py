"""Servers stay available while links are broken, and one that is cut off says so at once."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.schedules import broken_links

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize(
    ("schedule", "nodes"),
    [
        ("keep_a_chain", 3),
        ("keep_a_chain", 5),
        ("keep_a_tree", 5),
        ("isolate_a_server", 3),
        ("isolate_a_server", 5),
        ("shake_a_link", 3),
        ("catch_up_through_a_tunnel", 3),
        ("send_numbered_frames", 3),
    ],
)
def test_a_connected_majority_keeps_serving(schedule, nodes, seed):
    play(seed, getattr(broken_links, schedule), nodes=nodes)


@pytest.mark.parametrize("nodes", [3, 5])
@pytest.mark.parametrize("seed", range(6))
def test_reads_in_flight_at_a_server_that_is_cut_off_may_be_retried(seed, nodes):
    play(seed, broken_links.cut_off_waiting_reads, nodes=nodes)


@pytest.mark.parametrize(("seed", "nodes"), [(0, 3), (5, 5)])
def test_a_server_that_is_cut_off_holds_no_commit_until_its_timeout(seed, nodes):
    play(seed, broken_links.cut_off_waiting_commits, nodes=nodes)


@pytest.mark.parametrize("nodes", [3, 5])
def test_a_server_that_is_cut_off_refuses_every_kind_of_request_at_once(nodes):
    play(0, broken_links.ask_a_cut_off_server, nodes=nodes)


def test_the_outcome_is_unknown_if_a_server_is_cut_off_after_declaring_a_constraint():
    play(0, broken_links.cut_off_during_a_build)
