"""Tests the safeguards benchmark at a small size."""

import pytest

from benchmarks.operations.safeguards import main


@pytest.mark.full
@pytest.mark.process
def test_each_step_is_measured_at_both_sizes(capsys):
    main(nodes=10)
    header, _, *rows = capsys.readouterr().out.splitlines()
    assert header == "| CPU, s | 10 nodes, current | 100 nodes, current |"
    assert [row.count("|") for row in rows] == [4] * 5
