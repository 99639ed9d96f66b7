"""Tests the transaction benchmark's report and options, and runs it on a tiny graph."""

import pytest
import typer

from benchmarks.harness.cypher.shop import generate
from benchmarks.harness.cypher.targets import kotoba
from benchmarks.writes.transactions.main import main
from benchmarks.writes.transactions.report import faults, report
from benchmarks.writes.transactions.run import Plan, Sample, run
from benchmarks.writes.transactions.workloads import WORKLOADS


def test_the_report_has_medians_of_rates_and_percentiles_of_all_rounds() -> None:
    rounds = [
        Sample([1.0] * 60, per_s=100, cpu_ms=3),
        Sample([2.0] * 40, per_s=2_000, cpu_ms=1, retries=2),
        Sample([900.0], per_s=300, cpu_ms=2, retries=1),
    ]
    lines = list(report({"Read": {"Ours": rounds, "Peer": [Sample([5.0], 70, 9)]}}))
    assert "| Read | 300 | 1.0 | 2.0 | 900.0 | 2.00 | 3 |" in lines
    assert {"| Read | 300 | 70 |", "| Read | 2.00 | 9.00 |"} <= set(lines)


def test_the_report_names_failures_and_lost_commits() -> None:
    rounds = [Sample(errors=["refused"], miscount=-1), Sample(miscount=1)]
    assert list(report({"Write": {"Ours": rounds}}))[-2:] == [
        "Write, Ours: 1 failed, the first with refused",
        "Write, Ours: THE COUNTER IS OFF BY 2",
    ]


@pytest.mark.parametrize("options", [{"only": "read,none"}, {"partitions": "6,0"}], ids=str)
def test_a_wrong_option_is_refused(options) -> None:
    with pytest.raises(typer.BadParameter):
        main(**options)


@pytest.mark.slow
@pytest.mark.process
def test_every_workload_commits_and_is_counted(tmp_path) -> None:
    plan = Plan(scale=0.002, clients=2, seconds=0.05, rounds=1)
    with kotoba(tmp_path, generate(plan.scale), servers=3, partitions=4) as target:
        results = run(plan, {"Ours": target}, print)
    assert not list(faults(results, "Ours"))
    assert len(results) == len(WORKLOADS)
    assert all(len(row["Ours"][0].latencies_ms) >= plan.clients for row in results.values())
