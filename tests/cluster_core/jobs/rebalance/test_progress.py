"""Tests of the estimate of remaining rebalancing time."""

from __future__ import annotations

from cluster_core.jobs.rebalance.progress import COPIES_MAX, COPIES_MIN, REST_S, MoveRate


def pace_of(copies: int, *, each_s: float, began: float = 1_000.0) -> MoveRate:
    pace = MoveRate()
    pace.begin(began)
    for number in range(1, copies + 1):
        pace.end(began + number * each_s)
    return pace


def test_the_time_left_is_what_the_last_copies_took_times_those_to_come() -> None:
    pace = pace_of(COPIES_MIN, each_s=3.0)
    assert pace.seconds_for(10, 1_000.0 + 3.0 * COPIES_MIN) == 30


def test_it_grows_while_nothing_arrives() -> None:
    pace = pace_of(4, each_s=1.0)
    assert pace.seconds_for(10, 1_004.0 + 36.0) == 100


def test_a_few_copies_say_nothing_and_none_take_no_time() -> None:
    pace = pace_of(COPIES_MIN - 1, each_s=1.0)
    assert pace.seconds_for(10, 1_010.0) is None
    assert pace.seconds_for(0, 1_010.0) == 0


def test_what_was_long_ago_is_forgotten() -> None:
    pace = pace_of(COPIES_MAX, each_s=100.0)
    last = 1_000.0 + 100.0 * COPIES_MAX
    for number in range(1, COPIES_MAX + 1):
        pace.end(last + number)
    assert pace.seconds_for(7, last + COPIES_MAX) == 7
    pace.begin(last + COPIES_MAX + REST_S + 1)
    assert pace.seconds_for(7, last + COPIES_MAX + REST_S + 2) is None
