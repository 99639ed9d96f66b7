"""Tests of the small calls benchmark."""

from benchmarks.operations.small_calls import BASELINE, KOTOBA, Times, report


def test_a_ratio_pairs_the_times_of_each_round():
    own = [Times(0.001, 0.002, 1), Times(0.003, 0.002, 1), Times(0.004, 0.002, 1)]
    base = [Times(0.002, 0.002, 2), Times(0.012, 0.002, 2), Times(0.004, 0.002, 2)]
    lines = list(report({KOTOBA: own, BASELINE: base}))
    assert lines[2] == "| A read by key | 3.00 | 4.00 | 0.50 (0.25 to 1.00) |"


def test_there_is_no_ratio_without_a_baseline():
    assert list(report({KOTOBA: [Times(0.001, 0.002, 1)]}))[-1] == "| A cold script | 1,000.00 |"
