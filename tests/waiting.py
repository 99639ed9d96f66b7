"""Polls a condition until it holds or a deadline passes."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any, Final

__all__ = ["eventually"]

PAUSE_S: Final = 0.05


def eventually(holds: Callable[[], Any], within_s: float, what: str = "it") -> Any:
    """Wait until ``holds`` returns a true value, and return it."""
    deadline = time.monotonic() + within_s
    while not (found := holds()):
        assert time.monotonic() < deadline, f"not within {within_s} s: {what}"
        time.sleep(PAUSE_S)
    return found
