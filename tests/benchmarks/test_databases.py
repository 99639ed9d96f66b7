"""Tests the benchmark of many databases at a small size."""

import pytest

from benchmarks.scalability.databases import (
    Busy,
    Cost,
    Crowd,
    Sample,
    lines,
    measure_busy,
    measure_crowd,
)


def test_the_table_compares_each_result_with_its_baseline():
    alone = Sample(1, 100, Cost(2, 1), Cost(4, 3))
    crowded = Sample(3.5, 160, Cost(2.2, 1.05), Cost(4, 3))
    crowd = Crowd(alone, crowded, [0.02, 0.03, 0.4], 1.25)
    table = "\n".join(lines(crowd, [Busy(3, 10, 2), Busy(6, 20, 2.2)]))
    assert "3 small databases | 3.5 % of a core (1.0 % without), +60 MiB" in table
    assert "median 0.03 s, worst 0.40 s" in table
    assert "a read on neo4j beside them | 2.20 ms (+10 %), 1.05 ms of server CPU (+5 %)" in table
    assert "12 busy databases on 6 servers | 2.20 ms (1.10 times)" in table


@pytest.mark.process
@pytest.mark.slow
@pytest.mark.full
@pytest.mark.timeout(600)
def test_both_measurements_run():
    assert len(measure_crowd(2, seconds=0.2).creations_s) == 2
    assert measure_busy(3, rate=5, seconds=0.4).transactions == 12
