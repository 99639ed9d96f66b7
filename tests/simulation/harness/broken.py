"""Support for tests that inject a bug on purpose and expect the simulation to detect it."""

from typing import Final

import pytest

__all__ = ["BROKEN_RUNS"]

BROKEN_RUNS: Final = [
    pytest.mark.simulation,
    # An aborted run leaves coroutines behind, which emit warnings when they are collected.
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
    pytest.mark.filterwarnings("ignore:coroutine .* was never awaited:RuntimeWarning"),
]
