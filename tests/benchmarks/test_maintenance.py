"""Runs the benchmarks of a hub's deletion and of a large graph's operations on little data."""

import pytest

from benchmarks.availability import hub_deletion
from benchmarks.operations import maintenance_cost, online_maintenance

pytestmark = [pytest.mark.slow, pytest.mark.full]


def test_every_read_is_timed_beside_the_deletion(tmp_path):
    results = hub_deletion.measure(tmp_path, 0.002, 1, 0)
    assert results.relationships == 200
    assert (
        sum(line.startswith("|") for line in hub_deletion.report(results))
        == 2 + len(results.idle)
        == 7
    )


def test_no_request_fails_beside_any_operation(tmp_path):
    steps = online_maintenance.measure(tmp_path, 0.002, 2)
    assert [failure for step in steps for failure in step.failures] == []
    assert (
        sum(len(step.latencies_ms) for step in steps)
        > len(list(online_maintenance.report(steps)))
        == 8
    )


def test_every_operation_on_one_server_has_a_cost(tmp_path):
    steps = maintenance_cost.measure(tmp_path, 0.002)
    assert len(list(maintenance_cost.report(steps))) == 2 + len(steps) == 13
    # The restart must not lose the CPU time of the server that it stops.
    assert [step for step in steps if min(step.cpu_s, step.peak_mib, step.disk_mib) <= 0] == []
