"""Tests of the benchmarks of single sign-on, the query log and privileges."""

import pytest

from benchmarks.operations import access_cost
from benchmarks.queries import read_privileges
from benchmarks.writes import write_privileges


def test_a_ratio_is_the_median_over_the_rounds():
    costs = access_cost.report({"old": [0.002, 0.01, 0.005], "new": [0.001, 0.009, 0.004]})
    assert list(costs)[-1] == "| new | 4.00 | 0.80 |"
    times = read_privileges.report({"scan": [[0.01, 0.03], [0.02, 0.03], [0.04, 0.04]]})
    assert list(times)[-1] == "| Scan | 20 | 30 | 1.50 |"
    updates = write_privileges.report({"Batch": {"root": [0.01, 0.02], "clerk": [0.02, 0.02]}})
    assert list(updates)[-1] == "| Batch | clerk | 20.00 | 1.50 |"


@pytest.mark.full
@pytest.mark.process
def test_a_read_is_measured_by_each_route_in_each_set_up():
    routes = access_cost.measure(list(access_cost.ROUTES), 1)
    assert [list(map(len, samples.values())) for samples in routes.values()] == [[1, 1, 1]] * 4


@pytest.mark.full
@pytest.mark.process
def test_every_statement_is_measured_for_both_users():
    times = read_privileges.measure(0.002, 1)
    assert [len(pair) for (pair,) in times.values()] == [2] * len(read_privileges.MEASURED)


@pytest.mark.full
@pytest.mark.process
def test_every_update_is_measured_for_both_users():
    workloads = write_privileges.measure(1)
    assert [list(map(len, samples.values())) for samples in workloads.values()] == [[1, 1]] * 2
