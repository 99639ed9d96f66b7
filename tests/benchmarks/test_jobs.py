"""Tests of the benchmark of jobs beside writers."""

import math

import pytest

from benchmarks.harness.cypher.probes import Sample
from benchmarks.writes import jobs


def test_a_failed_run_is_counted_even_if_the_median_hides_it():
    timings = jobs.Timings([1, 2, 3], [4, 5, math.inf], [Sample("update", 0, 1_200)])
    *_, row = jobs.report({("Job", "Kotoba"): timings})
    assert row == "| Job | Kotoba | 2.00 | 5.00 | 1 | 1,200 |"


@pytest.mark.full
@pytest.mark.process
def test_every_job_finishes_beside_the_writers(capfd):
    jobs.main(scale=0.002, partitions=2, rounds=1, peers=False)
    rows = capfd.readouterr().out.splitlines()[2:]
    assert [row.split(" | ")[4] for row in rows] == ["0"] * len(jobs.JOBS)
