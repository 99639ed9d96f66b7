"""Tests of the prediction of speculative writes."""

from cluster_core.coordinator.statements.execution.speculation import (
    CHANGES_MAX,
    SCANNED_MAX,
    TEXTS_MAX,
    Speculation,
)


def tried_runs(speculation, runs, *, has_succeeded):
    tried = []
    for run in range(runs):
        if speculation.should_try("a"):
            tried.append(run)
            speculation.note_attempt("a", has_succeeded=has_succeeded)
        speculation.note_size("a", 1, 1)
    return tried


def test_a_text_is_tried_from_its_second_run_on():
    assert tried_runs(Speculation(), 4, has_succeeded=True) == [1, 2, 3]


def test_failures_double_the_pause_up_to_a_bound_and_a_success_ends_it():
    speculation = Speculation()
    assert tried_runs(speculation, 255, has_succeeded=False) == [1, 3, 7, 15, 31, 63, 127, 191]
    assert tried_runs(speculation, 3, has_succeeded=True) == [0, 1, 2]


def test_a_text_whose_last_run_was_large_is_not_tried():
    speculation = Speculation()
    for size in (SCANNED_MAX + 1, 1), (1, CHANGES_MAX + 1):
        speculation.note_size("a", SCANNED_MAX, CHANGES_MAX)
        assert speculation.should_try("a")
        speculation.note_size("a", *size)
        assert not speculation.should_try("a")


def test_the_oldest_text_is_forgotten():
    speculation = Speculation()
    for number in range(TEXTS_MAX + 1):
        speculation.note_size(str(number), 1, 1)
    assert (speculation.should_try("0"), speculation.should_try("1")) == (False, True)
