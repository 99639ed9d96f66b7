"""Runs the benchmark of a sharded graph on little data."""

import pytest

from benchmarks.harness.usage import PROC
from benchmarks.scalability.sharding import measure, report
from tests.prerequisites import missing


@pytest.mark.process
@pytest.mark.slow
@pytest.mark.full
@pytest.mark.timeout(900)
def test_the_clusters_shard_without_being_forced_and_answer_like_one_server(tmp_path, monkeypatch):
    if not PROC.is_dir():
        missing("linux")
    monkeypatch.setattr("benchmarks.scalability.sharding._WARM_UP_S_MIN", 0)
    monkeypatch.setattr("benchmarks.scalability.sharding._WARM_UP_S_MAX", 0)
    monkeypatch.setattr("benchmarks.scalability.sharding._SETTLE_SAMPLES_MAX", 1)
    monkeypatch.setattr("benchmarks.scalability.sharding._IDLE_S", 0.1)
    results = measure(tmp_path, 0.05, 1)
    whole, six, nine = results.footprints.values()
    assert 0 < nine.properties < six.properties < 0.75 * whole.properties
    assert len(set(results.equal_scores.values())) == 1
    assert min(results.recalls.values()) > 0.9
    assert results.tenth.keys() < results.statements.keys()
    assert results.statements["scan: revenue by channel"].sharded.result_bytes > 0
    rows = len(results.footprints) + len(results.statements) + len(results.tenth)
    assert sum(line.startswith("|") for line in report(results)) == 3 * 2 + rows
