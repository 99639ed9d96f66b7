"""Tests the search benchmark's report, and runs each workload on little data."""

from contextlib import closing

import pytest

from benchmarks.harness.cypher.kotoba import Kotoba
from benchmarks.queries.search.bench import Bench, Measurement
from benchmarks.queries.search.main import WORKLOADS
from benchmarks.queries.search.report import report


def test_the_report_subtracts_a_point_read_and_compares_with_the_first_size():
    small, large = Measurement("top", 100, 3.0, 1.0, 1.0), Measurement("top", 1_000, 6.0, 1.0, 2.0)
    assert list(report([small, large]))[2:4] == [
        "| top | 100 | 3.00 | 1.00 | 1.00 | 2.00 |  |  |",
        "| top | 1,000 | 6.00 | 1.00 | 2.00 | 2.50 | 2.00 |  |",
    ]


@pytest.mark.slow
@pytest.mark.parametrize("name", WORKLOADS)
def test_every_workload_times_the_cluster_and_the_library(name, tmp_path):
    with closing(Kotoba(tmp_path, 1, None)) as database:
        measured = list(WORKLOADS[name](Bench(database, 0.002, 0, False, print)))
    assert measured
    assert all(one.ours_ms > 0 and one.library_ms > 0 for one in measured)
