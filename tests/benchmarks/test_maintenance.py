"""Runs the benchmarks of a hub's deletion and of a large graph's operations on little data."""

import pytest

from benchmarks.availability import hub_deletion
from benchmarks.operations import online_maintenance
from benchmarks.operations.maintenance_cost import main as maintenance_cost
from benchmarks.operations.maintenance_cost import progress
from benchmarks.operations.maintenance_cost.steps import STEPS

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


def test_every_operation_has_a_cost_and_a_resumed_run_repeats_none(tmp_path, monkeypatch, capfd):
    monkeypatch.setattr(progress, "EVERY_S", 0.05)
    first = maintenance_cost.measure(tmp_path, 0.002, [*STEPS][2:]).costs
    journal = maintenance_cost.measure(tmp_path, 0.002)
    assert [*journal.costs.items()][:2] == [*first.items()]
    assert len(list(maintenance_cost.report(journal))) == 2 + len(STEPS) == 23
    # The restart must not lose the CPU time of the server that it stops.
    costs = journal.costs.values()
    assert [cost for cost in costs if min(cost.cpu_s, cost.server_mib, cost.disk_mib) <= 0] == []
    assert "replicas to move" in capfd.readouterr().err
