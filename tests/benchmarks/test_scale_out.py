"""Runs the benchmark of simulated cores on little data."""

import pytest

from tests.simulation.measurements.scale_out import WORKLOADS, Plan, Throughput, measure, report


@pytest.mark.slow
def test_every_workload_commits_and_keeps_the_cores_busy():
    measured = measure(Plan(clients=2, seconds=0.02, accounts=50, partitions=3), 3, seed=0)
    assert measured.keys() == WORKLOADS.keys()
    for throughput in measured.values():
        assert throughput.per_s > 0
        assert 0.1 < throughput.busy < 1.1


def test_the_report_compares_the_sizes():
    small, large = Throughput(1_000, 0.9), Throughput(3_500, 0.8)
    table = report({3: dict.fromkeys(WORKLOADS, small), 12: dict.fromkeys(WORKLOADS, large)})
    assert table.splitlines()[2] == "| Read by key | 1,000 | 3,500 | 3.5 | 90 / 80 |"
