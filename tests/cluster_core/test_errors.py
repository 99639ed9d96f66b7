"""Tests of the errors that servers send to each other."""

import pytest

from cluster_core.errors import AlreadyExists, Conflict, Outdated, error_from_fields


@pytest.mark.parametrize(
    ("kind", "signal", "key"),
    [
        (AlreadyExists, "is_in_doubt", "unsure"),
        (Conflict, "may_wait", "may_wait"),
        (Conflict, "is_locked", "is_locked"),
        (Conflict, "met_earlier_attempt", "met_earlier_attempt"),
        (Outdated, "needs_wider_reads", "wide"),
        (Outdated, "has_other_indexes", "other_indexes"),
    ],
)
def test_a_signal_travels_under_the_key_that_earlier_releases_use(kind, signal, key):
    error, plain = kind("why"), {"code": kind.code, "detail": "why"}
    setattr(error, signal, True)
    assert error.fields() == plain | {key: True}
    assert getattr(error_from_fields(error.fields()), signal)
    assert not getattr(error_from_fields(plain | {key: False}), signal)
    setattr(error, signal, False)
    assert error.fields() == plain
