"""Tests that the skeleton servers of the baseline benchmark serve the generated load."""

from functools import partial

import pytest

from benchmarks.writes.floor import cluster
from benchmarks.writes.floor.main import table
from benchmarks.writes.point_operations.run import Plan, run_rounds


@pytest.mark.process
@pytest.mark.slow
def test_both_skeletons_are_written_and_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster, "READ_NAMES", 20)
    plan = Plan(seconds=1, rounds=1, connections=(3,), batch_connections=(), kills=0)
    systems = {str(bare): partial(cluster.Skeletons, bare=bare) for bare in (False, True)}
    results = run_rounds(systems, plan, lambda text: None)
    for series in results.values():
        for (sample,) in series.loads.values():
            assert sample.per_second > 0
            assert sample.refused == sample.broken == 0
    assert [line.split()[1] for line in table(plan, results).splitlines()[2:]] == [
        "reads",
        "writes",
    ]
