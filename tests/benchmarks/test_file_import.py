"""Tests of the import benchmark."""

import pytest

from benchmarks.harness.imports import Cost
from benchmarks.operations.file_import import comparison, main


def test_rate_and_cpu_time_are_relative_to_the_baseline():
    text = comparison([Cost(1, 2, 1, 0)], baseline=[Cost(2, 1, 4, 0)])
    assert text == "2.00 times the baseline's rate, 0.60 its CPU, 0.25 its servers' CPU"


@pytest.mark.full
@pytest.mark.process
def test_each_method_is_measured(capsys):
    main(vertices=20, edges=50, nodes=1, partitions=2)
    *lines, goal = capsys.readouterr().out.splitlines()
    assert "times the CPU of a backup and a restore" in goal
    assert [line.split()[1] for line in lines] == ["bulk", "backup", "clone", "restore", "import"]
