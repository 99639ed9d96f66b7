"""Tests of the default ports of a standalone server."""

from itertools import pairwise

from cluster_core.server.local_ports import SystemClock


def test_the_monotonic_clock_has_sub_millisecond_resolution() -> None:
    clock = SystemClock()
    readings = [clock.steady_s() for _ in range(10_000)]
    steps = [after - before for before, after in pairwise(readings)]
    assert min(steps) >= 0
    assert 0 < min(step for step in steps if step) < 0.000_1
