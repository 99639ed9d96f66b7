"""Tests of the batch benchmark."""

import sys
from pathlib import Path

import pytest

from benchmarks.writes.batches import STATEMENTS, measure, report


def test_a_ratio_is_the_median_over_pairs_of_batches():
    pairs = {
        "current": [[0.01, 0.01], [0.09, 0.09], [0.04, 0.06]],
        "baseline": [[0.02, 0.02], [0.1, 0.1], [0.05, 0.05]],
    }
    lines = list(report({12: dict.fromkeys(STATEMENTS, pairs)}, 1_000))
    cells = "0.80 (40 ms against 50 ms) | 0.90 (100 ms against 100 ms)"
    assert lines[3] == f"| CREATE node, 1,000 rows | {cells} |"
    assert lines[2].startswith("| 100 embeddings of 1,536 floats | 0.80")


@pytest.mark.full
@pytest.mark.process
def test_every_statement_is_measured_in_both_installations():
    samples = measure({"current": None, "baseline": Path(sys.executable).parent}, 2, 10, 1)
    assert [len(times) for one in samples.values() for times in one.values()] == [1] * 10
