"""Tests that a rolling restart under write load loses no request."""

from __future__ import annotations

from typing import Final

import pytest

from benchmarks.rolling import measure_rolling

pytestmark = [pytest.mark.process, pytest.mark.slow]

GAP_S: Final = 2.0
"""Far above the gap that ``python -m benchmarks.liveness`` measures, for busy machines."""


def test_a_rolling_restart_loses_no_request_that_is_retried_once() -> None:
    measured = measure_rolling(print, settle_s=1.0)
    assert measured.lost == 0, measured
    assert not any("500" in reason for reason in measured.reasons), measured
    assert measured.longest_gap < GAP_S, measured
    assert measured.acknowledged > 50, measured
