"""Tests that the benchmark of the statement statistics runs."""

import re

import pytest

from benchmarks.operations.statement_statistics import main

pytestmark = pytest.mark.slow


def test_it_reports_cpu_time_and_memory(capsys):
    main(pairs=2, statements=300)
    printed = capsys.readouterr().out
    assert len(re.findall(r"by key \| [\d,]+ \| -?[\d.]+ % \|", printed)) == 2
    assert re.search(r"300 distinct statements: at most 0\.[1-9] MiB, 30\d kept", printed)
