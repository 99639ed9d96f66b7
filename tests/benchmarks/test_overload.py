"""Runs the benchmark of more servers on little data."""

import pytest

from benchmarks.scalability.overload import compare, report
from benchmarks.writes.transactions.run import Plan

pytestmark = [pytest.mark.slow, pytest.mark.full]


def test_both_clusters_commit_both_workloads_beside_a_busy_loop():
    results = compare(Plan(scale=0.002, clients=6, seconds=1, rounds=1), 2, 12, busy=1)
    rounds = [one for row in results.values() for of in row.values() for one in of]
    assert [(one.commits > 1, one.failures) for one in rounds] == [(True, 0)] * 4
    assert len(report(results).splitlines()) == 2 + len(rounds)
