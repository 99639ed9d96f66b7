"""Tests the growth benchmark on a very small graph."""

import pytest

from benchmarks.harness.usage import PROC
from benchmarks.scalability.graph_size.main import table
from benchmarks.scalability.graph_size.run import Size, grow
from tests.prerequisites import missing


@pytest.mark.process
@pytest.mark.slow
def test_a_cluster_is_filled_and_measured() -> None:
    if not PROC.is_dir():
        missing("linux")
    (growth,) = grow([Size(4, 2_000)], seconds=1, rounds=1)
    costs = growth.costs
    assert min(costs.write_us, costs.read_us) > 0
    assert [count for count, _ in growth.memory] == [2_000]
    assert table([growth]).splitlines()[1].split()[:2] == ["4", "2,000"]
