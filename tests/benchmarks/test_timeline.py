"""Tests the write latency breakdown."""

import pytest

from benchmarks.writes.timeline.main import measure
from benchmarks.writes.timeline.steps import STEPS, Stamp, durations_us, table


def stamps_of(entry: int, every_ns: int) -> list[Stamp]:
    return [Stamp(step, 1, entry, place * every_ns) for place, step in enumerate(STEPS)]


def test_the_faster_follower_is_measured_and_incomplete_writes_are_ignored() -> None:
    slower = Stamp("synced", 1, 7, 1_000_000)
    writes = durations_us([slower, *stamps_of(7, 2_000), *stamps_of(8, 1_000)[1:]])
    assert writes == [[2.0] * 8]
    assert table({1: writes}).splitlines()[-1].split() == ["in", "all", "16", "(16)"]


@pytest.mark.process
@pytest.mark.slow
def test_real_writes_pass_every_step_in_order() -> None:
    writes = measure([2], seconds=1)[2]
    assert writes
    assert all(duration >= 0 for write in writes for duration in write)
