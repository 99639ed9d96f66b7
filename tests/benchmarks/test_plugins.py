"""Tests of the benchmark of plugins."""

import pytest

from benchmarks.queries import plugins


@pytest.mark.full
@pytest.mark.process
def test_each_comparison_has_a_ratio(capsys):
    plugins.main(rows=100, rounds=1)
    *_, function, median, p95 = capsys.readouterr().out.splitlines()
    assert all(float(line.split("|")[-2]) > 0 for line in (function, median, p95))
