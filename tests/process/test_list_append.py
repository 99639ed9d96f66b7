"""Tests the check of list-append histories on known anomalies."""

import pytest

from tests.process.list_append import Attempt, Key, check_attempts

X, Y = Key("Unique", 0), Key("Indexed", 0)
APPENDED = Attempt("a", {X: True}, 0, 1, seen={X: []})
UNANSWERED = Attempt("a", {X: True}, 0, may_commit=True)
REFUSED = Attempt("a", {X: True}, 0, seen={X: []})


def read(key, names, call):
    return Attempt(f"read{call}", {key: False}, call, call + 1, seen={key: names})


@pytest.mark.parametrize(
    ("attempts", "final", "anomaly"),
    [
        ([APPENDED, read(X, ["a"], 2)], ["a"], ""),
        ([UNANSWERED, read(X, [], 2)], ["a"], ""),
        ([UNANSWERED], [], ""),
        ([APPENDED], [], "a cycle"),
        ([APPENDED, read(Y, [], 2), read(X, [], 4)], ["a"], "a cycle"),
        ([UNANSWERED, read(X, ["a"], 2)], [], "contradicts"),
        ([REFUSED], ["a"], "transactions that failed"),
    ],
    ids=["serial", "late", "dropped", "lost", "stale read", "dirty read", "refused but written"],
)
def test_only_anomalies_are_reported(attempts, final, anomaly):
    verdict = check_attempts([*attempts, read(X, final, 10)], {X: final, Y: []})
    assert verdict.ok == (not anomaly)
    assert anomaly in verdict.report
