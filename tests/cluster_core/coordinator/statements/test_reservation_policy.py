"""Tests each row of the reservation policy's tables, and their precedence."""

import pytest

from cluster_core.coordinator.statements.execution.locking.reservation_policy import (
    CHANGES_MAX,
    RESERVATIONS_MAX,
    SCANNED_MAX,
    Facts,
    decide,
    is_large,
)

SMALL_WRITE = dict.fromkeys(Facts._fields, 0) | {"changed": 1, "can_replay": True}
CROWDED = {"reservations": RESERVATIONS_MAX}


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        ({}, "READS_IF_MISSED LEASE"),
        ({"has_read_locks": True, "changed": 0}, "REQUIRED UNREFINED"),
        ({"is_contended": True, "has_lapsed": True, **CROWDED}, "REQUIRED UNREFINED"),
        ({"has_run_again": True, "has_reserved": True, "changed": 0}, "REQUIRED LEASE"),
        ({"has_run_again": True}, "READS_IF_MISSED LEASE"),
        ({"changed": 0, "is_contended": True, "is_large": True}, "NOTHING LEASE"),
        ({"changed": 0, "can_replay": False, "has_summarized": True}, "NOTHING LEASE"),
        ({"is_large": True, **CROWDED}, "NOTHING LEASE"),
        ({"is_large": True, "has_reserved": True, **CROWDED}, "READS LEASE"),
        ({"is_large": True, "has_lapsed": True}, "MERGES LEASE"),
        ({"is_large": True, "has_lapsed": True, "has_summarized": True}, "READS REFINED"),
        ({"changed": CHANGES_MAX}, "READS_IF_MISSED LEASE"),
        ({"changed": CHANGES_MAX, "locked": 1}, "READS_IF_MISSED UNREFINED"),
        ({"can_replay": False, "has_summarized": True}, "READS_IF_MISSED UNREFINED"),
    ],
)
def test_the_first_row_that_applies_decides(facts, expected):
    coverage, duration = decide(Facts(**SMALL_WRITE | facts))
    assert f"{coverage.name} {duration.name}" == expected


def test_either_threshold_makes_a_transaction_large():
    assert not is_large(SCANNED_MAX, CHANGES_MAX)
    assert is_large(SCANNED_MAX + 1, 0)
    assert is_large(0, CHANGES_MAX + 1)
