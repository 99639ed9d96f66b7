"""Tests of the estimate of remaining rebalancing time."""

from cluster_core.jobs.rebalance.progress import COPIES_MAX, COPIES_MIN, REST_S, MoveRate


def pace_of(copies: int, *, each_s: float, began: float = 1_000.0) -> MoveRate:
    pace = MoveRate()
    pace.begin(began)
    for number in range(1, copies + 1):
        pace.end(began + number * each_s)
    return pace


def test_remaining_time_is_extrapolated_from_recent_copies() -> None:
    pace = pace_of(COPIES_MIN, each_s=3.0)
    assert pace.seconds_for(10, 1_000.0 + 3.0 * COPIES_MIN) == 30


def test_the_estimate_grows_while_no_copy_completes() -> None:
    pace = pace_of(4, each_s=1.0)
    assert pace.seconds_for(10, 1_004.0 + 36.0) == 100


def test_few_samples_give_no_estimate_and_no_work_takes_no_time() -> None:
    pace = pace_of(COPIES_MIN - 1, each_s=1.0)
    assert pace.seconds_for(10, 1_010.0) is None
    assert pace.seconds_for(0, 1_010.0) == 0


def test_old_samples_are_discarded() -> None:
    pace = pace_of(COPIES_MAX, each_s=100.0)
    last = 1_000.0 + 100.0 * COPIES_MAX
    for number in range(1, COPIES_MAX + 1):
        pace.end(last + number)
    assert pace.seconds_for(7, last + COPIES_MAX) == 7
    pace.begin(last + COPIES_MAX + REST_S + 1)
    assert pace.seconds_for(7, last + COPIES_MAX + REST_S + 2) is None
