"""Tests of bounded staleness: no snapshot is reported younger than it is."""

import pytest

from cluster_core.common.hlc import HybridClock
from cluster_core.coordinator.read import staleness
from cluster_core.coordinator.read.staleness import StalenessBound
from cluster_core.replication.clock_skew import VerifiedWallClock


class Clocks:
    def __init__(self) -> None:
        self.steady = 100.0
        self.wall = 1_000_000

    def wall_ms(self) -> int:
        return self.wall

    def steady_s(self) -> float:
        return self.steady

    uptime_s = steady_s

    def advance(self, milliseconds: int) -> None:
        self.steady += milliseconds / 1000
        self.wall += milliseconds


class Node:
    def __init__(self, size: int, quorum: int) -> None:
        self.clocks = Clocks()
        self.clock = HybridClock(self.clocks)
        wall = VerifiedWallClock(self.clocks)
        self.staleness_bound = StalenessBound(
            self.clock, wall, size=lambda: size, quorum=lambda: quorum
        )
        self.asked = 0

    def ask(self) -> int:
        """Ask all servers again, and return the number of the request."""
        self.asked += 1
        self.staleness_bound.ask(self.asked)
        return self.asked


def test_staleness_is_unknown_before_a_quorum_responds() -> None:
    node = Node(size=5, quorum=2)
    asked = node.ask()
    node.staleness_bound.hear("a", asked, 10)
    node.staleness_bound.hear("b", asked, 30)
    node.staleness_bound.hear("b", asked, 30)
    assert node.staleness_bound.of(100) is None
    assert node.staleness_bound.oldest_within(1_000_000) is None
    node.staleness_bound.hear("c", asked, 20)
    assert (node.staleness_bound.of(29), node.staleness_bound.of(30)) == (None, 0)


def test_staleness_is_measured_from_the_request_not_the_response() -> None:
    node = Node(size=3, quorum=2)
    asked = node.ask()
    node.clocks.advance(60_000)
    node.staleness_bound.hear("a", asked, 10)
    assert node.staleness_bound.of(10) == 60_000
    assert node.staleness_bound.oldest_within(59_999) is None
    assert node.staleness_bound.oldest_within(60_000) == 10


def test_an_outdated_response_changes_nothing() -> None:
    node = Node(size=3, quorum=2)
    early = node.ask()
    node.clocks.advance(100)
    node.staleness_bound.hear("a", node.ask(), 20)
    node.staleness_bound.hear("b", early, 10)
    assert (node.staleness_bound.of(10), node.staleness_bound.of(20)) == (None, 0)


def test_a_response_to_a_later_request_answers_all_earlier_ones() -> None:
    """It said at a later time how far its clock was, so nothing is taken for younger."""
    node = Node(size=4, quorum=2)
    early = node.ask()
    node.clocks.advance(100)
    node.staleness_bound.hear("a", node.ask(), 20)
    assert node.staleness_bound.of(20) is None
    node.staleness_bound.hear("b", early, 10)
    assert (node.staleness_bound.of(19), node.staleness_bound.of(20)) == (None, 100)


@pytest.mark.parametrize(("steady_s", "wall_ms"), [(0, 60_000), (60, -3_600_000)])
def test_the_clock_with_more_elapsed_time_determines_staleness(steady_s: int, wall_ms: int) -> None:
    """The machine slept, or its wall clock was set back."""
    node = Node(size=3, quorum=2)
    node.staleness_bound.hear("a", node.ask(), 10)
    node.clocks.steady += steady_s
    node.clocks.wall += wall_ms
    assert node.staleness_bound.of(10) == 60_000
    assert node.staleness_bound.oldest_within(59_999) is None


def test_a_response_to_an_unknown_request_is_ignored() -> None:
    """As to a question of an earlier life of this node."""
    node = Node(size=3, quorum=2)
    node.staleness_bound.hear("a", node.ask() - 1, 10)
    assert node.staleness_bound.of(10) is None
    for _ in range(staleness.QUESTIONS_MAX + 1):
        node.ask()
    node.staleness_bound.hear("a", 1, 10)
    assert node.staleness_bound.of(10) is None


def test_a_server_that_is_in_every_quorum_needs_no_response() -> None:
    node = Node(size=1, quorum=1)
    node.clock.merge(10)
    node.ask()
    assert node.staleness_bound.of(10) == 0


def test_older_timestamps_are_kept_at_coarser_granularity(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(staleness, "KNOWN_MAX", 16)
    node = Node(size=3, quorum=2)
    for clock in range(1_000):
        node.staleness_bound.hear("a", node.ask(), clock)
        node.clocks.advance(1)
    assert len(node.staleness_bound._known) <= 16
    for clock in range(1_000):
        true = 1_000 - clock
        known = node.staleness_bound.of(clock)
        assert known is not None
        assert true <= known
        if clock > 990:
            assert known <= true + 1
        oldest = node.staleness_bound.oldest_within(known)
        assert oldest is not None
        assert oldest <= clock
