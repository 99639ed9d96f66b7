"""Tests of the benchmark of loading tables."""

import sys
from pathlib import Path

import pytest

from benchmarks.writes.frames.main import BASELINE, GRAPH, METHODS, Cost, main, report


def test_the_report_has_the_growth_and_the_share_of_the_baseline():
    costs = {METHODS: Cost(5, 100), GRAPH: Cost(2, 200), BASELINE: Cost(10, 90)}
    text = "\n".join(report(costs, {METHODS: Cost(60, 250)}, 10))
    assert f"| {METHODS} | 5.0 | 100 | 12.0 × | 2.5 × |" in text
    assert f"| {GRAPH} | 2.0 | 200 |  |  |" in text
    assert f"{GRAPH} against the baseline, CPU: 0.20" in text


@pytest.mark.slow
@pytest.mark.process
def test_each_way_stores_the_graph(capsys):
    main(nodes=50, factor=1, baseline=Path(sys.executable).parent, peers=False)
    assert capsys.readouterr().out.count("against the baseline") == 2
