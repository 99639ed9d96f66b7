"""Support for tests that inject a bug on purpose and expect the simulation to detect it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import pytest

__all__ = ["BROKEN_RUNS", "assert_found"]

BROKEN_RUNS: Final = [
    pytest.mark.simulation,
    # An aborted run leaves coroutines behind, which emit warnings when they are collected.
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
    pytest.mark.filterwarnings("ignore:coroutine .* was never awaited:RuntimeWarning"),
]


WITHIN: Final = 5


def assert_found(first: int, scenario: Callable[[int], object]) -> None:
    """Assert that ``scenario`` fails for at least one of ``WITHIN`` seeds, starting at ``first``.

    A single seed would be brittle, because any change in the messages sent changes its schedule.
    """
    for seed in range(first, first + WITHIN):
        try:
            scenario(seed)
        except AssertionError:
            return
    pytest.fail(f"nothing noticed from seed {first} to {seed}")
